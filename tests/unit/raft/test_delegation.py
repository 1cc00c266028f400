"""A follower of three that commits before its leader does."""

from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.work import PeerSettings
from tests.unit.raft.single import (
    COMMANDS,
    CONFIG,
    caught_up,
    entry,
    lead,
    message,
    obey,
    propose,
    raft_of,
    tick,
    to,
)


def delegating() -> Raft:
    """A leader that has a write of node 2 on its own disk only, and has told node 2 so."""
    raft = caught_up(lead(raft_of()))
    raft.peer_settings["2"] = PeerSettings(commits_alone=True)
    raft.propose(COMMANDS, b"", 1, 2, 0, 0, 1000)
    assert not to(obey(raft).send_now, "2", MessageKind.HEARTBEAT), "not on its disk yet"
    (told,) = to(obey(raft).send_now, "2", MessageKind.HEARTBEAT)
    assert told.log_term == raft.log.last > raft.log.commit
    return raft


def test_a_leader_that_steps_down_does_not_commit_what_it_has_delegated() -> None:
    raft = delegating()
    before, index, term = raft.log.commit, propose(raft), raft.term
    raft.take()
    while raft.is_leader:
        tick(raft)
    raft.persisted(index, term)
    assert raft.log.commit == before


def test_a_follower_does_not_commit_another_entry_at_the_delegated_index() -> None:
    raft = raft_of([1, 1], term=2)
    raft.step(message(MessageKind.HEARTBEAT, "2", 2, log_term=2))
    assert raft.log.commit == 0


def test_a_delegation_ends_with_its_term() -> None:
    raft = raft_of([1], term=1)
    raft.step(message(MessageKind.HEARTBEAT, "2", 1, log_term=2))
    raft.step(message(MessageKind.APPEND, "3", 2, index=1, log_term=1, entries=[entry(2, 2)]))
    obey(raft)
    assert raft.log.commit < 2


def test_a_read_whose_index_is_never_committed_fails() -> None:
    raft = raft_of([1], term=1)
    raft.step(message(MessageKind.HEARTBEAT, "2", 1))
    raft.read(7)
    (asked,) = obey(raft).send_now
    fields = {"flag": True, "index": 5, "hint": 1, "context": asked.context}
    raft.step(message(MessageKind.READ_REPLY, "2", 1, **fields))
    assert not obey(raft).reads
    tick(raft, CONFIG.election_ticks_max + 1)
    assert list(obey(raft).failed_reads) == [7]
    assert not raft.reads.postponed
