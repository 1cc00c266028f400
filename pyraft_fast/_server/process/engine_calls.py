"""Takes calls from any thread of the program to the node, and brings the answers back in futures.

The workers of a web server share one node, so calls may have to go to another process. Methods
whose names end in `_here` never forward. `submit_here` chooses one of three ways:

    from inside a command   `_submit_inside` runs or refuses it at once
    a delegated write       `service.send_direct` proposes it from this thread, or returns False
    anything else           `_enqueue`, and then `_dispatch_calls` in the serving thread

Two shortcuts avoid waking the loop. A *direct read* runs in its caller's thread, under locks that
keep the loop from the data (`clients.program.direct`). And while writes come one at a time, the
idle proposer *delegates*: it lets the next caller's thread send its write to consensus.
"""

import contextlib
import threading
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, Final, Protocol

from pyraft_fast._base.limits import CALLS_MAX
from pyraft_fast._calling.node_connections import NodeConnections
from pyraft_fast._calling.program import too_many_calls
from pyraft_fast._commands.acl.scope import run_in_scope
from pyraft_fast._commands.blocking import PendingRead
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.gate import Caller
from pyraft_fast._commands.machine_call import copy_command
from pyraft_fast._native._keyspace import MACHINE_ADVICE, run_built_in
from pyraft_fast._native._raw_text import decode_raw
from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.host import Host
from pyraft_fast._server.process.service import NodeService
from pyraft_fast._server.process.serving_thread import ServingThread
from pyraft_fast._store.copies import handed_out
from pyraft_fast._store.mistakes import INNER_WRITE, MACHINES_INNER_WRITE, InnerWrite
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.future import Future
from pyraft_fast.read_level import ReadLevel, parse_level

SETTLE_SECONDS_MAX: Final = 10.0  # after a start, for members to report their commands
# The caller that the gate sees when a handler sends a command.
HANDLER: Final = Caller(is_nested=True)
CALLS_PER_TURN: Final = 1024  # in-process commands dispatched before sockets are polled again
NOT_RUNNING: Final = "the node is not running; the command was not executed"
NOT_STARTED: Final = (
    f"{NOT_RUNNING}. If another program runs the node, such as a web server or the parent of a "
    "fork, call it through pyraft_fast.client.Client"
)


class RemoteEngine(Protocol):
    """The node in another process of this server; see `shared_node`. Its methods are those
    below.
    """

    status: dict[str, Any]  # some of its INFO fields
    connections: NodeConnections

    def submit(self, words: Words, target: int, blocks: bool) -> Future: ...
    def catch_up(self) -> Future: ...
    def read(self, name: str, function: Callable[[], object]) -> PendingRead: ...
    def cluster(self) -> int: ...


