"""Peers detect rolled-back files, and copies of files in use, from what they have seen."""

from __future__ import annotations

from random import Random

import pytest

from pyraft_fast._wire import encode_frame
from pyraft_fast.consensus.frames import FrameType
from pyraft_fast.consensus.identity import (
    ENDLESS,
    REFUSED_NODE,
    REFUSED_OLD,
    REFUSED_TWICE,
    Hello,
    Identity,
    Life,
    read_hello,
)
from pyraft_fast.consensus.witness import START_MAX, Witness, number_of_start
from pyraft_fast.core.raft import Raft
from tests.core.single import accept, lead, obey, raft_of

HOME, AWAY = "host2:1", "away:1"  # HOME is node 2's address in the membership
NEVER, NOW = 99.0, 0.01


def witness_of(raft: Raft | None = None) -> Witness:
    witness = Witness(raft or raft_of((1,) * 10, commit=10))
    member = witness._raft.membership.get("2")
    assert member is not None
    assert member.addr == HOME
    return witness


def caller(addr: str = HOME, incarnation: int = 2) -> Identity:
    return Identity(5, "2", addr, incarnation)


def code(
    witness: Witness,
    life: Life,
    addr: str = HOME,
    linked: str = "",
    silence: float = NOW,
    incarnation: int = 2,
) -> str:
    """Return the refusal code for a greeting of node 2, which has an open link from `linked`."""
    other = caller(linked) if linked else None
    refusal = witness.judge(Hello(caller(addr, incarnation), "1", 1, life), other, silence)
    return "" if refusal is None else refusal.code


def test_a_node_may_start_as_often_as_it_likes() -> None:
    witness = witness_of()
    for life in (
        Life(100, 7),
        Life(100, 7),
        Life(200, 100),
        Life(400, 300),
        Life(),
        Life(500, 400),
    ):
        assert code(witness, life) == ""


def test_files_that_do_not_know_their_last_start_are_refused() -> None:
    witness = witness_of()
    assert code(witness, Life(300, 200)) == ""
    assert code(witness, Life(400, 200)) == REFUSED_OLD
    assert code(witness, Life(400, 299)) == REFUSED_OLD
    assert code(witness, Life(400, 300)) == ""
    assert code(witness, Life(500, 200), incarnation=22) == "", "another node of that name"


def test_a_node_has_what_it_acknowledged_and_is_committed() -> None:
    raft = lead(raft_of((1,) * 10, commit=10))
    obey(raft)
    witness = witness_of(raft)
    assert code(witness, Life(300, 200, 10)) == ""
    accept(raft, "2", raft.log.last)
    obey(raft)
    assert raft.log.commit == 11
    assert code(witness, Life(300, 200, 11)) == ""
    assert code(witness, Life(300, 200, 10)) == REFUSED_OLD, "a machine's memory went back"
    raft.become_follower(raft.term + 1, "")
    assert code(witness, Life(400, 300, 10)) == REFUSED_OLD
    assert code(witness, Life(400, 300, ENDLESS)) == "", "its disk may lose what it acknowledged"


def test_a_copy_beside_the_node_is_refused_wherever_it_was_first() -> None:
    witness = witness_of()
    assert code(witness, Life(300, 200), HOME) == ""
    assert code(witness, Life(301, 200), AWAY, linked=HOME) == REFUSED_TWICE
    witness = witness_of()
    assert code(witness, Life(301, 200), AWAY) == ""
    assert code(witness, Life(300, 200), HOME, linked=AWAY) == ""
    assert code(witness, Life(301, 200), AWAY, linked=HOME) == REFUSED_TWICE


def test_a_copy_of_files_in_use_waits_for_the_other_to_fall_silent() -> None:
    """It looks the same as a node that moved, and whose old process vanished silently."""
    witness = witness_of()
    assert code(witness, Life(300, 200), HOME) == ""
    assert code(witness, Life(400, 300), AWAY, linked=HOME) == REFUSED_NODE
    assert code(witness, Life(400, 300), AWAY, linked=HOME, silence=NEVER) == ""


def test_a_second_node_at_the_same_address_is_refused_and_stops_neither() -> None:
    witness = witness_of()
    assert code(witness, Life(300, 200)) == ""
    assert code(witness, Life(301, 200), linked=HOME, silence=NEVER) == REFUSED_NODE


def test_a_dead_link_does_not_hide_old_files_from_the_leader() -> None:
    raft = raft_of((1,) * 10, commit=10)
    lead(raft)
    witness = witness_of(raft)
    assert code(witness, Life(300, 200)) == ""
    assert code(witness, Life(301, 200), linked=HOME) == REFUSED_NODE
    assert code(witness, Life(301, 200), linked=HOME, silence=NEVER) == REFUSED_OLD


def test_numbers_of_starts_grow_and_fit_older_releases() -> None:
    dice = Random(1)
    now_ms = 1_800_000_000_000
    first, other = number_of_start(now_ms, dice), number_of_start(now_ms, dice)
    assert first != other
    assert max(first, other) < number_of_start(now_ms + 1000, dice) < START_MAX < 2**40 - 1
    assert number_of_start(0, dice) < 1024
    assert number_of_start(2**60, dice) == START_MAX


@pytest.mark.parametrize("life", [Life(3, 2, 9), Life()])
def test_a_greeting_carries_the_start_and_that_of_an_older_release_does_not(life: Life) -> None:
    hello = Hello(caller(), "1", 1, life)
    header = hello.header()
    if not life.start:
        for name in Life._fields:
            del header[name]
    assert encode_frame(FrameType.HELLO, header)
    assert read_hello(header) == hello
