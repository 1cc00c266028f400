"""The shared base of the clients that have their own connections, grouped by kind of command.

Each kind has coroutines that send commands, and rules for the replies. A kind plays twice in a run:
during the faults, and again on a healthy cluster where only planned events happen. In the second
phase no command may end in doubt.
"""

import asyncio
from collections.abc import Coroutine
from random import Random
from typing import TYPE_CHECKING, Any, ClassVar, Final

from tests.sim.lines import Line, Lines, is_doubtful, is_refused
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.run import Simulation

REST_SECONDS: Final = 3.0  # for blocked clients to receive what is available
SETTLE_SECONDS: Final = 0.2  # for a node to put back what it popped for a client that left
END_SECONDS: Final = 10.0  # for all clients to finish on a healthy cluster
KINDS_MAX: Final = 5  # that slow each other down
PAUSE_SECONDS: Final = 0.05  # how long a client pauses after a refusal
LONG_EVERY: Final = 4  # values
LONG_SUFFIX: Final = "\udcff\N{PARTY POPPER}" * 52  # long enough to stay raw in a node


class Client:
    """A client with one connection at a time."""

    def __init__(self, lines: Lines) -> None:
        self.lines = lines
        self.line: Line | None = None

    async def dial(self) -> Line:
        """Return the connection, or a new one if it has ended."""
        if self.line is None or self.line.ended.done():
            self.line = await self.lines.find()
        return self.line

    async def send(self, *words: Any) -> asyncio.Future[Any]:
        """Send a command."""
        return (await self.dial()).send(*words)

    async def ask(self, *words: Any) -> Any:
        """Send a command and wait for its answer."""
        answer = await (await self.send(*words))
        if is_refused(answer) or is_doubtful(answer):
            await asyncio.sleep(PAUSE_SECONDS)
        return answer

    async def insist(self, *words: Any) -> Any:
        """Retry while refused. A new cluster must first agree on what its commands mean."""
        while is_refused(answer := await self.ask(*words)):
            if "was removed from the cluster" in str(answer):
                self.leave()
        return answer

    async def read(self, *words: Any) -> Any:
        """Retry a read until it is answered."""
        while is_doubtful(answer := await self.insist(*words)):
            pass
        return answer

    def leave(self) -> None:
        """Close the connection, even with commands in flight."""
        if self.line is not None:
            self.line.leave()
            self.line = None


class Kind:
    """The clients of one kind, and what they have seen. `is_calm` means there are no faults."""

    name: ClassVar[str]
    machine: ClassVar[Any] = None  # a class that every node needs for these clients

    def __init__(self, simulation: Simulation, is_calm: bool) -> None:
        self.simulation = simulation
        self.lines = simulation.connections
        self.is_calm = is_calm
        self.random = Random(f"{simulation.seed} {self.name} {is_calm}")
        self.prefix = "calm " if is_calm else ""  # of its keys
        self.tasks: list[asyncio.Task[Any]] = []
        self.resting: asyncio.Future[None] = self.lines.loop.create_future()  # stop sending
        self.over: asyncio.Future[None] = self.lines.loop.create_future()  # stop waiting
        self.count = 0

    def begin(self) -> None:
        """Start the clients."""
        raise NotImplementedError

    def is_at_rest(self) -> bool:
        """Return whether no client is waiting for something that is available."""
        return True

    async def settle(self) -> None:
        """Run the checks that need finished clients and a healthy cluster."""

    def judge(self) -> None:
        """Check that the observations are consistent. All nodes have applied the whole log."""
        raise NotImplementedError

    # Helpers for subclasses

    def key(self, name: str) -> str:
        """The name of a key of this kind."""
        return self.prefix + name

    def spawn(self, client: Coroutine[Any, Any, Any]) -> None:
        """Start one more client."""
        self.tasks.append(self.lines.spawn(client))

    def next_name(self) -> str:
        """Return a unique name."""
        self.count += 1
        return f"{self.prefix}{self.count}"

    def next_value(self) -> str:
        """Return a unique value. Some are long and binary."""
        name = self.next_name()
        return name if self.count % LONG_EVERY else name + LONG_SUFFIX

    async def think(self, seconds: float) -> bool:
        """Pause for about `seconds` per kind in the run. Return whether to continue."""
        seconds *= min(len(self.simulation.shape.kinds), KINDS_MAX)
        await asyncio.sleep(self.random.expovariate(1 / seconds))
        return not self.resting.done()

    async def wait(self, answer: asyncio.Future[Any], seconds: float | None = None) -> bool:
        """Wait for a reply, at most until the phase ends. Return whether it arrived."""
        await asyncio.wait(
            [answer, self.over], timeout=seconds, return_when=asyncio.FIRST_COMPLETED
        )
        return answer.done()

    def data(self) -> dict[Any, Any]:
        """Return the data, which is the same on all nodes."""
        members = self.simulation.members()
        return members[0].host.store.data if members and members[0].host is not None else {}

    def require(self, condition: object, rule: str, *details: Any) -> None:
        """Check a rule, and name the phase if it is broken."""
        require(condition, rule, "when all is well" if self.is_calm else "among faults", *details)


class Kinds:
    """The kinds of clients in one run."""

    def __init__(self, simulation: Simulation, kinds: list[type[Kind]]) -> None:
        self.simulation = simulation
        self.kinds = kinds
        self.playing: list[Kind] = []
        self.played: list[Kind] = []

    def begin(self, is_calm: bool) -> None:
        """Start the clients of every kind."""
        self.playing = [kind(self.simulation, is_calm) for kind in self.kinds]
        for kind in self.playing:
            kind.begin()

    def rest(self) -> None:
        """Stop sending new commands. Blocked clients keep waiting."""
        for kind in self.playing:
            if not kind.resting.done():
                kind.resting.set_result(None)

    def end(self) -> None:
        """Let the clients finish, and check what is left. All nodes are healthy."""
        world, playing = self.simulation.world, self.playing
        if not playing:
            return
        self.rest()
        rested = world.run(
            world.now + REST_SECONDS, lambda: all(kind.is_at_rest() for kind in playing)
        )
        require(rested, "no client waits while there is data", [kind.name for kind in playing])
        for kind in playing:
            kind.over.set_result(None)
        self._await([task for kind in playing for task in kind.tasks])
        world.run(world.now + SETTLE_SECONDS)
        self._await([self.simulation.connections.spawn(kind.settle()) for kind in playing])
        self.played += playing
        self.playing = []

    def _await(self, tasks: list[asyncio.Task[Any]]) -> None:
        world = self.simulation.world
        done = world.run(world.now + END_SECONDS, lambda: all(task.done() for task in tasks))
        require(
            done or all(task.done() for task in tasks),
            "a healthy cluster answers every command",
            [task.get_coro() for task in tasks if not task.done()],
        )
        for task in tasks:
            task.result()  # the run may end before the last task's exception is reported

    def judge(self) -> None:
        """See `Kind.judge`."""
        for kind in self.played:
            kind.judge()
