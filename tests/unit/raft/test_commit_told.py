"""Peers learn of commits at once if a client is waiting, and otherwise with a later message."""

from pyraft_fast._native._entry import ANY_SENDER
from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.raft import Raft
from tests.unit.raft.single import (
    COMMANDS,
    CONFIG,
    accept,
    caught_up,
    lead,
    message,
    obey,
    propose,
    raft_of,
    tick,
    to,
)

PATIENT = CONFIG._replace(commit_at_once=False)


def told(raft: Raft, nid: str) -> list[int]:
    """Return the commit indexes in the next messages to `nid`."""
    sent = obey(raft).send_now
    return [m.commit for kind in (1, 3) for m in to(sent, nid, MessageKind(kind))]


def test_commit_is_told_with_the_next_entries_where_nobody_waits_for_it() -> None:
    raft = caught_up(lead(raft_of(config=PATIENT)))
    index = propose(raft)
    obey(raft)
    accept(raft, "2", index)
    assert raft.log.commit == index
    assert told(raft, "2") == told(raft, "3") == []
    propose(raft)
    assert told(raft, "2") == [index]


def test_commit_is_told_after_a_tick_at_the_latest() -> None:
    raft = caught_up(lead(raft_of(config=PATIENT)))
    index = propose(raft)
    obey(raft)
    accept(raft, "2", index)
    obey(raft)
    tick(raft)
    assert told(raft, "2") == [index]
    assert told(raft, "2") == []  # once


def test_commit_is_told_at_once_to_the_node_whose_clients_wait() -> None:
    raft = caught_up(lead(raft_of(config=PATIENT)))
    assert raft.propose(COMMANDS, b"", 1, raft.known["2"], 1, 1, 1000)
    index = raft.log.last
    obey(raft)
    accept(raft, "2", index)
    accept(raft, "3", index)
    sent = obey(raft).send_now
    assert [m.commit for m in to(sent, "2", MessageKind.HEARTBEAT)] == [index]
    assert to(sent, "3", MessageKind.HEARTBEAT) == []


def test_commit_of_an_entry_with_several_senders_is_told_to_all_at_once() -> None:
    raft = caught_up(lead(raft_of(config=PATIENT)))
    assert raft.propose(COMMANDS, b"", 1, ANY_SENDER, 0, 0, 1000)
    index = raft.log.last
    obey(raft)
    accept(raft, "2", index)
    accept(raft, "3", index)
    sent = obey(raft).send_now
    for nid in ("2", "3"):
        assert [m.commit for m in to(sent, nid, MessageKind.HEARTBEAT)] == [index]


def test_the_commit_index_is_sent_at_once_to_a_node_with_waiters() -> None:
    """The node asks for this in its replies. Its own clients have written nothing."""
    raft = caught_up(lead(raft_of(config=PATIENT)))
    for hint, commits in ((1, True), (0, False)):
        index = propose(raft)
        obey(raft)
        accept(raft, "3", index)
        obey(raft)
        reply = message(MessageKind.APPEND_REPLY, "2", raft.term, index=index, flag=True, hint=hint)
        raft.step(reply)
        assert told(raft, "2") == [index] * commits
        assert told(raft, "3") == []


def test_a_follower_says_whether_it_has_waiters() -> None:
    raft = raft_of()
    for has_waiters in (True, False):
        raft.has_waiters = has_waiters
        raft.step(message(MessageKind.APPEND, "2", 1))
        (reply,) = to(obey(raft).send_after_sync, "2", MessageKind.APPEND_REPLY)
        assert (reply.flag, reply.hint) == (True, has_waiters)


def test_commit_is_told_at_once_to_a_node_that_got_a_read_index() -> None:
    raft = caught_up(lead(raft_of(config=PATIENT)))
    raft.steady_ms = 1000
    tick(raft, PATIENT.heartbeat_ticks)
    obey(raft)
    raft.step(message(MessageKind.HEARTBEAT_REPLY, "2", raft.term, hint=1000))  # a lease
    index = propose(raft)
    obey(raft)
    accept(raft, "2", index)
    accept(raft, "3", index)
    obey(raft)
    assert raft.progress["3"].commit_sent < index
    raft.step(message(MessageKind.READ, "3", raft.term, context=7, flag=True))
    sent = obey(raft).send_now
    assert [m.index for m in to(sent, "3", MessageKind.READ_REPLY)] == [index]
    assert [m.commit for m in to(sent, "3", MessageKind.HEARTBEAT)] == [index]
    assert to(sent, "2", MessageKind.HEARTBEAT) == []
