"""Runs the commands that the program sends from Python, without a socket.

Each command is a `Call` with a future, and acts like a connection of its own. A socket can be
paused when its client is too fast, but a loop that submits 10,000 writes cannot. So calls may have
to wait here, in two places:

    submit ─► backlog ─► gate ─► proposer or reader ─► the call's future
                         ▲  │
                         └ held

The *backlog* has the writes that do not fit into the `Window`, which all calls share. Reads skip
it, and so may overtake them. A call is *held* if the gate has told it to wait, as it does while
a snapshot is loaded. A call that finds its queue full is refused.

A caller must not share objects with the stored data, so `handed_out` copies each answer. A reply
that exists only in RESP is returned in the form of `node.request` (`as_bypass`), and RESP's nil
array becomes None.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._base.limits import CALLS_MAX, LEADERLESS_SECONDS_MAX
from pyraft_fast._calling.program import too_many_calls
from pyraft_fast._commands.envelope import inner_command, is_wrapped
from pyraft_fast._commands.gate import WAIT, Caller
from pyraft_fast._commands.raft_spellings import respelled
from pyraft_fast._native._entry import Batch
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.clients.window import Window
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.digests.held_replies import OUTAGES, unconfirmed_error
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.once import find_call
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.dispatch.table import DispatchTable
from pyraft_fast._server.reads.reader import NOOP_SCORE_MIN, Reader
from pyraft_fast._store.copies import handed_out
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.future import Future
from pyraft_fast.protocol._answers import RawReply
from pyraft_fast.protocol.replies import NIL_ARRAY, as_bypass

NO_ANSWER: Final = sentinel("NO_ANSWER")


def late_answer(value: object) -> object:
    """Convert the reply of a command that has blocked into a value that Python callers may keep."""
    if type(value) is RawReply:
        return as_bypass(value)
    return None if value is NIL_ARRAY else handed_out(value)


def _encoding_error(words: Words, error: CommandError) -> CommandError:
    """Restate an error about an argument that cannot be logged, with the caller's numbering.

    The error names the argument by its position. If we have wrapped the command in RAFT.ONCE, that
    position is too high, so we provoke the error again without the wrapper.
    """
    if is_wrapped(words):
        try:
            Batch().add(inner_command(words), 0)
        except CommandError as inner_error:
            return inner_error
    return error


def _size_of(words: Words) -> int:
    return sum([len(word) for word in words if isinstance(word, (str, bytes))])


class Call(Requester):
    """One in-process command and the future of its answer."""

    def __init__(self, words: Words, target: int, future: Future) -> None:
        Requester.__init__(self)
        self.words = words
        self.target = target
        self.future = future
        self.calls: CallQueue | None = None  # set while its `count` includes this call
        self.is_in_window = False  # True for a write that the `Window` counts
        self.is_read = False  # it has gone to the reader, and is no write
        self.is_remote = False  # it comes from another worker process of a web server
        self.value: Any = NO_ANSWER

    def deliver(self, value: object, source: object) -> None:
        """Keep the answer until no handler runs, because the future runs the user's callbacks."""
        self.value = handed_out(value)  # copy it now: the next command may change the data

    def proceed(self) -> None:
        if self.queued and self.calls is not None:
            self.calls.reader.run_reads(self)
        if self.value is not NO_ANSWER:
            value, self.value = self.value, NO_ANSWER
            if self.calls is None or self.calls.may_finish(self, value):
                self.finish(value)

    def finish(self, value: object) -> None:
        """End the call with an answer, or with the future that its handler returned."""
        self.value = NO_ANSWER
        if self.calls is not None:
            self.calls.finished(self)
            self.calls = None
        self.answer(None if value is NIL_ARRAY else value)

    def answer(self, value: object) -> None:
        """Complete the caller's future with `value`, or chain it to `value` if that is a future."""
        if isinstance(value, Future):
            self.future.follow(value, late_answer)
        elif type(value) is RawReply:
            self.future.set(as_bypass(value))
        else:
            self.future.set(value)

    def release(self, answer: object) -> None:
        """Finish with an answer that was held back until a majority confirmed our data."""
        self.finish(answer)

    def refuse_held(self, answer: object, reason: str) -> None:
        self.finish(unconfirmed_error(reason, self.is_read))

    def drop_replies(self, error: RaftException) -> None:
        self.finish(error)


