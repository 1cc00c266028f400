"""The asyncio client. Commands are pipelined over one shared connection.

Each blocking command gets its own connection, because a node replies to a connection in order.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import time
from collections import defaultdict, deque
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import TYPE_CHECKING, Any, TypeVar

from pyraft_fast._config.address import Address
from pyraft_fast._native._resp import ReplyParser
from pyraft_fast.client._base import BaseClient
from pyraft_fast.client._rules import (
    CONNECT_SECONDS,
    READ,
    UNDER_WAY_MAX,
    ClusterState,
    CommandKind,
    Operation,
)
from pyraft_fast.client._threads import snapshot_through
from pyraft_fast.client._typed import asking
from pyraft_fast.errors import ProtocolError, RaftException, TryAgain, Uncertain
from pyraft_fast.future import Future
from pyraft_fast.machines._calls import Calls
from pyraft_fast.machines._classes.machine import Machine

if TYPE_CHECKING:
    from typing_extensions import Self

M = TypeVar("M", bound=Machine)
T = TypeVar("T")


async def within(seconds: float, work: Awaitable[T], otherwise: str) -> T:
    """Await something with a time limit. Raises TimeoutError."""
    try:
        return await asyncio.wait_for(work, seconds)
    except asyncio.TimeoutError:  # a separate class before Python 3.11
        raise TimeoutError(f"{otherwise} within {seconds:.3g} s") from None


class AsyncLine(asyncio.BufferedProtocol):
    """One connection. When it closes, all pending replies fail with an OSError."""

    def __init__(self, member: Address, silence: float) -> None:
        self.member = member
        self.is_open = True
        self._silence = silence  # seconds to wait for a pending reply; 0 means forever
        self._parser = ReplyParser(text=True)
        self._waiting: deque[asyncio.Future[Any]] = deque()
        self._last_contact = 0.0  # when data last arrived, or when waiting began
        self._is_last = False  # close after the last pending reply
        self._timer: asyncio.TimerHandle | None = None
        self._out: list[bytes] = []  # written at the end of this loop iteration
        self._loop = asyncio.get_running_loop()
        self._transport: Any = None

    @classmethod
    async def open(
        cls,
        member: Address,
        silence: float,
        seconds: float,
        context: ssl.SSLContext | None = None,
    ) -> AsyncLine:
        """Connect. Raises OSError."""
        loop = asyncio.get_running_loop()
        connecting = loop.create_connection(lambda: cls(member, silence), *member, ssl=context)
        _, line = await within(seconds, connecting, "no connection")
        return line

    def ask(self, data: bytes, count: int = 1) -> list[asyncio.Future[Any]]:
        """Send commands; their answers come in order."""
        if not self.is_open:
            raise ConnectionResetError("the connection is closed")
        answers = [self._loop.create_future() for _ in range(count)]
        if not self._waiting:
            self._last_contact = self._loop.time()
            if self._timer is None and self._silence:
                self._timer = self._loop.call_later(self._silence, self._check_silence)
        self._waiting += answers
        if not self._out:
            self._loop.call_soon(self._write)
        self._out.append(data)
        return answers

    def _write(self) -> None:
        data, self._out = b"".join(self._out), []
        if self.is_open:
            self._transport.write(data)

    def _check_silence(self) -> None:
        """Close the connection if a reply is overdue."""
        self._timer = None
        if not self._waiting:
            return
        left = self._last_contact + self._silence - self._loop.time()
        if left <= 0:
            self.close(f"no answer within {self._silence:g} s")
        else:
            self._timer = self._loop.call_later(left, self._check_silence)

    def finish(self) -> None:
        """Close the connection once all pending replies have arrived."""
        self._is_last = True
        if not self._waiting:
            self.close()

    def close(self, why: str = "the connection was closed by the client") -> None:
        """Close the connection now and fail all pending replies."""
        self.is_open = False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._transport is not None:
            self._transport.abort()
        while self._waiting:
            answer = self._waiting.popleft()
            if not answer.done():
                answer.set_exception(ConnectionResetError(why))
                answer.exception()  # mark it as retrieved: the caller may be gone

    # Called by the event loop

    def connection_made(self, transport: Any) -> None:
        self._transport = transport

    def get_buffer(self, sizehint: int) -> memoryview:
        return self._parser.get_buffer()

    def buffer_updated(self, nbytes: int) -> None:
        self._last_contact = self._loop.time()
        self._parser.buffer_updated(nbytes)
        try:
            replies = self._parser.take()
        except ProtocolError as error:
            self.close(f"invalid reply: {error}")
            return
        waiting = self._waiting
        for reply in replies:
            if waiting:  # otherwise the node is explaining why it closes the connection
                answer = waiting.popleft()
                if not answer.done():
                    answer.set_result(reply)
        if self._is_last and not waiting:
            self.close()

    def connection_lost(self, error: Exception | None) -> None:
        self.close(str(error or "the node closed the connection"))


class SentCall(Future):
    """The pending reply to a machine call."""

    __slots__ = ("task",)

    task: asyncio.Task[None]

    def abandon(self) -> None:
        """Cancel the call. For a blocking command, this closes its connection."""
        self.is_abandoned = True
        with contextlib.suppress(RuntimeError):  # a closed loop runs no calls
            self.task.get_loop().call_soon_threadsafe(self.task.cancel)


class AsyncClient(BaseClient):
    """Like `Client`, for the coroutines of one event loop."""

    def _set_up(self) -> None:
        self._lines: set[AsyncLine] = set()  # every connection that may still be open
        self._shared: dict[ClusterState, AsyncLine] = {}  # by group
        self._connecting: defaultdict[ClusterState, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._places = asyncio.Semaphore(UNDER_WAY_MAX)
        self._tasks: set[asyncio.Task[None]] = set()  # machine calls in flight
        self._calls: dict[type[Machine], Calls] = {}
        self._is_closed = False

    async def command(self, name: str, *words: Any, timeout: float | None = None) -> Any:
        """Run any command and return its reply; see `Client.command`.

        A cancelled command may or may not have taken effect.
        """
        kind = self._cluster.kind_of(name)
        if kind is None:
            about = await self._run(("COMMAND", "INFO", name), READ, timeout)
            kind = self._cluster.learn(name, about)
        return await self._run((name, *words), kind, timeout)

    def __getitem__(self, machine: type[M]) -> type[M]:
        """The commands of a machine: `await client[Orders].add("a", "pen", 3)`."""
        calls = self._calls.get(machine)
        if calls is None:
            calls = self._calls[machine] = Calls(machine, asking(machine, self._send))
        return calls  # type: ignore[return-value]

    @contextlib.asynccontextmanager
    async def snapshot(self, machine: type[M], *others: type[Machine]) -> AsyncIterator[M]:
        """Like `Client.snapshot`, for `async with`. A thread loads the copy."""
        with await asyncio.to_thread(snapshot_through, self, machine, others) as copy:
            yield copy

    def _send(self, words: list[Any], kind: CommandKind) -> Future:
        answer = SentCall(words)

        async def run() -> None:
            try:
                if answer.is_abandoned and kind.waits:
                    raise TryAgain("the call was cancelled before it was sent")
                answer.set(await self._run(words, kind, None))
            except Exception as error:
                answer.set(error)
            except BaseException:
                answer.set(Uncertain("the client was closed before the answer came"))
                raise

        task = answer.task = asyncio.get_running_loop().create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return answer

    async def close(self) -> None:
        """End all sessions and connections. Writes in flight may still take effect."""
        with contextlib.suppress(OSError, RaftException):  # sessions also expire on their own
            for group, farewell in [] if self._is_closed else self._cluster.farewells():
                line = self._ready(group) or await self._line(group, CONNECT_SECONDS)
                await within(CONNECT_SECONDS, line.ask(farewell)[0], "no answer")
        self._is_closed = True
        for line in self._lines:
            line.close()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await asyncio.sleep(0)  # let the sockets close: the loop may stop right after this

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    # One command

    async def _run(self, words: Any, kind: CommandKind, timeout: float | None) -> Any:
        seconds = self.timeout if timeout is None else timeout
        if kind.waits:
            return await self._repeat(self._wait, words, kind, seconds)
        async with self._places:
            return await self._repeat(self._try, words, kind, seconds)

    async def _repeat(
        self,
        attempt: Callable[[Operation], Awaitable[float | None]],
        words: Any,
        kind: CommandKind,
        seconds: float,
    ) -> Any:
        """Send a command until it gets a final reply."""
        operation = Operation(self._cluster, words, kind, time.monotonic(), seconds)
        try:
            while not self._is_closed:
                pause = await attempt(operation)
                if pause is None:
                    return operation.answer
                await asyncio.sleep(pause)
            raise operation.closed()
        finally:
            operation.end()

    async def _try(self, operation: Operation) -> float | None:
        """Make one attempt. Returns None when done, or the seconds to wait before the next."""
        group = operation.route()
        member = group.current
        try:
            line = self._ready(group) or await self._line(group, operation.left(time.monotonic()))
        except (OSError, RaftException) as error:
            return operation.refused(error, member, time.monotonic())
        try:
            answer = line.ask(operation.frame(time.monotonic()))[0]
            left = operation.left(time.monotonic())
            if left < self.silence and not (await asyncio.wait([answer], timeout=left))[0]:
                answer.cancel()
                raise TimeoutError("the command timed out")
            reply = await answer
        except OSError as error:
            return operation.lost(error, line.member, time.monotonic())
        return operation.took(reply, line.member, time.monotonic())

    async def _wait(self, operation: Operation) -> float | None:
        """Like `_try` for a blocking command, with health checks while the node is silent."""
        group = operation.route()
        member = group.current
        try:
            left = operation.left(time.monotonic())
            line = await within(left, self._connect(group, member, 0), "no connection")
        except (OSError, RaftException) as error:
            return operation.refused(error, member, time.monotonic())
        try:
            answer = line.ask(operation.frame(time.monotonic()))[0]
            while not (await asyncio.wait([answer], timeout=self.silence))[0]:
                if not await self._is_well(group, member):
                    raise TimeoutError(f"no answer within {self.silence:g} s")
                operation.goes_on(time.monotonic())
            reply = answer.result()
        except OSError as error:
            return operation.lost(error, member, time.monotonic())
        finally:
            line.close()
        return operation.took(reply, member, time.monotonic())

    # Connections

    def _ready(self, group: ClusterState) -> AsyncLine | None:
        """The shared connection, if it is open and goes to the current member."""
        line = self._shared.get(group)
        is_ready = line is not None and line.is_open and line.member == group.current
        return line if is_ready else None

    async def _line(self, group: ClusterState, seconds: float) -> AsyncLine:
        """Open the shared connection. One caller connects while the others wait."""
        return await within(seconds, self._share(group), "no connection")

    async def _share(self, group: ClusterState) -> AsyncLine:
        async with self._connecting[group]:
            line = self._ready(group)
            if line is None:
                if group in self._shared:
                    self._shared[group].finish()
                line = await self._connect(group, group.current, self.silence)
                self._shared[group] = line
        return line

    async def _connect(self, group: ClusterState, member: Address, silence: float) -> AsyncLine:
        line = await AsyncLine.open(member, silence, CONNECT_SECONDS, self._cluster.context)
        self._lines = {line for line in self._lines if line.is_open} | {line}
        try:
            if self._is_closed:
                raise ConnectionResetError("this client is closed")
            greeting, count = group.greeting
            sent = time.monotonic()
            answers = line.ask(greeting, count)
            await within(self.silence, answers[-1], "no answer")  # they arrive in order
            replies = [answer.result() for answer in answers]
            group.greeted(replies, sent, time.monotonic())
        except BaseException:
            line.close()
            raise
        return line

    async def _is_well(self, group: ClusterState, member: Address) -> bool:
        """Whether a silent node still serves new connections."""
        try:
            (await self._connect(group, member, self.silence)).close()
        except (OSError, RaftException):
            return False
        return True
