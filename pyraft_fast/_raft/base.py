"""The plain fields of a Raft node, and the messages that it composes from them.

Leases and reads are parts of `State` that need to see these fields, so they are in a base class.
"""

from __future__ import annotations

from collections.abc import Sequence

from pyraft_fast._compiled import mypyc_attr
from pyraft_fast._raft.entry import Entry
from pyraft_fast._raft.log import EntryLog
from pyraft_fast._raft.messages import Message, MessageKind
from pyraft_fast._raft.progress import Progress
from pyraft_fast._raft.work import UNKNOWN_SETTINGS, PeerSettings, RaftConfig, Role


@mypyc_attr(allow_interpreted_subclasses=True)
class BaseState:
    """A node's identity, log, clocks and peers. It starts as a follower without a leader."""

    __slots__ = (
        "clock_ms", "config", "delegated", "incarnation", "is_voter", "known", "leader", "log",
        "nid", "peer_settings", "progress", "role", "send_now", "steady_ms", "term", "term_start",
        "ticks", "transferee", "voting_peers",
    )  # fmt: skip

    def __init__(self, config: RaftConfig, log: EntryLog, term: int, clock_ms: int) -> None:
        self.config = config
        self.nid = config.nid
        self.incarnation = config.incarnation
        self.log = log
        self.term = term
        self.role = Role.FOLLOWER
        self.leader = ""
        self.clock_ms = max(clock_ms, log.newest_time_ms())
        self.ticks = 0
        self.steady_ms = 0
        self.is_voter = False
        self.known: dict[str, int] = {}  # incarnation of each current member
        self.peer_settings: dict[str, PeerSettings] = {}  # as of each node's current link
        self.progress: dict[str, Progress] = {}  # of each peer, while leading; see `update_peers`
        self.voting_peers: list[Progress] = []
        self.term_start = 0  # index of the first entry of the term this node leads
        self.delegated = 0  # in this term, a follower of three may commit up to here by itself
        self.transferee = ""
        self.send_now: list[Message] = []

    def settings_of(self, nid: str) -> PeerSettings:
        """What node `nid` has said about its settings."""
        return self.peer_settings.get(nid, UNKNOWN_SETTINGS)


def compose(
    raft: BaseState,
    kind: MessageKind,
    to: str,
    to_incarnation: int,
    *,
    index: int = 0,
    log_term: int = 0,
    commit: int = 0,
    flag: bool = False,
    hint: int = 0,
    context: int = 0,
    entries: Sequence[Entry] = (),
    term: int | None = None,
    clock_ms: int | None = None,
) -> Message:
    """A message from this node, by default with its own term and cluster time.

    mypyc resolves these keywords when it compiles. Passing them on to `Message`, which is an
    extension type, would build a dict for every message.
    """
    term = raft.term if term is None else term
    clock_ms = raft.clock_ms if clock_ms is None else clock_ms
    return Message(
        kind, raft.nid, to, term, index, log_term, commit, flag, hint, context, clock_ms, entries,
        raft.incarnation, to_incarnation,
    )  # fmt: skip
