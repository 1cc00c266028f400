"""Partitions between real nodes without root, using a proxy in front of every peer port.

Each node listens on 127.0.0.1 but advertises an address of its own in 127.0.0.0/8, with flags like
`-a 127.0.0.12:PORT --bind 127.0.0.1`. The proxy accepts its peer connections there and forwards
them. The greeting on a connection identifies the caller, so each route (a `DialMode`: one direction
between two nodes) can be controlled separately. Clients bypass the proxy, as if they ran next to
their node.

A CUT route drops traffic as a real partition does: open connections go silent, new ones hang, and
one side does not see the other close. A HELD route buffers traffic to deliver it late. `heal` opens
all routes, delivers the buffered traffic, and resets the connections that lost data. Requests from
nodes that have no link yet do not identify the caller. They are cut off from a node once all other
nodes are.
"""

import asyncio
import enum
import itertools
import socket
import struct
import threading
from collections.abc import Callable, Coroutine, Iterable, Sequence
from typing import Any, Final, cast

from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.identity import read_hello
from pyraft_fast._native._wire import FrameReader
from pyraft_fast.errors import ProtocolError
from tests.e2e.cluster import LOOPBACK, Node

FIRST_HOST: Final = 11  # in 127.0.0.0/24
STRANGER: Final = ""  # a caller that has not identified itself
HELD_BYTES_MAX: Final = 64 << 20
ANSWER_SECONDS: Final = 10.0
RESET_AT_CLOSE: Final = struct.pack("ii", 1, 0)
Way = tuple[str, str]  # a route: (sender, receiver)


class Fate(enum.Enum):
    """The treatment of bytes on a route."""

    OPEN = "open"
    CUT = "cut"
    HELD = "held"


def both(ones: Iterable[str], others: Iterable[str]) -> list[Way]:
    """All routes between two groups, in both directions."""
    pairs = list(itertools.product(ones, others))
    return [*pairs, *((b, a) for a, b in pairs)]


