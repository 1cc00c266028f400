"""Peers detect rolled-back files, and copies of files in use, from what they have seen."""

from random import Random

import pytest

from pyraft_fast._consensus.membership.rollback_detector import (
    START_MAX,
    RollbackDetector,
    number_of_start,
)
from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.identity import (
    ENDLESS,
    REFUSED_NODE,
    REFUSED_OLD,
    REFUSED_TWICE,
    Hello,
    Identity,
    StartInfo,
    read_hello,
)
from pyraft_fast._native._wire import encode_frame
from pyraft_fast._raft.raft import Raft
from tests.unit.raft.single import accept, lead, obey, raft_of

HOME, AWAY = "host2:1", "away:1"  # HOME is node 2's address in the membership
NEVER, NOW = 99.0, 0.01


def detector_of(raft: Raft | None = None) -> RollbackDetector:
    rollback_detector = RollbackDetector(raft or raft_of((1,) * 10, commit=10))
    member = rollback_detector._raft.membership.get("2")
    assert member is not None
    assert member.addr == HOME
    return rollback_detector


def caller(addr: str = HOME, incarnation: int = 2) -> Identity:
    return Identity(5, "2", addr, incarnation)


def code(
    rollback_detector: RollbackDetector,
    start_info: StartInfo,
    addr: str = HOME,
    linked: str = "",
    silence: float = NOW,
    incarnation: int = 2,
) -> str:
    """Return the refusal code for a greeting of node 2, which has an open link from `linked`."""
    other = caller(linked) if linked else None
    refusal = rollback_detector.judge(
        Hello(caller(addr, incarnation), "1", 1, start_info), other, silence
    )
    return "" if refusal is None else refusal.code


def test_a_node_may_start_as_often_as_it_likes() -> None:
    rollback_detector = detector_of()
    for start_info in (
        StartInfo(100, 7),
        StartInfo(100, 7),
        StartInfo(200, 100),
        StartInfo(400, 300),
        StartInfo(),
        StartInfo(500, 400),
    ):
        assert code(rollback_detector, start_info) == ""


def test_files_that_do_not_know_their_last_start_are_refused() -> None:
    rollback_detector = detector_of()
    assert code(rollback_detector, StartInfo(300, 200)) == ""
    assert code(rollback_detector, StartInfo(400, 200)) == REFUSED_OLD
    assert code(rollback_detector, StartInfo(400, 299)) == REFUSED_OLD
    assert code(rollback_detector, StartInfo(400, 300)) == ""
    assert code(rollback_detector, StartInfo(500, 200), incarnation=22) == "", (
        "another node of that name"
    )


def test_a_node_has_what_it_acknowledged_and_is_committed() -> None:
    raft = lead(raft_of((1,) * 10, commit=10))
    obey(raft)
    rollback_detector = detector_of(raft)
    assert code(rollback_detector, StartInfo(300, 200, 10)) == ""
    accept(raft, "2", raft.log.last)
    obey(raft)
    assert raft.log.commit == 11
    assert code(rollback_detector, StartInfo(300, 200, 11)) == ""
    assert code(rollback_detector, StartInfo(300, 200, 10)) == REFUSED_OLD, (
        "a machine's memory went back"
    )
    raft.become_follower(raft.term + 1, "")
    assert code(rollback_detector, StartInfo(400, 300, 10)) == REFUSED_OLD
    assert code(rollback_detector, StartInfo(400, 300, ENDLESS)) == "", (
        "its disk may lose what it acknowledged"
    )


def test_a_copy_beside_the_node_is_refused_wherever_it_was_first() -> None:
    rollback_detector = detector_of()
    assert code(rollback_detector, StartInfo(300, 200), HOME) == ""
    assert code(rollback_detector, StartInfo(301, 200), AWAY, linked=HOME) == REFUSED_TWICE
    rollback_detector = detector_of()
    assert code(rollback_detector, StartInfo(301, 200), AWAY) == ""
    assert code(rollback_detector, StartInfo(300, 200), HOME, linked=AWAY) == ""
    assert code(rollback_detector, StartInfo(301, 200), AWAY, linked=HOME) == REFUSED_TWICE


