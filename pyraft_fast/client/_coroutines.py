"""The asyncio client, which pipelines the commands of many tasks over few connections.

Each group gets one shared connection for ordinary commands, one for calls to machines, and perhaps
one to its leader. A blocking command such as BLPOP gets its own, because a node answers a
connection in order, and everything behind that command would have to wait.

`AsyncClient` is the public face, and `ClusterSender` does the work. A command in flight is a
future, `ClientCall`, that callbacks drive. A command gets a task only to connect or to block:

    ClusterSender.send --> connection --> Attempt --> call.finish
             ^                               '------> call.failed --> a pause --.
             '------------------------------------------------------------------'

The base classes, in `_calling.pending`, keep the timeouts and limit the commands in flight. They
also set the rules for ending an attempt.

In this module, a variable named `call` is the future of any command, not only of a machine's.
"""

import asyncio
import contextlib
import os
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Coroutine
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._calling.async_connection import AsyncConnection, within
from pyraft_fast._calling.operation import READ, CommandKind
from pyraft_fast._calling.pending import PendingCall, Sender
from pyraft_fast._commands.raft_spellings import respelled
from pyraft_fast._config.address import Address
from pyraft_fast.client._base import BaseClient
from pyraft_fast.client._census import investigate
from pyraft_fast.client._leader import LEADER_WAIT_SECONDS
from pyraft_fast.client._rules import (
    COMMANDS,
    CONNECT_SECONDS,
    LEADER,
    ClusterOperation,
    ClusterState,
    PoolKey,
)
from pyraft_fast.errors import CommandError, RaftException, Uncertain
from pyraft_fast.future import Future
lazy from pyraft_fast._calling.methods import Calls
lazy from pyraft_fast.client._threads import snapshot_through
lazy from pyraft_fast.client._typed import call_sender
lazy from pyraft_fast.machines._classes.machine import Machine

if TYPE_CHECKING:
    from typing import Self


# A forked child keeps its parent's senders here, so that they are never garbage-collected. Both
# processes share one epoll instance, from which a finalizer could remove the parent's sockets.
_inherited_senders: Final[list[ClusterSender]] = []


class AsyncClient(BaseClient):
    """Like `Client`, for the coroutines of one event loop."""

    def _set_up(self) -> None:
        self._sender = ClusterSender(self)
        self._calls: dict[type[Machine], Calls] = {}

    async def command(self, name: str, *words: Any, timeout: float | None = None) -> Any:
        """Run any command and return its reply; see `Client.command`.

        A cancelled command may or may not have taken effect.
        """
        if real := respelled((name, *words)):
            name, words = real[0], tuple(real[1:])
        kind = self._cluster.kind_of(name)
        if kind is None:
            about = await self._run(("COMMAND", "INFO", name), READ, timeout)
            kind = self._cluster.learn(name, about)
        return await self._run((name, *words), kind, timeout)

    def __getitem__[M: Machine](self, machine: type[M]) -> type[M]:
        """The commands of a machine: `await client[Orders].add("a", "pen", 3)`."""
        calls = self._calls.get(machine)
        if calls is None:
            calls = self._calls[machine] = Calls(machine, call_sender(machine, self._start))
        return calls  # type: ignore[return-value]

    @contextlib.asynccontextmanager
    async def snapshot[M: Machine](
        self, machine: type[M], *others: type[Machine]
    ) -> AsyncIterator[M]:
        """Like `Client.snapshot`, for `async with`. A thread loads the copy."""
        with await asyncio.to_thread(snapshot_through, self, machine, others) as copy:
            yield copy

    async def close(self) -> None:
        """End all sessions and connections. Writes in flight may still take effect."""
        await self._own_sender().close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def _run(self, words: Any, kind: CommandKind, timeout: float | None) -> Any:
        call = self._start(words, kind, timeout)
        try:
            return await call
        except BaseException:
            call.abandon()  # a cancelled command must not be retried, or go on blocking
            raise

    def _start(self, words: Any, kind: CommandKind, timeout: float | None = None) -> Future:
        return self._own_sender().request(words, kind, timeout)

    def _own_sender(self) -> ClusterSender:
        """Return this process's sender. After a fork, that is a new one without connections."""
        if self._sender.pid != os.getpid():
            _inherited_senders.append(self._sender)
            self._sender = ClusterSender(self)
        return self._sender


