"""If a majority has lost entries that this node knows are committed, it finds out and stops."""

from collections.abc import Sequence

import pytest

from pyraft_fast._raft.messages import Message, MessageKind
from pyraft_fast._raft.raft import Raft
from pyraft_fast.errors import LostEntries, LostVote
from tests.unit.raft.single import (
    accept,
    entries_of,
    lead,
    message,
    obey,
    raft_of,
    tick,
)


def append(previous: int, log_term: int, terms: Sequence[int] = (), term: int = 2) -> Message:
    """Return an APPEND from "2", the leader of `term`, with entries of `terms` after `previous`."""
    entries = entries_of(terms, previous + 1)
    return message(
        MessageKind.APPEND, "2", term, index=previous, log_term=log_term, entries=entries
    )


def survivor(first: int = 1) -> Raft:
    """Return a node with ten committed entries of term 1. Those before `first` are compacted."""
    raft = raft_of((1,) * 10, commit=10)
    raft.compact(first - 1)
    return raft


@pytest.mark.parametrize("first", [1, 7, 10, 11])
@pytest.mark.parametrize(
    ("previous", "log_term", "terms"),
    [
        (6, 1, [2]),  # the first message of a leader that lost the last four
        (6, 1, [2, 2, 2, 2, 2, 2]),  # and one that includes its later entries
        (8, 2, [2]),
        (8, 2, []),
        (10, 2, [2]),
        (10, 2, []),
    ],
)
def test_a_leader_without_what_is_committed_here_is_found_out(
    first: int,
    previous: int,
    log_term: int,
    terms: list[int],
) -> None:
    raft = survivor(first)
    with pytest.raises(LostEntries):
        raft.step(append(previous, log_term, terms))
    assert raft.log.term(10) == 1, "nothing was taken"
    assert not raft.take().send_after_sync, "nothing was acknowledged"


def test_the_error_for_lost_entries_names_the_cause_and_the_remedy() -> None:
    with pytest.raises(LostEntries) as raised:
        survivor().step(append(6, 1, [2]))
    text = str(raised.value)
    assert "entry 7 of term 1 is committed here" in text
    assert "node 2, which leads term 2, has one of term 2 in its place" in text
    for word in ("older copy", "--fsync", "start it with -e", "pyraft-fast recover"):
        assert word in text


def test_a_read_index_from_a_leader_that_lost_entries_is_not_used() -> None:
    """A heartbeat arrives before any entries. The leader may have lost what was applied here."""
    raft = survivor()
    raft.step(message(MessageKind.HEARTBEAT, "2", 2))
    raft.read(5)
    (asked,) = [m for m in obey(raft).send_now if m.kind == MessageKind.READ]
    answer = message(MessageKind.READ_REPLY, "2", 2, index=7, context=asked.context, flag=True)
    with pytest.raises(LostEntries):
        raft.step(answer)
    assert not raft.take().reads


@pytest.mark.parametrize("first", [1, 7, 10, 11])
def test_late_messages_are_not_taken_for_lost_entries(first: int) -> None:
    raft = survivor(first)
    raft.step(append(10, 1, [2, 2]))
    raft.step(message(MessageKind.HEARTBEAT, "2", 2, commit=12))
    obey(raft)
    for late in (
        append(0, 0, [1, 1]),
        append(5, 1, [1, 1]),
        append(8, 1, [1, 1, 2]),
        append(9, 1, []),
        append(10, 1, [2]),
        append(11, 2, [2]),
        append(12, 2, []),
    ):
        raft.step(late)
        assert [m.index for m in obey(raft).send_after_sync] == [12]
    raft.read(5)
    (asked,) = [m for m in obey(raft).send_now if m.kind == MessageKind.READ]
    raft.step(message(MessageKind.READ_REPLY, "2", 2, index=11, context=asked.context, flag=True))
    assert [state.index for state in obey(raft).reads] == [11]


def test_a_leader_does_not_count_what_it_does_not_have_itself() -> None:
    raft = lead(raft_of((1,) * 6, commit=6))
    obey(raft)
    last = raft.log.last
    accept(raft, "3", last + 3)  # an older release; a newer one would have stopped
    obey(raft)
    assert (raft.progress["3"].match, raft.log.commit) == (0, 6)
    tick(raft)
    accept(raft, "2", last)
    obey(raft)
    assert raft.log.commit == last, "those that agree go on"


def test_two_leaders_of_a_term_are_named_with_the_cause() -> None:
    """The cause is a voter that has forgotten its vote, or is running twice."""
    led = lead(raft_of((1,) * 6, commit=6))
    obey(led)
    follower = survivor()
    follower.step(message(MessageKind.HEARTBEAT, "2", 2))
    for raft, term in ((led, led.term), (follower, 2)):
        with pytest.raises(LostVote, match=r"both lead term .* older copy, or when it runs twice"):
            raft.step(message(MessageKind.HEARTBEAT, "3", term))
