"""The peer network: connections between machines, as asyncio protocols see them, with faults.

Each write at one end is one delivery at the other. Raft messages may be lost, duplicated or
reordered. Everything else behaves as in TCP: it arrives in order, or the connection breaks.

When a direction is cut, frames either wait until it is mended or are lost with the connection. Each
end notices the cut on its own, and may not notice it at all. On a slow path, bytes leave piece by
piece, and the rest counts as unsent at the sender.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from tests.sim.loop import Process, World

MESSAGE = 4  # frame type of core messages
TYPE_AT = 4  # the offset of the type in a frame
KEEP_CUT = 0.3  # the share of messages that wait while their path is cut
PIECE_BYTES = 256  # the bytes that leave at a time on a slow path


@dataclass
class Way:
    """One direction between two machines."""

    is_cut: bool = False
    loss: float = 0.0
    repeat: float = 0.0
    overtake: float = 0.0
    delay: float = 0.001
    jitter: float = 0.001
    speed: float = 0.0  # bytes per second; 0: unlimited
    sent_bytes: int = 0


class Stream:
    """One end of a connection; the transport that its protocol sees."""

    def __init__(self, network: Network, process: Process, host: str, name: tuple[str, int]):
        self.network = network
        self.process = process
        self.host = host
        self.peername = name
        self.protocol: Any = None
        self.other: Stream | None = None
        self.is_closed = False
        self.is_over = self.is_breaking = False
        self.is_swallowed = False  # a proxy accepts its bytes and its close, and passes nothing on
        self.last = 0.0  # when the newest delivery arrives at the other end
        self.held: list[tuple[bytes, bool]] = []
        self.queue: deque[tuple[bytes, bool]] = deque()  # (piece, whether its write continues)
        self.queued = 0  # bytes in `queue`
        self.is_moving = False
        self.long_since = -1  # the core's tick when the queue became long; -1 while it is short

    # The asyncio transport interface

    def write(self, data: bytes) -> None:
        self.network.send(self, bytes(data))

    def writelines(self, parts: Iterable[bytes]) -> None:
        self.network.send(self, b"".join(parts))

    def get_write_buffer_size(self) -> int:
        return self.queued + sum(len(data) for data, _ in self.held)

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Do nothing, because writers are never paused here."""

    def is_closing(self) -> bool:
        return self.is_closed

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self.peername if name == "peername" else default

    def close(self) -> None:
        self.network.close(self)

    abort = close

    # Arrivals

    def deliver(self, data: bytes, is_part: bool = False) -> None:
        if self.is_closed:
            self.network.reset(self)
            return
        if is_part and self.other is not None:
            self.network.came(self.other, self)
        at = 0
        while at < len(data):
            view = self.protocol.get_buffer(-1)
            count = min(len(view), len(data) - at)
            view[:count] = data[at : at + count]
            self.protocol.buffer_updated(count)
            if self.is_closed:
                return
            at += count

    def lost(self) -> None:
        """Called when the other side has closed the connection, or it has timed out."""
        if not self.is_closed:
            self.is_closed = True
            self.over()

    def over(self) -> None:
        if not self.is_over:
            self.is_over = True
            self.network.streams.pop(self, None)
            if self.protocol is not None:
                self.protocol.connection_lost(None)


class Listener:
    """The server that create_server returns."""

    def __init__(self, network: Network, process: Process, factory: Any, address: tuple[str, int]):
        self.network = network
        self.process = process
        self.factory = factory
        self.address = address

    def close(self) -> None:
        if self.network.listeners.get(self.address) is self:
            del self.network.listeners[self.address]


