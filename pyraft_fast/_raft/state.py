"""The state of one Raft node, and the transitions that all rules share.

The rules import this module, so it cannot import them. Two transitions have to trigger rules all
the same, and do so through hooks that `Raft` overrides.
"""

from random import Random
from typing import Final

from pyraft_fast._base.limits import UNCOMMITTED_ENTRIES_MAX
from pyraft_fast._native._wire import HardState, Message
from pyraft_fast._raft.base import BaseState
from pyraft_fast._raft.fitness import DiskProgress, Fitness
from pyraft_fast._raft.leases import LeaderLease
from pyraft_fast._raft.loans import Borrower, Lender
from pyraft_fast._raft.log import EntryLog
from pyraft_fast._raft.membership import Membership
from pyraft_fast._raft.reads import Reads
from pyraft_fast._raft.work import RaftConfig, Role, SnapshotState
from pyraft_fast.errors import broken, check

LEGAL: Final = frozenset(
    {
        (Role.FOLLOWER, Role.PRE_CANDIDATE),
        (Role.FOLLOWER, Role.CANDIDATE),  # in a transfer, or as the only voter
        (Role.FOLLOWER, Role.REMOVED),
        (Role.PRE_CANDIDATE, Role.CANDIDATE),
        (Role.PRE_CANDIDATE, Role.FOLLOWER),
        (Role.CANDIDATE, Role.LEADER),
        (Role.CANDIDATE, Role.FOLLOWER),
        (Role.LEADER, Role.FOLLOWER),
    }
)