class CallQueue:
    """Takes calls through the gate, in their order. Loop thread only, except for `send_direct`."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        dispatch_table: DispatchTable,
        reader: Reader,
        retry_later: Callable[[], None],
    ) -> None:
        self._loop = loop
        self.reader = reader
        self.count = 0  # of unanswered reads and writes
        self.held: deque[Call] = deque()  # the gate told them to wait
        self.backlog: deque[Call] = deque()  # writes that wait for the window, before the gate
        self._backlog_bytes = 0
        self._throttled_at = 0.0  # when the backlog began, or was last drained
        self._window = Window(reader.proposer, reader.read_queue.steady_ns)
        self._writes_waiting = self._writes_answered = 0  # the counts that `Window` needs
        self.retry_soon = DeferredCall(loop, self.retry)
        self._dispatch_table = dispatch_table
        self._idle = dispatch_table.executor.idle  # the machines' writes that last changed nothing
        self._retry_later = retry_later
        # The gate sees us as three callers. Ordinary calls use `_program`, and may wait this long
        # for the data to load. `send_direct` uses `_thread_caller`, which never waits. `_resuming`
        # is for commands that were admitted before, and skips the checks of memory and arguments.
        self._program = Caller(LEADERLESS_SECONDS_MAX)
        self._thread_caller = Caller()
        self._resuming = Caller(is_resuming=True)

    def submit(self, call: Call) -> None:
        """Start, queue or refuse a call. Its future gets the answer or the error."""
        if self.held:
            self.retry()

        command = self._command_of(call)
        # `RAFT X` and `RAFT.X` are both accepted, but the table has only one of them.
        if (command is None or command.has_subcommands) and (real := respelled(call.words)):
            call.words = real
            command = self._command_of(call)

        if command is not None and command.whole.write and (self.backlog or self._is_throttled()):
            self._add_to_backlog(call)
        else:
            self._admit(call, command)

    def _command_of(self, call: Call) -> Any:
        return find_call(self._dispatch_table, call.target, call.words[0]) if call.words else None

    def _admit(self, call: Call, command: BoundCommand | None) -> None:
        """Start or refuse a call, or add it to `held` if the gate tells it to wait."""
        # Held calls share one deadline at the gate. If there are none, a new wait begins.
        if not self.held:
            self._program.deadline = 0.0
        if self._try(call, command):
            return

        if len(self.held) >= CALLS_MAX:
            call.finish(too_many_calls())
        else:
            self.held.append(call)
            self._retry_later()

    def _is_throttled(self) -> bool:
        """Whether a new write belongs in the backlog.

        While the node stops or has no leader, it does not: the wait would only delay its error.
        """
        proposer = self.reader.proposer
        if self.reader.gate.closed is not None or proposer.is_stuck():
            return False
        return proposer.flow.is_full or self._window.is_full(
            self._writes_answered, self._writes_waiting
        )

    def _add_to_backlog(self, call: Call) -> None:
        if len(self.backlog) >= CALLS_MAX or self._backlog_bytes >= bounds.input_bytes_max:
            call.finish(too_many_calls())
            return
        if not self.backlog:
            self._throttled_at = self._loop.time()
        self.backlog.append(call)
        self._backlog_bytes += _size_of(call.words)

    def _drain_backlog(self) -> None:
        while self.backlog and not self._is_throttled():
            call = self.backlog.popleft()
            self._backlog_bytes -= _size_of(call.words)
            self._admit(call, self._command_of(call))

            # In an outage, the time in the backlog counts toward the write's timeout. Unlike
            # `held`, the backlog has only writes, so the rounds of reads keep their deadlines.
            if self.reader.proposer.is_stuck():
                self.reader.proposer.backdate(self._throttled_at)
        self._throttled_at = self._loop.time()

    def finished(self, call: Call) -> None:
        """A queued call has its answer, which may make room for the backlog."""
        self.count -= 1
        if call.is_in_window:
            self._writes_waiting -= 1
            self._writes_answered += 1
            if self.backlog:
                self.retry_soon()

    def is_holding(self) -> bool:
        """Whether any call waits for the gate or the window."""
        return bool(self.held or self.backlog)

    def send_direct(self, call: Call, now: float) -> bool:
        """Propose a write from the caller's own thread, which saves waking the serving thread.

        On any obstacle it returns False, and `submit` has to decide. That includes all cases in
        which the gate would look at the data or run the program's validators. The caller
        must make sure that the call's target is 0, and that no earlier call is on its way here.
        """
        reader = self.reader
        words = call.words
        if not words or type(words[0]) is not str:
            return False
        command = self._dispatch_table.for_calls.get(words[0])
        if (
            command is None
            or not command.write
            or command.prepare is not None  # its arguments need validating
            or command.unwrap is not None  # RAFT.ONCE
        ):
            return False

        gate = reader.gate
        # A likely no-op, a check of slots and full memory all need the serving thread.
        if command.noop_score >= NOOP_SCORE_MIN or gate.router is not None or gate.is_full:
            return False
        if gate.admit(self._thread_caller, command, words) is not None:
            return False

        # Count the call first, because its answer may come before this thread goes on.
        is_sent = False
        call.calls = self
        self.count += 1
        try:
            is_sent = reader.proposer.send_direct(call, words, now)
            command.stats.calls += is_sent
        except CommandError:
            pass  # an argument cannot be logged; `submit` will report that
        finally:
            if not is_sent:
                call.calls = None
                self.count -= 1
        return is_sent

    def may_finish(self, call: Call, value: object) -> bool:
        """Return True if a call may finish now, or False if `reader.holder` has taken its answer.

        The holder calls `Call.release` when a majority has confirmed that it has the same data.
        """
        reader = self.reader
        if reader.holder is not None and not isinstance(value, OUTAGES):
            reader.holder.hold(call, value)
            return False

        # A program that makes one call at a time gains nothing from batching, so its next write may
        # use `send_direct`.
        is_alone = self.count == 1 and not (call.is_remote or self.is_holding())
        if is_alone and reader.gate.closed is None:
            reader.proposer.delegate()
        return True

    def retry(self) -> None:
        """Go on with the calls that wait for the gate, and then with the backlog."""
        while self.held:
            call = self.held.popleft()
            if not self._try(call, self._command_of(call)):
                self.held.appendleft(call)
                self._retry_later()
                return
            self.reader.backdate(self._program.waits_since)  # the wait counts toward its timeout
        self._drain_backlog()

    def _try(self, call: Call, command: Any) -> bool:
        """Start or refuse a call. Returns False if the gate tells it to wait instead."""
        words = call.words
        verdict = self.reader.gate.admit(
            self._program, None if command is None else command.whole, words
        )
        if verdict is WAIT:
            return False
        if verdict is not None:
            if command is None:
                self._dispatch_table.unknown.refuse(verdict)
            else:
                command.whole.stats_for(words).refuse(verdict)
            call.finish(verdict)
            return True

        command = command.chosen_by(words)
        may_block = command.whole is not command
        if may_block and call.future.is_abandoned:
            call.finish(None)  # its caller has cancelled, so a popped element would be lost
        elif not (command.write or command.read):
            stats = command.whole.stats_for(words)
            stats.calls += 1
            call.finish(handed_out(self.reader.run_alone(call, command, words)))
        elif self.count >= CALLS_MAX or (command.write and self.reader.proposer.flow.is_full):
            # A write normally awaits room in the backlog. It meets a full proposer here if it comes
            # from `held`, or has skipped the backlog in an outage.
            call.finish(too_many_calls())
        else:
            stats = command.stats_for(words)
            stats.calls += 1
            added_bytes = self.reader.proposer.added_bytes
            self._queue(call, command)
            if command.write and call.calls is not None:  # unless `_queue` has finished it
                call.is_in_window = True
                self._writes_waiting += 1
                self._window.add(command, self.reader.proposer.added_bytes - added_bytes)
        return True

    def resume(self, call: Call, command: BoundCommand) -> None:
        """Run a read or write on behalf of a command that was admitted before.

        The call skips the backlog and is never held. During a load, it gets LOADING at once.
        It is not counted, so a BLPOP is one call however many attempts it takes.
        """
        verdict = self.reader.gate.admit(self._resuming, command, call.words)
        if verdict is None:
            self._queue(call, command)
        else:
            call.finish(verdict)

    def _queue(self, call: Call, command: BoundCommand) -> None:
        """Pass an admitted call to the reader or the proposer."""
        reader = self.reader
        call.calls = self
        self.count += 1
        if call.read_mode is None:
            call.read_mode = reader.read_queue.default

        if not command.write:
            call.is_read = True
            reader.read(call, command, call.words)
            call.flush_replies()  # a local read is answered already
            return

        # `_idle` names the machines' writes whose last call changed nothing. If that keeps
        # happening, the score gets high enough for the command to be tried as a no-op.
        if command.noop_score < NOOP_SCORE_MIN and command.name in self._idle:
            command.noop_score += 1
        # Only commands of the main handler table are tried as no-ops.
        if call.target > 0 or not reader.write_noop(call, command, call.words):
            self._write(call, command.target)

    def write_last(self, call: Call) -> None:
        """Write an entry that completes an admitted command, even while the node stops.

        It skips the gate. An example is putting back an element whose BLPOP has lost its caller.
        """
        self.adopt(call)
        self._write(call, call.target)

    def adopt(self, call: Call) -> None:
        """Count a call that has not come through the gate, and hold its answer like any other."""
        call.calls = self
        self.count += 1

    def _write(self, call: Call, target: int) -> None:
        try:
            self.reader.proposer.write(call, call.words, target)
        except CommandError as error:
            call.finish(_encoding_error(call.words, error))
