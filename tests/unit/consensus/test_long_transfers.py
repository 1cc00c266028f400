"""Progress on a long message counts as a sign of life from its recipient. Nothing else does."""

from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._consensus.transport.large_messages import Transfers
from pyraft_fast._consensus.transport.receiver import Caller
from pyraft_fast._raft.raft import Raft
from tests.unit.raft.single import lead, obey, raft_of, tick

pytestmark = pytest.mark.from_source


class LeaderWithLinks:
    """A leader of three, with counts of the bytes queued for each peer and sent to it."""

    def __init__(self) -> None:
        self.raft: Raft = lead(raft_of())
        obey(self.raft)
        self.queued = {"2": 0, "3": 0}
        self.moved = {"2": 0, "3": 0}
        links: Any = SimpleNamespace(
            queued_bytes=self.queued.__getitem__, moved_bytes=self.moved.__getitem__
        )
        self.transfers = Transfers(self.raft, links)

    def is_heard(self, nid: str) -> bool:
        """Whether the next tick finds a sign of life of `nid`."""
        tick(self.raft)
        self.transfers.tick()
        return self.raft.progress[nid].contact_tick == self.raft.ticks


def test_a_long_message_counts_as_long_as_it_moves() -> None:
    scene = LeaderWithLinks()
    scene.queued["2"] = thresholds.long_queue_bytes_min
    assert not scene.is_heard("2"), "it was only just queued"
    scene.moved["2"] += 1000
    assert scene.is_heard("2")
    assert not scene.is_heard("3")
    scene.moved["2"] += 1000
    scene.queued["2"] += 1_000_000  # more is added than leaves
    assert scene.is_heard("2")
    assert not scene.is_heard("2"), "nothing has left"
    scene.moved["2"] += 1000
    scene.queued["2"] = 0
    assert scene.is_heard("2"), "the end of it"
    scene.moved["2"] += 1000
    assert not scene.is_heard("2"), "a short one"


def test_a_new_link_is_no_sign_of_life() -> None:
    scene = LeaderWithLinks()
    scene.queued["2"], scene.moved["2"] = thresholds.long_queue_bytes_min, 5000
    assert not scene.is_heard("2")
    scene.moved["2"] = 0
    assert not scene.is_heard("2")


def test_part_of_a_message_is_a_sign_of_life_of_that_very_node() -> None:
    scene = LeaderWithLinks()
    tick(scene.raft)
    scene.transfers.on_partial(Caller("3", "host3:1", 33))
    assert scene.raft.progress["3"].contact_tick != scene.raft.ticks, "another life of it"
    scene.transfers.on_partial(Caller("3", "host3:1", 3))
    assert scene.raft.progress["3"].contact_tick == scene.raft.ticks