class Network:
    """All machines' addresses, the paths between them, and the connections."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.random = world.random
        self.listeners: dict[tuple[str, int], Listener] = {}
        self.ways: dict[tuple[str, str], Way] = {}
        self.make_way: Callable[[], Way] = Way
        self.streams: dict[Stream, None] = {}
        self.moved: Callable[[Stream, Stream], None] = lambda sender, receiver: None
        self.came = self.moved  # like `moved`, but called when part of a write arrives
        self.counts: dict[str, int] = {}
        self.ports = 40_000
        self.unanswered = 0.2  # the share of dials to a closed port that get no refusal

    def way(self, one: str, other: str) -> Way:
        found = self.ways.get((one, other))
        if found is None:
            found = self.ways[one, other] = self.make_way()
        return found

    def count(self, what: str) -> None:
        self.counts[what] = self.counts.get(what, 0) + 1

    # Opening

    def listen(self, process: Process, factory: Any, address: tuple[str, int]) -> Listener:
        listener = Listener(self, process, factory, address)
        self.listeners[address] = listener
        return listener

    async def dial(self, process: Process, factory: Any, host: str, port: int) -> Any:
        """Connect as TCP does: refused, never answered, or made after a round trip."""
        mine = process.loop.host
        there, back = self.way(mine, host), self.way(host, mine)
        await asyncio.sleep(there.delay + back.delay + self.random.random() * there.jitter)
        listener = self.listeners.get((host, port))
        if there.is_cut or back.is_cut:
            await asyncio.sleep(30.0)  # the caller times out first
            raise OSError("no answer")
        if listener is None or listener.process.is_dead:
            if self.random.random() < self.unanswered:
                await asyncio.sleep(30.0)
            raise ConnectionRefusedError("refused")
        self.ports += 1
        near = Stream(self, process, mine, (host, port))
        far = Stream(self, listener.process, host, (mine, self.ports))
        near.other, far.other = far, near
        near.protocol = factory()
        self.streams[near] = self.streams[far] = None
        near.protocol.connection_made(near)
        far.last = near.last = self.world.now + there.delay
        far.process.at(far.last, self._accept, far, listener)
        return near, near.protocol

    def _accept(self, far: Stream, listener: Listener) -> None:
        if far.is_closed:
            return
        far.protocol = listener.factory()
        far.protocol.connection_made(far)

    # Sending

    def send(self, stream: Stream, data: bytes) -> None:
        """Send one write to the other end."""
        other = stream.other
        if other is None and stream.get_write_buffer_size():
            stream.queued += len(data)  # stuck too; if it vanished, it would count as sent
        if stream.is_closed or other is None or stream.process.is_dead or stream.is_swallowed:
            return
        if other.process.is_dead and not stream.is_breaking:
            stream.is_breaking = True
            self.break_stream(stream, self.random.uniform(0.001, 1.0))
        way = self.way(stream.host, other.host)
        way.sent_bytes += len(data)
        message = len(data) > TYPE_AT and data[TYPE_AT] == MESSAGE
        rng = self.random
        is_waiting = bool(stream.queue or stream.is_moving or (way.speed and stream.held))
        if is_waiting or (way.speed and len(data) > PIECE_BYTES):
            # The sender counts its unsent bytes, so they are never lost or duplicated.
            if way.is_cut or stream.held:
                stream.held.append((data, message))
            else:
                self._queue(stream, data)
            return
        if way.is_cut or stream.held:
            if message and rng.random() >= KEEP_CUT:
                self.count("message lost in a cut")
                return
            stream.held.append((data, message))
            return
        if message and way.loss and rng.random() < way.loss:
            self.count("message lost")
            return
        self._carry(stream, other, data, message, way)
        if message and way.repeat and rng.random() < way.repeat:
            self.count("message repeated")
            self._carry(stream, other, data, message, way)

    def _carry(self, stream: Stream, other: Stream, data: bytes, message: bool, way: Way) -> None:
        if stream.queue or stream.is_moving or (way.speed and len(data) > PIECE_BYTES):
            self._queue(stream, data)
            return
        now = stream.process.now()
        arrival = now + way.delay + self.random.random() * way.jitter
        # Nothing is reordered between or after the pieces of a long message.
        if message and way.overtake and not way.speed and self.random.random() < way.overtake:
            self.count("message overtaken")
            arrival += self.random.random() * 10 * (way.delay + way.jitter)
        elif arrival < stream.last:
            arrival = stream.last
            stream.last = arrival
        else:
            stream.last = arrival
        other.process.at(arrival, other.deliver, data)

    # Slow paths

    def _queue(self, stream: Stream, data: bytes) -> None:
        """Append a write to the unsent bytes."""
        end = len(data)
        for at in range(0, end, PIECE_BYTES):
            stream.queue.append((data[at : at + PIECE_BYTES], at + PIECE_BYTES < end))
        stream.queued += end
        if not stream.is_moving:
            self._move(stream)

    def _move(self, stream: Stream) -> None:
        """Send one piece, and schedule the next for when this one is through."""
        stream.is_moving = False
        other = stream.other
        if stream.is_closed or other is None or not stream.queue:
            return
        way = self.way(stream.host, other.host)
        if way.is_cut:
            return  # until it is mended
        self.moved(stream, other)
        piece = self._next_piece(stream, other, way)
        if not way.speed:  # the path is no longer slow
            self._flush(stream, other, way)
            return
        self.count("piece of a long message")
        stream.is_moving = True
        stream.process.after(len(piece) / way.speed, self._move, stream)

    def _next_piece(self, stream: Stream, other: Stream, way: Way) -> bytes:
        piece, is_part = stream.queue.popleft()
        stream.queued -= len(piece)
        stream.last = max(stream.last, stream.process.now() + way.delay)
        other.process.at(stream.last, other.deliver, piece, is_part)
        return piece

    def _flush(self, stream: Stream, other: Stream, way: Way) -> None:
        while stream.queue:
            self._next_piece(stream, other, way)

    # Closing and breaking

    def close(self, stream: Stream) -> None:
        """Close one end, which sees it at once. The other end first receives what is in flight."""
        if stream.is_closed:
            return
        other = stream.other
        if stream.queue and other is not None:
            way = self.way(stream.host, other.host)
            if not way.is_cut:
                self._flush(stream, other, way)
        stream.is_closed = True
        stream.process.soon(stream.over)
        self._tell_other(stream)

    def _tell_other(self, stream: Stream) -> None:
        other = stream.other
        if other is None or stream.is_swallowed:
            return
        way = self.way(stream.host, other.host)
        arrival = max(stream.last, self.world.now + way.delay)
        if way.is_cut:
            arrival += self.random.uniform(0.5, 3.0)
        other.process.at(arrival, other.lost)

    def reset(self, stream: Stream) -> None:
        """Tell the sender that its data reached an end that is gone."""
        other = stream.other
        if other is not None and not other.is_closed:
            way = self.way(stream.host, other.host)
            if not way.is_cut:
                other.process.after(way.delay, other.lost)

    def break_stream(self, stream: Stream, seconds: float) -> None:
        """Make one side's kernel give up on the connection after `seconds`."""
        stream.process.after(seconds, stream.lost)

    def swallow(self, one: str, other: str) -> None:
        """The open connections in one direction go dead without either kernel noticing."""
        self.count("connection swallowed")
        for stream in self.streams:
            if stream.host == one and stream.other is not None and stream.other.host == other:
                stream.is_swallowed = True

    def abandon(self, process: Process) -> None:
        """Keep the connections to a process open for good, as its kernel does if it is frozen."""
        for stream in self.streams:
            listener = stream.other and self.listeners.get(stream.other.peername)
            if stream.process is process and listener and listener.process is process:
                stream.other.other, stream.other = None, None

    def process_died(self, process: Process, silently: bool) -> None:
        """End a process's connections. Peers are told if its machine is up, or else time out."""
        for stream in [stream for stream in self.streams if stream.process is process]:
            del self.streams[stream]
            stream.is_closed = stream.is_over = True
            other = stream.other
            if other is None or other.is_closed:
                continue
            if silently:
                self.break_stream(other, self.random.uniform(0.01, 3.0))
            else:
                self._tell_other(stream)
        for address in [a for a, found in self.listeners.items() if found.process is process]:
            del self.listeners[address]

    def cut(self, one: str, other: str) -> None:
        """Cut one direction. Some of its connections time out, and others wait until it is
        mended."""
        self.way(one, other).is_cut = True
        for stream in self.streams:
            there = stream.other
            if there is None or {stream.host, there.host} != {one, other}:
                continue
            if self.random.random() < 0.5:
                self.break_stream(stream, self.random.uniform(0.02, 3.0))

    def mend(self, one: str, other: str) -> None:
        """End a cut, and deliver what was waiting."""
        way = self.way(one, other)
        way.is_cut = False
        for stream in list(self.streams):
            there = stream.other
            if there is not None and stream.host == one and there.host == other:
                if not stream.is_moving:
                    self._move(stream)
                if stream.held and not stream.is_moving:
                    self.moved(stream, there)
                held, stream.held = stream.held, []
                for data, message in held:
                    self._carry(stream, there, data, message, way)
