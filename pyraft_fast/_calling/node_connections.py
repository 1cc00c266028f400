"""A worker's connections to the process that runs the node, over a Unix socket.

Passing each call and answer through an I/O thread would cost two thread switches. So wherever
possible, the caller writes to a socket itself, and reads the answer from it:

    caller                                     connection                reader
    a coroutine                                one for each event loop   that loop
    a thread that waits for its answer now     one from a pool           that thread
    any other, or a thread's blocking command  a shared one              the relay loop

The *relay loop* is the event loop that `_server.shared_node` runs in a background thread of each
worker.

A blocking command may wait for hours. In the pool, it would hold a connection all that time, and
its thread would wake every POLL_SECONDS.

Any thread may read any connection. So a call is answered even if its event loop has ended or is
blocked: by a thread that waits for it, or else by a periodic sweep in the relay loop.

`ProgramSender` passes each attempt to `NodeConnections.send`, and `process_frames` describes the
messages. While an attempt is in flight, its connection is the call's `transport` (see `pending`).
"""

import asyncio
import contextlib
import select
import socket
import threading
import time
from collections import deque
from collections.abc import Callable
from itertools import count
from math import inf
from typing import Any, Final
from weakref import WeakValueDictionary, finalize

from pyraft_fast._calling.answers import decode_resp
from pyraft_fast._calling.failures import OURS, failure_of
from pyraft_fast._calling.pending import GATHERED_MAX, PendingCall
from pyraft_fast._calling.process_frames import (
    ERROR,
    INTEREST,
    LEAVING,
    OBJECTS,
    PLAIN,
    FrameReader,
    command_message,
    frame_of,
)
from pyraft_fast._ipc.loop import soon
from pyraft_fast._runtime.asyncio_internals import loop_or_none
from pyraft_fast._runtime.platform import NO_SIGPIPE
from pyraft_fast.errors import CommandError, RaftException, ReplyError, TryAgain, Uncertain
from pyraft_fast.protocol import _objects as objects
from pyraft_fast.protocol._plain import pack_plain

READ_BYTES: Final = 64 * 1024
# Once a worker has this many connections of any kind, the pool stops growing. A thread that finds
# the pool empty then uses the shared connection.
POOLED_MAX: Final = 64
# How often a waiting thread checks whether another one has read its answer.
POLL_SECONDS: Final = 0.05
SWEEP_SECONDS: Final = 0.2

# The arguments of `command_message`, without the number.
type Message = tuple[int, list[Any], bytes, str | int | None]


