"""Runs reads, and writes that change nothing, in order with their requester's other commands.

A read that follows a write in the open batch *piggybacks* on that batch, and the applier runs it.
`join` queues any other read in `requester.reads` as (group, command, words), where a *group* is the
reads that share a round. Once the group is `confirmed`, the requester is woken and calls
`run_reads`. A group that has timed out counts as confirmed too, and has an `error`.

`requester.may_read()` says that all commands before its queued reads are answered. Its
`batch_serial` equals `proposer.serial` while it has a write in the open batch. The store's
`begin_read` sets the time by which expired keys are hidden.

A *no-op* is a write that would change nothing, such as SETNX on a lock that is taken. It can skip
the log. It waits for a linearizable round like a read, and then the command's `noop` function
computes its answer. If that returns NotImplemented, the write goes through the log after all, along
with the commands behind it.

A wrong guess costs an extra round, so each command keeps a score. We sample its writes until 16 in
a row were no-ops, and then treat all as no-ops. Each wrong guess cancels 16 right ones.
"""

from __future__ import annotations

from typing import Any, Final

from pyraft_fast._commands.gate import still_loading
from pyraft_fast._commands.noop import RUN_HERE
from pyraft_fast._commands.words import Words
from pyraft_fast._native._ahead import warm_reads
from pyraft_fast._native._queues import Queue
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.digests.held_replies import HeldReplies
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.command_stats import Stopwatch
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.dispatch.rounds import Barrier, ReadGroup, ReadMode, Rounds, read_group
from pyraft_fast._server.host import Host
from pyraft_fast._server.reads.queue import ReadQueue
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future

PATIENCE_SECONDS: Final = 0.1  # how long admitted reads wait for a snapshot to load
NOOP_SCORE_MAX: Final = 48  # so three wrong guesses in a row end the guessing
NOOP_SCORE_MIN: Final = 16  # from this score on, writes are treated as no-ops
NOOP_PENALTY: Final = 16  # the penalty for a wrong guess
NOOP_REST: Final = 3  # writes between samples
NOOP_REST_AFTER_MISS: Final = 15  # the same after a sample that was not a no-op


