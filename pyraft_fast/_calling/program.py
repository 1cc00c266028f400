"""Sends the calls of a node's own program to whichever process runs the node.

The node's *engine* passes commands to the serving thread of this process. A plain call goes
straight to it if the node runs here. Any other call may need retries, and becomes a `ProgramCall`.
The node can move between two attempts, as when its worker dies and this one takes over. So each
attempt asks `calls.elsewhere()` again.

`ProgramSender` does that work. `RetryingCalls` is the object that `node.retrying(5)` returns.

    ask       a machine's command, from `node[Orders]` or `node.retrying(5)[Orders]`
    retry     any other command, from `node.retrying(5).call(...)`
    request   the second half of `retry`; the engine also uses it if the node is in another process

A `ProgramCall` goes through `_start` to `_attempt`. The base classes in `pending` limit the calls
in flight, and set the rules for ending an attempt.
"""

import os
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, Protocol

from pyraft_fast._base.limits import CALLS_MAX
from pyraft_fast._base.refusals import UnknownCommand
from pyraft_fast._calling import blocked_threads
from pyraft_fast._calling.answers import decode_answer
from pyraft_fast._calling.commands import CommandCall
from pyraft_fast._calling.failures import OURS, failure_of
from pyraft_fast._calling.methods import Ask, MachineCalls, OrderedSender, Waiting
from pyraft_fast._calling.node_connections import Message, NodeConnections
from pyraft_fast._calling.operation import CommandKind, Operation, kind_of
from pyraft_fast._calling.pending import PendingCall, Sender
from pyraft_fast._calling.process_frames import CALL, REQUEST, write_call
from pyraft_fast._calling.sessions import ClusterClock, Sessions
from pyraft_fast._calling.timers import LoopClock, Timers
from pyraft_fast._commands.data.once import END
from pyraft_fast._commands.envelope import ONCE, inner_command, wrap
from pyraft_fast._commands.raft_spellings import respelled
from pyraft_fast._commands.table import Table
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError, ConfigError, RaftException, ReplyError, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines._machines import Machines
from pyraft_fast.machines._values.answer import Answer
from pyraft_fast.protocol import _objects as objects
from pyraft_fast.protocol._plain import pack_plain
from pyraft_fast.read_level import ReadLevel, parse_level

SAMPLE_SECONDS: Final = 60.0  # how long a sample of the cluster's clock is used
TIMEOUT_SECONDS_MAX: Final = 24 * 3600.0  # RAFT.ONCE takes no later deadline


def too_many_calls() -> TryAgain:
    """Build the error for a program with too many open calls.

    We slow a network client down by not reading its socket, but can only refuse the program.
    """
    return TryAgain(
        "too many commands of this process are waiting for their answers; this one was not "
        "executed: wait for some of them, then try it again"
    )


class RemoteOwner(Protocol):
    """The node, as seen from a process that does not run it."""

    connections: NodeConnections


class NodeCalls(Protocol):
    """The parts of `_server.process.engine_calls.EngineCalls` that are used here."""

    @property
    def remote(self) -> object:
        """None if the node is surely not elsewhere. It is cheaper to test than `elsewhere`."""

    def elsewhere(self) -> RemoteOwner | None: ...
    def in_handler(self) -> bool: ...
    def submit(self, words: Words, target: int = 0, blocks: bool = False) -> Future: ...
    def submit_here(self, words: Words, target: int) -> Future: ...
    def submit_read(self, words: Words, level: ReadLevel | None, may_wait: bool) -> Future: ...


class ProgramEngine(Protocol):
    """The part of a node's engine that is used here."""

    @property
    def calls(self) -> NodeCalls: ...


class TableHolder(Protocol):
    """An entry of `node.worker_map`: pyraft's `Worker`, which is a set of handlers.

    The map's keys are targets. Despite the name, these are not a web server's workers.
    """

    @property
    def table(self) -> Table: ...


class ProgramHost(Protocol):
    """The parts of a node that its program's calls use."""

    @property
    def nid(self) -> str: ...

    @property
    def engine(self) -> ProgramEngine: ...

    @property
    def machines(self) -> Machines: ...

    @property
    def worker_map(self) -> Mapping[int, TableHolder]: ...

    @property
    def shutdown_flag(self) -> bool: ...


