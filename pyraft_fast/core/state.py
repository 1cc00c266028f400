"""What one node knows and where it stands: what all rules look at, and the steps they share.

The rules are functions beside this class, each file with one subject. `Raft` stands on all of them:
it brings inputs to the right one, and hands out what is to be done. Two things that follow from a
step here are rules themselves, so `Raft` fills them in.
"""

from __future__ import annotations

from random import Random
from typing import Final

from pyraft_fast.compiled import mypyc_attr
from pyraft_fast.core.leases import Lease
from pyraft_fast.core.log import RaftLog
from pyraft_fast.core.membership import Membership
from pyraft_fast.core.messages import Message
from pyraft_fast.core.progress import Progress
from pyraft_fast.core.reads import Reads
from pyraft_fast.core.work import Config, HardState, Role, SnapshotState
from pyraft_fast.errors import broken, check
from pyraft_fast.limits import UNCOMMITTED_ENTRIES_MAX

LEGAL: Final = frozenset(
    {
        (Role.FOLLOWER, Role.PRE_CANDIDATE),
        (Role.FOLLOWER, Role.CANDIDATE),  # told to by the leader, or nobody else to ask
        (Role.FOLLOWER, Role.REMOVED),
        (Role.PRE_CANDIDATE, Role.CANDIDATE),
        (Role.PRE_CANDIDATE, Role.FOLLOWER),
        (Role.CANDIDATE, Role.LEADER),
        (Role.CANDIDATE, Role.FOLLOWER),
        (Role.LEADER, Role.FOLLOWER),
    }
)