class EngineCalls:
    """The queue of calls to the serving thread. No call overtakes it, and each gets an answer."""

    def __init__(self, host: Host, thread: ServingThread) -> None:
        self._host = host
        self._thread = thread
        self.remote: Callable[[], RemoteEngine | None] | None = None  # see `redirect`
        self._on_early_call: Callable[[], None] = lambda: None
        self._calls: deque[Call] = deque()
        self._calls_queued = False  # `_dispatch_calls` is scheduled
        # The last service that has caught up and built its machines' indexes. `catch_up` waits for
        # indexes only until this is the running service, and so only once for each start.
        self._indexed: NodeService | None = None

    def redirect(self, remote: Callable[[], RemoteEngine | None] | None) -> None:
        """Ask `remote` where each call should go. With None, all calls run in this process."""
        self.remote = remote

    def report_early_calls_to(self, on_early_call: Callable[[], None]) -> None:
        """Call `on_early_call` whenever a call fails because the node has never run here."""
        self._on_early_call = on_early_call

    def elsewhere(self) -> RemoteEngine | None:
        """Return the node in another process that gets our calls, or None if they run here."""
        remote = self.remote
        # `remote` is also set while our own node starts after a takeover, or stops for a handover.
        # Calls from that node's handlers must stay here even then.
        return None if remote is None or self._thread.in_loop() else remote()

    def submit(self, words: Words, target: int = 0, blocks: bool = False) -> Future:
        """Run a command. The future gets its reply or its error.

        Both the words and the reply are copied. Handlers of reads and writes cannot submit writes.
        With `blocks`, the calling thread is about to wait for the reply.
        """
        is_list = isinstance(words, list)  # the other tests are slow
        if not is_list and (not isinstance(words, Iterable) or isinstance(words, (str, bytes))):
            future = Future(words, target)
            future.set(CommandError(f"a command is a list of words, not {words!r:.200}"))
            return future
        if self.remote is not None and (remote := self.elsewhere()) is not None:
            return remote.submit(words, target, blocks)
        return self.submit_here(words, target)

    def in_handler(self) -> bool:
        """Whether this thread is running a command."""
        service = self._thread.service
        return bool(
            service
            and (service.handling if self._thread.in_loop() else self._thread.in_direct_read())
        )

    def submit_read(self, words: Words, level: ReadLevel | None, may_wait: bool) -> Future:
        """Run a machine's read at `level`, or at the node's. If it can, it runs in this thread.

        `may_wait` says that the read may block until the data change.
        """
        thread = self._thread
        service = thread.service
        direct = None if service is None or thread.loop is None else service.direct
        # A read does not overtake calls that the serving thread has yet to see.
        if direct is not None and not self._calls and not thread.in_loop():
            answer = direct.run(words, level)
            if answer is not None:
                return answer

        if level is None:
            return self.submit_here(words, 0) if self.remote is None else self.submit(words)
        # Here, `direct` only shows that this process has started a service of its own.
        if direct is not None and not may_wait and self.elsewhere() is None:
            return self.submit_here(words, 0, level)

        # Blocking reads and calls to another process always use the node's read level. If that is
        # weaker than the one asked for, we have to catch up first.
        if parse_level(self._thread.settings.reads).covers(level):
            return self.submit(words)
        return self._submit_caught_up(words)

    def _submit_caught_up(self, words: Words) -> Future:
        """Catch up first and then submit a read, which makes it linearizable at any read level."""
        future, caught_up = Future(words), self.catch_up()
        future.resolver_thread_id = caught_up.resolver_thread_id

        def submit(done: Future) -> None:
            source = done if isinstance(done.value, BaseException) else self.submit(words)
            future.follow(source, lambda value: value)

        caught_up.add_serving_callback(submit)
        return future

    def submit_here(self, words: Words, target: int, level: ReadLevel | None = None) -> Future:
        """`submit` in this process, even if `remote` is set."""
        future = Future(words, target)
        try:
            call = Call(copy_command(words), target, future)
        except Exception as error:
            future.set(CommandError(f"the words cannot be copied: {type(error).__name__}: {error}"))
            return future

        thread = self._thread
        service = thread.service
        if service is None:
            self._enqueue(call)  # which refuses it, unless the node is just starting
            return future

        # A command that is sent from inside another cannot be queued: the loop would get to it only
        # after the outer one has returned.
        in_loop = thread.in_loop()
        if in_loop or (service.direct.thread and thread.in_direct_read()):
            future.resolver_thread_id = threading.get_ident()
            direct = None if in_loop else service.direct
            # A signal handler may call us during a direct read. The data cannot advance until that
            # read ends, so they must be fresh enough already.
            if direct is not None and not direct.allows_inside(level):
                future.set(TryAgain("this call interrupts a read, and cannot wait for newer data"))
                return future
            # A callback on the loop is not inside a command, so it goes on like any other caller.
            if service.handling or not in_loop:
                self._submit_inside(service, call)
                return future

        if level is not None:
            call.read_mode = service.front.read_queue.mode_for(level)
        is_delegated = service.front.proposer.is_delegated and thread.loop is not None
        # `send_direct` knows only the commands of target 0. And the queue must be empty, or this
        # write would overtake calls that the serving thread has yet to see.
        if is_delegated and not (target or self._calls) and service.send_direct(call):
            return future

        self._enqueue(call)
        return future

    def _enqueue(self, call: Call) -> None:
        """Queue a call for the serving thread, and wake that unless a wake-up is pending."""
        if len(self._calls) >= CALLS_MAX:
            call.finish(too_many_calls())
            return

        # Append before we check `ended`. The serving thread sets that before it empties the queue,
        # so one of the two threads is sure to refuse a call that comes as the loop ends.
        self._calls.append(call)
        loop = self._thread.loop
        if loop is None or self._thread.ended.is_set():
            self.refuse_queued()
        elif not self._calls_queued:
            self._calls_queued = True
            try:
                loop.call_soon_threadsafe(self._dispatch_calls)
            except RuntimeError:
                self.refuse_queued()

    def _submit_inside(self, service: NodeService, call: Call) -> None:
        """Run or refuse a command that a running handler has sent.

        A read runs at once. A write is accepted only from an admin command (`reader.alone`). The
        handler of a write runs on every node and in every replay, and would send it each time.
        """
        # For an unknown name this is None, and the gate supplies the error.
        command: Any = (
            service.front.dispatch_table.find_at(call.target, call.words[0]) if call.words else None
        )
        # `whole` is the command itself or, for one such as BLPOP, its attempt without blocking. The
        # verdict is None if the command may run.
        verdict = service.front.gate.admit(
            HANDLER, None if command is None else command.whole, call.words
        )
        scope = service.front.gate.scope  # the rules of the handler's user, if it is restricted
        if verdict is not None:
            call.finish(verdict)
        elif not command.whole.write:  # runs inside the calling handler
            if command.whole.read and command.spec.is_built_in:
                self._host.store.tracker.guard.check_command(command.name)
            run = command.perform
            if scope is not None and command.spec.source is not Source.HANDLER:
                run = partial(run_in_scope, self._host, scope, False, run)
            if command.spec.is_built_in:
                value = decode_raw(run_built_in(run, (self._host, call.words), {}))
            else:
                value = decode_raw(run(self._host, call.words))
            # Copy the result, so that the handler cannot change stored data through it. Old
            # agreement levels did not, and their logs must replay as they ran.
            call.finish(handed_out(value) if self._host.store.behaviour.guards_handlers else value)
        elif self._host.store.tracker.in_machine_write():
            self._raise_refusal(MACHINES_INNER_WRITE, command.name)
            call.finish(
                CommandError(f"a machine's write cannot send {command.name!r}: {MACHINE_ADVICE}")
            )
        elif not (service.front.reader.alone and self._thread.in_loop()):
            self._raise_refusal(INNER_WRITE, command.name)
            call.finish(
                CommandError(
                    f"a handler cannot send {command.name!r} through the log of its own node; call "
                    "its function if that is deterministic, or do it from another thread"
                )
            )
        elif scope is not None and command.whole.runs_program and not command.is_machine:
            call.finish(scope.refusal_of(command.name))  # it would run later, without the rules
        else:
            service.call(call)

    def _raise_refusal(self, mistake: str, command: str) -> None:
        """Raise for a refused write, since a handler could overlook an error that is returned.

        The entries of older levels get the error as their result instead.
        """
        store = self._host.store
        store.databases.warnings.refuse(store.tracker.handler, InnerWrite, mistake, command)

    def _dispatch_calls(self) -> None:
        """In the serving thread: start the calls that other threads have queued."""
        self._calls_queued = False
        calls, service = self._calls, self._thread.service
        if service is None:
            return

        # Writes and reads are normally collected, and sent to consensus in the loop's next turn.
        # These calls are collected already, and another turn would cost a system call and perhaps a
        # wait for the GIL. So we send them ourselves with `end_turn`, unless `take_turn` returns
        # False because that is scheduled anyway.
        proposer, read_queue = service.front.proposer, service.front.read_queue
        sends, asks = proposer.take_turn(), read_queue.take_turn()
        try:
            for _ in range(min(len(calls), CALLS_PER_TURN)):
                service.call(calls.popleft())
            service.replica.flush_replies()
        finally:
            if sends:
                proposer.end_turn()
            if asks:
                read_queue.end_turn()

        if calls and self._thread.loop is not None and not self._calls_queued:
            self._calls_queued = True  # clients have their turn before the rest
            self._thread.loop.call_soon(self._dispatch_calls)

    def refuse_queued(self) -> None:
        """Fail the queued calls, because the loop has ended."""
        self._calls_queued = False
        while True:
            try:
                call = self._calls.popleft()
            except IndexError:
                return
            if not self._thread.has_run:
                self._on_early_call()
            call.finish(TryAgain(NOT_STARTED if self._thread.loop is None else NOT_RUNNING))

    def in_loop_soon(self, future: Future, action: Callable[[NodeService], object]) -> Future:
        """Schedule `action`, which completes `future`, on the serving loop. Returns `future`."""
        if self._thread.in_loop() or self._thread.in_direct_read():
            future.resolver_thread_id = threading.get_ident()
        loop, service = self._thread.loop, self._thread.service
        if loop is not None and service is not None and self._thread.running:
            with contextlib.suppress(RuntimeError):  # the loop has just closed
                loop.call_soon_threadsafe(action, service)
                return future
        if self.elsewhere() is None:
            future.set(TryAgain("the node is not running; nothing was done"))
        else:
            future.set(TryAgain("the node is in another process; use a RAFT command instead"))
        return future

    def soon(self, action: Callable[[], object]) -> None:
        """Run an action in the serving thread, if there is one."""
        self.in_loop_soon(Future(("soon",)), lambda _: action())

    @property
    def has_been_ready(self) -> bool:
        """Whether `catch_up` has ever succeeded in this process."""
        return self._indexed is not None

    def catch_up(self) -> Future:
        """Completes when this node serves and has every acknowledged write, or with an error."""
        remote = self.elsewhere()
        return self.catch_up_here() if remote is None else remote.catch_up()

    def catch_up_here(self) -> Future:
        """`catch_up` in this process, even if `remote` is set."""
        future = Future(("catch up",))
        if self._thread.loop is None and not self._thread.has_run:
            self._on_early_call()

        def has_read(service: NodeService, reading: Future) -> None:
            # The data are current now, or `reading` has an error. But the first calls could still
            # fail: a handler is refused until the nodes have agreed on its version, and some reads
            # need the machines' indexes, which are built in the background. A member that is down
            # may keep `is_settling` true, so that counts only shortly after the start.
            indexing = self._host.store.background_jobs.why_not_ready()
            age = service.system.monotonic() - service.born
            if age < SETTLE_SECONDS_MAX and service.replica.agreement.is_settling():
                future.set(TryAgain("the nodes have yet to agree on the commands of the program"))
            elif indexing and self._indexed is not service:  # only a starting node waits for that
                future.set(TryAgain(indexing))
            else:
                if not isinstance(reading.value, BaseException):
                    self._indexed = service
                # A node that is stopping, removed or loading is not ready, whatever the read says.
                future.set(service.front.gate.unavailable() or reading.value)

        def read(service: NodeService) -> None:
            service.front.reader.catch_up().add_serving_callback(partial(has_read, service))

        return self.in_loop_soon(future, read)

    def read(self, name: str, function: Callable[[], object]) -> PendingRead:
        """Run `function` in the serving thread as a read, and return the future of its result.

        It may block by returning a `Wait`, and then runs again when the keys named there change.
        """
        remote = self.elsewhere()
        return self.read_here(name, function) if remote is None else remote.read(name, function)

    def read_here(self, name: str, function: Callable[[], object]) -> PendingRead:
        """`read` in this process, even if `remote` is set."""
        return self.repeated_read(name, function)()

    def repeated_read(self, name: str, function: Callable[[], object]) -> Callable[[], PendingRead]:
        """Return a function that runs the same `read_here` each time it is called.

        Those reads share one command. A command refers to itself, so thousands of them would start
        a garbage collection, which takes about 70 ms in a node with a million keys.
        """
        command: BoundCommand | None = None

        def begin(pending: PendingRead, service: NodeService) -> None:
            nonlocal command
            if command is None:
                failures = service.front.dispatch_table.failures
                command = BoundCommand.for_function(name, function, failures)
            waiting = service.waits.begin(command, [name], 0)
            waiting.add_serving_callback(lambda done: pending.set(done.value))
            pending.parked(waiting.abandon)  # called if the caller gives up
            service.replica.flush_replies()

        def read() -> PendingRead:
            pending = PendingRead(name)
            self.in_loop_soon(pending, partial(begin, pending))
            return pending

        return read