def _call_command(send: Ask, values: tuple[object, ...]) -> Answer[Any]:
    """Send a handler's or a built-in command. `CommandCall.take` will convert its reply."""
    command = CommandCall(values)
    return Answer(send(command.words), command)  # type: ignore[arg-type]  # it needs only `take`


class BlockingRetryingCalls(Waiting):
    """Retried calls for threads, which return the result itself."""

    def __init__(self, find: Callable[[type[Any]], object], ask: Ask, send: Ask) -> None:
        super().__init__(find, ask)
        self._send = send

    def call(self, *words: object) -> Any:
        """Run a handler or a Redis command, with the arguments and the result of `node.call`."""
        answer = _call_command(self._send, words)
        call = answer.future
        if isinstance(call, PendingCall) and call.operation.kind.waits:
            return blocked_threads.wait_for(answer)
        return answer.get(None)


class RetryingCalls(MachineCalls):
    """A node's commands, for calls that are retried: `node.retrying(5)[Orders].add("a")`.

    `ask` sends the commands of machines, and `retry` all others. `find` raises if the node does not
    have a machine.
    """

    sync: BlockingRetryingCalls

    def __init__(
        self,
        find: Callable[[type[Any]], object],
        ask: Callable[..., Future],
        retry: Callable[..., Future],
        timeout: float,
    ) -> None:
        if not (isinstance(timeout, (int, float)) and 0 < timeout <= TIMEOUT_SECONDS_MAX):
            raise ConfigError(
                f"a timeout is more than 0 and at most {TIMEOUT_SECONDS_MAX:g} seconds, "
                f"not {timeout!r}"
            )
        super().__init__(find, partial(ask, timeout=timeout))
        self._send = partial(retry, blocks=False, timeout=timeout)
        self.sync = BlockingRetryingCalls(
            find, partial(self._ask, blocks=True), partial(self._send, blocks=True)
        )

    def call(self, *words: object) -> Answer[Any]:
        """Run a handler or a Redis command. Await this for the result that `node.call` returns."""
        return _call_command(self._send, words)

    def reading(self, level: str) -> MachineCalls:
        """The same calls, with their own level for reads. Raises ConfigError for an unknown one."""
        return MachineCalls(self._find, partial(self._ask, level=parse_level(level)))

    def ordered(self) -> OrderedSender:
        """The same calls, each sent when the one before it is answered."""
        return OrderedSender(self._find, self._ask)


class ProgramCall(PendingCall):
    """A program's call that may be retried.

    `packed` has its words, which are encoded once for all attempts: as for a CALL if it is a call
    to a machine, and otherwise as for a REQUEST. Only a call to a machine may have a read `level`.
    """

    __slots__ = ("level", "packed")

    level: ReadLevel | None
    packed: bytes

    def failed(
        self, error: BaseException, is_lost: bool = False, has_no_node: bool = False
    ) -> None:
        """Retry or end the call. With a timeout, even an unknown command is worth a retry."""
        # The name must be that of this call. A handler may also have run, and passed on the error
        # for an unknown command that it has sent itself.
        is_unknown = isinstance(error, UnknownCommand) and error.name == self.cmd[0]
        if is_unknown and not self.operation.is_plain:
            # Our program has the command, so the node must be in a worker with another release.
            # That may end soon, when the web server has finished its reload.
            error = TryAgain(str(error))
        PendingCall.failed(self, error, is_lost, has_no_node)


