"""Runs reads, and writes that change nothing, in order with their requester's other commands.

A read that follows a write in the open batch *piggybacks* on that batch, and the applier runs it.
`join` adds any other read to its requester's `ReadRun`. Once the run's group is confirmed, the
requester is woken and calls `run_reads`. The lock, the time and the prefetching of keys are then
set up once for all of its reads. Each is still counted and timed by itself.

A no-op, such as SETNX on a lock that is taken, can skip the log. It travels like a linearizable
read, and the command's `noop` function computes its answer. If that returns NotImplemented, the
write goes through the log after all, along with the commands behind it.

A wrong guess costs an extra round, so each command keeps a score. We sample its writes until 16 in
a row were no-ops, and then treat all as no-ops. Each wrong guess cancels 16 right ones.
"""

from typing import Any, Final

from pyraft_fast._commands.data.quick_reads import ELEMENTS_MAX
from pyraft_fast._commands.gate import still_loading
from pyraft_fast._commands.noop import RUN_HERE
from pyraft_fast._commands.running_loop import set_loop
from pyraft_fast._commands.syntax import ONE_KEY
from pyraft_fast._native._ahead import warm_reads
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.digests.held_replies import HeldReplies
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.command_stats import Stopwatch
from pyraft_fast._server.dispatch.output import OutputStage
from pyraft_fast._server.dispatch.requester import ReadRun, Requester
from pyraft_fast._server.dispatch.rounds import Barrier, ReadGroup, ReadMode, read_group
from pyraft_fast._server.host import Host
from pyraft_fast._server.reads.queue import ReadQueue
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._store.words import Words
from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future