class RaftState(BaseState):
    """The fields that the rules work on. See `Raft` for the arguments."""

    def __init__(
        self,
        config: RaftConfig,
        log: EntryLog,
        hard: HardState,
        membership: Membership,
        rng: Random,
        clock_ms: int = 0,
    ) -> None:
        check(1 <= config.heartbeat_ticks < config.election_ticks_min, "heartbeat ticks", config)
        check(config.election_ticks_min < config.election_ticks_max, "election ticks", config)

        self.rng = rng
        log.set_base_membership(membership)
        log.commit = max(log.commit, min(hard.commit, log.last))

        # The node may have stored a snapshot from a newer term, and crashed before saving the term.
        is_behind = log.last_term > hard.term
        BaseState.__init__(self, config, log, log.last_term if is_behind else hard.term, clock_ms)
        self.vote = "" if is_behind else hard.vote

        self.lease = LeaderLease(config)
        self.election_elapsed = 0
        self.election_timeout = 0
        self.heartbeat_elapsed = 0
        self.votes: dict[str, bool] = {}
        self.term_skip = 0  # terms that an election leaves out until this node has known a leader
        self.is_term_durable = False

        self.has_waiters = False  # this node wants to hear of each commit at once
        self.sends_commit = False  # set by a tick: send the commit index to all peers
        self.transfer_elapsed = 0
        self.ready: dict[str, bool] = {}  # whether peers can serve clients, if they have said so
        self.fitness: dict[str, Fitness] = {}  # of this node too
        self.disks = DiskProgress()

        # A random start keeps this run from accepting an answer that was meant for an earlier one.
        first_id = rng.getrandbits(62)
        self.lender = Lender()
        self.borrower = Borrower(first_id + 1)
        self.reads = Reads(self.lease, self.lender, self.borrower, first_id)

        self.send_after_sync: list[Message] = []
        self.wants_snapshot: list[str] = []
        self._snapshot: SnapshotState | None = None
        self._is_full = False  # the leader has too many uncommitted entries
        self._is_saved = not is_behind
        self._is_reported = False

    # Properties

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
        """The current hard state, which may not be saved yet."""
        return HardState(self.term, self.vote, self.log.commit)

    @property
    def accepts(self) -> bool:
        """Whether this node accepts proposals."""
        return self.is_leader and not self.transferee and not self._is_full

    # Transitions

    def report_changes(self) -> None:
        """Have the next `RaftWork` report any change in role, leader or membership."""
        self._is_reported = False

    def move(self, role: Role) -> None:
        """Change the role. The transition must be in LEGAL."""
        check((self.role, role) in LEGAL, "a legal change of role", self.nid, self.role, role)
        self.role = role
        self.is_follower = role is Role.FOLLOWER
        self.is_leader = role is Role.LEADER
        self.is_removed = role is Role.REMOVED
        self._is_reported = False

    def set_vote(self, term: int, vote: str) -> None:
        """Set term and vote, which change nowhere else. The next `RaftWork` saves them."""
        if term == self.term:
            check(self.vote in ("", vote), "one vote in a term", self.nid, term, self.vote, vote)
        check(term >= self.term, "terms never fall", self.nid, self.term, term)
        if term != self.term:
            self.delegated = 0
        self.term = term
        self.vote = vote
        self._is_saved = False
        self._is_reported = False

    def set_leader(self, nid: str) -> None:
        """Set the leader ("" for none), and fail reads that depended on the previous one."""
        if nid != self.leader:
            self.leader, self.term_skip = nid, 0
            self.reads.fail_all(self)
            self._is_reported = False

    def set_snapshot(self, snapshot: SnapshotState) -> None:
        """Ask the driver to restart the log on disk after `snapshot`."""
        self._snapshot = snapshot

    def become_follower(self, term: int, leader: str) -> None:
        """Follow `leader` ("" for nobody yet) in `term`."""
        was_waiting = self.is_follower and not self.leader
        # Within a term the vote stays, or a leader that steps down could elect a second one.
        if term != self.term:
            self.set_vote(term, "")

        if self.is_leader:
            if self.lender.loans:  # they rest on this node's vote too
                self.lease.hold_vote(self)
                self.lender.loans = []
            self.delegated = 0  # that was meant for the followers
            self.transferee = ""
            self.progress = {}
            self.peers, self.voting_peers = [], []
            self.wants_snapshot = []
            self._is_full = False

        if not self.is_follower:
            self.move(Role.FOLLOWER)
        self.set_leader(leader)
        if leader or not was_waiting:  # a newer term alone does not postpone an election
            self.restart_election_timer()

    def restart_election_timer(self) -> None:
        """Restart the election timer with a new random timeout."""
        self.election_elapsed = 0
        self.election_timeout = self.rng.randint(
            self.config.election_ticks_min, self.config.election_ticks_max
        )
        if not self.config.priority:  # let the others go first, but win if only this node can
            self.election_timeout += self.config.election_ticks_max

    def commit_to(self, index: int) -> None:
        """Advance the commit index, and act on any membership that this commits."""
        log = self.log
        if not log.commit <= index <= log.last:
            raise broken("commit goes forward", log.commit, index, log.last)

        is_open = log.commit < log.config_index
        log.commit = index

        if self._is_full and _is_half_empty(log, self.config.uncommitted_bytes_max):
            self._is_full = False
            self._is_reported = False
        if is_open:
            self.on_membership_committed()

    def adopt_membership(self) -> None:
        """Adopt the log's membership after an append, a truncation or a snapshot changed it."""
        membership = self.log.membership
        self.known = {member.nid: member.incarnation for member in membership.members}
        me = membership.get(self.nid)
        self.is_voter = me is not None and me.incarnation == self.incarnation and me.is_voter
        self._is_reported = False
        if self.is_leader:
            self.update_peers()

    # Hooks for `Raft`

    def on_membership_committed(self) -> None:
        """Called when the commit index advances during a membership change."""
        raise NotImplementedError

    def update_peers(self) -> None:
        """Called when the membership changes while this node leads."""
        raise NotImplementedError


def is_full(log: EntryLog, bytes_max: int) -> bool:
    """Whether the leader must wait for commits before it accepts more proposals."""
    is_long = log.last - log.commit >= UNCOMMITTED_ENTRIES_MAX
    return is_long or log.uncommitted_bytes() >= bytes_max


def _is_half_empty(log: EntryLog, bytes_max: int) -> bool:
    """Whether a full leader may accept proposals again. Waiting for half avoids flapping."""
    count = log.last - log.commit
    return log.uncommitted_bytes() <= bytes_max // 2 and count <= UNCOMMITTED_ENTRIES_MAX // 2
