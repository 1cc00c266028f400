"""Heartbeats and replies that give a single Raft core its lease."""

from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.raft import Raft
from tests.unit.raft.single import CONFIG, accept, lead, message, obey, tick

SENT_MS = 5000
LEASE_MS = CONFIG.lease_ms


def ready(raft: Raft) -> Raft:
    """Make `raft` a leader with an entry of its term committed, and no heartbeat answered yet."""
    raft.steady_ms = SENT_MS
    majority = ("2", "3") if len(raft.membership.voters) > 3 else ("2",)
    obey(lead(raft, majority))
    for nid in majority:
        accept(raft, nid, raft.log.last)
    obey(raft)
    return raft


def beat(raft: Raft, at_ms: int = SENT_MS) -> None:
    """Send heartbeats at `at_ms`."""
    raft.steady_ms = at_ms
    tick(raft, CONFIG.heartbeat_ticks)
    obey(raft)


def answer(raft: Raft, nid: str, sent_ms: int = SENT_MS, received_ms: int = SENT_MS) -> None:
    raft.steady_ms = max(raft.steady_ms, received_ms)
    raft.step(
        message(MessageKind.HEARTBEAT_REPLY, nid, raft.term, hint=sent_ms, index=raft.log.last)
    )


def leased(raft: Raft) -> Raft:
    """Like `ready`, but node 2 has answered a heartbeat sent at SENT_MS."""
    ready(raft)
    beat(raft)
    answer(raft, "2")
    obey(raft)
    return raft
