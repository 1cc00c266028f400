"""Loans: the leader lends part of its lease to followers, so that they read without a message.

This is the idea of quorum leases (Moraru, Andersen and Kaminsky, 2014). A follower that has lease
reads asks for a loan in each heartbeat reply. With the default settings:

    ms        0   2   4                       146          216
    leader    S-------G=====================================|    S: heartbeat sent, G: loan granted
    follower      A-------H====================|                 A: asks, H: holds the loan

A *holder* may read while its whole log is committed. That is linearizable if every entry that is
committed anywhere during the loan is in the holder's log. These rules make it so:

1. The leader commits no entry before every holder has acknowledged it. Replies, reads, feeds and
   messages on all nodes follow the commit index, so none shows the entry earlier. The driver
   withdraws the holder's published lease before that acknowledgement leaves.
2. A loan names the end of the leader's log, and is not usable before the holder has committed that
   much. This covers earlier commits, and acknowledgements of entries that the holder has lost.
3. The holder's loan ends first. It counts from when it asked, and leaves out a third for clock
   drift. It accepts only loans with its current id, which is new after a restart and a return.
4. No other leader is elected during a loan, because the loan ends within the leader's lease. A
   lease can be dropped at once and a loan cannot, so each early end of a lease needs a rule:
   - A transfer recalls the loans. The successor is prompted when they are returned or over.
   - So does a membership change, which is not committed until then. The promises of the old
     majority are enough for one change, but not for two.
   - A leader that steps down is one of that majority, so it holds back its vote like the others.
   - A leader that restarts has forgotten its loans. It holds back its vote anyway, and does not
     elect itself as the sole voter while that membership is uncommitted (`election._is_alone`).
5. Keys expire without any entry, so a loan names a *horizon* in cluster time. The leader gives no
   read a later time while the loan runs. The holder's serving process uses the loan only if no key
   expires up to the horizon, so all nodes agree on which keys exist. The horizon is normally ahead
   of the clock, and holds up the time of reads only after a jump.

A holder that does not meet these conditions asks the leader, as a follower without a loan does.

Writes wait for holders, so the leader lends only to voters that keep up with its log. A holder that
dies delays writes once, until its loan ends. One that is too slow then gets no loan for a while,
and one that stops reading stops asking.
"""

from typing import Final, NamedTuple

from pyraft_fast._native._wire import Message
from pyraft_fast._raft.base import BaseState, compose
from pyraft_fast._raft.messages import MessageKind
from pyraft_fast._raft.progress import REPLICATE, Progress

WANTED_TICKS: Final = 200  # how long a follower asks for loans after a read reached the core
LOAN_MS_MAX: Final = 500  # a long election timeout must not let a dead holder time out a write
LAGGARD_TICKS: Final = 500  # how long a holder that has kept writes waiting gets no loan


class Loan(NamedTuple):
    """A loan to `peer`, which asked with `borrower_id`. It ends at `until_ms` (steady clock)."""

    peer: Progress
    borrower_id: int
    until_ms: int
    horizon_ms: int