@mypyc_attr(allow_interpreted_subclasses=True)
class State:
    """See above; `Raft` says what the arguments are."""

    __slots__ = (
        "_is_full",
        "_is_saved",
        "_is_told",
        "_snapshot",
        "attends",
        "clock_ms",
        "config",
        "election_elapsed",
        "election_timeout",
        "heartbeat_elapsed",
        "incarnation",
        "is_term_durable",
        "is_voter",
        "known",
        "leader",
        "lease",
        "log",
        "nid",
        "progress",
        "reads",
        "ready",
        "rng",
        "role",
        "send_after_sync",
        "send_now",
        "steady_ms",
        "tells_commit",
        "term",
        "term_start",
        "ticks",
        "transfer_elapsed",
        "transferee",
        "vote",
        "votes",
        "voting_peers",
        "wants_snapshot",
    )

    def __init__(
        self,
        config: Config,
        log: RaftLog,
        hard: HardState,
        membership: Membership,
        rng: Random,
        clock_ms: int = 0,
    ) -> None:
        check(1 <= config.heartbeat_ticks < config.election_ticks_min, "heartbeat ticks", config)
        check(config.election_ticks_min < config.election_ticks_max, "election ticks", config)
        self.config = config
        self.nid = config.nid
        self.incarnation = config.incarnation
        self.log = log
        self.rng = rng
        log.found(membership)
        log.commit = max(log.commit, min(hard.commit, log.last))
        # A snapshot may have reached the disk from a term this node had not seen before it crashed.
        is_behind = log.last_term > hard.term
        self.term = log.last_term if is_behind else hard.term
        self.vote = "" if is_behind else hard.vote
        self.role = Role.FOLLOWER
        self.leader = ""
        self.clock_ms = max(clock_ms, log.newest_time_ms())
        self.ticks = 0
        self.steady_ms = 0
        self.lease = Lease(config)
        self.election_elapsed = 0
        self.election_timeout = 0
        self.heartbeat_elapsed = 0
        self.votes: dict[str, bool] = {}
        self.is_voter = False
        self.known: dict[str, int] = {}  # incarnations of the members in force
        self.progress: dict[str, Progress] = {}  # of all others, while leading; see `take_peers`
        self.voting_peers: list[Progress] = []
        self.term_start = 0  # index of the first entry of the term this node leads
        self.is_term_durable = False
        self.attends = False  # this node wants to hear of each commit at once
        self.tells_commit = False  # a tick has passed: peers are told what they were not yet
        self.transferee = ""
        self.transfer_elapsed = 0
        self.ready: dict[str, bool] = {}  # whether peers can serve clients, if they have said so
        self.reads = Reads(rng.getrandbits(62))
        self.send_now: list[Message] = []
        self.send_after_sync: list[Message] = []
        self.wants_snapshot: list[str] = []
        self._snapshot: SnapshotState | None = None
        self._is_full = False  # while leading: of what no majority has taken
        self._is_saved = not is_behind
        self._is_told = False

    # What others may look at

    @property
    def membership(self) -> Membership:
        """The membership in force here: the newest in the log, committed or not."""
        return self.log.membership

    @property
    def committed_membership(self) -> Membership:
        """The newest membership that is committed."""
        return self.log.committed_membership()

    @property
    def hard(self) -> HardState:
        """The hard state as it is now, saved or not."""
        return HardState(self.term, self.vote, self.log.commit)

    @property
    def is_leader(self) -> bool:
        """Does this node lead its term?"""
        return self.role is Role.LEADER

    @property
    def accepts(self) -> bool:
        """Does this node take proposals?"""
        return self.role is Role.LEADER and not self.transferee and not self._is_full

    # Steps that rules share

    def tell(self) -> None:
        """Something users see may have changed."""
        self._is_told = False

    def move(self, role: Role) -> None:
        """Change the role, along LEGAL."""
        check((self.role, role) in LEGAL, "a legal change of role", self.nid, self.role, role)
        self.role = role
        self._is_told = False

    def set_vote(self, term: int, vote: str) -> None:
        """The one place where term and vote change; both are saved with the next Work."""
        if term == self.term:
            check(self.vote in ("", vote), "one vote in a term", self.nid, term, self.vote, vote)
        check(term >= self.term, "terms never fall", self.nid, self.term, term)
        self.term = term
        self.vote = vote
        self._is_saved = False
        self._is_told = False

    def set_leader(self, nid: str) -> None:
        """Follow `nid`, or nobody; what was asked of another leader has failed."""
        if nid != self.leader:
            self.leader = nid
            self.reads.fail_all(self)
            self._is_told = False

    def set_snapshot(self, snapshot: SnapshotState) -> None:
        """Have the disk's log restart behind `snapshot`."""
        self._snapshot = snapshot

    def become_follower(self, term: int, leader: str) -> None:
        """Follow `leader` ("" for nobody yet) in `term`."""
        was_waiting = self.role is Role.FOLLOWER and not self.leader
        if term != self.term:
            self.set_vote(term, "")
        if self.role is Role.LEADER:
            self.transferee = ""
            self.progress = {}
            self.voting_peers = []
            self.wants_snapshot = []
            self._is_full = False
        if self.role is not Role.FOLLOWER:
            self.move(Role.FOLLOWER)
        self.set_leader(leader)
        if leader or not was_waiting:  # a newer term alone does not put off an election
            self.restart_election_timer()

    def restart_election_timer(self) -> None:
        """Wait a whole, newly drawn election timeout from now."""
        self.election_elapsed = 0
        self.election_timeout = self.rng.randint(
            self.config.election_ticks_min, self.config.election_ticks_max
        )

    def commit_to(self, index: int) -> None:
        """Everything up to `index` is committed; a membership among it is now certain."""
        log = self.log
        if not log.commit <= index <= log.last:
            raise broken("commit goes forward", log.commit, index, log.last)
        is_open = log.commit < log.config_index
        log.commit = index
        if self._is_full and _is_half_empty(log, self.config.uncommitted_bytes_max):
            self._is_full = False
            self._is_told = False
        if is_open:
            self.membership_is_certain()

    def take_membership(self) -> None:
        """The membership in force has changed: in the log, by truncation, by a snapshot."""
        membership = self.log.membership
        self.known = {member.nid: member.incarnation for member in membership.members}
        me = membership.get(self.nid)
        self.is_voter = me is not None and me.incarnation == self.incarnation and me.is_voter
        self._is_told = False
        if self.role is Role.LEADER:
            self.take_peers()

    # What follows, by the rules that stand on this class

    def membership_is_certain(self) -> None:
        """A membership in the log is committed."""
        raise NotImplementedError

    def take_peers(self) -> None:
        """This node leads, and others are members than before."""
        raise NotImplementedError


def is_full(log: RaftLog, bytes_max: int) -> bool:
    """Does a leader have to wait for a majority before it takes more?"""
    is_long = log.last - log.commit >= UNCOMMITTED_ENTRIES_MAX
    return is_long or log.uncommitted_bytes() >= bytes_max


def _is_half_empty(log: RaftLog, bytes_max: int) -> bool:
    """May a leader that was full take proposals again? Not for every entry that is committed."""
    count = log.last - log.commit
    return log.uncommitted_bytes() <= bytes_max // 2 and count <= UNCOMMITTED_ENTRIES_MAX // 2