class Network:
    """The proxies of one cluster, in their own thread. Call `serve` before a node starts."""

    def __init__(self) -> None:
        self._fates: dict[Way, Fate] = {}
        self._names: list[str] = []
        self._wires: set[_Wire] = set()
        self._servers: dict[str, asyncio.Server] = {}
        self._open_sides = 0
        self.swallowed_bytes = 0
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._run, name="network", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        self._loop.run_forever()
        self._loop.close()

    def _do[T](self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(ANSWER_SECONDS)

    def serve(self, node: Node) -> None:
        """Put a proxy in front of the peer port of `node`, and make the node advertise it.

        The node's id must be a number.
        """
        node.host = f"127.0.0.{FIRST_HOST + int(node.nid)}"
        self._do(self._serve(node.nid, node.host, node.port + 1))

    async def _serve(self, nid: str, host: str, port: int) -> None:
        def take() -> _Side:
            return _Wire(self, nid, port).callers

        self._servers[nid] = await self._loop.create_server(take, host, port)
        self._names.append(nid)

    def leave(self, nid: str) -> None:
        """Remove a node's proxy."""
        self._do(self._leave(nid))

    async def _leave(self, nid: str) -> None:
        self._names.remove(nid)
        self._servers.pop(nid).close()
        for wire in [wire for wire in self._wires if wire.target == nid]:
            wire.end(reset=True)

    def cut(self, ways: Iterable[Way]) -> None:
        """Drop all traffic on these routes, and open all other routes."""
        self._set(dict.fromkeys(ways, Fate.CUT))

    def hold(self, ways: Iterable[Way]) -> None:
        """Buffer all traffic on these routes, and open all other routes."""
        self._set(dict.fromkeys(ways, Fate.HELD))

    def heal(self) -> None:
        """Open all routes."""
        self._set({})

    def _set(self, fates: dict[Way, Fate]) -> None:
        async def change() -> None:
            self._fates = fates
            for wire in list(self._wires):
                wire.changed()

        self._do(change())

    def fate(self, way: Way) -> Fate:
        """What currently happens to bytes on `way`."""
        if STRANGER not in way:
            return self._fates.get(way, Fate.OPEN)
        known = way[1] if way[0] == STRANGER else way[0]
        fates = {
            self._fates.get((nid, known) if way[0] == STRANGER else (known, nid), Fate.OPEN)
            for nid in self._names
            if nid != known
        }
        return fates.pop() if len(fates) == 1 else Fate.OPEN

    def close(self) -> None:
        """Close all connections and stop the thread."""

        async def end() -> None:
            for server in self._servers.values():
                server.close()
            dials = asyncio.all_tasks() - {cast(Any, asyncio.current_task())}
            await asyncio.gather(*dials, return_exceptions=True)
            for wire in list(self._wires):
                wire.end(reset=True)
            while self._open_sides:  # an aborted transport closes in a later turn
                await asyncio.sleep(0)

        self._do(end())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(ANSWER_SECONDS)

    # Called by the wires

    def opened(self, wire: _Wire) -> None:
        """Register a wire whose caller has connected."""
        self._wires.add(wire)

    def closed(self, wire: _Wire) -> None:
        """Forget a wire that has closed."""
        self._wires.discard(wire)

    def count(self, sides: int) -> None:
        """Add to the number of open sides. `sides` is negative when they close."""
        self._open_sides += sides

    def dial(self, wire: _Wire, port: int) -> None:
        """Connect the other half of a wire to the node itself."""
        self._loop.create_task(self._dial(wire, port))

    async def _dial(self, wire: _Wire, port: int) -> None:
        try:
            await self._loop.create_connection(lambda: wire.targets, LOOPBACK, port)
        except OSError:
            wire.end(reset=True)


class _Wire:
    """One peer connection, with a side for the caller and a side for the target."""

    def __init__(self, network: Network, target: str, port: int) -> None:
        self.network = network
        self.target = target
        self.caller: str | None = None  # None until the first frame has arrived
        self._port = port
        self._over = False
        self.callers = _Side(self)
        self.targets = _Side(self)

    def way(self, side: _Side) -> Way:
        """The route taken by the bytes that `side` sends."""
        caller = self.caller or STRANGER
        return (caller, self.target) if side is self.callers else (self.target, caller)

    def other(self, side: _Side) -> _Side:
        """The side that is not `side`."""
        return self.targets if side is self.callers else self.callers

    def up(self, side: _Side) -> None:
        """Handle a side that has connected. If it is the caller, dial the target."""
        if side is self.callers:
            self.network.opened(self)
            self.network.dial(self, self._port)
        if self._over:
            self.end(reset=True)
        self.changed()

    def received(self, side: _Side) -> None:
        """Forward what `side` sent, if its route allows."""
        if self.caller is None:
            if side is not self.callers:
                return
            self.caller = _caller_in(side.sent)
            if self.caller is None:
                return
        fate = self.network.fate(self.way(side))
        to = self.other(side)
        if fate is Fate.HELD and len(side.sent) < HELD_BYTES_MAX:
            return
        if fate is Fate.OPEN and not side.spoiled:
            if to.transport is not None and side.sent:
                to.transport.write(bytes(side.sent))
                side.sent.clear()
            return
        side.spoiled = side.spoiled or bool(side.sent)
        self.network.swallowed_bytes += len(side.sent)
        side.sent.clear()

    def changed(self) -> None:
        """Update the wire after a route has changed, or a side has connected or closed."""
        sides = (self.callers, self.targets)
        for side in sides:
            self.received(side)
        for side in sides:
            fate = self.network.fate(self.way(side))
            if side.spoiled and fate is not Fate.CUT:
                self.end(reset=True)
            if side.ended and (fate is Fate.OPEN or self.other(side).ended):
                self.end(reset=False)

    def end(self, reset: bool) -> None:
        """Close both sides, either after flushing pending data or with a reset."""
        self._over = True
        for side in (self.callers, self.targets):
            if side.transport is None:
                continue
            if reset:
                sock = side.transport.get_extra_info("socket")
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET_AT_CLOSE)
                side.transport.abort()
            else:
                side.transport.close()
        self.network.closed(self)


class _Side(asyncio.Protocol):
    """One end of a wire. `sent` holds the bytes from it that have not been forwarded yet."""

    def __init__(self, wire: _Wire) -> None:
        self._wire = wire
        self.transport: asyncio.Transport | None = None
        self.sent = bytearray()
        self.ended = False
        self.spoiled = False  # some of its bytes were dropped, so the rest is useless

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast(asyncio.Transport, transport)
        self._wire.network.count(1)
        self._wire.up(self)

    def data_received(self, data: bytes) -> None:
        self.sent += data
        self._wire.received(self)

    def connection_lost(self, error: Exception | None) -> None:
        self.transport = None
        self.ended = True
        self._wire.network.count(-1)
        self._wire.changed()

    def pause_writing(self) -> None:
        self._read(lambda transport: transport.pause_reading())

    def resume_writing(self) -> None:
        self._read(lambda transport: transport.resume_reading())

    def _read(self, act: Callable[[asyncio.Transport], None]) -> None:
        """Apply backpressure: pause or resume reading from the other side."""
        other = self._wire.other(self).transport
        if other is not None and not other.is_closing():
            act(other)


def _caller_in(data: bytes | bytearray) -> str | None:
    """The caller named in a connection's first frame, or None if that frame is incomplete."""
    reader = FrameReader()
    reader.feed(bytes(data))
    try:
        frame = next(reader.frames(), None)
        if frame is None:
            return None
        return read_hello(frame.header).caller.nid if frame.type == FrameType.HELLO else STRANGER
    except ProtocolError:
        return STRANGER


def isolate(nid: str, names: Sequence[str]) -> list[Way]:
    """All routes to and from one node."""
    return both([nid], [name for name in names if name != nid])