class NodeConnection:
    """One connection, whose socket does not block. Safe for any thread, and for signal handlers.

    If it has a `loop`, that loop reads it. Otherwise it serves one call at a time, and returns to
    `pool` after each. Its locks are only tried, never waited for: a signal handler that makes a
    call would deadlock if it had interrupted the lock's holder.
    """

    def __init__(
        self,
        connection: socket.socket,
        loop: asyncio.AbstractEventLoop | None,
        pool: list[NodeConnection] | None = None,
    ) -> None:
        self.loop = loop
        self.fd = connection.fileno()
        self.is_open = True
        self.is_shared = False  # the relay loop reads it
        self.was_read = True  # since the last sweep
        self.calls: dict[int, PendingCall] = {}  # those in flight, by the number of their attempt
        self._socket = connection

        # Other threads may still be polling the descriptor after `close`, and must not find another
        # file under its number. So it stays open until this object is collected. `__del__` would
        # not do: in a reference cycle, the socket's own finalizer could run first, and warn.
        finalize(self, connection.close).atexit = False
        self._pool = pool
        self._reader = FrameReader()
        self._numbers = count()
        self._messages: deque[bytes] = deque()  # encoded, and waiting for the next frame
        self._unsent = memoryview(b"")  # the rest of a partly written frame
        self._is_flush_due = False
        self._writing = threading.Lock()
        self._reading = threading.Lock()
        if loop is not None:
            self._in_loop(loop.add_reader, self.fd, self._on_readable)

    def _in_loop(self, function: Callable[..., object], *arguments: object) -> None:
        """Call a function in the thread of `loop`: at once if we are in it, and otherwise soon."""
        if self.loop is loop_or_none():
            function(*arguments)
        elif self.loop is not None:
            soon(self.loop, function, *arguments)

    # Sending

    def send(self, call: PendingCall, message: Message, may_gather: bool) -> None:
        """Number an attempt, and send it.

        Only the thread of `loop` may set `may_gather`. If other calls are in flight, the message
        may then wait until the loop's next iteration, to share a frame with later ones.
        """
        kind, envelope, words, option = message
        number = call.number = next(self._numbers)
        packed = command_message(kind, number, envelope, words, option)

        may_wait = may_gather and bool(self.calls)
        call.transport = self
        self.calls[number] = call
        self._messages.append(packed)

        # The node assumes that a new attempt has a waiting caller, so tell it if this one has none.
        if call.is_paused or call.is_abandoned:
            self.interest_changed(call)

        # Another thread may have closed the connection before we added the call. Closing it again
        # fails this call too.
        if not self.is_open:
            self.close()
        elif not may_wait or self.loop is None or len(self._messages) >= GATHERED_MAX:
            self.flush()
        elif not self._is_flush_due:
            self._is_flush_due = True
            self.loop.call_soon(self.flush)

    def interest_changed(self, call: PendingCall) -> None:
        """Tell the node whether a blocking command's caller still waits for its answer."""
        self._messages.append(
            pack_plain([INTEREST, call.number, call.is_paused, call.is_abandoned])
        )
        self.flush()

    def flush(self) -> None:
        """Write as much as the socket takes. If another thread is writing, that one does it."""
        self._is_flush_due = False

        # We test again after releasing the lock. A thread that has added a message meanwhile could
        # not get the lock, and relies on us to send it.
        while (self._messages or self._unsent) and self._writing.acquire(False):
            try:
                self._write()
            except BlockingIOError:
                # A pooled connection has no loop, so `wait_for` or the sweep writes the rest.
                if self.loop is not None:
                    self._in_loop(self.loop.add_writer, self.fd, self._on_writable)
                return
            except OSError:
                # Leave the closing to the reader, which first takes the answers that did arrive.
                self._unsent = memoryview(b"")
            finally:
                self._writing.release()

    def _write(self) -> None:
        if not self._unsent:
            messages = self._messages
            self._unsent = memoryview(frame_of([messages.popleft() for _ in range(len(messages))]))
        self._unsent = self._unsent[self._socket.send(self._unsent, NO_SIGPIPE) :]

    def _on_writable(self) -> None:
        asyncio.get_running_loop().remove_writer(self.fd)
        self.flush()

    # Receiving

    def _on_readable(self) -> None:
        self.receive()
        if not self.is_open:
            asyncio.get_running_loop().remove_reader(self.fd)

    def receive(self) -> None:
        if not self._reading.acquire(False):
            return
        try:
            self.was_read = True
            messages = self._read()
        except BaseException:
            # If a signal handler has raised after `recv`, part of the stream is lost.
            self.close()
            raise
        finally:
            self._reading.release()

        if messages is None:
            self.close()
            return

        for kind, number, data in messages:
            call = self.calls.pop(number, None)
            if call is None:  # `close` has already failed it
                continue
            if self._pool is not None:
                self._pool.append(self)
            if kind == PLAIN:  # a machine's answer, which was decoded with its frame
                call.finish(data)
            else:
                _answer(call, kind, data)

    def _read(self) -> list[Any] | None:
        """The messages that have arrived, or None at the end of the connection."""
        messages: list[Any] = []
        while True:
            try:
                data = self._socket.recv(READ_BYTES)
            except BlockingIOError:
                return messages
            except OSError:
                data = b""
            if not data:
                # The next read will find the end again, if there are messages to deliver first.
                return messages or None
            messages += self._reader.feed(data)

            # Read on only in the middle of a large frame, so that no answer is held back.
            if len(data) < READ_BYTES or messages:
                return messages

    def wait_for(self, call: PendingCall, timeout: float | None) -> float | None:
        """Do the connection's I/O in this thread until the attempt ends, and return the time left.

        The shared connection is left to the relay loop.
        """
        if self.is_shared:
            return timeout

        until = inf if timeout is None else time.monotonic() + timeout
        poller = select.poll()  # gevent's, if it has patched this module
        try:
            while call.transport is self and not call.done():
                self.flush()
                poller.register(self.fd, select.POLLIN | (select.POLLOUT if self._unsent else 0))
                left = until - time.monotonic()
                self.was_read = True  # the sweep need not help
                if poller.poll(1000 * min(max(left, 0.0), POLL_SECONDS)):
                    self.receive()
                if left <= 0:
                    break
        except BaseException:  # from a signal handler
            call._give_up()  # pauses the call, since its caller no longer waits
            raise
        return None if timeout is None else until - time.monotonic()

    def close(self) -> None:
        """End the connection. Its calls in flight may or may not have run."""
        self.is_open = False
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)  # this wakes its readers
        while True:
            try:
                _, call = self.calls.popitem()
            except KeyError:
                return
            error = Uncertain("the process with the node ended before it answered")
            call.failed(error, is_lost=True, has_no_node=True)


