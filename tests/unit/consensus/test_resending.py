"""Pending batches are requested again, but not while earlier copies are still in flight."""

from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._consensus.resend import UNSENT_BYTES_MAX, WAIT_SECONDS, Resender
from tests.sim.loop import HandLoop


class TimedResender:
    """A leader with `queued` bytes in flight to it, and timers that the test fires."""

    def __init__(self) -> None:
        self.queued = 0
        self.asked = 0
        self.waits: list[float] = []
        self.loop = HandLoop()
        raft: Any = SimpleNamespace(leader="2")
        links: Any = SimpleNamespace(queued_bytes=lambda nid: self.queued if nid == "2" else 0)
        serving: Any = SimpleNamespace(resend=self._ask)
        self.resending = Resender(raft, links, serving, self.loop)

    def _ask(self) -> None:
        self.asked += 1

    def fire(self) -> None:
        """Let time pass until the only timer has fired."""
        (timer,) = self.loop.timers()
        self.waits.append(timer.time - self.loop.now)
        self.loop.now = timer.time
        self.loop.turn()


def test_batches_are_asked_for_at_once_where_nothing_is_on_its_way() -> None:
    scene = TimedResender()
    scene.queued = UNSENT_BYTES_MAX
    scene.resending.now()
    assert scene.asked == 1
    assert not scene.loop.timers()


def test_a_resend_waits_until_queued_bytes_have_left() -> None:
    scene = TimedResender()
    scene.queued = UNSENT_BYTES_MAX + 1
    scene.resending.now()
    scene.resending.now()
    assert len(scene.loop.timers()) == 1
    scene.fire()
    assert scene.asked == 0
    scene.queued = 0
    scene.fire()
    assert scene.asked == 1
    assert not scene.loop.timers()
    assert scene.waits == pytest.approx([WAIT_SECONDS, 2 * WAIT_SECONDS])


def test_a_new_leader_is_asked_sooner_again_and_nobody_after_the_end() -> None:
    scene = TimedResender()
    for _ in range(3):
        scene.resending.later()
        scene.fire()
    scene.resending.reset_backoff()
    scene.resending.later()
    (timer,) = scene.loop.timers()
    assert timer.time == scene.loop.now + WAIT_SECONDS
    scene.resending.close()
    assert not scene.loop.timers()
