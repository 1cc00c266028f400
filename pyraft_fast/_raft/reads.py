"""Linearizable reads on any node, without log entries (ReadIndex, thesis section 6.4).

The leader notes its commit index and asks a majority whether it still leads. If so, any node that
has applied that index may answer the read. All waiting reads share one such round. Several rounds
may be in flight, and confirming one confirms all earlier ones. A new leader must first commit an
entry of its own term, because until then it may not know what its predecessors committed.

A follower of three may commit entries before the leader does (`replication._delegate`). Reads then
get the index of the last such entry, and are held until it is committed.

A lease read skips the round while the leader holds a lease (see `leases`). Followers bundle their
reads and ask the leader. Among three voters, that request is a majority's confirmation in itself
(`Reads.answer_voters`). A read that cannot get an index is reported as failed, so no read is
forgotten and none is answered by a deposed leader.

A follower's loan (see `loans`) is only published. A read that reaches the core could not use it,
perhaps because a key is about to expire, and goes to the leader.
"""

from typing import Final

from pyraft_fast._native._queues import Queue
from pyraft_fast._native._quorum import commit_index
from pyraft_fast._native._wire import Message
from pyraft_fast._raft.base import BaseState, compose
from pyraft_fast._raft.leases import LeaderLease
from pyraft_fast._raft.loans import Borrower, Lender
from pyraft_fast._raft.messages import READ, READ_REPLY
from pyraft_fast._raft.work import ReadState, read_state

ROUNDS_MAX: Final = 4  # in flight at once; further reads wait for the next round
REQUESTS_MAX: Final = 4  # that a follower sends for the same reads
LEASE_WANTED_TICKS: Final = 1000  # how long a lease stays published after a read asked for it


class PublishedLease:
    """A published lease: nothing after `commit` is committed until `until_ms` (steady clock).

    `clock_ms` is the cluster time for reads at that index. `is_sole` means that the leader is the
    only voter, so that the lease does not depend on any clock. A loan has a `horizon_ms`, and may
    be used only if no key expires up to that cluster time.
    """

    commit: int
    clock_ms: int
    until_ms: int
    is_sole: bool
    horizon_ms: int

    def equals(self, other: PublishedLease) -> bool:
        same_times = self.clock_ms == other.clock_ms and self.until_ms == other.until_ms
        same_kind = self.is_sole == other.is_sole and self.horizon_ms == other.horizon_ms
        return self.commit == other.commit and same_times and same_kind


def _published(
    commit: int, clock_ms: int, until_ms: int, is_sole: bool, horizon_ms: int
) -> PublishedLease:
    lease = PublishedLease.__new__(PublishedLease)
    lease.commit, lease.clock_ms, lease.until_ms = commit, clock_ms, until_ms
    lease.is_sole, lease.horizon_ms = is_sole, horizon_ms
    return lease


NO_LEASE: Final = _published(0, 0, 0, False, 0)


class _Round:
    """Reads that share a confirmation. Each is (nid or "" if local, incarnation, context)."""

    number: int
    commit: int
    clock_ms: int
    asks: list[tuple[str, int, int]]


def _round(number: int, commit: int, clock_ms: int, asks: list[tuple[str, int, int]]) -> _Round:
    made = _Round.__new__(_Round)
    made.number, made.commit, made.clock_ms, made.asks = number, commit, clock_ms, asks
    return made


class _Bundle:
    """Local reads that were sent to the leader together."""

    def __init__(self, contexts: list[int], by_lease: bool) -> None:
        self.contexts = contexts
        self.by_lease = by_lease
        self.tick = 0  # of the last request
        self.requests = 0


