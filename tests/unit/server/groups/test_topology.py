"""A leader notices slots that a lost log entry has left with two owners or none."""

import pytest

from pyraft_fast._server.groups.slots import ALL, NONE, Slots
from pyraft_fast._server.groups.state import Claim, Directory, Listing, Move, State
from pyraft_fast._server.groups.topology import Topology

MOVED = Slots.of([(0, 99)])


@pytest.mark.parametrize(
    ("number", "owned", "is_moving", "disputed"),
    [
        (0, ALL - MOVED, False, NONE),
        (0, ALL, True, NONE),
        (0, ALL, False, MOVED),
        (1, MOVED, False, NONE),
        (1, NONE, False, MOVED),
    ],
)
def test_slots_are_disputed_if_the_log_has_missed_their_move(number, owned, is_moving, disputed):
    topology = Topology()
    topology.learn([Claim(1, 0, ALL), Claim(2, 1, MOVED)])
    queue = [Move("move", 0, 1, MOVED, 0, 0)] * is_moving
    state = State(number, "token", Directory(1, {0: Listing("first", [])}), owned, queue=queue)
    assert topology.disputed(state) == disputed
