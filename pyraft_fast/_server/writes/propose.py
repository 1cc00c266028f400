"""Gathers writes into batches, sends them to consensus, and keeps them until they are applied.

    write       adds a command to the open batch, and schedules `end_turn`
    end_turn    closes that batch, and numbers and sends as many as `flow` has room for;
                on the leader, it then runs their calls to machines
    applied     is called by the applier when a batch comes back, and hands over its ops
    sweep       answers the clients of batches that have not come back in time

The proposer does not know whether this node leads, because consensus (the *sink*) forwards batches
itself. But a batch with calls to machines must first be executed in the leader's pipeline. The
`router` is told of each command and batch, and sets `is_via_leader` while such a batch is pending.

Every batch costs all nodes work, so two things make batches larger while consensus is busy. The
open batch may stay open for a few turns (`_may_grow`). And the last sent batch can be extended in
shared memory until consensus takes it (`_growing`, `_try_append`).

Reads in a batch
----------------
A client that sends `SET a 1` and `GET a` together should not wait for two round trips. So the GET
*piggybacks* on the batch: it stays out of the log, and runs on this node right after the SET. That
is linearizable, because the batch is proposed after the read has arrived.

Other reads are queued in their requester, and wait for a round. If `GET a` waits there and
`SET a 2` follows, the SET might be applied first, and the GET would see it. So a write moves its
requester's queued reads into the batch, ahead of itself.

Timeouts
--------
A client's error depends on whether its batch got a number. If not, the write surely did not happen
(CLUSTERDOWN). If so, it may happen now or later (UNCERTAIN). Such a batch is still resent, because
the log accepts a session only without gaps. Time limits measure the absence of progress: whenever
one of our batches is applied, the limits of those behind it begin again.

Writes from other threads
-------------------------
While the program sends one write at a time, the idle proposer is *delegated* to its threads. One of
them may then send the next batch itself, which saves waking the serving thread. The loop calls
`reclaim` before it touches the session again.

The caller's duties
-------------------
Nothing is sent before `new_session` and `set_serving(True)`. The caller reports batches to
`applied` in order, repeats `sweep` while any is pending, and calls `drop_session` before it closes
consensus.
"""

import asyncio
import threading
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any, Final

from pyraft_fast._base.limits import (
    ANSWER_SECONDS_MAX,
    LEADERLESS_SECONDS_MAX,
)
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.growth import MEMORY_IS_FULL
from pyraft_fast._native._entry import Batch, add_command
from pyraft_fast._native._mailbox import ADDED_WAKE, NOT_ADDED
from pyraft_fast._native._queues import Queue
from pyraft_fast._server.bounds import ANSWER_SECONDS, bounds
from pyraft_fast._server.consensus import ProposalSink, Shortcut
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.command_stats import CommandStats
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.dispatch.rounds import ReadGroup
from pyraft_fast._server.machine_writes.routing import BatchRouter
from pyraft_fast._server.writes.batches import (
    OpenBatch,
    Ops,
    PiggybackedRead,
    SentBatch,
    piggybacked_read,
    sent_batch,
)
from pyraft_fast._server.writes.flow import FlowControl
from pyraft_fast._server.writes.system_requester import SystemRequester
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.words import Words
from pyraft_fast.errors import ClusterDown, CommandError, RaftException, TryAgain, Uncertain, check

# A command gets its answer within 2.5 s, or within 1.8 s while there is no leader. Client libraries
# would otherwise give up first, and not learn that the write has surely failed.
LEADERLESS_SHARE: Final = LEADERLESS_SECONDS_MAX / ANSWER_SECONDS_MAX
GATHER_SECONDS: Final = 0.05  # an unsendable batch gathers this long before it is closed
IDLE_TURNS_MAX: Final = 2  # turns that a growing batch may go without a new command
GROW_SECONDS_MAX: Final = 0.002  # how long a batch may grow while consensus is busy
NO_CALLS: Final = OpenBatch(0.0)  # for `send_direct`, whose batches never call a machine


