"""The Raft core of one node: messages, ticks and proposals go in, and work comes out.

`Raft` hands each input to a rule in a neighbouring module, and `take()` collects what the rules
want done. `dispatch` says which rule handles a message in each role.

These invariants are checked here and at every boundary. A violation raises, and the process must
stop:

- A term has at most one leader, and terms never decrease.
- A vote never changes within a term.
- A committed entry is never truncated.
- Roles change only as listed in LEGAL.
"""

from random import Random
from typing import Any

from pyraft_fast._native._entry import seal
from pyraft_fast._native._wire import HardState, Message, entry_of, hard_state
from pyraft_fast._raft import election, follower, membership_change, removal, replication, transfer
from pyraft_fast._raft.dispatch import TABLE
from pyraft_fast._raft.log import EntryLog
from pyraft_fast._raft.membership import Membership
from pyraft_fast._raft.messages import REMOVED, REPLIES, SNAPSHOT_STORED
from pyraft_fast._raft.placement import Placement
from pyraft_fast._raft.progress import SNAPSHOT
from pyraft_fast._raft.state import RaftState, is_full
from pyraft_fast._raft.work import RaftConfig, RaftWork, Role, SoftState, no_work

__all__ = ["Raft", "RaftConfig", "RaftWork", "Role", "SoftState"]