class Reader:
    """The reads of one node. Loop thread only."""

    def __init__(
        self,
        host: Host,
        proposer: Proposer,
        read_queue: ReadQueue,
        stopwatch: Stopwatch,
        holder: HeldReplies | None = None,
    ) -> None:
        self.host = host
        # These are cached, since looking them up would cost a single GET a tenth of its
        # instructions.
        self._lock_data = host.data_lock.acquire
        self._unlock_data = host.data_lock.release
        self._begin_read = host.store.begin_read
        self._data = host.store.data
        self._deadlines = host.store.deadlines
        self._first_keys = host.store.databases.first_keys  # the table of each machine's command
        self.gate = host.command_gate
        self.proposer = proposer
        self.read_queue = read_queue
        self.stopwatch = stopwatch
        # In digest mode `all`, connections and calls leave their answers with the holder until a
        # majority has the same digest. The reader itself does not use it.
        self.holder = holder
        self.postponed: list[Requester] = []  # their reads run when the data are complete
        self.reading = False  # read handlers are running
        self.alone = False  # an admin command is running, and may send commands of its own
        self._patient_until = 0.0

    def run_alone(self, requester: Requester, command: BoundCommand, words: Words) -> object:
        """Run an admin command now, at the newest time that this node knows."""
        self.alone = True
        try:
            with self.host.data_lock:
                self.host.store.begin_read(self.read_queue.clock_ms)
                return self.stopwatch.run(command, self.host, words, requester)
        finally:
            self.alone = False

    def at_time(self, now_ms: int) -> TimedRead:
        """For a `with` block that reads the data as they are at `now_ms`, under their lock."""
        return TimedRead(self, now_ms)

    def _enter_time(self, now_ms: int) -> int:
        """Lock the data and set their clock. Returns the time to give to `_leave_time`."""
        self._lock_data()
        before_ms = self.host.store.now_ms
        self._begin_read(now_ms)
        self.reading = True
        return before_ms

    def _leave_time(self, before_ms: int) -> None:
        self._begin_read(before_ms)
        self.reading = False
        self._unlock_data()

    def catch_up(self) -> Future:
        """Return a future that gets True once this node has all writes acknowledged so far.

        If that cannot be confirmed, its value is the error.
        """
        if self.gate.closed is None:
            return Barrier(self.read_queue.linearizable).future
        refused = Future()
        refused.set(self.gate.closed)
        return refused

    def backdate(self, since: float) -> None:
        """Count the time that newly queued commands waited at the gate toward their timeout."""
        deadline = self.proposer.backdate(since)
        for rounds in (self.read_queue.linearizable, self.read_queue.lease):
            rounds.open.deadline = min(rounds.open.deadline, deadline)

    def begin_load(self, now: float) -> None:
        """Postpone reads for a short while, because a snapshot is replacing the data."""
        self.gate.loading = True
        self._patient_until = now + PATIENCE_SECONDS

    def sweep(self, now: float) -> None:
        """Refuse the reads that a load has held up for too long."""
        if self.postponed and now >= self._patient_until:
            self.go_on(still_loading())

    def go_on(self, error: RaftException | None = None) -> None:
        """Resume the postponed reads, or fail them with `error`."""
        postponed = self.postponed
        self.postponed = []
        # To fail the reads, we move them to a group of their own that has the error. Their original
        # groups are shared with other reads, which must not fail.
        refused = read_group("", True)
        refused.error = error
        for requester in postponed:
            for _, command, words in () if error is None else requester.withdraw_reads():
                requester.queue_read(refused, command, words)
            requester.wake(self.proposer.senders_to_flush)

    def read(self, requester: Requester, command: BoundCommand, words: Words) -> None:
        """Add a read to the open batch or to this turn's group, or run it at once."""
        if self.proposer.may_piggyback(requester):
            self.proposer.piggyback(requester, command, words)
        else:
            self.run_joined(requester, self.join(requester, command, words, None))

    def join(
        self, requester: Requester, command: BoundCommand, words: Words, group: ReadGroup | None
    ) -> ReadGroup:
        """Queue a read. `group` is the previous read's group, if it can be shared."""
        if group is None:
            level: ReadMode = requester.read_mode
            group = level.join(requester)
        else:
            group.count += 1
        requester.queue_read(group, command, words)
        return group

    def run_joined(self, requester: Requester, group: ReadGroup | None) -> ReadGroup | None:
        """Run reads that need no round. Returns `group` if the next read can still join it.

        A confirmed group cannot be reused, since each later read must check again that the data are
        current, for example that the lease still holds.
        """
        if group is None or not group.confirmed:
            return group
        if requester.reads.size and not requester.writing_paused and requester.may_read():
            self.run_reads(requester)
        return None

    def run_reads(self, requester: Requester) -> None:
        """Execute the reads of a requester that are confirmed and next in order."""
        reads = requester.reads
        group = reads.at(0)[0]
        if not group.confirmed or not requester.may_read():
            return

        host = self.host
        stopwatch = self.stopwatch
        warm = 0  # upcoming reads whose keys are prefetched
        self.reading = True
        stopwatch.start()
        self._lock_data()
        try:
            self._begin_read(self.read_queue.clock_ms)
            while reads.size:
                group, command, words = reads.at(0)
                if not group.confirmed:
                    break
                # A read that has failed already needs no data, so it does not wait for the load.
                if group.error is None and self.gate.loading:
                    self.postponed.append(requester)
                    break

                if warm == 0:
                    warm = self._prefetch(command, reads)
                warm -= 1

                if not command.write:
                    requester.pop_read(command)
                    if group.error is None:
                        began = stopwatch.begin(command.stats)
                        value = command.perform(host, words)
                        stopwatch.stop(command.stats, began, words, requester)
                    else:
                        value = group.error
                        command.stats.fail(value)
                    requester.add_reply(value, command)
                elif not self._answer_noop(requester, group, command, words):
                    # The write went into a batch after all, which has rebuilt the queue.
                    reads = requester.reads
                    warm = 0
                    if not requester.may_read():
                        break

                # Stop if the client does not take its replies as fast as we make them.
                if len(requester.out) > bounds.output_bytes_pause and requester.crowded():
                    break
        finally:
            self._unlock_data()
            self.reading = False

    def _prefetch(self, command: BoundCommand, reads: Queue[Any]) -> int:
        """Bring the keys of the next reads into the processor's cache. Returns how many."""
        if reads.size == 1:
            return 1
        table = self._first_keys.get(command.name)
        if table is not None:
            return warm_reads(table, reads)
        return warm_reads(self._data, reads, self._deadlines)

    # Writes that change nothing

    def is_noop(self, requester: Requester, command: BoundCommand, words: Words) -> bool:
        """Guess whether a write is a no-op.

        If its requester is in the open batch already, we say no. Joining that batch then costs no
        further round trip, and keeps the commands in order.
        """
        if len(words) < command.noop_least or requester.batch_serial == self.proposer.serial:
            return False
        if command.noop is None or (command.noop_if is not None and not command.noop_if(words)):
            return False  # SET ... EX neither waits for a round nor lowers the score of SET ... NX

        if command.noop_score >= NOOP_SCORE_MIN:
            return True
        if command.noop_rest > 0:
            command.noop_rest -= 1
        else:
            self.sample_noop(command, words)
        return False

    def join_noop(
        self, requester: Requester, command: BoundCommand, words: Words, group: ReadGroup | None
    ) -> ReadGroup | None:
        """Queue a no-op for a linearizable round. Returns the group for the next read.

        A write must not be answered from stale data, whatever its sender's read level. The next
        read shares that round only if it is linearizable (`strict`) too.
        """
        rounds: Rounds = self.read_queue.linearizable
        own = rounds.join(requester)
        requester.queue_read(own, command, words)
        return own if requester.read_mode is self.read_queue.strict else group

    def write_noop(self, requester: Requester, command: BoundCommand, words: Words) -> bool:
        """Try to queue an in-process write as a no-op. Returns False if it must go into a batch.

        A Python caller may pass words that the log would refuse, and a no-op must not hide that
        error. So unless they are for a machine, we take only ASCII strings, which are always valid.
        Unlike `is_noop`, this takes no sample, because a handler may be in the middle of its run.
        """
        if command.noop is None or command.noop_score < NOOP_SCORE_MIN:
            return False
        if len(words) < command.noop_least or (
            command.noop_if is not None and not command.noop_if(words)
        ):
            return False
        if requester.batch_serial == self.proposer.serial:
            return False
        for word in () if command.spec.machine else words:
            if type(word) is not str or not word.isascii():
                return False
        self.join_noop(requester, command, words, None)
        return True

    def _answer_noop(
        self, requester: Requester, group: ReadGroup, command: BoundCommand, words: Words
    ) -> bool:
        """Answer a no-op after its round. Returns False if it needs the log after all."""
        value: object = group.error
        if value is None:
            value = self._try_noop(command, words)
            if value is NotImplemented:
                # The gate has admitted this write before its round, but may have closed since.
                if self.gate.closed is None:
                    self.proposer.propose_queued(requester)
                    return False
                value = self.gate.closed
            elif value is RUN_HERE:  # the write affects only this node's clients
                value = command.perform(self.host, words)
        requester.pop_read(command)
        requester.add_reply(value, command)
        return True

    def sample_noop(self, command: BoundCommand, words: Words) -> object:
        """Update a command's score by trying one call. The answer may come from stale data."""
        self.reading = True
        try:
            with self.host.data_lock:
                self.host.store.begin_read(self.read_queue.clock_ms)
                return self._try_noop(command, words)
        finally:
            self.reading = False

    def _try_noop(self, command: BoundCommand, words: Words) -> Any:
        """Return a no-op's answer, or NotImplemented. Updates the score."""
        value: Any = NotImplemented
        try:
            if command.noop is not None:
                value = command.noop(self.host, words)
        except RaftException:
            pass  # the write goes to the log, where its handler decides on the error
        except BaseException as error:
            command.check_failed(error)
        if value is NotImplemented:
            command.noop_score = max(command.noop_score - NOOP_PENALTY, 0)
            command.noop_rest = NOOP_REST_AFTER_MISS
        else:
            command.noop_score = min(command.noop_score + 1, NOOP_SCORE_MAX)
            command.noop_rest = NOOP_REST
        return value


class TimedRead:
    """The context manager of `Reader.at_time`."""

    def __init__(self, reader: Reader, now_ms: int) -> None:
        self._reader = reader
        self._now_ms = now_ms
        self._before_ms = 0

    def __enter__(self) -> None:
        self._before_ms = self._reader._enter_time(self._now_ms)

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        self._reader._leave_time(self._before_ms)
