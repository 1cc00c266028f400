"""Which member gets a machine's write. No connection is involved."""

from typing import Any

import pytest

from pyraft_fast._base.cluster_ids import node_id
from pyraft_fast._calling.operation import CommandKind, kind_of
from pyraft_fast._config.address import Address
from pyraft_fast.client._leader import AVOID_SECONDS, AVOID_SECONDS_MAX, LEADER_WAIT_SECONDS
from pyraft_fast.client._rules import REFRESH_SECONDS, ClusterOperation, ClusterState
from pyraft_fast.errors import NoPerm, ReplyError, TryAgain
from pyraft_fast.machines._classes.shape import shape_of
from tests.unit.machines.orders import SoldOut, Stock

MEMBERS = ONE, TWO, THREE = [Address("127.0.0.1", 5000 + 10 * at) for at in (1, 2, 3)]
METHODS = shape_of(Stock).methods
PUT = kind_of(Stock, METHODS["put"])
READ = kind_of(Stock, METHODS["all"])


def greet(
    state: ClusterState,
    leader: Address = TWO,
    *,
    at: Address | None = None,
    node: Address | None = None,
    level: str = "linearizable",
    now: float = 0.0,
    members: Any = None,
    mode: str = "standalone",
) -> ClusterState:
    """Finish a handshake with the address `at`, which leads to `node`."""
    at = at or state.current
    listed = sorted(MEMBERS, key=lambda member: member != leader)
    slots = [[0, 16383, *([*member, node_id(str(member)), {}] for member in listed)]]
    if members is not None:
        slots = members
    hello = {"cluster": "a", "group": "a", "node": str(node or at), "members": 3, "serving": 1}
    replies = [{"mode": mode}, "OK", 1000, "OK", slots, "OK", "OK", level, hello]
    state.finish_handshake(at, replies, now, now)
    return state


def routed(state: ClusterState, kind: CommandKind = PUT, seconds: float = 30.0) -> ClusterOperation:
    operation = ClusterOperation(state, ["stock.put@1", "pen"], kind, 0.0, seconds)
    operation.route()
    return operation


def test_only_writes_of_machines_that_cannot_block_go_to_the_leader() -> None:
    state = ClusterState(str(ONE))
    assert routed(state).member == ONE, "no handshake has named the leader yet"
    greet(state)
    assert routed(state).member == TWO
    for kind in (READ, kind_of(Stock, METHODS["take_one"]), CommandKind(is_write=True)):
        assert routed(state, kind).member == ONE


def test_a_member_is_forgotten_only_if_it_stays_unlisted() -> None:
    alone = [[0, 16383, [*ONE, node_id(str(ONE)), {}]]]  # as a new leader answers
    state = greet(ClusterState(str(ONE)))
    for now in (1000.0, 2000.0):
        assert greet(state, members=alone, now=now).members == MEMBERS
        assert greet(state, members=alone, now=now + 1).members == MEMBERS
        greet(state, now=now + 2)

    greet(state, members=alone, now=3000.0)
    assert greet(state, members=alone, now=3000.0 + REFRESH_SECONDS).members == [ONE]


def test_a_client_of_the_leader_needs_no_second_connection() -> None:
    state = greet(ClusterState(str(TWO)))
    assert routed(state).lane == routed(state, READ).lane


def test_the_given_name_of_the_leader_is_preferred_to_the_announced_one() -> None:
    published = Address("localhost", 6000)
    assert routed(greet(ClusterState(str(published)), node=TWO)).member == published


@pytest.mark.parametrize("level", ["local", "max-age 500"])
def test_a_weak_read_level_keeps_writes_with_the_member_for_good(level: str) -> None:
    state = greet(greet(ClusterState(str(ONE))), level=level)
    assert routed(state).member == ONE
    greet(state, at=THREE)  # the weak connection may still be open
    assert routed(state).member == ONE


def test_a_user_who_may_not_list_the_members_writes_through_its_own() -> None:
    state = greet(ClusterState([str(ONE), str(TWO)]), members=ReplyError("NOPERM no"))
    assert routed(state).member == ONE


def test_a_client_with_tls_does_not_try_a_plain_port() -> None:
    secure = Address("127.0.0.1", 6010)
    assert routed(greet(ClusterState(f"rediss://{secure}"), node=ONE)).member == secure


def test_a_failed_write_goes_to_the_member_at_once_and_the_client_asks_who_leads() -> None:
    state = greet(ClusterState(str(ONE)))
    assert not state.claim_refresh(ONE, 1.0)
    operation = routed(state)
    assert operation.pause_after(ConnectionResetError(), 1.0, is_lost=True) == 0
    operation.route()
    assert operation.member == state.current == ONE
    assert state.claim_refresh(ONE, 1.0) == [ONE]
    assert routed(greet(state, THREE, now=1.0)).member == THREE


def test_a_leader_that_refuses_the_handshake_is_done_without() -> None:
    state = greet(ClusterState(str(ONE)))
    operation = routed(state)
    assert operation.pause_after(operation.not_connected(NoPerm("not here")), 1.0) == 0
    operation.route()
    with pytest.raises(NoPerm):
        operation.pause_after(operation.not_connected(NoPerm("nor here")), 1.0)


def test_an_error_of_the_program_does_not_count_against_the_leader() -> None:
    state = greet(ClusterState(str(ONE)))
    with pytest.raises(SoldOut):
        routed(state).pause_after(SoldOut("no pens"), 1.0)
    assert routed(state).member == TWO


def test_an_unreachable_leader_is_tried_ever_more_rarely() -> None:
    state = greet(ClusterState(str(ONE)))
    tried = []
    for now in range(0, 3000, 10):
        operation = routed(greet(state, now=now), seconds=1e9)
        if operation.member == TWO:
            tried.append(now)
            operation.pause_after(TimeoutError(), now)
    assert tried[:4] == [0, AVOID_SECONDS, 3 * AVOID_SECONDS, 7 * AVOID_SECONDS]
    assert tried[-1] - tried[-2] == AVOID_SECONDS_MAX


def test_connecting_to_the_leader_leaves_most_of_a_short_timeout() -> None:
    state = greet(ClusterState(str(ONE)))
    assert routed(state).connect_seconds(0.0) == LEADER_WAIT_SECONDS
    assert routed(state, seconds=0.4).connect_seconds(0.0) == 0.05
    assert routed(state, READ).connect_seconds(0.0) == 30


def test_with_groups_writes_go_to_the_leader_of_group_0() -> None:
    def groups(*addresses: Address) -> list[dict[str, Any]]:
        first = {"group": 0, "addresses": [*map(str, addresses)], "slots": [], "is_mine": True}
        return [first, {"group": 1, "addresses": ["127.0.0.1:6000"], "slots": [], "is_mine": False}]

    state = ClusterState(str(ONE))
    with pytest.raises(TryAgain, match="cluster mode"):
        greet(state, mode="cluster")
    with pytest.raises(TryAgain, match="right group"):
        greet(state.group("", None), members=groups(ONE, TWO), mode="cluster")
    greet(state.group("", None), members=groups(TWO, ONE), mode="cluster")
    assert (routed(state).member, routed(state, READ).member) == (TWO, ONE)