class Lender:
    """The leader's side. It lends to a peer at most twice per heartbeat, which bounds `loans`."""

    def __init__(self) -> None:
        self.loans: list[Loan] = []  # renewals too, since the holder may not have received them
        self.requests: dict[str, Message] = {}  # this turn's, by sender
        self._due = 0  # the end of the log one heartbeat ago; a peer without it lags
        self._due_next = 0
        self._recalled_tick = -1

    def begin(self, raft: BaseState) -> None:
        """Reset for a term that this node leads."""
        self.requests = {}
        self._due = self._due_next = raft.log.last

    def on_heartbeat_due(self, raft: BaseState) -> None:
        """Move up the index that a peer must have to count as keeping up."""
        self._due, self._due_next = self._due_next, raft.log.last

    def lend(self, raft: BaseState, until_ms: int, clock_ms: int) -> None:
        """Answer the requests, given the end of the lease and the cluster time for reads.

        `raft.steady_ms` must have been read after the requests arrived.
        """
        requests, self.requests = self.requests, {}
        until_ms = min(until_ms, raft.steady_ms + LOAN_MS_MAX)
        length_ms = until_ms - raft.steady_ms - 1  # the clock is rounded down
        if _must_recall(raft):
            return

        horizon_ms = raft.clock_ms + length_ms * 5 // 4 + 2 * raft.config.tick_ms
        for nid, request in requests.items():
            peer = raft.progress.get(nid)
            if peer is None or not self._is_eligible(raft, peer):
                continue

            usable_ms = _held_ms(length_ms) - peer.round_trip_ms
            peer.lacks_loan = usable_ms < raft.config.heartbeat_ticks * raft.config.tick_ms
            if usable_ms <= 0:
                continue  # it would be over when it arrives, and only hold up writes

            peer.next_loan_tick = raft.ticks + (raft.config.heartbeat_ticks + 1) // 2
            self.loans.append(Loan(peer, request.borrower_id, until_ms, horizon_ms))
            loan = compose(raft, MessageKind.LOAN, nid, peer.incarnation)
            loan.borrower_id = request.borrower_id
            loan.asked_ms = request.asked_ms
            loan.length_ms = length_ms
            loan.index = raft.log.last
            loan.horizon_ms = horizon_ms
            loan.clock_ms = clock_ms
            raft.send_now.append(loan)

    def _is_eligible(self, raft: BaseState, peer: Progress) -> bool:
        keeps_up = peer.state == REPLICATE and peer.match >= self._due
        return peer.is_voter and keeps_up and raft.ticks >= peer.next_loan_tick

    def limit_commit(self, raft: BaseState, index: int) -> int:
        """The highest index up to `index` that the loans allow to be committed."""
        for loan in self.loans:
            index = min(index, loan.peer.match)
        if self.loans and raft.log.config_index > raft.log.commit:
            index = min(index, raft.log.config_index - 1)
        return index

    def limit_time(self, clock_ms: int) -> int:
        """The latest cluster time up to `clock_ms` that the loans allow a read to have."""
        for loan in self.loans:
            clock_ms = min(clock_ms, loan.horizon_ms)
        return clock_ms

    def recall(self, raft: BaseState) -> None:
        """Ask for the loans back if they are in the way, at most once per tick."""
        if not _must_recall(raft) or self._recalled_tick == raft.ticks:
            return
        self._recalled_tick = raft.ticks
        holders = {loan.borrower_id: loan.peer for loan in self.loans}
        for borrower_id, peer in holders.items():
            recall = compose(raft, MessageKind.LOAN_RECALL, peer.nid, peer.incarnation)
            recall.borrower_id = borrower_id
            raft.send_now.append(recall)

    def expire(self, raft: BaseState) -> bool:
        """Forget the loans that have ended. Returns whether there were any."""
        count = len(self.loans)
        for ended in self.loans:
            if ended.until_ms <= raft.steady_ms and ended.peer.match < self._due:
                ended.peer.next_loan_tick = raft.ticks + LAGGARD_TICKS
        self.loans = [loan for loan in self.loans if raft.steady_ms < loan.until_ms]
        return len(self.loans) < count

    def on_return(self, message: Message) -> None:
        """Forget the loans that a holder has returned."""
        self.loans = [
            loan
            for loan in self.loans
            if loan.peer.nid != message.sender or loan.borrower_id != message.borrower_id
        ]


def _held_ms(length_ms: int) -> int:
    """The part of a loan that its holder uses, counted from its request."""
    return length_ms * 2 // 3


def _must_recall(raft: BaseState) -> bool:
    return bool(raft.transferee) or raft.log.config_index > raft.log.commit


class Borrower:
    """The follower's side: its wish for a loan, and the newest one that it has received.

    `until_ms` is on this node's steady clock. `clock_ms` and `horizon_ms` are cluster times.
    """

    def __init__(self, first_id: int) -> None:
        self._id = first_id  # not 0, and must not repeat across restarts
        self._wanted_until_tick = 0
        self._floor = 0
        self.until_ms = 0
        self.clock_ms = 0
        self.horizon_ms = 0

    def want(self, raft: BaseState) -> None:
        """Record a lease read, and ask for loans for a while."""
        self._wanted_until_tick = raft.ticks + WANTED_TICKS

    def request_id(self, raft: BaseState) -> int:
        """The id with which to ask for a loan, or 0 if none is wanted."""
        return self._id if raft.ticks < self._wanted_until_tick else 0

    def is_holding(self, raft: BaseState) -> bool:
        """Whether a loan is running, as of the last reading of the clock."""
        return raft.steady_ms < self.until_ms

    def covers_commit(self, raft: BaseState) -> bool:
        """Whether nothing after this node's commit index is committed before `until_ms`.

        This turns false once no loan is wanted. The next read then reaches the core while the loan
        still runs, and so renews it without a gap.
        """
        if not self.until_ms or not self.request_id(raft):
            return False
        return self._floor <= raft.log.commit == raft.log.last

    def on_loan(self, message: Message) -> None:
        """Hold a loan, unless it was requested before a restart or a return."""
        if message.borrower_id == self._id:
            self._floor = message.index
            self.until_ms = message.asked_ms + _held_ms(message.length_ms)
            self.clock_ms = message.clock_ms
            self.horizon_ms = message.horizon_ms

    def give_back(self, raft: BaseState, borrower_id: int) -> None:
        """Give up all loans with that id, even those still under way, and tell the leader."""
        if borrower_id == self._id:
            self._id += 1
            self.until_ms = 0
        if raft.leader:
            incarnation = raft.known.get(raft.leader, 0)
            message = compose(raft, MessageKind.LOAN_RETURN, raft.leader, incarnation)
            message.borrower_id = borrower_id
            raft.send_now.append(message)

    def leave(self, raft: BaseState) -> None:
        """Return a running loan and ask for no more."""
        self._wanted_until_tick = 0
        if self.is_holding(raft):
            self.give_back(raft, self._id)