class Reads:
    """A node's own pending reads and, while it leads, those of its followers."""

    def __init__(
        self, lease: LeaderLease, lender: Lender, borrower: Borrower, first_bundle: int
    ) -> None:
        self._lease = lease
        self._lender = lender
        self._borrower = borrower
        self.waiting: list[tuple[str, int, int]] = []
        self.by_lease: list[tuple[str, int, int]] = []  # like `waiting`, but a lease is enough
        self.has_requests = False  # some of them may be from other nodes
        self.done: list[ReadState] = []
        self.failed: list[int] = []
        self.postponed: list[Message] = []  # the leader's answers whose index is not committed
        self.lease_wanted_until_tick = 0
        self.number = 0  # of the newest round
        self.clock_ms = 0  # the latest cluster time handed out that a majority has seen
        self._unconfirmed_ms = 0  # the latest one handed out before a majority was known to have it
        self.rounds: Queue[_Round] = Queue()
        self._bundles: dict[int, _Bundle] = {}
        self._bundle_number = first_bundle  # must not repeat across restarts

    # Leading

    def _cap(self, raft: BaseState, clock_ms: int) -> int:
        """Cap the time of a read at the loans' horizon, and at the first entry after its index.

        Suppose a key expires at 100, and that entry is a PERSIST stamped 99. A read at 101 would
        see the key as expired, and a later read would see it again.
        """
        log = raft.log
        allowed_ms = self._lender.limit_time(clock_ms)
        if allowed_ms < clock_ms:  # holders have the committed entries, and so their time
            newest = log.entry(log.commit)
            clock_ms = allowed_ms if newest is None else max(allowed_ms, newest.time_ms)
        following = log.entry(_read_index(raft) + 1)
        return clock_ms if following is None else min(clock_ms, following.time_ms)

    def lend(self, raft: BaseState) -> None:
        """Answer requests for loans, with a time that no later read on any node is behind."""
        until_ms = self._lease.until_ms(raft)
        if until_ms:
            self.clock_ms = max(self.clock_ms, self._cap(raft, self._lease.clock_ms(raft)))
        self._lender.lend(raft, until_ms, self.clock_ms)

    def answer_by_lease(self, raft: BaseState) -> None:
        """Answer lease reads at once, or queue them for a round if there is no valid lease."""
        asks, self.by_lease = self.by_lease, []
        self.lease_wanted_until_tick = raft.ticks + LEASE_WANTED_TICKS
        shown = self.by_lease_now(raft)
        if raft.steady_ms < shown.until_ms:
            self._finish(raft, _round(self.number, shown.commit, shown.clock_ms, asks))
        else:
            self.waiting += asks

    def by_lease_now(self, raft: BaseState) -> PublishedLease:
        """The current lease or loan, which allows reads at the commit index until it expires."""
        if not raft.is_leader:
            return self._borrowed(raft)

        until_ms = self._lease.until_ms(raft)
        commit = raft.log.commit
        newest = raft.log.entry(commit) if until_ms else None
        if newest is None:
            return NO_LEASE

        clock_ms = max(self.clock_ms, newest.time_ms, self._lease.clock_ms(raft))
        if clock_ms < self._unconfirmed_ms:
            return NO_LEASE  # it could show a key that a follower's read has seen expire

        clock_ms = self._cap(raft, clock_ms)
        self.clock_ms = max(self.clock_ms, clock_ms)
        return _published(commit, clock_ms, until_ms, not raft.voting_peers, 0)

    def answer_voters(self, raft: BaseState) -> None:
        """Answer without a round each follower that makes a majority with this leader.

        The follower was in this term when it asked, after its reads began, and the leader still is.
        So no later leader had been elected when they began. The follower takes the answer only in
        the same term, and by then both know its cluster time, as a majority does after a round.
        """
        if len(raft.voting_peers) > 2 or not raft.is_voter or raft.log.commit < raft.term_start:
            return

        asks, self.waiting, self.has_requests = self.waiting, [], False
        for nid, incarnation, context in asks:
            peer = raft.progress.get(nid)
            can_wait = raft.delegated <= raft.log.commit or raft.settings_of(nid).commits_alone
            if peer is None or not peer.is_voter or peer.incarnation != incarnation or not can_wait:
                self.waiting.append((nid, incarnation, context))
                continue

            clock_ms = self._unconfirmed_ms = self._cap(raft, raft.clock_ms)
            done = _round(self.number, _read_index(raft), clock_ms, [])
            self._answer(raft, nid, incarnation, context, done)

    def begin_round(self, raft: BaseState) -> bool:
        """Start a round for the waiting reads. Returns whether peers must confirm it."""
        if raft.log.commit < raft.term_start or self.rounds.size >= ROUNDS_MAX:
            return False

        # New reads never join a round in flight. Its answers may have been given before they began,
        # and another leader may have committed a write in between.
        self.number += 1
        asks, self.waiting = self.waiting, []
        clock_ms = self._cap(raft, raft.clock_ms)
        self.rounds.append(_round(self.number, _read_index(raft), clock_ms, asks))

        if raft.voting_peers:
            return True
        self.confirm(raft)
        return False

    def confirm(self, raft: BaseState) -> None:
        """Answer the rounds that a majority has confirmed."""
        if not self.rounds.size:
            return

        confirmed = raft.tally
        for peer in raft.voting_peers:
            confirmed.append(peer.read_round)
        if raft.is_voter:
            confirmed.append(self.number)
        upto = commit_index(confirmed)

        while self.rounds.size:
            oldest = self.rounds.at(0)
            if oldest.number > upto or oldest.commit > raft.log.commit:
                return
            self._finish(raft, self.rounds.popleft())

    def _finish(self, raft: BaseState, done: _Round) -> None:
        self.clock_ms = max(self.clock_ms, done.clock_ms)
        for nid, incarnation, context in done.asks:
            if nid:
                self._answer(raft, nid, incarnation, context, done)
            else:
                self.done.append(read_state(context, done.commit, done.clock_ms))

    def _answer(
        self, raft: BaseState, nid: str, incarnation: int, context: int, done: _Round | None
    ) -> None:
        reply = compose(raft, READ_REPLY, nid, incarnation)
        reply.context = context
        if done is not None:
            reply.flag = True
            reply.index, reply.clock_ms = done.commit, done.clock_ms
            reply.hint = done.commit > raft.log.commit
            peer = raft.progress.get(nid)
            if peer is not None:
                peer.awaits = max(peer.awaits, done.commit)
        raft.send_now.append(reply)

    # Following

    def _borrowed(self, raft: BaseState) -> PublishedLease:
        loan = self._borrower
        if not loan.covers_commit(raft):
            return NO_LEASE
        return _published(raft.log.commit, loan.clock_ms, loan.until_ms, False, loan.horizon_ms)

    def ask_leader(self, raft: BaseState) -> None:
        """Send the waiting reads to the leader, one bundle per kind. Without one, they fail."""
        if self.waiting:
            asks, self.waiting = self.waiting, []
            self._ask(raft, asks, by_lease=False)
        if self.by_lease:
            asks, self.by_lease = self.by_lease, []
            self._ask(raft, asks, by_lease=True)

    def _ask(self, raft: BaseState, asks: list[tuple[str, int, int]], by_lease: bool) -> None:
        contexts = [context for nid, _, context in asks if not nid]
        if not contexts:
            return
        if not raft.leader or raft.leader == raft.nid:
            self.failed += contexts
            return
        self._bundle_number += 1
        self._request(raft, self._bundle_number, _Bundle(contexts, by_lease))

    def _request(self, raft: BaseState, number: int, bundle: _Bundle) -> None:
        bundle.tick = raft.ticks
        bundle.requests += 1
        self._bundles[number] = bundle
        request = compose(raft, READ, raft.leader, raft.known.get(raft.leader, 0))
        request.flag, request.context = bundle.by_lease, number
        raft.send_now.append(request)

    def on_reply(self, message: Message) -> None:
        """Complete or fail the bundle that the leader has answered."""
        bundle = self._bundles.pop(message.context, None)
        if bundle is None:
            return
        if not message.flag:
            self.failed += bundle.contexts
            return
        for context in bundle.contexts:
            self.done.append(read_state(context, message.index, message.clock_ms))

    def resume(self, raft: BaseState) -> None:
        """Complete the postponed answers whose index is committed now."""
        messages, self.postponed = self.postponed, []
        for message in messages:
            if message.index <= raft.log.commit:
                self.on_reply(message)
            elif message.context in self._bundles:
                self.postponed.append(message)

    def expire(self, raft: BaseState, before_tick: int) -> None:
        """Repeat the requests sent before `before_tick`, which may have been lost, or give up.

        A bundle keeps its number, so a late answer counts too. On a link whose queue is longer
        than the timeout, all answers are late.
        """
        while self._bundles:
            number = next(iter(self._bundles))
            if self._bundles[number].tick >= before_tick:
                return
            bundle = self._bundles.pop(number)
            if raft.leader and bundle.requests < REQUESTS_MAX:
                self._request(raft, number, bundle)
            else:
                self.failed += bundle.contexts

    # Any role

    def refuse(self, raft: BaseState, message: Message) -> None:
        """Refuse a READ because this node is not the leader."""
        self._answer(raft, message.sender, message.incarnation, message.context, None)

    def fail_all(self, raft: BaseState) -> None:
        """Fail all reads after a change of leader, except local ones that have not started."""
        asks = [ask for done in self.rounds for ask in done.asks]
        asks += [ask for ask in self.waiting + self.by_lease if ask[0]]
        self.rounds.clear()
        self.waiting = [ask for ask in self.waiting if not ask[0]]
        self.by_lease = [ask for ask in self.by_lease if not ask[0]]

        for nid, incarnation, context in asks:
            if nid:
                self._answer(raft, nid, incarnation, context, None)
            else:
                self.failed.append(context)

        for bundle in self._bundles.values():
            self.failed += bundle.contexts
        self._bundles.clear()


def _read_index(raft: BaseState) -> int:
    """The highest index that any node may have committed, if this node still leads."""
    return max(raft.log.commit, raft.delegated)