class RunningLoopClock:
    """Time and timers of whichever loop is running, so a client can be made before its loop."""

    time = staticmethod(time.monotonic)

    def call_later(self, delay: float, function: Callable[[], object], /) -> asyncio.Handle:
        return asyncio.get_running_loop().call_later(delay, function)


class ClientCall(PendingCall):
    """The future for a command's final answer, after any retries."""

    __slots__ = ()

    operation: ClusterOperation


class Attempt:
    """Passes the outcome of one attempt on to its call.

    A connection delivers each reply to a future. This class stands in for one, and reacts at
    once, where a real future would run its callbacks in the loop's next iteration.
    """

    __slots__ = ("_call",)

    def __init__(self, call: ClientCall) -> None:
        self._call = call

    def done(self) -> bool:
        """Return False, since a connection drops the reply for a future that is done.

        Even a call that has timed out needs its reply. A session carries one write at a time, so
        the call keeps its session, and its place among those in flight, until the attempt ends.
        """
        return False

    def set_result(self, reply: Any, /) -> None:
        value = self._call.operation.read(reply)
        if isinstance(value, BaseException):
            self._call.failed(value)
        else:
            self._call.finish(value)

    def set_exception(self, error: OSError, /) -> None:
        self._call.failed(error, is_lost=True)

    def exception(self) -> None:
        # A connection calls this to mark a real future's error as retrieved.
        return None


class BlockingAttempt:
    """Lets a blocking command's future cancel the task that waits for the reply.

    The task then closes its connection, which ends the wait on the node. Otherwise an abandoned
    BLPOP would still take the next item, and nobody would receive it.

    It is stored in `call.transport`. The future calls `interest_changed` when its caller stops or
    resumes waiting, and `wait_for` before a thread blocks on it.
    """

    def __init__(self, task: asyncio.Task[None]) -> None:
        self._task = task

    def interest_changed(self, call: PendingCall) -> None:
        """Cancel the task if the caller has given up the call. Any thread may call this."""
        # Unlike a worker's connection, this one does not pass on a pause. So after a thread's `get`
        # has timed out, the command can still take an item, which the next `get` returns. A
        # cancelled `await` abandons the call.
        if call.is_abandoned:
            with contextlib.suppress(RuntimeError):  # a closed loop runs no calls
                self._task.get_loop().call_soon_threadsafe(self._task.cancel)

    def wait_for(self, call: PendingCall, timeout: float | None) -> float | None:
        """Return at once, with the whole `timeout` left for the thread to wait on the future.

        Other transports let the waiting thread read the reply here. Our socket belongs to the loop.
        """
        return timeout