class ProgramSender(Sender):
    """Sends the calls of one node's program. Any thread may use it."""

    def __init__(self, node: ProgramHost, clock: LoopClock | None = None) -> None:
        self.node = node
        self._given_clock = clock  # a test cluster passes its simulated clock
        self._kinds: dict[str, CommandKind] = {}  # a cache, for the commands of machines
        self.sessions = Sessions(keeps_types=True)
        self.cluster_clock = ClusterClock()
        self._start_anew()

    def _start_anew(self) -> None:
        """Start with no calls and new timers. A forked child must not use those of its parent."""
        Sender.__init__(self, self._given_clock or Timers())
        self._pid = os.getpid()

    # New calls. With `blocks`, the calling thread is about to wait for the answer.

    def ask(
        self, words: list[Any], blocks: bool, level: ReadLevel | None, timeout: float | None
    ) -> Future:
        """Call a machine's command, and retry it for `timeout` seconds unless that is None."""
        calls = self.node.engine.calls
        name = words[0]
        machines = self.node.machines
        method = machines.methods[name]

        # The pinned name includes our version of the machine, as in `orders.add@2`. A node on which
        # the command has another meaning then refuses it.
        words[0] = machines.pinned_names[name]

        remote = None if calls.remote is None else calls.elsewhere()
        if timeout is None and remote is None:
            if method.is_write:
                return calls.submit_here(words, 0)
            return calls.submit_read(words, level, method.waits)

        # The engine refuses a write that the handler of a read or a write sends. A write's handler
        # may run on every node and in every replay, and would send it each time. The engine
        # recognizes a handler by its thread, so an attempt from the timer thread would escape the
        # check. We therefore submit from this thread.
        if method.is_write and calls.in_handler():
            return calls.submit(words)

        kind = self._kinds.get(name)
        if kind is None:
            release = machines.versions.lineages[name.partition(".")[0]].newest
            kind = self._kinds[method.name] = kind_of(release.shape.kind, method)
        call = self._new_call(words, kind, timeout, 0)
        call.level = level
        try:
            call.packed = write_call(words)
        except (TypeError, ValueError, RecursionError) as error:
            call.set(CommandError(f"{call.operation.name} cannot be sent: {error}"))
            return call
        if method.is_write:
            call.operation.hash_as(call.packed)
        return self._start(call, blocks, remote)

    def retry(self, words: list[Any], blocks: bool, timeout: float) -> Future:
        """Send a handler's or a built-in command, and retry it for `timeout` seconds."""
        calls = self.node.engine.calls
        words = self._with_real_name(words, 0)

        # Two cases get no retries. A misspelt name should fail at once, but `ProgramCall.failed`
        # would retry it. And the engine must see a handler's command in the handler's own thread,
        # where it runs a read at once, and can refuse a write (see `ask`).
        is_unknown = self.node.worker_map[0].table.resolve(words[0]) is None
        if is_unknown or calls.in_handler():
            return calls.submit(words, 0, blocks)
        return self.request(words, 0, blocks, timeout)

    def request(
        self, words: list[Any], target: int, blocks: bool, timeout: float | None = None
    ) -> Future:
        """Send any command to the node, wherever it runs. `target` selects the handler table."""
        words = self._with_real_name(words, target)
        call = self._new_call(words, self._kind_in_table(words, target), timeout, target)
        try:
            call.packed = objects.pack(words)
        except RaftException as error:
            call.set(error)
            return call
        return self._start(call, blocks, self.node.engine.calls.elsewhere())

    def _with_real_name(self, words: list[Any], target: int) -> list[Any]:
        """Turn a spelling such as `RAFT TIMER` into the real name, which shows if it is a write.

        Only the main table has such spellings. The words also stay as they are if the program has
        its own handler for the first one.
        """
        real = None if target else respelled(words)
        if real is None:
            return words
        spec = self.node.worker_map[0].table.resolve(words[0])
        return real if spec is None or spec.is_built_in else words

    def _kind_in_table(self, words: list[Any], target: int) -> CommandKind:
        """Look a command up in our own handler table, which is the same as the node's."""
        worker = self.node.worker_map.get(target)
        if worker is None or not words or not isinstance(words[0], str):
            return CommandKind(is_read=True)  # the node will say what is wrong
        spec = worker.table.resolve(words[0])
        if spec is None:
            return CommandKind(is_read=True)

        # A program that sends RAFT.ONCE, or RAFT.END to close sessions, manages its own sessions. A
        # kind that is neither a write nor a read gets no second envelope from us.
        if not target and spec.name in (ONCE, END):
            return CommandKind(waits=self._kind_in_table(inner_command(words), 0).waits)

        # A `logged` command is a write, which goes through the Raft log. A `local` one acts on one
        # node or connection. RAFT.ONCE can wrap only logged commands of the main table, so the
        # others here must not be sent again once they may have run.
        if spec.local or (spec.write and target):
            return CommandKind(waits=spec.is_blocking, may_repeat=False)

        return CommandKind(spec.write, not spec.write, spec.is_blocking)

    def _new_call(
        self, words: list[Any], kind: CommandKind, timeout: float | None, target: int
    ) -> ProgramCall:
        if self._pid != os.getpid():
            self._start_anew()
        now = self.clock.time()
        operation = Operation(self.sessions, self.cluster_clock, words, kind, now, timeout)
        call = ProgramCall(self, operation, target)
        call.level = None
        return call

    def _start(self, call: ProgramCall, blocks: bool, remote: RemoteOwner | None) -> Future:
        if len(self.calls) >= CALLS_MAX:
            call.set(too_many_calls())
        elif self.admit(call):
            self._attempt(call, blocks, remote)
        return call

    # Attempts

    def send(self, call: PendingCall) -> None:
        """Make an attempt for a call that was queued or is being retried."""
        self._attempt(call, False, self.node.engine.calls.elsewhere())  # type: ignore[arg-type]

    def send_later(self, call: PendingCall, seconds: float) -> None:
        """Schedule an attempt. Once the node is stopping, a call that has failed ends instead."""
        # `tries` counts failures. It is 0 for a call that comes here for its first attempt, as when
        # it leaves the queue.
        if self.node.shutdown_flag and call.operation.tries:
            call.finish(call.operation.given_up(f"ended because node {self.node.nid} stops"))
        else:
            Sender.send_later(self, call, seconds)

    def _attempt(self, call: ProgramCall, blocks: bool, remote: RemoteOwner | None) -> None:
        """Send a call once, to the `remote` process with the node, or else to our own engine."""
        operation = call.operation
        now = self.clock.time()

        if remote is not None and remote.connections.why_not_ready is not None:
            call.failed(remote.connections.no_node(), has_no_node=True)
        elif operation.kind.is_write and now > self.cluster_clock.sampled_at + SAMPLE_SECONDS:
            # The envelope's deadline is in the cluster's time, so we must first ask for that. A
            # remote answer arrives on the connection of the asking thread's event loop, if it has
            # one. With `blocks`, that loop is about to stand still, so the timer thread asks.
            if blocks and remote is not None:
                self.send_later(call, 0.0)
            else:
                self._sample_clock(call)
        elif not call.may_send():
            return
        elif remote is None:
            self._send_here(call, operation.envelope(now))
        elif operation.kind.method is not None:
            level = None if call.level is None else str(call.level)
            message: Message = CALL, operation.envelope(now), call.packed, level
            remote.connections.send(call, message, blocks)
        else:
            message = REQUEST, operation.envelope(now), pack_plain(call.packed), call.worker_offset
            remote.connections.send(call, message, blocks)

    def _sample_clock(self, call: ProgramCall) -> None:
        """Ask for the cluster's time, and go on with the call when the answer arrives."""
        sent = self.clock.time()
        sampling = self.node.engine.calls.submit(["RAFT.CLOCK"])
        call.depend_on(sampling)

        call.resolver_thread_id = sampling.resolver_thread_id
        sampling.add_done_callback(partial(self._sampled, call, sent))

    def _sampled(self, call: ProgramCall, sent: float, sampling: Future) -> None:
        if isinstance(sampling.value, BaseException):
            call.failed(sampling.value)
        else:
            self.cluster_clock.sample(sampling.value, sent, self.clock.time())
            self.send(call)

    def _send_here(self, call: ProgramCall, envelope: list[Any]) -> None:
        calls = self.node.engine.calls
        kind = call.operation.kind
        words = objects.unpack(call.packed) if kind.method is None else call.cmd
        if kind.method is not None and kind.is_read:
            attempt = calls.submit_read(words, call.level, kind.waits)
        else:
            attempt = calls.submit_here(wrap(envelope, words), call.worker_offset)
        call.depend_on(attempt)
        call.resolver_thread_id = attempt.resolver_thread_id
        attempt.add_done_callback(partial(self._answered, call))

    def _answered(self, call: ProgramCall, attempt: Future) -> None:
        """Finish or retry a call whose attempt has run in this process."""
        kind = call.operation.kind
        value = attempt.value
        if kind.is_write:
            # RAFT.ONCE returns the answer in the encoded form in which it is stored for retries. An
            # error may be mere text (ReplyError). `failure_of` finds its class among the library's
            # errors, OURS, or the program's, so the caller can catch it as usual.
            value = decode_answer(value)
            if type(value) is ReplyError:
                value = failure_of(value, OURS, kind.module, is_own_program=True)
        if isinstance(value, BaseException):
            call.failed(value)
        else:
            call.finish(value)
