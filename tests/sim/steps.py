"""Rules on single steps, which catch a bug long before it does visible harm.

The Raft thesis proves safety from a few rules on single steps. Breaking one does harm only when two
or three faults coincide, but a check at the step itself catches it within a few seeds. Facts about
other nodes come from `Durable`, which knows what is on every disk.
"""

from typing import TYPE_CHECKING

from pyraft_fast._ipc.ring import HORIZON_UNIT, SOLE_VOTER
from pyraft_fast._native._entry import KIND_COMMANDS, KIND_CONFIG, KIND_NOOP, Header
from pyraft_fast._raft.membership import OBSERVER, Membership
from pyraft_fast._raft.messages import Message, MessageKind
from pyraft_fast._raft.raft import Raft
from pyraft_fast._raft.work import Role
from tests.sim.moving import Moving
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.checks import Checks

LOG_KINDS = (KIND_NOOP, KIND_COMMANDS, KIND_CONFIG)


class Steps:
    """Checks the single-step rules in one simulation."""

    def __init__(self, checks: Checks) -> None:
        self.checks = checks
        self.moving = Moving(checks.simulation.long_bytes)
        self.asked: dict[tuple[str, int, int], tuple[int, int]] = {}  # last (term, index)
        self.heard: dict[tuple[int, str, int], float] = {}  # (node, leader, term) -> when
        self.newest: dict[int, tuple[str, float, int]] = {}  # node -> leader heard, when, its term
        self.reads: dict[tuple[int, str, int], tuple[int, bool, float]] = {}
        self.promised_ms: dict[int, int] = {}  # the lease that each node allowed at that time
        self.promise_ends: dict[tuple[int, str, int], float] = {}  # keyed like `heard`
        self.newest_applied = 0  # by any state machine
        self.answers: dict[tuple[int, int], dict[int, int]] = {}  # peers' last replies, per leader
        self.alone: dict[tuple[int, int], int] = {}  # the tick since which no majority has replied

    def began(self, raft: Raft) -> None:
        """Check that a starting node remembers its term and its vote."""
        self.moving.began(raft)
        known = self.checks.durable.get(raft.incarnation)
        term, vote = (0, "") if known is None else known.vote
        require(
            raft.term > term or (raft.term, raft.vote) == (term, vote),
            "a node that starts knows its vote",
            raft.nid,
            (raft.term, raft.vote),
            (term, vote),
        )

    def elected(self, raft: Raft) -> None:
        """Check that a majority's votes for a new leader are on disk (thesis section 3.4)."""
        self.electing(raft)
        voters = raft.membership.voters
        durable = self.checks.durable
        given = []
        for member in voters:
            known = durable.get(member.incarnation)
            term, vote = (0, "") if known is None else known.vote
            if term > raft.term or (term, vote) == (raft.term, raft.nid):
                given.append(member.nid)
        require(
            2 * len(given) > len(voters),
            "a leader has the votes of a majority",
            raft.nid,
            raft.term,
            given,
            [member.nid for member in voters],
        )

    def counting(self, raft: Raft, index: int) -> None:
        """Check that a leader commits by counting only entries of its own term (section 3.6.2)."""
        if raft.role is Role.LEADER:
            term = raft.log.term(index)
            require(
                term == raft.term,
                "only the own term is committed by counting",
                raft.nid,
                raft.term,
                index,
                term,
            )

    # Reads and leases

    @property
    def now(self) -> float:
        """World time."""
        return self.checks.simulation.world.now

    def _lease_seconds(self, lease_ms: int, leader: str) -> float:
        """Return a lease's duration in world time, given the clock rate of its leader."""
        rate = self.checks.simulation.machines[leader].clock.rate
        return lease_ms / 1000 / rate

    def stepped(self, raft: Raft, message: Message) -> None:
        """Record a processed message, such as a leader's heartbeat or a read request."""
        if message.kind == MessageKind.HEARTBEAT and message.flag:
            self.promised_ms[raft.incarnation] = raft.config.lease_ms
            if (raft.leader, raft.term) == (message.sender, message.term):
                self.heard[raft.incarnation, raft.leader, raft.term] = self.now
                self.newest[raft.incarnation] = (raft.leader, self.now, raft.term)
                key = (raft.incarnation, raft.leader, raft.term)
                end = self.now + self._lease_seconds(raft.config.lease_ms, raft.leader)
                self.promise_ends[key] = max(end, self.promise_ends.get(key, 0.0))
        elif message.kind == MessageKind.VOTE:
            leader, _, led = self.newest.get(raft.incarnation, ("", 0.0, 0))
            if leader == message.sender and message.term > led:
                del self.newest[raft.incarnation]  # it asks for votes: its lease is over
        elif message.kind == MessageKind.READ:
            self.reading(raft, message.sender, message.context, message.flag)
        elif raft.role is Role.LEADER and message.term == raft.term:
            answers = self.answers.setdefault((raft.incarnation, raft.term), {})
            answers[message.incarnation] = raft.ticks
            if message.kind == MessageKind.HEARTBEAT_REPLY and raft.voting_peers:
                self._leasing(raft)

    def _leasing(self, raft: Raft) -> None:
        """Check that a majority allows the lease, each voter by its own settings."""
        clock = self.checks.simulation.machines[raft.nid].clock
        left = (raft.lease.until_ms(raft) / 1000 - clock.boottime(self.now)) / clock.rate
        allowing = [
            peer.nid
            for peer in raft.voting_peers
            if self.promise_ends.get((peer.incarnation, raft.nid, raft.term), 0.0) > self.now + left
        ]
        require(
            left <= 0 or 2 * (len(allowing) + 1) > len(raft.voting_peers) + 1,
            "a lease rests on promises",
            raft.nid,
            left,
            allowing,
        )

    def leading(self, raft: Raft) -> None:
        """Check that a leader steps down after an election timeout without a majority (6.2)."""
        key = (raft.incarnation, raft.term)
        answers = self.answers.setdefault(key, {})
        answers[raft.incarnation] = raft.ticks
        ticks = [
            max(answers.setdefault(m.incarnation, raft.ticks), self.moving.last_seen(raft, m.nid))
            for m in raft.membership.voters
        ]
        heard = sorted(ticks)[(len(ticks) - 1) // 2]
        if raft.ticks - heard < raft.config.election_ticks_max:
            self.alone.pop(key, None)
            return
        since = self.alone.setdefault(key, raft.ticks)
        require(
            raft.ticks - since <= raft.config.heartbeat_ticks,
            "a leader that no majority answers steps down",
            raft.nid,
            key,
            answers,
        )

    def ticked(self, raft: Raft, role: Role, leader: str) -> None:
        """Check a tick, given the node's previous role and leader."""
        self.moving.ticked(raft, role, leader, self.answers.get((raft.incarnation, raft.term), {}))

    def reading(self, raft: Raft, nid: str, context: int, by_lease: bool) -> None:
        """Record that `nid` ("" for the leader itself) asks a leader for a read index."""
        if raft.role is Role.LEADER:
            key = (raft.incarnation, nid, context)
            self.reads.setdefault(key, (raft.term, by_lease, self.now))

    def answered(self, raft: Raft, nid: str, context: int) -> None:
        """Check that a majority has recognised this leader since the read index was requested.

        The request itself counts for its sender. For a lease read, it is enough that they did so
        within the lease period.
        """
        key = (raft.incarnation, nid, context)
        term, by_lease, since = self.reads.get(key, (0, False, 0.0))
        if not nid:  # a follower may repeat its request, whose reads still began before the first
            self.reads.pop(key, None)
        if term != raft.term or raft.role is not Role.LEADER:
            return
        if by_lease:
            since = min(since, self.now - self._lease_seconds(raft.config.lease_ms, raft.nid))
        voters = raft.membership.voters
        followed = [
            member.nid
            for member in voters
            if member.incarnation == raft.incarnation
            or member.nid == nid
            or self.heard.get((member.incarnation, raft.nid, term), -1.0) >= since
        ]
        require(
            2 * len(followed) > len(voters),
            "reads are confirmed by a majority",
            raft.nid,
            term,
            context,
            by_lease,
            followed,
        )

    def telling_time(self, raft: Raft, clock_ms: int) -> None:
        """Check that a leader's published lease is not behind the time that it gives a follower."""
        child = self.checks.simulation.machines[raft.nid].child
        words = None if child is None else child.ring.posted()
        require(
            not words or not words[2] or words[1] >= clock_ms,
            "a lease does not show keys that another read saw expire",
            raft.nid,
            words,
            clock_ms,
        )

    def electing(self, raft: Raft) -> None:
        """Check that no lease of an earlier leader is running when `raft` is elected."""
        for machine in self.checks.simulation.machines.values():
            old = machine.raft
            if old is not None and old.is_leader and old.term < raft.term and old.voting_peers:
                left_ms = old.lease.until_ms(old) - machine.clock.boottime(self.now) * 1000
                require(
                    left_ms <= 0, "no leader is elected during a lease", raft.nid, old.nid, left_ms
                )

    def applied(self, nid: str, head: Header) -> None:
        """Check that other nodes' live leases cover an entry that clients of `nid` can now see."""
        if head.kind not in LOG_KINDS or head.index <= self.newest_applied:
            return
        self.newest_applied = head.index
        for machine in self.checks.simulation.machines.values():
            words = None if machine.child is None else machine.child.ring.posted()
            if words is not None and words[2] >= SOLE_VOTER and machine.raft is not None:
                known = (machine.raft.membership, machine.raft.committed_membership)
                require(
                    any(len(one.voters) == 1 for one in known),
                    "only a sole voter reads without a clock",
                    machine.nid,
                )
            if words is None or machine.nid == nid:  # this node compares its own lease and index
                continue
            index, _, expiry = words
            until_ms = expiry if expiry >= SOLE_VOTER else expiry % HORIZON_UNIT
            steady_ms = machine.clock.boottime(self.now) * 1000
            require(
                index >= head.index or steady_ms >= until_ms,
                "a lease that shows",
                machine.nid,
                words,
                steady_ms,
                nid,
                head.index,
            )

    def promising(self, raft: Raft, vote: str, message: Message | None) -> None:
        """Check that a vote keeps the promise on which leases rely (section 6.4.1)."""
        leader, when, _ = self.newest.get(raft.incarnation, ("", 0.0, 0))
        if len(raft.membership.voters) == 1:
            return
        if message is not None and (message.flag or message.kind == MessageKind.TIMEOUT_NOW):
            return
        age_ms = raft.ticks * raft.config.tick_ms
        require(
            age_ms >= raft.config.lease_ms,
            "a restarted node waits before it votes",
            raft.nid,
            raft.term,
            vote,
            age_ms,
        )
        if not leader or leader in (vote, raft.nid):
            return
        kept = self._lease_seconds(self.promised_ms[raft.incarnation], leader)
        require(
            self.now - when >= kept,
            "a promise to a leader is kept",
            raft.nid,
            raft.term,
            vote,
            leader,
            self.now - when,
        )

    # Disks

    def took(self, raft: Raft) -> None:
        """Check that what a node counts as durable, locally or at a peer, is on that disk."""
        self._observed(raft)
        log = raft.log
        if log.stable >= log.first:  # otherwise a snapshot covers it
            self._held(raft, raft.nid, raft.incarnation, log.stable)
        if raft.role is Role.LEADER:
            self.leading(raft)
            for peer in raft.progress.values():
                self._held(raft, peer.nid, peer.incarnation, peer.match)

    def _observed(self, raft: Raft) -> None:
        """Check that an observer is never a voter in any membership, and never campaigns."""
        for machine in self.checks.simulation.machines.values():
            if machine.observes and not machine.was_promoted:
                member = raft.membership.get(machine.nid)
                require(
                    member is None or member.role == OBSERVER,
                    "an observer has no vote",
                    raft.nid,
                    member,
                )
                is_it = machine.nid == raft.nid
                require(
                    not is_it or raft.role in (Role.FOLLOWER, Role.REMOVED),
                    "an observer follows",
                    raft.nid,
                    raft.role,
                )

    def left(self, raft: Raft, before: Membership, after: Membership) -> None:
        """Check that a member is removed unasked only if the rest could survive another failure."""
        machines = self.checks.simulation.machines
        gone = [m for m in before.members if after.get(m.nid) is None]
        if not gone or machines[gone[0].nid].wants_out:
            return
        voters = after.voters
        answers = self.answers.get((raft.incarnation, raft.term), {})
        since = raft.ticks - raft.config.election_ticks_max
        there = [
            m.nid
            for m in voters
            if m.incarnation == raft.incarnation or answers.get(m.incarnation, -1) >= since
        ]
        is_safe = len(voters) >= 3 and len(there) > len(voters) // 2 + 1
        require(is_safe, "a removal leaves a majority and one more", raft.nid, gone, voters, there)

    def _held(self, raft: Raft, nid: str, incarnation: int, index: int) -> None:
        durable = self.checks.durable.get(incarnation)
        term = raft.log.term(index)
        if durable is None or term < 0 or durable.vote[0] > raft.term:
            return
        if incarnation in self.checks.rolled_back:
            return  # a leader that counted it finds out on the next contact
        held = durable.term_at(index)
        require(held in (0, term), "counted entries are on disk", raft.nid, nid, index, term, held)

    def asking(self, message: Message) -> None:
        """Record the last log position that a candidate reports."""
        asked = (message.log_term, message.index)
        self.asked[message.sender, message.incarnation, message.term] = asked

    def voting(self, raft: Raft, term: int, candidate: str) -> None:
        """Check that a vote goes only to a log that is at least as up to date (section 3.6.1)."""
        log = raft.log
        asked = self.asked.get((candidate, raft.known.get(candidate, 0), term))
        if asked is not None and log.last >= log.first:
            mine = (log.last_term, log.last)
            require(
                asked >= mine,
                "a vote goes to a log as complete",
                raft.nid,
                term,
                candidate,
                asked,
                mine,
            )