class ClusterSender(Sender):
    """The connections of an `AsyncClient`, and its commands in flight."""

    def __init__(self, client: BaseClient) -> None:
        super().__init__(RunningLoopClock())
        self.pid = os.getpid()
        self._client = client
        self._cluster = client._cluster
        self._connections: set[AsyncConnection] = set()  # every connection that may still be open
        self._shared: dict[PoolKey, AsyncConnection] = {}
        self._connecting: defaultdict[PoolKey, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._tasks: set[asyncio.Task[Any]] = set()  # asyncio keeps only weak references
        self._is_closed = False

    def request(self, words: Any, kind: CommandKind, timeout: float | None) -> Future:
        """Start a command, and return the future for its final answer."""
        asyncio.get_running_loop()  # raises in a thread that has none
        seconds = self._client.timeout if timeout is None else timeout
        operation = ClusterOperation(self._cluster, words, kind, time.monotonic(), seconds)
        call = ClientCall(self, operation)
        if self.admit(call):  # otherwise it is queued, and sent when another one ends
            self.send(call)
        return call

    def send(self, call: Any) -> None:
        """Start one attempt, which will end in the call's `finish` or `failed`."""
        operation: ClusterOperation = call.operation
        if self._is_closed:
            call.finish(operation.closed())
            return
        try:
            group = operation.route()
        except RaftException as error:
            call.failed(error)
            return
        key = group, operation.lane

        if operation.kind.waits:
            call.transport = BlockingAttempt(self._spawn(call, self._attempt_blocking(call, key)))
        elif (connection := self._usable_connection(key)) is not None:
            self._send_on(connection, call)

            # Now and then, we repeat the handshake with this member, to learn of new members. If
            # its address is a learned one, we also check a given one, which may by now lead to a
            # restored cluster.
            for address in group.claim_refresh(connection.member, time.monotonic()):
                self._in_background(self._check_member(group, address))
        else:
            self._spawn(call, self._connect_and_send(call, key))

    def _in_background(self, work: Coroutine[Any, Any, object]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _spawn(self, call: ClientCall, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Run an attempt in a task. If that is cancelled or crashes, the call gets an error."""

        def ended(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if task.cancelled():
                call.finish(Uncertain("the call was cancelled before the answer came"))
            elif task.exception() is not None:
                call.finish(task.exception())

        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(ended)
        return task

    def _send_on(self, connection: AsyncConnection, call: ClientCall) -> None:
        """Send one attempt, unless `may_send` ends the call because it is late or cancelled."""
        call.operation.member = connection.member
        if not call.may_send():
            return

        try:
            call.operation.enter(connection.cluster)
            frame = call.operation.frame(time.monotonic())
            connection.send(frame, Attempt(call))

            if call.operation.is_slow:
                connection.allow_silence(call.operation.left(time.monotonic()))
        except Uncertain as error:  # from `enter`; final, whereas `failed` would retry it
            call.finish(error)
        except (OSError, RaftException, TypeError) as error:
            call.failed(error)

    async def _connect_and_send(self, call: ClientCall, key: PoolKey) -> None:
        try:
            seconds = call.operation.connect_seconds(time.monotonic())
            connection = await self._get_connection(key, seconds)
        except (OSError, RaftException) as error:
            call.failed(call.operation.not_connected(error))
        else:
            self._send_on(connection, call)

    async def _attempt_blocking(self, call: ClientCall, key: PoolKey) -> None:
        """Make one attempt of a blocking command, with health checks while the node is silent.

        Errors that are not caught here are final: `_spawn` gives them to the caller. So unlike
        `_send_on`, we need not catch Uncertain from `enter`, or TypeError for an unusable argument.
        """
        operation = call.operation
        silence = self._client.silence
        member = operation.member
        try:
            left = operation.left(time.monotonic())
            connection = await within(left, self._connect(key, member, 0), "no connection")
        except (OSError, RaftException) as error:
            call.failed(error)
            return

        attempt = Attempt(call)
        try:
            if not call.may_send():
                return
            operation.enter(connection.cluster)
            answer = connection.ask(operation.frame(time.monotonic()))[0]

            # Silence may mean that there is no item yet, or that the node is dead. A second
            # connection tells which. The command's timeout restarts while the node serves.
            while not (await asyncio.wait([answer], timeout=silence))[0]:
                if not await self._check_member(key[0], member):
                    raise TimeoutError(f"no answer within {silence:g} s")
                operation.restart_timeout(time.monotonic())
            reply = answer.result()
        except OSError as error:
            attempt.set_exception(error)
        except CommandError as error:  # from `frame`: it is too large, or cannot be encoded
            call.failed(error)
        else:
            attempt.set_result(reply)
        finally:
            connection.close()

    async def close(self) -> None:
        """End the sessions, close all connections, and fail the commands that are unanswered."""
        with contextlib.suppress(OSError, RaftException):  # sessions also expire on their own
            for group, farewell in self._cluster.end_session_commands():
                connection = await self._get_connection((group, COMMANDS), CONNECT_SECONDS)
                await within(CONNECT_SECONDS, connection.ask(farewell)[0], "no answer")

        self._is_closed = True
        for connection in self._connections:
            connection.close()
        await asyncio.gather(*self._tasks, return_exceptions=True)

        # The remaining calls are queued or between two attempts, so no connection will fail them.
        # `set` only answers the caller. That is enough, since a closed client needs no sessions
        # back.
        for call in list(self.calls):
            call.set(call.operation.closed())  # type: ignore[attr-defined]
        await asyncio.sleep(0)  # let the sockets close: the loop may stop right after this

    # Connections

    def _usable_connection(self, key: PoolKey) -> AsyncConnection | None:
        connection = self._shared.get(key)
        if connection is None or not connection.is_open:
            return None
        group, lane = key
        is_usable = connection.member == group.member_for(lane)
        return connection if is_usable and group.may_reuse(connection.cluster) else None

    async def _get_connection(self, key: PoolKey, seconds: float) -> AsyncConnection:
        """Return the shared connection, and wait up to `seconds` if it has to be opened."""
        return await within(seconds, self._open_shared(key), "no connection")

    async def _open_shared(self, key: PoolKey) -> AsyncConnection:
        """Open the shared connection if necessary. One task connects while the others wait."""
        async with self._connecting[key]:
            connection = self._usable_connection(key)
            if connection is None:
                if key in self._shared:
                    self._shared[key].finish()  # it closes after its pending replies
                group, lane = key
                connection = await self._connect(key, group.member_for(lane), self._client.silence)
                self._shared[key] = connection
                if lane == LEADER:
                    connection.report_silence(
                        LEADER_WAIT_SECONDS,
                        lambda silent: self._in_background(self._check_leader(group, silent)),
                    )
        return connection

    async def _check_leader(self, group: ClusterState, connection: AsyncConnection) -> None:
        """Close a silent connection to the leader, if the current member knows of another one.

        A hung leader is replaced long before `silence` is over, whereas a slow write must be left
        to finish.
        """
        await self._check_member(group, group.current)
        if group.leader.address != connection.member:
            connection.close("it is silent, and no longer known as the leader", TimeoutError)

    async def _connect(self, key: PoolKey, member: Address, silence: float) -> AsyncConnection:
        """Open a connection and do the handshake. Raises OSError or RaftException.

        The connection fails if it owes a reply and is silent for `silence` seconds; 0 means never.
        """
        group, lane = key
        if self._is_closed:
            raise ConnectionResetError("this client is closed")
        connection = await AsyncConnection.open(
            member, silence, CONNECT_SECONDS, self._cluster.context
        )
        self._connections = {other for other in self._connections if other.is_open}
        self._connections.add(connection)

        try:
            if self._is_closed:  # `close` ran while we were connecting
                raise ConnectionResetError("this client is closed")
            handshake, count = group.handshake(lane)
            sent = time.monotonic()
            answers = connection.ask(handshake, count)
            await within(self._client.silence, answers[-1], "no answer")  # they arrive in order
            replies = [answer.result() for answer in answers]
            received = time.monotonic()

            # If the handshake does not show that this is our cluster, other nodes must be asked.
            # That blocks, so it takes a thread.
            connection.cluster = group.recognize(member, replies)
            if connection.cluster is None:
                connection.cluster = await asyncio.to_thread(investigate, group, member, replies)

            group.finish_handshake(member, replies, sent, received)
            if lane != COMMANDS:
                connection.expect_packed()
        except BaseException:
            connection.close()
            raise
        return connection

    async def _check_member(self, group: ClusterState, member: Address) -> bool:
        try:
            (await self._connect((group, COMMANDS), member, self._client.silence)).close()
        except OSError, RaftException:
            return False
        return True
