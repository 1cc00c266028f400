"""Client connections: RESP over a delayed wire into the product's own `Connection`.

The clients in `clients` pass their commands straight to the service. Blocking, subscribing and
watching need a connection, so those clients use a `Line`. Each client is a coroutine that sends and
awaits. Replies to a client that has left are kept too, because the checks must know what the node
handed out.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from random import Random
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._native._resp import ReplyParser, encode_command
from pyraft_fast._server.clients.features.waiters import Waiter
from pyraft_fast.errors import ReplyError
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

WIRE_SECONDS: Final = 0.0005  # the longest time in transit
SILENCE_SECONDS: Final = 1.0  # the longest time until clients notice that a machine is lost
SURELY_NOT: Final = ("TRYAGAIN", "CLUSTERDOWN", "LOADING", "EXECABORT", "OOM")
ERRORS: Final = (
    *SURELY_NOT,
    "UNCERTAIN",
    "NOGROUP",
    "BUSYGROUP",
    "OVERDRAWN",
    "FORGOTTEN",
    "TOOLATE",
    "DUPLICATE",
    "ERR shelf.boxes",  # a repair is refused
    "ERR the cluster's upgrade is not finished",  # a repair, or `Config.forget_removed`
    "ERR office.claim cannot index",
    "WRONGPASS",
    "NOPERM",
    "ERR office.misbehave",  # has crashed or hung
    "ERR office.stumble crashed",
    "ERR handler 'office.misbehave'",
    "ERR (no text)",
    "ERR 'seats.add' of version",  # the caller is too old
    "ERR the script was ended",
    "ERR the script was not run",
    "ERR CONFIG SET failed (possibly related to argument 'raft-script-steps')",
    "ERR ACL failure in script",
)


class Lost:
    """Stands in for a reply that never came because the connection ended."""


LOST: Final = Lost()


def is_refused(answer: Any) -> bool:
    """Return whether a reply says that the command definitely did not happen."""
    return isinstance(answer, ReplyError) and str(answer).startswith(SURELY_NOT)


def is_doubtful(answer: Any) -> bool:
    """Return whether a reply leaves it unknown if the command happened."""
    return answer is LOST or (isinstance(answer, ReplyError) and str(answer)[:9] == "UNCERTAIN")


def is_surprised(answer: Any) -> bool:
    """Return whether a reply is, or contains, the error of `surprises`."""
    return "MemoryError" in str(answer) or "out of memory" in str(answer)


class Socket:
    """The node's end of a line, with the interface of an asyncio transport."""

    def __init__(self, line: Line, protocol: Any) -> None:
        self.line = line
        self.protocol = protocol
        self.arrived: deque[bytes] = deque()  # b"" marks the end of the client's stream
        self.is_reading = True
        self.is_closed = False

    # Called by the client

    def arrive(self, data: bytes) -> None:
        self.arrived.append(data)
        self.line.process.soon(self._read)

    def _read(self) -> None:
        """Deliver all that has arrived in one piece, as a kernel does."""
        while self.arrived and self.is_reading and not self.is_closed:
            data = b""
            while self.arrived and self.arrived[0]:
                data += self.arrived.popleft()
            if data:
                self.protocol.data_received(data)
            else:
                self.arrived.clear()
                self.is_reading = False
                if not self.protocol.eof_received():
                    self.close()

    # Called by the connection

    def write(self, data: Any) -> None:
        process = self.line.process  # its turn goes on after `fail_in_call`
        if not (self.is_closed or process.is_dead or process.is_hung):
            self.line.to_client(bytes(data))

    def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            self.line.to_client(b"")
            self.line.process.soon(self.protocol.connection_lost, None)

    abort = close

    def pause_reading(self) -> None:
        self.is_reading = False

    def resume_reading(self) -> None:
        self.is_reading = True
        self.line.process.soon(self._read)

    def get_extra_info(self, name: str) -> Any:
        return ("10.9.9.9", self.line.number) if name == "peername" else None

    def get_write_buffer_size(self) -> int:
        return 0

    def set_write_buffer_limits(self, high: int) -> None:
        """Do nothing, because clients read everything at once."""