def _answer(call: PendingCall, kind: int, data: Any) -> None:
    """Decode a message of any type but PLAIN, and pass it to its call.

    ERROR has an error's text, from which `failure_of` rebuilds the exception. LEAVING is an error
    from a process that is giving up the node. OBJECTS has an answer with its Python types, and RESP
    one that could only be encoded as a Redis reply.
    """
    if kind in (ERROR, LEAVING):
        module = call.operation.kind.module
        error = failure_of(ReplyError(data), OURS, module, is_own_program=True)
        call.failed(error, has_no_node=kind == LEAVING)
        return
    try:
        value = objects.unpack(data) if kind == OBJECTS else decode_resp(data)
    except RaftException as unreadable:
        value = CommandError(f"the command ran, but its answer is lost: {unreadable}")
    call.finish(value)


class NodeConnections:
    """All connections of a worker. Create it in the relay loop; then any thread may use it."""

    def __init__(self, connect: Callable[[], socket.socket]) -> None:
        # The relay keeps this up to date, and `ProgramSender` sends nothing unless it is None.
        self.why_not_ready: str | None = "it is starting"

        # True once a call has failed because the node was not ready. During a web server's reload,
        # a new worker then asks the old one to give up the node without further delay.
        self.has_missed_node = False
        self._connect = connect
        self._loop = asyncio.get_running_loop()
        self._thread = threading.get_ident()
        # A connection is kept alive by its loop, its calls or the pool. If we held it too, a loop
        # that the program drops without closing it could never be freed. The keys are `id()`s.
        self._connections: WeakValueDictionary[int, NodeConnection] = WeakValueDictionary()
        self._by_loop: WeakValueDictionary[int, NodeConnection] = WeakValueDictionary()
        self._pool: list[NodeConnection] = []
        self._loop.call_later(SWEEP_SECONDS, self._sweep)

    def mark_ready(self) -> None:
        self.why_not_ready = None

    def mark_not_ready(self, message: str) -> None:
        """Callers are told the cause, without the advice that follows the semicolon."""
        self.why_not_ready = message.partition(";")[0]

    def send(self, call: PendingCall, message: Message, blocks: bool) -> None:
        """Make an attempt. With `blocks`, this thread is about to wait for the answer."""
        loop = loop_or_none()
        try:
            # These are the cases in the module's table: the pool, the shared connection, and that
            # of the caller's loop. With `blocks`, the caller's loop is about to stand still, so we
            # never choose its connection.
            if blocks and not call.operation.kind.waits and self._has_room():
                self._pooled().send(call, message, False)
            elif loop is None or blocks or loop is self._loop:
                # The relay loop delivers this answer. With this mark, a wait in that loop's own
                # thread raises an error instead of hanging.
                call.resolver_thread_id = self._thread
                self._connection_of(self._loop).send(call, message, False)
            else:
                self._connection_of(loop).send(call, message, True)
        except OSError as error:
            call.failed(self.no_node(error.strerror), has_no_node=True)

    def no_node(self, why: str | None = None) -> TryAgain:
        """Record that a call has found the node not ready, and return the error for it."""
        self.has_missed_node = True
        return TryAgain(f"this server's node is not ready ({self.why_not_ready or why})")

    def _has_room(self) -> bool:
        return bool(self._pool) or len(self._connections) < POOLED_MAX

    def _pooled(self) -> NodeConnection:
        """Take an open connection from the pool, or make a new one. Raises OSError."""
        with contextlib.suppress(IndexError):
            while True:
                connection = self._pool.pop()
                if connection.is_open:
                    return connection
        connection = NodeConnection(self._connect(), None, self._pool)
        self._connections[id(connection)] = connection
        return connection

    def _connection_of(self, loop: asyncio.AbstractEventLoop) -> NodeConnection:
        connection = self._by_loop.get(id(loop))
        if connection is None or not connection.is_open:
            connection = self._by_loop[id(loop)] = NodeConnection(self._connect(), loop)
            connection.is_shared = loop is self._loop
            self._connections[id(connection)] = connection
        return connection

    def _all(self) -> list[NodeConnection]:
        """List the connections, in a way that is safe while other threads add some."""
        connections = [reference() for reference in self._connections.valuerefs()]
        return [connection for connection in connections if connection is not None]

    def _sweep(self) -> None:
        """Serve the connections that nobody has read lately, and drop those of closed loops."""
        self._loop.call_later(SWEEP_SECONDS, self._sweep)
        for connection in self._all():
            if connection.calls and not connection.was_read:
                connection.flush()
                connection.receive()
            connection.was_read = False
            if not connection.calls and connection.loop is not None and connection.loop.is_closed():
                connection.close()
            if not connection.is_open:
                del self._connections[id(connection)]

    def descriptors(self) -> list[int]:
        """Return the sockets' descriptors, which a forked child must release."""
        return [connection.fd for connection in self._all()]

    def read_all(self) -> None:
        """Flush and read every connection once, in case its usual reader is blocked."""
        for connection in self._all():
            connection.flush()
            connection.receive()

    def close(self) -> None:
        """End all connections, after reading their last answers."""
        self.read_all()
        for connection in self._all():
            connection.close()
