"""The plain fields of a Raft node, and the messages that it composes from them.

Leases and reads are parts of `RaftState` that need these fields, so those are in a base class.
"""

from typing import cast

from pyraft_fast._native._queues import Numbers
from pyraft_fast._native._wire import Message
from pyraft_fast._raft.log import EntryLog
from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.progress import Progress
from pyraft_fast._raft.work import UNKNOWN_SETTINGS, ConfigFields, PeerSettings, RaftConfig, Role


class BaseState:
    """A node's identity, log, clocks and peers. It starts as a follower without a leader."""

    def __init__(self, config: RaftConfig, log: EntryLog, term: int, clock_ms: int) -> None:
        self.config = cast("RaftConfig", ConfigFields(config))
        self.nid = config.nid
        self.incarnation = config.incarnation
        self.log = log
        self.term = term
        self.role = Role.FOLLOWER
        self.is_follower = True  # these three follow `role`, and are faster to test
        self.is_leader = self.is_removed = False
        self.leader = ""
        self.clock_ms = max(clock_ms, log.newest_time_ms())
        self.estimate_ms = 0  # of the cluster time, by the last tick and the votes since
        self.ticks = 0
        self.steady_ms = 0
        self.is_voter = False
        self.known: dict[str, int] = {}  # incarnation of each current member
        self.peer_settings: dict[str, PeerSettings] = {}  # as of each node's current link
        self.progress: dict[str, Progress] = {}  # of each peer, while leading; see `update_peers`
        self.peers: list[Progress] = []  # the same, for loops
        self.voting_peers: list[Progress] = []
        self.tally = Numbers()  # one number per voter, on its way to `commit_index`
        self.term_start = 0  # index of the first entry of the term this node leads
        self.delegated = 0  # in this term, a follower of three may commit up to here by itself
        self.transferee = ""
        self.send_now: list[Message] = []

    def settings_of(self, nid: str) -> PeerSettings:
        """What node `nid` has said about its settings."""
        settings = self.peer_settings.get(nid)
        return UNKNOWN_SETTINGS if settings is None else settings


def compose(raft: BaseState, kind: MessageKind, to: str, to_incarnation: int) -> Message:
    """A message from this node, with its term and cluster time. The caller fills in the rest."""
    message = Message.__new__(Message)  # its `__init__` would take every number as an object
    message.kind = kind
    message.sender = raft.nid
    message.incarnation = raft.incarnation
    message.to = to
    message.to_incarnation = to_incarnation
    message.term = raft.term
    message.clock_ms = raft.clock_ms
    message.entries = ()
    return message
