"""Runs a machine's read in the thread of the program that calls it, if no round is needed.

That saves two wake-ups, which take far longer than the read. It runs between two log entries, under
two locks: `ReadQueue.lock`, which the serving thread holds while it applies and checks entries, and
the data lock, which it holds while it runs reads. A caller never waits for either. Whenever there
is any obstacle, the read takes the usual way through the serving thread, which also knows the right
error.

This module is compiled, so no signal handler can raise between taking a lock and the `try` that
releases it.

Two rules follow for other code. The serving thread must hold one of those locks whenever it runs a
machine's command or changes what a command looks at. And a read must change nothing that other
commands depend on, because a signal handler may interrupt it anywhere.
"""

import contextlib
from contextvars import Context
from threading import Lock, get_ident
from typing import Final

from pyraft_fast._commands.gate import Caller
from pyraft_fast._commands.machine_call import copy_command
from pyraft_fast._ipc.os_threads import has_greenlets
from pyraft_fast._server.clients.front import Front
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.rounds import ReadMode
from pyraft_fast._server.dispatch.table import DispatchTable
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._store.copies import handed_out
from pyraft_fast._store.words import Words
from pyraft_fast.errors import InvariantError, NeedsServingThread, RaftException
from pyraft_fast.future import CompletedFuture, Future
from pyraft_fast.read_level import ReadLevel

# Slow commands would stall the caller's event loop. So a run of over 1 ms adds 64 to its command's
# `fines`, and each call subtracts 1. Above 100, the command runs in the serving thread. That takes
# two slow runs close together, since a single one may just have been preempted.
SLOW_NS: Final = 1_000_000
SLOW_FINE: Final = 64
FINES_MAX: Final = 100
# A program that reads without a pause keeps the GIL from the serving thread, and its event
# loop from other tasks. So it yields to the tasks after PAUSE_NS, and to the thread after BURST_NS.
PAUSE_NS: Final = 200_000
BURST_NS: Final = 2_000_000
TURN_SECONDS: Final = 0.001  # if the thread is busy for longer, the read queues up there
READ_NS_MIN: Final = 2000  # the least that a read adds to a burst, as the clock may be coarse


class DirectRead:
    """A command that only reads and never blocks, with a score of how slow it has lately been."""

    def __init__(self, command: BoundCommand) -> None:
        self.command = command
        self.fines = 0