PATIENCE_SECONDS: Final = 0.1  # how long admitted reads wait for a snapshot to load
NOOP_HORIZON_MS: Final = 500  # a no-op must still be one so much later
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
        output: OutputStage,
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
        self.output = output
        # This is set while the data await a majority's confirmation. Connections and calls must
        # then leave their answers with it. The reader itself does not use it.
        self.holder: HeldReplies | None = None
        self.postponed: list[Requester] = []  # their reads run when the data are complete
        self.reading = False  # read handlers are running
        self.alone = False  # an admin command is running, and may send commands of its own
        self._patient_until = 0.0

    def hold_output(self, holder: HeldReplies | None) -> None:
        self.holder = holder

    def run_alone(self, requester: Requester, command: BoundCommand, words: Words) -> object:
        """Run an admin command now, at the newest time that this node knows."""
        self.alone = True
        try:
            with self.host.data_lock:
                self.host.store.begin_read(self.read_queue.clock_ms)
                return self.stopwatch.run(command, self.host, words, requester)
        finally:
            self.alone = False

    def enter_time(self, now_ms: int) -> int:
        """Lock the data and set their clock. Returns the time to give to `leave_time`."""
        self._lock_data()
        before_ms = self.host.store.now_ms
        self._begin_read(now_ms)
        self.reading = True
        return before_ms

    def leave_time(self, before_ms: int) -> None:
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
        self.gate.set_loading(True)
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
        elif self.join(requester, command, words, None).confirmed:
            self.run_reads(requester)

    def join(
        self, requester: Requester, command: BoundCommand, words: Words, group: ReadGroup | None
    ) -> ReadGroup:
        """Queue a read. `group` is the previous read's group, if it can be shared."""
        if group is None:
            read_level: ReadMode = requester.read_mode
            group = read_level.join(requester)
        else:
            group.count += 1
        requester.queue_read(group, command, words)
        return group

    def run_reads(self, requester: Requester) -> None:
        """Execute the runs of a requester that are confirmed and next in order."""
        while requester.may_read():
            run: ReadRun = requester.runs.at(0)
            group: ReadGroup = run.group
            if not group.confirmed:
                return
            # A read that has failed already needs no data, so it does not wait for the load.
            if group.error is None and self.gate.loading:
                self.postponed.append(requester)
                return

            self._execute(requester, run)
            # Stop if the client does not take its replies as fast as we make them.
            if len(requester.out) > bounds.output_bytes_pause and requester.crowded():
                return

    def _execute(self, requester: Requester, run: ReadRun) -> None:
        """Set up what all reads of a run need, and answer some of them."""
        # A machine's read would otherwise hide the loop itself, which takes system calls.
        hides_loop = run.is_for_machines and len(run.commands) - run.done > 1
        loop = None
        if hides_loop:
            self.output.send()
            loop = set_loop(None)

        self.reading = True
        self._lock_data()
        try:
            self._begin_read(self.read_queue.clock_ms)
            self.stopwatch.start()
            self._answer_reads(requester, run)
        finally:
            self._unlock_data()
            self.reading = False
            if hides_loop:
                set_loop(loop)

    def _answer_reads(self, requester: Requester, run: ReadRun) -> None:
        """Answer a run's reads until it ends, the output is large, or a no-op needs the log."""
        host = self.host
        stopwatch = self.stopwatch
        output = self.output
        group: ReadGroup = run.group
        prefetched = run.done
        for position in range(run.done, len(run.commands)):
            command: BoundCommand = run.commands[position]
            words = run.words[position]
            if position == prefetched:
                prefetched += self._prefetch(command, run)
            if not (output.is_empty or self._is_quick_call(command, words)):
                output.send()
                stopwatch.start()

            if group.error is not None:
                value: object = group.error
                command.stats.fail(group.error)
            else:
                began = stopwatch.begin(command.stats)
                if command.write:
                    value = self._answer_noop(command, words)
                else:
                    value = command.perform(host, words)
                stopwatch.stop(command.stats, began, words, requester)
                if command.write and value is NotImplemented:
                    self.proposer.propose_queued(requester)  # this rebuilds the requester's runs
                    return

            requester.pop_read(run, command)
            requester.add_reply(value, command)
            if len(requester.out) > bounds.output_bytes_pause:
                return

    def _is_quick_call(self, command: BoundCommand, words: Words) -> bool:
        if command.is_quick:
            return len(words) <= ELEMENTS_MAX  # MGET takes any number of keys
        try:
            return command.quick_if is not None and command.quick_if(words)
        except RaftException:
            return True  # the handler will refuse it

    def _prefetch(self, command: BoundCommand, run: ReadRun) -> int:
        """Bring the keys of the next reads into the processor's cache. Returns how many."""
        if len(run.words) == 1:
            return 1
        table = self._first_keys.get(command.name)
        if table is not None:
            return warm_reads(table, run.words, run.done)
        return warm_reads(self._data, run.words, run.done, self._deadlines)

    # Writes that change nothing

    def is_noop(self, requester: Requester, command: BoundCommand, words: Words) -> bool:
        """Guess whether a write is a no-op.

        If its requester is in the open batch already, we say no. Joining that batch then costs no
        further round trip, and keeps the commands in order.
        """
        if len(words) < command.noop_words_min or requester.batch_serial == self.proposer.serial:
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
        """Like `join`, for a no-op. Returns the group for the next read.

        A write must not be answered from stale data, so it is linearizable (`strict`) whatever its
        sender's read level. It shares a group only with reads of that level.
        """
        strict: ReadMode = self.read_queue.strict
        if requester.read_mode is strict:
            return self.join(requester, command, words, group)
        requester.queue_read(strict.join(requester), command, words)
        return group

    def write_noop(self, requester: Requester, command: BoundCommand, words: Words) -> bool:
        """Try to queue an in-process write as a no-op. Returns False if it must go into a batch.

        A Python caller may pass words that the log would refuse, and a no-op must not hide that
        error. So unless they are for a machine, we take only ASCII strings, which are always valid.
        A handler may be running, so this takes no sample, and always asks for a round.
        """
        if command.noop is None or command.noop_score < NOOP_SCORE_MIN:
            return False
        if len(words) < command.noop_words_min or (
            command.noop_if is not None and not command.noop_if(words)
        ):
            return False
        if requester.batch_serial == self.proposer.serial:
            return False
        for word in () if command.spec.machine else words:
            if type(word) is not str or not word.isascii():
                return False
        requester.queue_read(self.read_queue.linearizable.join(requester), command, words)
        return True

    def _answer_noop(self, command: BoundCommand, words: Words) -> object:
        """Return a no-op's answer after its round, or NotImplemented if it needs the log."""
        value = self._try_noop(command, words)
        if value is RUN_HERE:  # the write affects only this node's clients
            return command.perform(self.host, words)
        # The gate has admitted this write before its round, but may have closed since.
        if value is NotImplemented and self.gate.closed is not None:
            return self.gate.closed
        return value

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
                answer = command.noop(self.host, words)
                if answer is not NotImplemented and self._stays_noop(command, words):
                    value = answer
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

    def _stays_noop(self, command: BoundCommand, words: Words) -> bool:
        """Whether a no-op does not rest on a deadline that is about to pass.

        The time of reads trails that of the log. Just after a key's deadline, SADD could still find
        its member, while the EXPIRE behind it, which goes through the log, finds no key.
        """
        # The check of a machine's write is the method itself, which must not run once more.
        if command.is_machine or command.whole.find_inner is not None or command.noop is None:
            return True
        store = self.host.store
        if not (command.target or store.may_expire):
            return True
        # A fast built-in command looks at nothing but its keys.
        spec = command.spec
        has_one_key = spec.permissions.fast and spec.keys == ONE_KEY and not command.runs_program
        if has_one_key and not (command.target or store.may_expire_at(words[1])):
            return True
        now_ms = store.now_ms
        self._begin_read(now_ms + NOOP_HORIZON_MS)
        try:
            return command.noop(self.host, words) is not NotImplemented
        finally:
            self._begin_read(now_ms)