class Raft(RaftState):
    """One node's consensus state machine.

    `membership` and `clock_ms` come from the snapshot that the log starts after. Without a snapshot
    the membership is empty. Membership entries in the log override it.

    The driver may read role, term, leader, membership, committed_membership, log (commit, first,
    last, stable, read), progress, ticks, clock_ms, hard, is_leader and accepts.

    The driver sets `steady_ms` before it passes in inputs and before `take()`. That clock must
    never go backwards and must keep running while the host sleeps. Only leases use it.
    It sets a node's `peer_settings` before it passes in any message from that run of the node.
    """

    def __init__(
        self,
        config: RaftConfig,
        log: EntryLog,
        hard: HardState,
        membership: Membership,
        rng: Random,
        clock_ms: int = 0,
    ) -> None:
        RaftState.__init__(self, config, log, hard, membership, rng, clock_ms)
        self.table = TABLE[Role.FOLLOWER]
        self._placement = Placement()
        self._soft: SoftState | None = None
        self._membership_reported: Membership | None = None
        self.restart_election_timer()
        self.adopt_membership()
        removal.notice_own_removal(self)

    # Inputs

    def tick(self, now_ms: int) -> None:
        """Advance by one tick. `now_ms` is this node's estimate of the cluster time.

        After a stall, do not replay the missed ticks: waiting messages must be read first.
        """
        self.ticks += 1
        if self.is_leader:
            if now_ms > self.clock_ms:
                self.clock_ms = now_ms
            elif now_ms < self.clock_ms:  # run at half speed until the local clock catches up
                self.clock_ms += self.config.tick_ms // 2
            self.lease.ticked_ms = self.steady_ms

            replication.tick(self)
            if self.transferee:
                transfer.tick(self)

            # Once per heartbeat, unless this tick has made the leader step down.
            if self.is_leader and not self.heartbeat_elapsed:
                on_disk = {peer.nid: peer.match for peer in self.peers}
                on_disk[self.nid] = self.log.stable
                self.disks.check(self.term, on_disk, self.log.last, self.ticks)
                membership_change.tick(self)
                self._placement.on_heartbeat_due(self)

            if self.lender.loans:
                replication.expire_loans(self)
        elif not self.is_removed:
            self.estimate_ms = now_ms
            election.tick(self)

    def rest_ticks(self) -> int:
        """How many ticks the driver may deliver at once, because only the last has any effect.

        For example, once all members have all entries and know that they are committed, the leader
        has nothing to do until its next heartbeat.
        """
        if self.is_leader:
            return replication.rest_ticks(self)
        return election.rest_ticks(self)

    def awaits_replies(self) -> bool:
        """Whether `persisted` can have no effect before the next reply from a follower."""
        if not self.voting_peers or not self.is_term_durable:
            return False
        for peer in self.voting_peers:
            if max(min(peer.awaits, self.log.last), peer.match) > self.log.stable:
                return False
        return True

    def observe_time(self, now_ms: int) -> None:
        """Advance the cluster time to at least `now_ms`."""
        if now_ms > self.clock_ms:
            self.clock_ms = now_ms

    def skip_terms(self, count: int) -> None:
        self.term_skip = count

    def waiters_changed(self, has_waiters: bool) -> None:
        self.has_waiters = has_waiters

    def hasten(self, nid: str, index: int) -> None:
        """As leader, tell a peer at once of the commits up to `index`, or with "" all peers."""
        for peer in self.peers:
            if nid in ("", peer.nid):
                peer.awaits = max(peer.awaits, index)

    def step(self, message: Message) -> None:
        """Process a message from another node, or a SNAPSHOT from this node's driver."""
        kind = message.kind
        term = message.term
        if self.is_removed:
            return
        if kind is SNAPSHOT_STORED:
            follower.install_snapshot(self, message)
            return

        if message.to_incarnation not in (0, self.incarnation):
            return  # meant for another incarnation of this node
        known = self.known.get(message.sender, -1)
        if known != message.incarnation and not self._admits(message):
            return

        if message.clock_ms > self.clock_ms:
            self.clock_ms = message.clock_ms

        number = kind  # a C integer when compiled, which indexes the table faster than an enum
        if kind is REMOVED:
            removal.on_removed(self, message)
        elif term == self.term:
            self.table[number](self, message)
        elif term < self.term:
            election.on_older_term(self, message)
        elif election.accepts_newer_term(self, message):
            self.table[number](self, message)

    def _admits(self, message: Message) -> bool:
        """Whether to process this message from a node outside the current membership.

        Requests are accepted, because the sender may be in a newer membership (thesis section
        4.1). Replies are not, because they could be mistaken for those of a member with the same
        name; the exception is a member that is on its way out. A node whose removal is committed is
        told so and ignored.
        """
        if message.incarnation in self.log.committed_membership().removed:
            if message.kind is not REMOVED:
                removal.notify_removed(self, message.sender, message.incarnation)
            return False
        peer = self.progress.get(message.sender)
        is_leaving = peer is not None and peer.incarnation == message.incarnation
        return is_leaving or message.kind not in REPLIES

    def propose(
        self,
        kind: int,
        payload: bytes,
        count: int,
        incarnation: int,
        start: int,
        batch: int,
        now_ms: int,
    ) -> bool:
        """Append an entry with these header fields.

        Returns False, and appends nothing, if this node is not accepting proposals. `accepts` tells
        when to try again.
        """
        if not self.is_leader or self.transferee or self._is_full:
            return False
        log = self.log
        if is_full(log, self.config.uncommitted_bytes_max):
            self._is_full = True
            self._is_reported = False
            return False

        if now_ms > self.clock_ms:
            self.clock_ms = now_ms
        index = log.last + 1
        time_ms = self.clock_ms
        record = seal(kind, index, self.term, time_ms, incarnation, start, batch, count, payload)
        log.append(entry_of(record))

        if incarnation != self.incarnation:
            replication.expect(self, incarnation, index)
        return True

    def propose_change(self, op: str, nid: str, addr: str, incarnation: int, now_ms: int) -> int:
        """Propose a membership change, and return the index whose commit makes it final.

        `op` is add (as a learner), observe, remove, promote, demote, address or rejoin (same name,
        new incarnation). A change that is already in effect appends nothing. Raises MembershipError
        if the change is invalid, and TryAgain if it is not possible right now.
        """
        if now_ms > self.clock_ms:
            self.clock_ms = now_ms
        return membership_change.propose(self, op, nid, addr, incarnation)

    def read(self, context: int, by_lease: bool = False) -> None:
        """Request a read index. `context` comes back in `RaftWork.reads` or `failed_reads`.

        With `by_lease`, a leader that holds a lease does not ask a majority first. That is equally
        safe while clock drift stays within bounds; see `leases`. A follower also begins to ask for
        loans.
        """
        if by_lease and not self.is_leader:
            self.borrower.want(self)
        asks = self.reads.by_lease if by_lease else self.reads.waiting
        asks.append(("", 0, context))

    def transfer(self, nid: str | None) -> None:
        """Transfer leadership to voter `nid`, or to the best successor if it is None or "".

        Proposals are refused during the transfer, which is aborted after an election timeout.
        Raises MembershipError if `nid` cannot lead, and TryAgain if no transfer is possible now.
        """
        transfer.start(self, nid or "")

    def keep_lead(self) -> None:
        """Report that an operator has chosen the current leader; see `placement`."""
        if self.is_leader:
            self._placement.hold(self)

    def set_priority(self, nid: str, priority: int) -> None:
        """Report the priority that a node, which may be this one, has now."""
        settings: Any = self.config if nid == self.nid else self.peer_settings.get(nid)
        if settings is not None:
            settings.priority = priority

    def persisted(self, index: int, term: int) -> None:
        """Report that the `RaftWork` ending at (index, term) and all earlier ones are on disk."""
        if not self.log.persisted(index, term):
            return
        if self.is_leader:
            replication.on_own_disk(self)
        else:
            follower.commit_delegated(self)

    def compact(self, index: int) -> None:
        """Forget the entries up to `index`, which a snapshot covers, as far as that is safe."""
        self.log.compact(min(index, self.log.commit, self.log.stable))

    def snapshot_sent(self, nid: str, ok: bool) -> None:
        """Report whether the snapshot requested by `RaftWork.wants_snapshot` has reached `nid`."""
        peer = self.progress.get(nid)
        if peer is not None and peer.state == SNAPSHOT:
            replication.end_snapshot(self, peer, ok)

    def unreachable(self, nid: str) -> None:
        """Report that messages to `nid` were lost, to a broken link or a full queue."""
        peer = self.progress.get(nid)
        if peer is not None:
            peer.is_answering = False
            replication.on_lost_messages(peer)

    def forgot(self, nid: str) -> None:
        """Report that the files of node `nid` are older than what it has acknowledged."""
        peer = self.progress.get(nid)
        if peer is not None:
            replication.forget(peer)

    # Output

    def take(self) -> RaftWork:
        """Return the work accumulated since the last call. See `work` for the driver's duties."""
        # Appends are composed only now, so that all proposals of a turn can share a message.
        if self.is_leader:
            replication.replicate(self)
        elif self.reads.waiting or self.reads.by_lease:
            self.reads.ask_leader(self)

        log = self.log
        work = no_work(log.commit)
        entries = log.hand_out()
        # A new commit index alone is not worth a write. It is saved along with the next one.
        if entries or not self._is_saved or self._snapshot is not None:
            work.state = hard_state(self.term, self.vote, log.commit)
            work.entries = entries
            work.snapshot = self._snapshot
            self._snapshot = None
            self._is_saved = True

        if self.send_now:
            work.send_now = self.send_now
            self.send_now = []
        if self.send_after_sync:
            work.send_after_sync = self.send_after_sync
            self.send_after_sync = []
        if self.wants_snapshot:
            work.wants_snapshot = self.wants_snapshot
            self.wants_snapshot = []

        reads = self.reads
        if reads.postponed:
            reads.resume(self)
        if reads.done:
            work.reads = reads.done
            reads.done = []
        if reads.failed:
            work.failed_reads = reads.failed
            reads.failed = []

        if not self._is_reported:
            self._add_changes(work)
        return work

    def _add_changes(self, work: RaftWork) -> None:
        self._is_reported = True
        membership = self.log.membership
        if membership != self._membership_reported:
            self._membership_reported = work.membership = membership
        soft = SoftState(self._shown_role().value, self.term, self.leader, self.accepts)
        if soft != self._soft:
            self._soft = work.role_change = soft

    def _shown_role(self) -> Role:
        if self.role is Role.PRE_CANDIDATE:
            return Role.CANDIDATE
        if not self.is_follower or self.is_voter:
            return self.role
        log = self.log  # a leaving node keeps its role until the removal is committed
        me = log.membership.get(self.nid) or log.committed_membership().get(self.nid)
        if me is None or me.incarnation != self.incarnation:
            return Role.JOINING
        return Role.FOLLOWER if me.is_voter else Role.LEARNER

    # Overrides of RaftState

    def move(self, role: Role) -> None:
        RaftState.move(self, role)
        self.table = TABLE[role]

    def on_membership_committed(self) -> None:
        membership_change.on_committed(self)

    def update_peers(self) -> None:
        replication.update_peers(self)
