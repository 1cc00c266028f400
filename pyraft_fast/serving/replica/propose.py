"""Gathers writes into batches, sends them to consensus, and remembers them until applied.

It decides when a batch is closed, sent, sent again and given up. It refuses to know what a command
means and whether this node leads: consensus forwards batches itself.

What a client is told follows from one fact, whether its batch got a number. Without one it
surely did not happen (CLUSTERDOWN); with one it may happen now or later (UNCERTAIN), and the
batch stays in the session, re-sent in order, since the log only takes a session without gaps.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from typing import Any, Final, Protocol

from pyraft_fast._entry import add_command
from pyraft_fast._system import monotonic_ns
from pyraft_fast.errors import ClusterDown, CommandError, RaftException, TryAgain, Uncertain, check
from pyraft_fast.limits import (
    ANSWER_SECONDS_MAX,
    LEADERLESS_SECONDS_MAX,
    PENDING_BATCHES_MAX,
    PENDING_BYTES_MAX,
)
from pyraft_fast.serving.replica.batches import OpenBatch, Ops, Ride, SentBatch
from pyraft_fast.serving.replica.bounds import bounds
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.rounds import ReadGroup
from pyraft_fast.serving.replica.row import Row
from pyraft_fast.serving.replica.timing import Tally, Times

SWEEP_SECONDS: Final = 0.05  # how often overdue commands are looked for while any waits
ANSWER_SECONDS: Final = ANSWER_SECONDS_MAX - 4 * SWEEP_SECONDS
LEADERLESS_SHARE: Final = LEADERLESS_SECONDS_MAX / ANSWER_SECONDS_MAX
GATHER_SECONDS: Final = 0.05  # an unsendable batch gathers this long before it is closed
STILL_TURNS_MAX: Final = 2  # without another command, for a batch that could be sent
GROW_SECONDS_MAX: Final = 0.002  # that a batch may grow behind one that is not taken
UNSENT_BATCHES_MAX: Final = PENDING_BATCHES_MAX
TIMED_ONE_IN: Final = 8  # batches; a power of two


def timeout_clock(now: float, serving: bool) -> float:
    """By which time to judge who waits: without a leader nothing comes of waiting for long.

    An ordinary election is over much sooner.
    """
    return now if serving else now + (1 - LEADERLESS_SHARE) * ANSWER_SECONDS


class ProposalSink(Protocol):
    """The way down to consensus."""

    def propose(self, start: int, batch: int, count: int, payload: bytes) -> bool:
        """Send one batch; it may be lost, and is then asked for by RESEND or a gap.

        True when it lies where `add` may add to it, until it is taken.
        """

    def add(self, count: int, payload: bytes) -> bool:
        """Add commands to the batch that was sent last; False when it is too late or too much."""

    def is_behind(self) -> bool:
        """Whether something that was sent has not been taken yet."""


class Proposer:
    """Open, unsent and sent batches of this node. Loop thread only."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        dirty: list[Origin],
        resume: Callable[[], None],
        arm: Callable[[], None],
    ) -> None:
        self._loop = loop
        self._sink: Any = None  # ProposalSink; None without consensus
        self.dirty = dirty
        self._resume = resume  # called when `full` has become false again
        self._arm = arm  # called when somebody begins to wait: `sweep` is wanted then
        self.batches_max = PENDING_BATCHES_MAX  # sent and not applied
        self.bytes_max = PENDING_BYTES_MAX  # of these
        self.unsent_max = UNSENT_BATCHES_MAX
        self.start = 0  # number of this serving session; 0: consensus is not there
        self.serving = False  # whether a leader is known, so that sending makes sense
        self.full = False  # back-pressure: connections must not add writes
        self.open = OpenBatch(0.0)
        self.serial = 0  # of the open batch
        self._unsent: deque[OpenBatch] = deque()
        self._sent: deque[SentBatch] = deque()
        self._growing: SentBatch | None = None  # the last of it, as long as it may grow
        self._unsent_bytes = self._sent_bytes = 0
        self._next_number = 1
        self._turn_scheduled = False
        self._seen = 0  # commands in the open batch when it was last left open
        self._still = 0  # turns since then that brought it none
        self.refused = Tally()  # writes without an answer of the log
        self.commits = Times()  # from sending a batch to applying it here; one is timed at a time
        self._timed = 0  # its number
        self._timed_ns = 0  # when it left
        self._resent_after = -1  # last applied number when everything was re-sent for a gap

    # Adding commands

    def write(self, origin: Origin, words: Sequence[Any], offset: int) -> None:
        """Put a write into the open batch; raises CommandError when it cannot be encoded."""
        if origin.idle_writes:
            self.propose_queued(origin)
        batch = self.open
        nbytes = add_command(batch.commands, words, offset)
        self._enter(origin, batch, 1)
        batch.ops.append(origin)
        self._close_full(batch, nbytes)

    def follow(self, origin: Origin) -> None:
        """Let the next read of `origin` ride, so that it sees every write proposed here so far."""
        if not origin.reads:
            self._enter(origin, self.open, 0)

    def _enter(self, origin: Origin, batch: OpenBatch, writes: int) -> None:
        """Join the open batch, and bring along the reads that `origin` sent earlier."""
        if not batch.ops:
            self._first(batch)
        origin.wrote(self.serial, writes)
        if origin.reads:
            for group, row, words in origin.withdraw_reads():
                self._counts_from(batch, origin, group)
                self.ride(origin, row, words)

    def _close_full(self, batch: OpenBatch, nbytes: int) -> None:
        most = bounds.batch_commands_max
        is_long = len(batch.ops) >= most and len(batch.commands) >= most  # the first is cheaper
        if is_long or nbytes >= bounds.batch_bytes_soft:
            self._close()
            self._send_unsent()

    def rides_left(self, origin: Origin) -> int:
        """How many more reads of an origin may ride in the open batch.

        All that ride are answered in one go, however slowly their client reads.
        """
        taken = origin.rides if origin.batch_serial == self.serial else 0
        return bounds.batch_reads_max - taken

    def may_ride(self, origin: Origin) -> bool:
        """Whether the next read of an origin goes along with its write in the open batch."""
        return origin.batch_serial == self.serial and origin.rides < bounds.batch_reads_max

    def ride(self, origin: Origin, row: Row, words: list[Any]) -> None:
        """Let a read ride in the open batch, behind the write of its origin there."""
        self.open.ops.append(Ride(origin, row, words))
        origin.rode()

    def write_together(self, origin: Origin, commands: Sequence[tuple[Row, list[str]]]) -> None:
        """Put commands of `origin`, and the reads between them, into one batch, side by side.

        Raises CommandError when they do not fit into one; nothing happened then.
        """
        writes = [(row.offset, words) for row, words in commands if row.write]
        try:
            self.open.commands.add_all(writes)
        except CommandError:
            if not self.open.ops:
                raise
            self._close()  # they may fit into one of their own
            self.open.commands.add_all(writes)
        batch = self.open
        if not batch.ops:
            self._first(batch)
        batch.ops.extend(
            origin if row.write else Ride(origin, row, words) for row, words in commands
        )
        origin.expect(len(commands))
        self._close_full(batch, batch.commands.nbytes)

    def write_ahead(self, words: Sequence[Any], offset: int) -> None:
        """Put a write in front of all that have not left yet. Its answer is dropped."""
        batch, origin = OpenBatch(self._loop.time()), Origin()
        batch.commands.add(words, offset)
        batch.ops.append(origin)
        origin.expect(1)
        self._unsent.appendleft(batch)
        self._unsent_bytes += batch.commands.nbytes
        self._arm()
        self._schedule()

    def tick(self) -> None:
        """Propose a batch without commands: its time stamp alone does something."""
        self._unsent.append(OpenBatch(self._loop.time()))
        self._arm()
        self._schedule()

    def propose_queued(self, origin: Origin) -> None:
        """Put the writes among the reads of `origin` into batches, and the reads around them.

        They were waiting to be answered without the log, and now that may not be.
        """
        reads = origin.withdraw_reads()
        while reads:
            group, row, words = reads[0]
            if row.write:
                if len(origin.reads) > self.rides_left(origin):
                    break  # it is looked at again when its client has read what is before it
                batch = self.open
                try:
                    self.write(origin, words, row.offset)
                    self._counts_from(batch, origin, group)
                    reads.popleft()
                    continue
                except CommandError as error:
                    row = row.failing(error)
            reads.popleft()
            if self.may_ride(origin):
                self.ride(origin, row, words)
            else:
                origin.queue_read(group, row, words)
        for group, row, words in reads:
            origin.queue_read(group, row, words)

    def _counts_from(self, batch: OpenBatch, origin: Origin, group: ReadGroup) -> None:
        """What waits in `batch` now waited in `group` before, and is answered in time all the same.

        So is the whole batch: its answers may only be given in order.
        """
        if group.deadline:
            since = max(group.deadline - ANSWER_SECONDS, origin.counts_from)
            batch.born = min(batch.born, since)

    def _first(self, batch: OpenBatch) -> None:
        """A batch gets its first command."""
        batch.born = self._loop.time()
        self._arm()
        self._schedule()

    # Sending

    def _schedule(self) -> None:
        if not self._turn_scheduled:
            self._turn_scheduled = True
            self._loop.call_soon(self._turn_end)

    def _turn_end(self) -> None:
        """Of the event loop: what came in a turn leaves, unless it may grow."""
        batch = self.open
        self._turn_scheduled = False
        if self._growing is not None and batch.ops and self._joins(batch, self._growing):
            self._fresh()
            return
        if self._may_grow(batch):
            self._schedule()
            return
        if batch.ops and (
            self._has_room(batch) or self._loop.time() - batch.born >= GATHER_SECONDS
        ):
            self._close()
        self._send_unsent()

    def _joins(self, batch: OpenBatch, sent: SentBatch) -> bool:
        """Add the commands of this turn to the batch that was sent last, if nobody has taken it.

        They wait for no other batch then: whoever takes it takes all that has come by then.
        """
        count = len(batch.commands)
        if (
            sent.ops is None
            or not count  # only reads
            or self._unsent
            or batch.born + ANSWER_SECONDS < sent.deadline  # it has to be answered sooner
            or not self._has_room(batch)
            or sent.count + count > bounds.batch_commands_max
        ):
            return False
        payload = batch.commands.peek()
        if not self._sink.add(count, payload):
            self._growing = None
            return False
        sent.add(count, payload, batch.ops)
        self._sent_bytes += len(payload)
        return True

    def _may_grow(self, batch: OpenBatch) -> bool:
        """Leave the batch open for a turn: the one before it still lies in the pipe.

        Only while turns bring more, so nothing waits for a timer or an answer: a batch that goes
        out later than it could is taken no later, and saves the work of one batch on all nodes.
        Turns are short where clients are read fast, so a few of them may bring nothing.
        """
        count = len(batch.ops)
        self._still = 0 if count > self._seen else self._still + 1
        self._seen = count
        return (
            count > 0
            and self._still <= STILL_TURNS_MAX
            and self._loop.time() - batch.born < GROW_SECONDS_MAX
            and self._has_room(batch)
            and self._sink.is_behind()
        )

    def _has_room(self, batch: OpenBatch) -> bool:
        """Whether what is under way leaves room for the commands of `batch`, however many alone.

        More than the bound would not fit into the queue of a link to the leader.
        """
        under_way = self._sent_bytes
        return (
            self.serving
            and self.start != 0
            and len(self._sent) < self.batches_max
            and (not under_way or under_way + batch.commands.nbytes <= self.bytes_max)
        )

    def _close(self) -> None:
        batch = self._fresh()
        self._unsent.append(batch)
        self._unsent_bytes += batch.commands.nbytes
        if len(self._unsent) >= self.unsent_max or self._unsent_bytes >= self.bytes_max:
            self.full = True

    def _fresh(self) -> OpenBatch:
        """Put a new batch in the place of the open one; returns the old one."""
        batch = self.open
        self.open = OpenBatch(0.0)
        self.serial += 1
        self._seen = self._still = 0
        return batch

    def _send_unsent(self) -> None:
        while self._unsent and self._has_room(self._unsent[0]):
            self._send(self._next_unsent())
        if self.full:
            self._relieve()

    def _next_unsent(self) -> OpenBatch:
        batch = self._unsent.popleft()
        self._unsent_bytes -= batch.commands.nbytes
        return batch

    def _relieve(self) -> None:
        """End back-pressure when half of what may wait is gone."""
        if (
            self.full
            and len(self._unsent) <= self.unsent_max // 2
            and self._unsent_bytes <= self.bytes_max // 2
        ):
            self.full = False
            self._resume()

    def _send(self, batch: OpenBatch) -> None:
        sent = SentBatch(self._next_number, batch.born + ANSWER_SECONDS)
        self._next_number += 1
        count = len(batch.commands)
        payload = batch.commands.take()
        sent.add(count, payload, batch.ops)
        self._sent.append(sent)
        self._sent_bytes += len(payload)
        if not self._timed and sent.number % TIMED_ONE_IN == 1:
            self._timed, self._timed_ns = sent.number, monotonic_ns()
        grows = self._sink.propose(self.start, sent.number, count, payload)
        self._growing = sent if grows else None

    def resend(self) -> None:
        """Send every unapplied batch again, in order: leader or link changed, or a gap showed."""
        self._growing = None  # from here on there are two of it, and they must be the same
        for batch in self._sent:
            self._sink.propose(self.start, batch.number, batch.count, batch.payload)

    def gap_seen(self, applied: int) -> None:
        """An own batch was skipped because an earlier one is missing; `applied` is the last."""
        if self._resent_after != applied:
            self._resent_after = applied
            self.resend()

    def set_serving(self, serving: bool) -> None:
        """A leader is known now, or no longer."""
        self.serving = serving
        if serving:
            self._schedule()

    # Answers

    def applied(self, number: int) -> Ops | None:
        """The log took batch `number` of this session; returns who is to be answered from it."""
        if not self._sent:
            check(False, "an applied batch of this session is pending", number)
        batch = self._next_sent()
        if batch.number != number:
            check(False, "batches apply in order", batch.number, number)
        if batch.number == self._timed:
            self._timed = 0
            self.commits.add(monotonic_ns() - self._timed_ns, 1)
        if self._unsent or self.full:
            self._schedule()
        return batch.ops

    def _next_sent(self) -> SentBatch:
        batch = self._sent.popleft()
        self._sent_bytes -= batch.nbytes
        if batch is self._growing:
            self._growing = None
        return batch

    def covered(self, number: int) -> None:
        """A snapshot says that batches up to `number` were applied; their results are not known."""
        self._timed = 0
        error = Uncertain("the write was applied, but its result was lost with a snapshot install")
        while self._sent and self._sent[0].number <= number:
            batch = self._next_sent()
            if batch.ops:
                self._refuse(batch.ops, error)
        if self._unsent or self.full:
            self._schedule()

    def new_session(self, start: int, sink: ProposalSink | None) -> None:
        """Consensus is new: number from 1 again under its start number."""
        check(not self._sent, "a new session begins with nothing sent", len(self._sent))
        self.start = start
        self._sink = sink
        self._next_number = 1
        self._timed = 0
        self._resent_after = -1
        self._growing = None
        self._schedule()

    def drop_session(self, error: RaftException | None = None) -> None:
        """Consensus died or the node stops: whatever was sent may have happened."""
        error = error or Uncertain(
            "the consensus process ended before the answer; the write may have happened"
        )
        self.start = 0
        self.serving = False
        sent, self._sent = self._sent, deque()
        self._sent_bytes = 0
        for batch in sent:
            if batch.ops:
                self._refuse(batch.ops, error)

    def refuse_unsent(self, error: RaftException) -> None:
        """Answer everything that never got a number."""
        while self._unsent:
            self._refuse(self._next_unsent().ops, error)
        if self.open.ops:
            self._refuse(self._fresh().ops, error)
        self._relieve()

    def sweep(self, now: float) -> None:
        """Answer what has waited too long, and whatever lies before it: answers keep their order.

        A batch may have waited longer than one before it, by what came into it from the reads.
        """
        now = timeout_clock(now, self.serving)
        oldest = now - ANSWER_SECONDS
        is_open_late = bool(self.open.ops) and self.open.born <= oldest
        unsent, sent = len(self._unsent), len(self._sent)
        if not is_open_late:
            unsent = up_to_last(batch.born <= oldest for batch in self._unsent)
            if not unsent:
                sent = up_to_last(batch.deadline <= now for batch in self._sent)
        self._give_up_sent(sent)
        error = ClusterDown("no leader is known or reachable; the command was not executed")
        for _ in range(unsent):
            self._refuse(self._next_unsent().ops, error)
        if is_open_late:
            self._refuse(self._fresh().ops, error)
        if self._unsent or self.open.ops or self.full:
            self._schedule()

    def _refuse(self, ops: Ops, error: RaftException) -> None:
        """Answer everybody in a batch with `error`."""
        self.refused.fail(error, len(ops))
        retry = TryAgain("the read was behind a write without an answer; it was not executed")
        for op in ops:
            origin = op.origin if isinstance(op, Ride) else op
            origin.refuse(error if origin is op else retry)
            origin.wake(self.dirty)

    def _give_up_sent(self, count: int) -> None:
        """Answer the first sent batches, which stay in the session."""
        error = Uncertain(
            "no answer from the cluster in time; the write may have happened or may happen later"
        )
        for batch in islice(self._sent, count):
            if batch.ops:
                ops, batch.ops = batch.ops, None
                self._refuse(ops, error)

    @property
    def idle(self) -> bool:
        """Whether nobody waits for anything here."""
        return not (self._sent or self._unsent or self.open.ops)

    @property
    def is_awaited(self) -> bool:
        """Whether somebody waits for an answer from here; not everybody does who is in a batch."""
        return self.is_awaited_sent or bool(self.open.ops) or any(b.ops for b in self._unsent)

    @property
    def is_awaited_sent(self) -> bool:
        """The same of what was sent."""
        return any(batch.ops for batch in self._sent)

    @property
    def pending_batches(self) -> int:
        """How many sent batches the log has not applied yet."""
        return len(self._sent)


def up_to_last(late: Iterable[bool]) -> int:
    """How many there are up to the last one that is true."""
    return max((count for count, is_late in enumerate(late, 1) if is_late), default=0)
