"""A connection to a node's client port, for an event loop. Commands are pipelined over it.

The async client uses it, and so does a node that calls another Raft group. Replies carry no ids,
but come in the order of the commands, so each goes to the oldest `Receiver` in a queue.

A hung node may keep its socket open. So the connection closes itself if it expects a reply and no
bytes arrive for `silence` seconds. Retrying is up to the caller.
"""

import asyncio
import ssl
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Any, Protocol

from pyraft_fast._calling.pending import GATHERED_MAX
from pyraft_fast._config.address import Address
from pyraft_fast._native._resp import ReplyParser
from pyraft_fast.errors import ProtocolError


class Receiver(Protocol):
    """Gets the reply to one command, as a future of asyncio does."""

    def done(self) -> bool: ...
    def set_result(self, reply: Any, /) -> None: ...
    def set_exception(self, error: OSError, /) -> None: ...
    def exception(self) -> object: ...


async def within[T](seconds: float, work: Awaitable[T], otherwise: str) -> T:
    """Await `work`, or raise a TimeoutError whose message begins with `otherwise`."""
    try:
        return await asyncio.wait_for(work, seconds)
    except TimeoutError:
        raise TimeoutError(f"{otherwise} within {seconds:.3g} s") from None


class AsyncConnection(asyncio.BufferedProtocol):
    """One connection. When it closes, all pending replies fail with an OSError."""

    def __init__(self, member: Address, silence: float) -> None:
        self.member = member
        self.cluster: object = None  # the cluster that the client's handshake has identified
        self.is_open = True
        self._silence = silence  # seconds to wait for a pending reply; 0 means forever
        self._silence_allowed_until = 0.0  # silence is no failure before this time
        self._check_seconds = silence  # between two checks for silence
        self._on_silence: Callable[[AsyncConnection], None] | None = None
        self._parser = ReplyParser(text=True)
        self._waiting: deque[Receiver] = deque()
        self._last_contact = 0.0  # when data last arrived, or when waiting began
        self._is_draining = False  # close after the last pending reply
        self._timer: asyncio.TimerHandle | None = None
        self._out: list[bytes] = []  # written at the end of this loop iteration at the latest
        self._was_lone = False  # the last command was the only one in flight
        self._loop = asyncio.get_running_loop()
        self._transport: Any = None

    @classmethod
    async def open(
        cls,
        member: Address,
        silence: float,
        seconds: float,
        context: ssl.SSLContext | None = None,
    ) -> AsyncConnection:
        """Connect within `seconds`, over TLS if there is a `context`. Raises OSError."""
        loop = asyncio.get_running_loop()
        connecting = (
            loop.create_unix_connection(lambda: cls(member, silence), member.host)
            if member.is_unix
            else loop.create_connection(lambda: cls(member, silence), *member, ssl=context)
        )
        _, line = await within(seconds, connecting, "no connection")
        return line

    @property
    def tls(self) -> ssl.SSLObject | None:
        """The connection's TLS session, if it has one."""
        found: ssl.SSLObject | None = self._transport.get_extra_info("ssl_object")
        return found

    def expect_packed(self) -> None:
        """Stop decoding replies as text, because those of `packed_calls` are msgpack.

        Call this only while no reply is pending, since it discards the bytes that are not yet
        parsed.
        """
        self._parser = ReplyParser(text=False)

    def ask(self, data: bytes, count: int = 1) -> list[asyncio.Future[Any]]:
        """Send the `count` commands in `data`, and return a future for each. Raises OSError."""
        answers = [self._loop.create_future() for _ in range(count)]
        self.send(data, *answers)
        return answers

    def send(self, data: bytes, *answers: Receiver) -> None:
        """Send `data`, which holds one encoded command for each receiver. Raises OSError."""
        if not self.is_open:
            raise ConnectionResetError("the connection is closed")

        # An idle connection is silent for a good reason, so count only from now.
        is_idle = not self._waiting
        self._waiting += answers
        if is_idle:
            self._last_contact = self._silence_allowed_until = self._loop.time()
            if self._timer is None and self._silence:
                self._timer = self._loop.call_later(self._check_seconds, self._check_silence)
            # A caller that makes one call at a time has nothing to gather.
            if self._was_lone:
                self._transport.write(data)
                return
        else:
            self._was_lone = False

        # Gather commands to save system calls, but send a long burst in parts, so that the node can
        # begin while the program is still making calls.
        if not self._out:
            self._loop.call_soon(self._write)
        self._out.append(data)
        if len(self._out) >= GATHERED_MAX:
            self._write()

    def allow_silence(self, seconds: float) -> None:
        """Wait at least this long for the replies that are pending now."""
        self._silence_allowed_until = max(self._silence_allowed_until, self._loop.time() + seconds)

    def report_silence(self, seconds: float, callback: Callable[[AsyncConnection], None]) -> None:
        """Call `callback(self)` about every `seconds` while a pending reply fails to arrive.

        Call this only while no reply is pending.
        """
        self._check_seconds = min(seconds, self._silence)
        self._on_silence = callback
        self._cancel_timer()

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _write(self) -> None:
        if self._out:
            self._was_lone = len(self._waiting) == 1
        data, self._out = b"".join(self._out), []
        if data and self.is_open:
            self._transport.write(data)

    def _check_silence(self) -> None:
        """Close the connection if a reply is overdue."""
        self._timer = None
        if not self._waiting:
            return
        deadline = max(self._last_contact + self._silence, self._silence_allowed_until)
        now = self._loop.time()
        if now >= deadline:
            self.close(f"no answer within {self._silence:g} s", TimeoutError)
            return

        # Look again after `silence` at the latest. If the slow reply has come by then, later
        # commands must not inherit the extra time from `allow_silence`.
        seconds = min(deadline - now, self._check_seconds)
        self._timer = self._loop.call_later(seconds, self._check_silence)
        if self._on_silence is not None and now - self._last_contact >= self._check_seconds:
            self._on_silence(self)

    def finish(self) -> None:
        self._is_draining = True
        if not self._waiting:
            self.close()

    def close(
        self,
        why: str = "the connection was closed by the client",
        error: type[OSError] = ConnectionResetError,
    ) -> None:
        """Close the connection now and fail all pending replies."""
        self.is_open = False
        self._cancel_timer()
        if self._transport is not None:
            self._transport.abort()
        while self._waiting:
            answer = self._waiting.popleft()
            if not answer.done():
                answer.set_exception(error(why))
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
                if not answer.done():  # a cancelled receiver still uses up its reply
                    answer.set_result(reply)
        if self._is_draining and not waiting:
            self.close()

    def connection_lost(self, error: Exception | None) -> None:
        self.close(str(error or "the node closed the connection"))