class Line:
    """A client's connection to one node. Commands are answered in order; `heard` gets the rest."""

    def __init__(self, lines: Lines, machine: Machine) -> None:
        self.lines = lines
        assert machine.serving is not None
        self.machine = machine
        self.process = machine.serving  # a restart gives the machine a new one
        self.number = lines.count
        self.parser = ReplyParser(text=True)
        self.waiting: deque[asyncio.Future[Any]] = deque()
        self.heard: Callable[[Any], None] | None = None
        self.socket: Socket | None = None
        self.ended: asyncio.Future[None] = lines.loop.create_future()  # nothing more arrives
        self.has_left = False  # the client has closed its end
        self.was_cut_off = False  # its node accepted a subscription without reaching a majority
        self._there = self._back = 0.0  # when the newest bytes arrive

    @property
    def is_parked(self) -> bool:
        """Whether the client's command is blocked at the node."""
        parked = None if self.socket is None else self.socket.protocol.connection.state.parked
        return isinstance(parked, Waiter) and parked.wait is not None

    # To the node

    def send(self, *words: Any) -> asyncio.Future[Any]:
        """Send a command; the future gets its answer, or LOST."""
        answer: asyncio.Future[Any] = self.lines.loop.create_future()
        if self.ended.done() or self.has_left:
            answer.set_result(LOST)
        else:
            self.waiting.append(answer)
            self._to_node(encode_command(words))
        return answer

    def dial(self) -> None:
        """Open the connection."""
        self._there = self.lines.arrival()
        self.process.at(self._there, self._accept)

    def leave(self) -> None:
        """Close the connection, even with commands in flight."""
        if not (self.has_left or self.ended.done()):
            self.has_left = True
            self._to_node(b"")

    def _to_node(self, data: bytes) -> None:
        self._there = max(self._there, self.lines.arrival())
        self.process.at(self._there, self._arrive, data)

    def _arrive(self, data: bytes) -> None:
        if self.socket is not None:
            self.socket.arrive(data)

    def _accept(self) -> None:
        port = self.machine.port_of_clients
        if port is None or not port.is_open:
            self.to_client(b"")
            return
        try:
            protocol = port.protocol()
        except MemoryError:  # from `surprises`; a real port closes the socket then
            self.to_client(b"")
            return
        self.socket = Socket(self, protocol)
        port.sockets[self.socket] = None
        protocol.connection_made(self.socket)

    # From the node

    def to_client(self, data: bytes) -> None:
        """Send bytes from the node. Empty bytes mark the end of the stream."""
        self._back = max(self._back, self.lines.arrival())
        self.lines.world.harness.at(self._back, self._came, data)

    def _came(self, data: bytes) -> None:
        if not data:
            self.end()
            return
        self.parser.feed(data)
        for value in self.parser.take():
            self.lines.answered += 1
            self.receive(value)

    def receive(self, value: Any) -> None:
        """Take one reply or message."""
        if self.machine.simulation.faults.get("unexpected exception") and is_surprised(value):
            value = LOST
        is_error = isinstance(value, ReplyError)
        require(
            not is_error or str(value).startswith(ERRORS),
            "an error a client may see",
            self.machine.nid,
            value,
        )
        if self.heard is not None and not self.waiting:
            self.heard(value)
        else:
            self.waiting.popleft().set_result(value)

    def end(self) -> None:
        """End the connection, and answer all waiting commands with LOST."""
        if not self.ended.done():
            self.ended.set_result(None)
        self.lines.open.pop(self, None)
        while self.waiting:
            self.waiting.popleft().set_result(LOST)

    def node_died(self, silently: bool) -> None:
        """Deliver what is in flight, then end the connection."""
        delay = self.lines.random.random() * SILENCE_SECONDS if silently else 0.0
        self._back = max(self._back, self.lines.arrival()) + delay
        self.lines.world.harness.at(self._back, self._came, b"")


class Lines:
    """All lines of a simulation. They have their own generator, so other draws are unaffected."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self.world = simulation.world
        self.loop = self.world.harness.loop
        self.random = Random(simulation.seed * 7933 + 29)
        self.open: dict[Line, None] = {}
        self.count = 0
        self.answered = 0

    def arrival(self) -> float:
        """Return the arrival time of bytes that are sent now."""
        return self.world.current.now() + self.random.random() * WIRE_SECONDS

    def spawn(self, client: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Start a client. If it raises, the simulation ends."""
        task = self.loop.create_task(client)
        task.add_done_callback(self._ended)
        return task

    def _ended(self, task: asyncio.Task[Any]) -> None:
        error = task.exception()
        if error is not None:
            self.world.broken(error)

    def dial(self, machine: Machine, kind: type[Line] = Line) -> Line:
        """Connect to a running node, which may refuse."""
        self.count += 1
        line = kind(self, machine)
        self.open[line] = None
        line.dial()
        return line

    async def find(self) -> Line:
        """Connect to any running node, and wait for one if necessary."""
        while True:
            ups = [machine for machine in self.simulation.machines.values() if machine.is_up]
            if ups:
                return self.dial(self.random.choice(ups))
            await asyncio.sleep(0.05)

    def node_died(self, machine: Machine, silently: bool) -> None:
        """End the connections to a node."""
        for line in [line for line in self.open if line.process is machine.serving]:
            line.node_died(silently)