def timeout_clock(now: float, serving: bool) -> float:
    """The time to compare deadlines with. Without a leader, commands time out earlier."""
    return now if serving else now + (1 - LEADERLESS_SHARE) * ANSWER_SECONDS


class Proposer:
    """Open, unsent and sent batches of this node. Loop thread only, except for `send_direct`.

    A batch's time limit, ANSWER_SECONDS, counts from its `born`. That is the loop time of its first
    command, unless we have moved it to shorten or restart the limit. `resume` is called when
    senders that had to pause for `flow.is_full` may go on.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        senders_to_flush: list[Requester],
        resume: Callable[[], None],
        sweep_soon: Callable[[], None],
        router: BatchRouter,
    ) -> None:
        self._loop = loop
        self._time = loop.time
        self._sweep_soon = sweep_soon
        self.senders_to_flush = senders_to_flush
        self.router = router
        # These lead to the leader's pipeline; see `attach_pipeline`.
        self._send_to_leader: Any = None
        self._run_pipeline: Any = None
        self._is_pipeline_due = False
        self._is_ending_turn = False
        self.flow = FlowControl(loop.time, resume)
        self.refused = CommandStats()  # writes that failed without reaching their handler
        self.added_bytes = 0  # the size of all writes so far

        # The session. Its number is `start`, which is 0 while consensus is not there.
        self.start = 0
        self._sink: Any = None  # a ProposalSink, or None without consensus
        self._next_number = thresholds.first_batch_number
        self._resent_after = -1  # the last applied number when all was sent again for a gap
        self.serving = False  # a leader is known, and this node could answer what it sends
        # This returns a reason if writes are held back because the log's level is below LEVEL_MIN,
        # and otherwise "". `Availability` sets it. The default, `str()`, always gives "".
        self.why_held: Callable[[], str] = str

        # A batch is open, then unsent, and then sent. `serial` counts the open ones.
        self.open = OpenBatch(0.0)
        # A requester is in the open batch if its `batch_serial` equals this. It is unrelated to the
        # number that a batch gets when it is sent.
        self.serial = 0
        self._unsent: Queue[OpenBatch] = Queue()
        self._sent: Queue[SentBatch] = Queue()
        self._spare: OpenBatch | None = None  # a sent batch whose buffer can be used again
        self._growing: SentBatch | None = None  # the last sent batch, while it can grow
        self._turn_scheduled = False
        # The commands in the open batch when it was last left open, and the turns without new ones.
        self._seen_count = 0
        self._idle_turns = 0

        # Whether memory is full, and the last batch that has a command to say so.
        self.is_out_of_memory = False
        self._marked_serial = -1

        # Time limits
        self._has_progressed = False  # a batch was applied since the last sweep
        self._has_timed_out = False  # a batch has timed out, and none was applied since

        # Writes from other threads
        self.is_delegated = False
        self._shortcut: Shortcut | None = None  # lets a thread put a batch into shared memory
        self._was_lone = False  # the batch that was applied last had a single command
        self._direct_lock = threading.Lock()  # held to send directly, and to end the delegation

    def attach_pipeline(
        self, send: Callable[[int, SentBatch], bool], run: Callable[[], None]
    ) -> None:
        """Connect the proposer to the leader's pipeline, which is built later.

        `send` takes the session's start number and a batch, and returns whether the pipeline is on
        this node. If so, `run` is called at the end of the turn, when the program's code may run.
        """
        self._send_to_leader = send
        self._run_pipeline = run

    # Adding commands

    def write(self, requester: Requester, words: Words, target: int) -> None:
        """Put a write into the open batch; raises CommandError when it cannot be encoded."""
        # Its earlier writes that are queued as likely no-ops must not be overtaken.
        if requester.noop_writes:
            self.propose_queued(requester)
        batch = self._open_for_writes()
        self._grown_to(batch, add_command(batch.commands, words, target))
        self._enter(requester, batch, 1)
        batch.ops.append(requester)
        self._note_calls(batch, target, words)
        self._close_if_full(batch)

    def _open_for_writes(self) -> OpenBatch:
        """Return the open batch. If memory is full, first add a command that says so.

        A script's writes may be refused for lack of memory, and all nodes must decide that alike.
        They cannot see our memory, so the batch itself has to tell them.
        """
        batch = self.open
        if self.is_out_of_memory and self._marked_serial != self.serial:
            self._marked_serial = self.serial
            nobody = Requester()
            self._grown_to(batch, add_command(batch.commands, [MEMORY_IS_FULL], SYSTEM_TARGET))
            self._enter(nobody, batch, 1)
            batch.ops.append(nobody)
        return batch

    def _grown_to(self, batch: OpenBatch, nbytes: int) -> None:
        self.added_bytes += nbytes - batch.nbytes
        batch.nbytes = nbytes

    def is_intact(self) -> bool:
        """False if an exception has left a write without its op, which would shift all replies."""
        requesters = [op for op in self.open.ops if isinstance(op, Requester)]
        return len(requesters) == len(self.open.commands)

    def _note_calls(self, batch: OpenBatch, target: int, words: Words) -> None:
        """Let the router count a new command if it calls a machine, and keep its trace context."""
        traceparent = self.router.command_added(batch, target, words)
        if traceparent is not None:
            batch.add_trace(len(batch.commands) - 1, traceparent)

    def follow(self, requester: Requester) -> None:
        """Let a requester's next read piggyback, so that it sees all writes proposed here.

        A requester with queued reads is left alone, and its next read queues up behind those.
        """
        if not requester.queued:
            self._enter(requester, self.open, 0)

    def _enter(self, requester: Requester, batch: OpenBatch, writes: int) -> None:
        """Join the open batch, and bring along the reads that `requester` sent earlier."""
        if not batch.ops:
            self._first(batch)
        requester.wrote(self.serial, writes)
        if requester.queued:
            for group, command, words in requester.withdraw_reads():
                self._inherit_deadline(batch, requester, group)
                self.piggyback(requester, command, words)

    def _close_if_full(self, batch: OpenBatch) -> None:
        most = bounds.batch_commands_max
        # Only writes count. `ops` has the reads too, but its length is cheaper to get.
        is_long = len(batch.ops) >= most and len(batch.commands) >= most
        # `must_close` applies the leader's limits on the calls to machines in one batch.
        if is_long or batch.nbytes >= bounds.batch_bytes_soft or batch.must_close():
            self._close()
            self._send_unsent()

    def piggybacks_left(self, requester: Requester) -> int:
        """How many more reads of `requester` may piggyback on the open batch.

        They are limited because they run when the batch is applied, even if their client has not
        read its earlier replies.
        """
        taken = requester.piggybacks if requester.batch_serial == self.serial else 0
        return max(0, bounds.batch_reads_max - taken)  # a transaction may overshoot

    def may_piggyback(self, requester: Requester) -> bool:
        """Whether the next read of a requester goes along with its write in the open batch."""
        if requester.batch_serial != self.serial or requester.queued:
            return False
        return requester.piggybacks < bounds.batch_reads_max

    def piggyback(self, requester: Requester, command: BoundCommand, words: Words) -> None:
        """Let a read piggyback on the open batch, behind the write of its requester there."""
        self.open.ops.append(piggybacked_read(requester, command, words))
        requester.piggybacked(command)

    def write_together(
        self,
        requester: Requester,
        sender: Requester,
        commands: list[tuple[BoundCommand, list[str]]],
    ) -> None:
        """Put the writes and reads of a transaction into one batch, with nothing between them.

        `requester` is the transaction, and gets their answers. `sender` is its connection, among
        whose commands they count as one write. Raises CommandError, and proposes none of them, if
        they do not fit into a batch.
        """
        if sender.noop_writes:
            self.propose_queued(sender)

        try:
            self._add_writes(commands)
        except CommandError:
            if not self.open.ops:
                raise
            self._close()  # they may fit into one of their own
            self._add_writes(commands)

        batch = self.open
        self._enter(sender, batch, 1)
        for command, words in commands:
            if command.write:
                batch.ops.append(requester)
                self._note_calls(batch, command.target, words)
            else:
                batch.ops.append(piggybacked_read(requester, command, words))
                sender.count_piggybacks(1)
        requester.expect(len(commands))
        self._close_if_full(batch)

    def _add_writes(self, commands: list[tuple[BoundCommand, list[str]]]) -> None:
        """Encode all writes among `commands` into the open batch, or none of them."""
        batch = self._open_for_writes()
        count = len(batch.commands)
        nbytes = batch.nbytes
        try:
            for command, words in commands:
                if command.write:
                    nbytes = add_command(batch.commands, words, command.target)
        except BaseException:
            batch.commands.truncate(count, batch.nbytes)
            raise
        self._grown_to(batch, nbytes)

    def write_ahead(
        self, words: Words, target: int, on_dropped: Callable[[], None] | None = None
    ) -> None:
        """Queue a system command, such as a new agreement, before all unsent writes. No reply."""
        batch = OpenBatch(self._time())
        requester = Requester() if on_dropped is None else SystemRequester(on_dropped)
        batch.nbytes = batch.commands.add(words, target)
        self._note_calls(batch, target, words)
        batch.ops.append(requester)
        requester.expect(1)
        batch.has_overtaken = True
        self._queue_first(batch)
        self._sweep_soon()
        self._schedule()

    def _queue_first(self, batch: OpenBatch) -> None:
        # The queue can only append, so we rotate it until the new batch is in front.
        self._unsent.append(batch)
        for _ in range(self._unsent.size - 1):
            self._unsent.append(self._unsent.popleft())
        self.flow.note_queued(batch.nbytes)

    def tick(self) -> None:
        """Propose an empty batch, whose timestamp expires keys."""
        self._unsent.append(OpenBatch(self._time()))
        self._sweep_soon()
        self._schedule()

    def propose_queued(self, requester: Requester) -> None:
        """Propose the writes that are queued among a requester's reads, in order.

        They were queued there because we expected them to change nothing. Now one of them does, or
        a real write follows, which must not overtake them. The reads in between piggyback.
        """
        reads = requester.withdraw_reads()
        while reads.size:
            group, command, words = reads.at(0)
            if command.write:
                # The write would pull the reads before it into the batch, so they must fit.
                if requester.queued_reads > self.piggybacks_left(requester):
                    break  # retried once the client has read the earlier answers
                batch = self.open  # noted first, because `write` closes a batch that it fills
                try:
                    self.write(requester, words, command.target)
                    self._inherit_deadline(batch, requester, group)
                    reads.popleft()
                    continue
                except CommandError as error:
                    command = command.failing(error)  # a read that gives the error in its turn
            reads.popleft()
            if self.may_piggyback(requester):
                self.piggyback(requester, command, words)
            else:
                requester.queue_read(group, command, words)

        for group, command, words in reads:
            requester.queue_read(group, command, words)

    def backdate(self, since: float) -> float:
        """Count the open batch's time limit from `since`, and return its new deadline.

        This is for commands that have already waited elsewhere. They keep part of the limit, since
        a batch that was sent with no time left would get UNCERTAIN at once.
        """
        since = max(since, self._time() - LEADERLESS_SHARE * ANSWER_SECONDS)
        self.open.born = min(self.open.born, since)
        return since + ANSWER_SECONDS

    def _inherit_deadline(self, batch: OpenBatch, requester: Requester, group: ReadGroup) -> None:
        """Keep the deadline of a command that moves from `group` to `batch`.

        Answers are given in order, so the whole batch inherits it.
        """
        if group.deadline:
            # Before `counts_from`, the command was waiting for its own client to read replies.
            since = max(group.deadline - ANSWER_SECONDS, requester.counts_from)
            batch.born = min(batch.born, since)

    def _first(self, batch: OpenBatch) -> None:
        """Start a batch's timeout, and schedule sending it."""
        batch.born = self._time()
        self._sweep_soon()
        self._schedule()

    # Sending

    def _schedule(self) -> None:
        if not self._turn_scheduled:
            self.reclaim()
            self._turn_scheduled = True
            self._loop.call_soon(self.end_turn)

    def take_turn(self) -> bool:
        """Let the caller run `end_turn` itself, which saves a callback on the loop.

        After True, the caller must do so. False means that `end_turn` is scheduled already.
        """
        self.reclaim()
        is_free = not self._turn_scheduled
        self._turn_scheduled = True
        return is_free

    def end_turn(self) -> None:
        """Send this turn's writes. If this node leads, it runs their calls to machines at once."""
        self._turn_scheduled = False
        self._is_ending_turn = True
        self._send_open()
        self._is_ending_turn = False
        if self._is_pipeline_due:
            self._is_pipeline_due = False
            self._run_pipeline()

    def _send_open(self) -> None:
        """Send the open batch, unless it is worth letting it grow."""
        batch = self.open
        if self._growing is not None and batch.ops and self._try_append(batch, self._growing):
            self._open_next()
            return
        if self._may_grow(batch):
            self._schedule()
            return

        # A batch that cannot be sent stays open for a while, or each turn would queue a tiny one.
        if batch.ops and (self._has_space(batch) or self._time() - batch.born >= GATHER_SECONDS):
            self._close()
        self._send_unsent()

    def _try_append(self, batch: OpenBatch, sent: SentBatch) -> bool:
        """Add this turn's commands to the last sent batch, if consensus has not taken it yet."""
        count = len(batch.commands)
        if (
            sent.ops is None  # it has timed out, so nobody would get a reply
            or not count  # only reads
            or batch.needs_leader()  # appending would bypass the leader's pipeline
            or self._unsent.size  # those batches must not be overtaken
            or batch.born + ANSWER_SECONDS < sent.deadline  # `batch` is due before `sent`
            or not self._has_space(batch)
            or sent.count + count > bounds.batch_commands_max
        ):
            return False
        payload = batch.commands.peek()
        if not self._sink.add(count, payload):
            self._growing = None
            return False
        sent.add(count, payload, batch.ops)
        self.flow.note_grown(len(payload))
        return True

    def _may_grow(self, batch: OpenBatch) -> bool:
        """Whether to keep the batch open for another turn, while consensus has unread input.

        Consensus could not take it any sooner, and every node saves the work of one batch. We wait
        only while commands keep arriving. Turns can be very short, so a few empty ones are allowed.
        """
        count = len(batch.ops)
        self._idle_turns = 0 if count > self._seen_count else self._idle_turns + 1
        self._seen_count = count
        return (
            count > 0
            and self._has_space(batch)
            and self._sink.is_behind()
            and self._idle_turns <= IDLE_TURNS_MAX
            and self._time() - batch.born < GROW_SECONDS_MAX
        )

    def _has_space(self, batch: OpenBatch) -> bool:
        """Whether `batch` can be sent now."""
        if not self.serving or self.start == 0:
            return False
        # The router sets this while the leader has other nodes execute our batches. Each such batch
        # pauses its pipeline, so we send fewer and larger ones.
        if self.router.sends_one_at_a_time and self._sent.size:
            return False
        return self.flow.has_room(self._sent.size, batch.nbytes)

    def _close(self) -> None:
        batch = self._open_next()
        self._unsent.append(batch)
        self.flow.note_queued(batch.nbytes)
        self.flow.check_full(self._unsent.size)

    def _open_next(self) -> OpenBatch:
        """Open a new batch, and return the previous one."""
        batch = self.open
        self.open = OpenBatch(0.0) if self._spare is None else self._spare
        self._spare = None
        self.serial += 1
        self._seen_count = 0
        self._idle_turns = 0
        return batch

    def _send_unsent(self) -> None:
        while self._unsent.size and self._has_space(self._unsent.at(0)):
            self._send(self._next_unsent())
        self.flow.relieve(self._unsent.size)

    def _next_unsent(self) -> OpenBatch:
        batch = self._unsent.popleft()
        self.flow.note_dequeued(batch.nbytes)
        return batch

    def _send(self, batch: OpenBatch) -> None:
        count = len(batch.commands)
        deadline = batch.born + ANSWER_SECONDS
        payload = batch.commands.take()
        sent = sent_batch(self._next_number, deadline, count, payload, batch.ops, batch)
        self._keep(sent)
        self.router.batch_numbered(sent.number, batch)
        batch.reset()
        self._spare = batch
        self._growing = sent if self._propose(sent) else None

    def _propose(self, batch: SentBatch) -> bool:
        """Send a numbered batch on its way. Returns whether `add` can extend it."""
        # While one pending batch needs the pipeline, all take that way, which keeps them in order.
        if not self.router.is_via_leader:
            return bool(self._sink.propose(self.start, batch.number, batch.count, batch.payload()))
        if self._send_to_leader(self.start, batch):
            self._is_pipeline_due = True
            if not self._is_ending_turn:
                self._schedule()
        return False

    def find_sent(self, number: int) -> SentBatch | None:
        """The batch with this number, if it is still pending."""
        for batch in self._sent:
            if batch.number == number:
                return batch
        return None

    @property
    def oldest_via_leader(self) -> int:
        """The number of the oldest pending batch, if any needs the leader's pipeline; else 0."""
        return self._sent.at(0).number if self.router.is_via_leader else 0

    def restart_timeouts(self) -> None:
        """Give all pending batches their full time again, because the work ahead of them moves."""
        self.reclaim()
        now = self._time()
        for sent in self._sent:
            sent.deadline = now + ANSWER_SECONDS
        for batch in (*self._unsent, self.open):
            batch.born = now

    def pipeline_is_busy(self) -> None:
        """Restart the timeouts if our batches are waiting for a machine's slow call."""
        if self.router.is_via_leader:
            self.restart_timeouts()

    def is_stuck(self) -> bool:
        """Whether a new write is likely to time out."""
        return self._has_timed_out or not self.serving

    def _keep(self, sent: SentBatch) -> None:
        """Make a batch the newest of the session."""
        self._next_number += 1
        self._sent.append(sent)
        self.flow.note_sent(sent.number, sent.nbytes, sent.deadline - ANSWER_SECONDS)

    def resend(self) -> None:
        """Resend all unapplied batches in order, after a gap or a change of leader or link."""
        self.stop_growing()  # both copies must stay identical
        self.flow.measure_anew()
        for batch in self._sent:
            self._propose(batch)

    def stop_growing(self) -> None:
        """Add no more commands to the last sent batch.

        Call this before consensus is given a batch in any other way than by `_send`. The sink's
        `add` extends whichever batch it got last, which would then be the wrong one.
        """
        self.reclaim()
        self._growing = None

    def gap_seen(self, applied: int) -> None:
        """Resend once after the log skipped a batch. `applied` is the last one that it took.

        If batch 5 is lost, the log skips 6, 7 and 8, and each reports `applied` = 4. One resend
        repairs them all.
        """
        if self._resent_after != applied:
            self._resent_after = applied
            self.resend()

    def explain_holds(self, why_held: Callable[[], str]) -> None:
        """Take the function that says why writes are not sent, for the error at their timeout."""
        self.why_held = why_held

    def set_out_of_memory(self, is_out_of_memory: bool) -> None:
        """Once there is room, a script must not join a batch which says that memory is full."""
        if self.is_out_of_memory and not is_out_of_memory:
            if self._marked_serial == self.serial:
                self._close()
                self._send_unsent()
            self.stop_growing()
        self.is_out_of_memory = is_out_of_memory

    def set_serving(self, serving: bool) -> None:
        """Record whether batches may be sent."""
        self.reclaim()
        self.serving = serving
        if serving:
            self._schedule()

    # Writes from other threads

    def delegate(self) -> None:
        """Let another thread send the next batch, if none is pending and the last had one write.

        That write must not have needed the leader's pipeline, which `send_direct` cannot reach.
        """
        is_ready = self.serving and self._shortcut is not None and not self._turn_scheduled
        if is_ready and self._was_lone and not self.is_delegated and self.idle:
            self.is_delegated = True

    def reclaim(self) -> None:
        """End the delegation. A thread that is sending finishes first."""
        if self.is_delegated:
            with self._direct_lock:
                self.is_delegated = False

    def send_direct(self, requester: Requester, words: Words, now: float) -> bool:
        """Send a write from any thread, and end the delegation. False: it was not sent.

        `now` is the loop's time. The caller must see to a sweep. Raises CommandError like `write`.
        The write must be for target 0, and memory must not be full, since no MEMORY_IS_FULL command
        is added here.
        """
        commands = Batch()
        add_command(commands, words, 0)
        if self.router.may_be_call(words):  # a machine's write must go to the pipeline
            return False
        payload = commands.take()
        sent = sent_batch(0, now + ANSWER_SECONDS, 1, payload, [requester], NO_CALLS)

        # Create no containers under the lock: a garbage collection could run the program's code.
        if not self._direct_lock.acquire(False):
            return False
        try:
            if not self.is_delegated or self._shortcut is None:
                return False
            sent.number = self._next_number
            added = self._shortcut.put(self.start, sent.number, 1, payload)
            if added == NOT_ADDED:
                return False
            requester.expect(1)
            self._keep(sent)
            if added == ADDED_WAKE:  # consensus is asleep
                self._shortcut.wake()
            self.is_delegated = False  # last, because the loop then goes on without the lock
            return True
        finally:
            self._direct_lock.release()

    # Answers

    def applied(self, number: int) -> Ops | None:
        """Retire batch `number`, and return the recipients of its answers."""
        self.reclaim()
        if not self._sent.size:
            check(False, "an applied batch of this session is pending", number)
        batch = self._next_sent()
        if batch.number != number:
            check(False, "batches apply in order", batch.number, number)

        self.flow.note_applied(batch.number)
        self._has_progressed = True
        self._has_timed_out = False
        # There may be room for waiting writes now. The window grows only if there are any, since
        # otherwise it has held nothing back.
        if self._unsent.size or self.flow.is_full or self.open.ops:
            self.flow.widen(batch.nbytes)
            self._schedule()

        self.router.batch_applied(number)
        self._was_lone = batch.count == 1 and not batch.needs_leader
        return batch.ops

    def _next_sent(self) -> SentBatch:
        batch = self._sent.popleft()
        self.flow.note_retired(batch.nbytes)
        self.router.batch_retired(batch.number)
        if batch is self._growing:
            self._growing = None
        return batch

    def covered(self, number: int) -> None:
        """Retire the batches up to `number`, which a snapshot covers. Their results are lost."""
        self.reclaim()
        self.flow.stop_timing()
        error = Uncertain("the write was applied, but its result was lost with a snapshot install")
        while self._sent.size and self._sent.at(0).number <= number:
            batch = self._next_sent()
            if batch.ops:
                self._refuse(batch.ops, error)
        if self._unsent.size or self.flow.is_full:
            self._schedule()

    def new_session(
        self, start: int, sink: ProposalSink | None, shortcut: Shortcut | None = None
    ) -> None:
        """Start numbering from 1 for a new consensus process."""
        check(not self._sent, "a new session begins with nothing sent", self._sent.size)
        self.start = start
        self._sink = sink
        self._shortcut = shortcut
        self._next_number = thresholds.first_batch_number
        self.flow.stop_timing()
        self._resent_after = -1
        self._growing = None
        self._schedule()

    def drop_session(self, error: RaftException | None = None) -> None:
        """Fail all sent batches when consensus ends. They may still take effect."""
        error = error or Uncertain(
            "the consensus process ended before the answer; the write may have happened"
        )
        self.reclaim()
        self.start = 0
        self.serving = False
        self._shortcut = None

        sent = self._sent
        self._sent = Queue()
        self.flow.note_all_retired()
        self.router.session_ended()
        for batch in sent:
            if batch.ops:
                self._refuse(batch.ops, error)

    def refuse_unsent(self, error: RaftException) -> None:
        """Fail all batches that have no number yet."""
        while self._unsent.size:
            self._refuse(self._next_unsent().ops, error)
        if self.open.ops:
            self._refuse(self._open_next().ops, error)
        self.flow.relieve(self._unsent.size)

    def sweep(self, now: float) -> None:
        """Fail overdue batches, and all earlier ones so that answers stay in order.

        A later batch can be due first if it inherited a deadline (`_inherit_deadline`).
        """
        has_progressed = self._has_progressed
        self._has_progressed = False
        if self.is_delegated:  # nothing is pending, and another thread may be adding to `_sent`
            return
        if has_progressed:
            self.restart_timeouts()

        # Count the batches to fail. From oldest to newest, they are sent, unsent and open. So if a
        # batch of one kind is late, all of the kinds before it fail too.
        now = timeout_clock(now, self.serving)
        oldest = now - ANSWER_SECONDS
        is_open_late = bool(self.open.ops) and self.open.born <= oldest
        unsent = self._unsent.size
        sent = self._sent.size
        if not is_open_late:
            unsent = up_to_last(batch.born <= oldest for batch in self._unsent)
            if not unsent:
                sent = up_to_last(batch.deadline <= now for batch in self._sent)

        self._give_up_sent(sent)
        error = self._unsent_error(self.why_held() if unsent else "")
        self._give_up_unsent(unsent, oldest, error)
        if is_open_late:
            self._refuse(self._open_next().ops, error)
        if self._unsent.size or self.open.ops or self.flow.is_full:
            self._schedule()

    def _unsent_error(self, why_held: str) -> RaftException:
        """The error for writes whose time was up before they could be sent."""
        if why_held:
            return TryAgain(f"{why_held}; the command was not executed")
        if self.serving:
            return ClusterDown(
                "earlier writes have not reached a majority in time; the command was not executed"
            )
        return ClusterDown("no leader is known or reachable; the command was not executed")

    def _refuse(self, ops: Ops, error: RaftException) -> None:
        """Answer a batch's writes with `error`, and its reads with TRYAGAIN."""
        self.refused.fail(error, len(ops))
        retry = TryAgain("the read was behind a write without an answer; it was not executed")
        for op in ops:
            requester = op.requester if isinstance(op, PiggybackedRead) else op
            requester.refuse(error if requester is op else retry)
            requester.wake(self.senders_to_flush)

    def _give_up_unsent(self, count: int, oldest: float, error: RaftException) -> None:
        """Refuse the first `count` unsent batches, except system commands born after `oldest`.

        No client waits for those, so they need not fail to keep answers in order. A new leader may
        put a migration's step ahead of a write that has waited through the election. If the step
        failed with that write, its job would have to begin again.
        """
        kept = []
        for _ in range(count):
            batch = self._next_unsent()
            if batch.has_overtaken and batch.born > oldest:
                kept.append(batch)
            else:
                self._refuse(batch.ops, error)
        for batch in reversed(kept):
            self._queue_first(batch)

    def _give_up_sent(self, count: int) -> None:
        """Time out the first `count` sent batches. They stay in the session."""
        error = Uncertain(
            "no answer from the cluster in time; the write may have happened or may happen later"
        )
        for batch in islice(self._sent, count):
            if batch.ops:
                ops = batch.ops
                batch.ops = None
                self._has_timed_out = True
                self._refuse(ops, error)

    @property
    def idle(self) -> bool:
        """Whether no batch is pending."""
        return not (self._sent.size or self._unsent.size or self.open.ops)

    @property
    def is_awaited(self) -> bool:
        """Whether any pending batch still has a client waiting."""
        return self.is_awaited_sent or bool(self.open.ops) or any(b.ops for b in self._unsent)

    @property
    def is_awaited_sent(self) -> bool:
        """Whether any sent batch still has a client waiting."""
        return any(batch.ops for batch in self._sent)

    @property
    def pending_batches(self) -> int:
        """How many sent batches the log has not applied yet."""
        return self._sent.size


def up_to_last(late: Iterable[bool]) -> int:
    """Count the items up to and including the last true one."""
    return max((count for count, is_late in enumerate(late, 1) if is_late), default=0)