class DirectReads:
    """The reads of one node that run in their callers' threads. Any thread may use it."""

    def __init__(self, front: Front, dispatch_table: DispatchTable, state: ReplicaState) -> None:
        self._dispatch_table = dispatch_table
        self._state = state
        self._front = front
        self._host = front.host
        self._gate = front.gate
        self._queue = front.reader.read_queue
        self._caller = Caller()
        # Greenlets share a thread, so its locks would not keep their reads apart.
        self._is_possible = not has_greenlets()
        self._reads: dict[str, DirectRead | None] = {}  # looked up in the serving thread
        self._table_version = -1
        self._ended_ns = 0  # when the last read ended
        self._burst_ns = 0  # how long reads have followed each other without a pause
        self._gave_way_ns = 0  # when a read last yielded to the caller's other tasks
        self._context = Context()  # empty like the serving thread's, so decimals round alike
        self._must_repeat = False  # set by `allows_inside` to discard the running read
        self.thread = 0  # the id of the thread in which a read is running now, or 0

    def forget_running_read(self) -> None:
        self.thread = 0

    def run(self, words: Words, wanted: ReadLevel | None) -> Future | None:
        """Run a read at the read level `wanted`, or at the node's default if that is None.

        Returns a completed future, or None if the caller must use the serving thread instead.
        """
        queue = self._queue
        read_level: ReadMode = queue.default if wanted is None else queue.mode_for(wanted)
        # A level without `is_current` always needs a round. The locks are reentrant, so it takes
        # `thread` to keep a signal handler from starting a direct read inside another.
        if read_level.is_current is None or not self._is_possible or self.thread:
            return None
        read = self._find(words[0])
        if read is None:
            return None

        read.fines = max(read.fines - 1, 0)
        if read.fines > FINES_MAX:
            return None
        if self._burst_ns > BURST_NS:
            self._burst_ns, self._gave_way_ns = 0, -BURST_NS  # the next read yields to tasks too
            if not self._await_turn():
                return None

        entries_lock = queue.lock
        data_lock = self._host.data_lock
        if not entries_lock.acquire(False):
            return None
        try:
            if not data_lock.acquire(False):
                return None
            try:
                self.thread = get_ident()
                return (
                    self._read(read_level, read, words)
                    if self._admits(read_level, read, words)
                    else None
                )
            finally:
                self.thread = 0
                data_lock.release()
        finally:
            entries_lock.release()

    def _await_turn(self) -> bool:
        """Let the serving thread take a turn. Returns whether it has ended in time."""
        ended = Lock()
        ended.acquire()
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._front.loop.call_soon_threadsafe(ended.release)
        return ended.acquire(True, TURN_SECONDS)

    def allows_inside(self, wanted: ReadLevel | None) -> bool:
        """Whether a command that this thread sends during a direct read may use the present data.

        It may come from a signal handler, so the data must be current by its own read level. If
        they are not, the command is refused. The outer read may have been the sender, so we discard
        its result too, and it runs again in the serving thread.
        """
        read_level: ReadMode = (
            self._queue.default if wanted is None else self._queue.mode_for(wanted)
        )
        if read_level.is_current is not None and read_level.is_current():
            return True
        self._must_repeat = True
        return False

    def _find(self, name: str) -> DirectRead | None:
        """Return a cached read. On a miss, return None and have the serving thread look it up."""
        if self._table_version == self._dispatch_table.version and name in self._reads:
            return self._reads[name]
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._front.loop.call_soon_threadsafe(self._look_up, name)
        return None

    def _look_up(self, name: str) -> None:
        dispatch_table = self._dispatch_table
        version = dispatch_table.version
        command = dispatch_table.find_at(0, name)
        known = self._reads if version == self._table_version else {}
        self._reads = {
            **known,
            name: DirectRead(command) if command is not None and command.read else None,
        }
        self._table_version = version

    def _admits(self, read_level: ReadMode, read: DirectRead, words: Words) -> bool:
        """Whether the data may be read now, and are as current as the level requires."""
        state = self._state
        if (
            self._dispatch_table.version != self._table_version
            or self._reads.get(words[0]) is not read
        ):
            return False  # an entry has changed what the name means
        # A read must not overtake the program's calls that wait at the gate.
        if state.is_ending() or not state.started.done() or self._front.calls.held:
            return False
        if self._front.reader.holder is not None:
            return False  # the answer has to wait for a majority
        # MONITOR shows the program's calls if workers share the node, and needs the serving thread.
        if self._front.monitors and self._front.processes:
            return False

        gate = self._gate
        # With groups, the check of the read's slot needs the serving thread.
        if gate.router is not None or gate.admit(self._caller, read.command, words) is not None:
            return False
        try:
            return bool(read_level.is_current is not None and read_level.is_current())
        except InvariantError:  # the ring has just been closed
            return False

    def _read(self, read_level: ReadMode, read: DirectRead, words: Words) -> Future | None:
        """Run a read under both locks. Returns None if the serving thread has to repeat it."""
        queue = self._queue
        command = read.command
        began_ns = queue.steady_ns()
        self._host.store.begin_read(queue.clock_ms)
        self._must_repeat = False
        try:
            value = handed_out(self._perform(command, words))
        except NeedsServingThread:
            return None
        if self._must_repeat:
            return None

        ended_ns = queue.steady_ns()
        self._count(read_level, command, words, ended_ns - began_ns)
        command.stats.missed += value is None
        if ended_ns - began_ns > SLOW_NS:
            read.fines += SLOW_FINE

        # A burst is a series of reads with no gap longer than PAUSE_NS. `run` ends a long one.
        if began_ns - self._ended_ns > PAUSE_NS:
            self._burst_ns = 0
            self._ended_ns = began_ns
        self._burst_ns += max(ended_ns - self._ended_ns, READ_NS_MIN)
        self._ended_ns = ended_ns

        # If this is set, awaiting the future lets the caller's other tasks run first.
        gives_way = began_ns - self._gave_way_ns > PAUSE_NS
        if gives_way:
            self._gave_way_ns = began_ns
        return CompletedFuture(words, value, gives_way)

    def _perform(self, command: BoundCommand, words: Words) -> object:
        """Return the read's value or error. Ctrl-C and a signal handler's exit are raised."""
        try:
            return self._context.run(command.function, self._host, copy_command(words))
        except RaftException as error:
            command.stats.fail(error)
            return error
        except Exception as error:
            return command.failure(error)
        except SystemExit as error:
            if self._exits(command, words):
                return command.failure(error)
            raise

    def _exits(self, command: BoundCommand, words: Words) -> bool:
        """Run a read again, to tell its own sys.exit() from that of a signal handler."""
        try:
            command.function(self._host, copy_command(words))
        except (Exception, SystemExit, NeedsServingThread) as error:
            return isinstance(error, SystemExit)
        return False

    def _count(
        self, read_level: ReadMode, command: BoundCommand, words: Words, took_ns: int
    ) -> None:
        read_level.at_once.count += 1  # the number of reads at this level
        command.stats.calls += 1
        command.stats.times.add(took_ns, 1)
        self._front.stats.commands += 1
        stopwatch = self._front.reader.stopwatch
        if took_ns >= stopwatch.slow_ns and stopwatch.on_slow is not None:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._front.loop.call_soon_threadsafe(stopwatch.on_slow, took_ns, words, None)