def test_a_node_that_has_moved_is_not_taken_for_a_copy_of_itself() -> None:
    """Its files were put back, and the link of its earlier process has not ended yet."""
    rollback_detector = detector_of()
    assert code(rollback_detector, StartInfo(300, 200), AWAY) == ""
    assert code(rollback_detector, StartInfo(400, 200), AWAY, linked=AWAY) == REFUSED_NODE
    assert code(rollback_detector, StartInfo(400, 200), AWAY) == REFUSED_OLD


def test_a_new_node_remembers_callers_before_it_knows_the_members() -> None:
    rollback_detector = detector_of()
    rollback_detector._raft.known.clear()
    assert code(rollback_detector, StartInfo(300, 200)) == ""
    assert code(rollback_detector, StartInfo(100, 0), incarnation=3) == ""
    assert code(rollback_detector, StartInfo(400, 300), AWAY, linked=HOME) == REFUSED_NODE
    for stranger in range(1000, 2000):
        code(rollback_detector, StartInfo(100, 0), incarnation=stranger)
    assert len(rollback_detector._seen) < 100


def test_a_copy_of_files_in_use_waits_for_the_other_to_fall_silent() -> None:
    """It looks the same as a node that moved, and whose old process vanished silently."""
    rollback_detector = detector_of()
    assert code(rollback_detector, StartInfo(300, 200), HOME) == ""
    assert code(rollback_detector, StartInfo(400, 300), AWAY, linked=HOME) == REFUSED_NODE
    assert code(rollback_detector, StartInfo(400, 300), AWAY, linked=HOME, silence=NEVER) == ""


def test_a_second_node_at_the_same_address_is_refused_and_stops_neither() -> None:
    rollback_detector = detector_of()
    assert code(rollback_detector, StartInfo(300, 200)) == ""
    assert code(rollback_detector, StartInfo(301, 200), linked=HOME, silence=NEVER) == REFUSED_NODE


def test_a_dead_link_does_not_hide_old_files_from_the_leader() -> None:
    raft = raft_of((1,) * 10, commit=10)
    lead(raft)
    rollback_detector = detector_of(raft)
    assert code(rollback_detector, StartInfo(300, 200)) == ""
    assert code(rollback_detector, StartInfo(301, 200), linked=HOME) == REFUSED_NODE
    assert code(rollback_detector, StartInfo(301, 200), linked=HOME, silence=NEVER) == REFUSED_OLD


def test_numbers_of_starts_grow_and_fit_older_releases() -> None:
    rng = Random(1)
    now_ms = 1_800_000_000_000
    first, other = number_of_start(now_ms, rng), number_of_start(now_ms, rng)
    assert first != other
    assert max(first, other) < number_of_start(now_ms + 1000, rng) < START_MAX < 2**40 - 1
    assert number_of_start(0, rng) < 1024
    assert number_of_start(2**60, rng) == START_MAX


@pytest.mark.parametrize("start_info", [StartInfo(3, 2, 9), StartInfo()])
def test_a_greeting_carries_the_start(
    start_info: StartInfo,
) -> None:
    hello = Hello(caller(), "1", 1, start_info)
    header = hello.header()
    assert encode_frame(FrameType.HELLO, header)
    assert read_hello(header) == hello


def test_an_old_host_is_refused_but_a_node_may_move_back() -> None:
    detector = detector_of()
    assert code(detector, StartInfo(250, 200, home_index=4), AWAY) == REFUSED_NODE
    assert code(detector, StartInfo(300, 200, home_index=10), HOME) == ""
    assert code(detector, StartInfo(500, 400, home_index=4), AWAY) == REFUSED_NODE
    assert code(detector, StartInfo(600, 300, home_index=4), AWAY) == ""


def test_a_member_that_has_missed_a_move_does_not_stop_the_moved_node() -> None:
    detector = detector_of()
    assert code(detector, StartInfo(400, 200, home_index=10), HOME) == ""
    assert code(detector, StartInfo(300, 200, home_index=15), AWAY, linked=HOME) == REFUSED_NODE
    assert code(detector, StartInfo(300, 200, home_index=4), AWAY, linked=HOME) == REFUSED_TWICE
