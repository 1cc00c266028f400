"""The simulator's scripted face: a cluster on virtual time, whose faults a test chooses.

    def test_a_write_outlives_the_leader(cluster):
        client = cluster.client(cluster.follower())
        client.call("set", "key", "value")
        cluster.kill(cluster.leader())
        assert client.call("get", "key") == "value"

Each node is a `RaftNode` with the shipped timeouts, and the simulator checks its invariants after
every step. Time passes only while the test waits, as in `call`, `run` and `run_until`. Nothing runs
that needs a thread of its own: callbacks, leader tasks, services and the status page.
"""

import asyncio
import os
from collections.abc import Callable, Coroutine, Generator, Iterator
from contextlib import ExitStack
from dataclasses import replace
from typing import Any, Final

from pyraft_fast._base import limits
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._config.settings import Settings
from pyraft_fast._server.bounds import ANSWER_SECONDS
from pyraft_fast._server.digests.held_replies import HELD_SECONDS_MAX
from pyraft_fast._server.process.engine import CHILD_STOP_SHARE, STOP_SECONDS
from pyraft_fast.errors import ReplyError
from pyraft_fast.future import Future
from pyraft_fast.node import RaftNode
from tests.sim.hosts import Program
from tests.sim.lines import LOST, Line
from tests.sim.machine import Machine
from tests.sim.run import Simulation
from tests.sim.shape import Options, Shape

SEED: Final = (
    "PYRAFT_FAST_TEST_SCENARIO_SEED"  # decides delays and election timeouts; the default is 1
)
WAIT_SECONDS: Final = 10.0
STEP_SECONDS: Final = 0.001  # `run_until` notices within this time that its condition holds
POLL_SECONDS: Final = 0.02  # the same for a condition that sends commands
SEGMENT_BYTES: Final = 64 * limits.KIB  # the shipped size takes long to fill with zeros
# Quick disks, and a network that takes 0.1 to 0.5 ms and loses nothing.
SHAPE: Final = Shape(
    disk_delay=(0.0002, 0.001),
    delay=0.0002,
    jitter=0.0001,
    answer_seconds=ANSWER_SECONDS,
    held_seconds=HELD_SECONDS_MAX,
    chunk_bytes=limits.SNAPSHOT_CHUNK_BYTES,
    read_bytes=64 * limits.KIB,
    late_seconds=0.0001,
)


class Node(Machine):
    """A machine of a scripted cluster. While it runs, `host` is its `RaftNode`."""

    host: Any

    def __init__(self, cluster: Cluster, nid: str, flags: dict[str, Any]) -> None:
        super().__init__(cluster.simulation, nid, len(cluster.simulation.machines) + 1)
        self.cluster = cluster
        self.flags = flags  # arguments of `RaftNode`, for the next start
        self.may_fail = False  # it may stop itself, with the reason in `fatal`
        self.is_held = True  # only the test restarts it
        self.observes = bool(flags.get("observer"))

    def __repr__(self) -> str:
        return f"<node {self.nid} at {self.addr}>"

    def make_host(self) -> tuple[Any, Settings]:
        # The simulated hosts have neither passwords nor a secret, unless a test gives them.
        host = Program(self, **{"insecure": True, **self.flags})
        host.settings.segment_bytes = SEGMENT_BYTES
        self.ring_bytes = host.settings.ring_bytes
        self.cluster.prepare(host)
        return host, host.settings

    def start(self) -> None:
        if not self.is_up:
            self.host = self.service = None
        super().start()

    def shut_down(self, seconds: float = STOP_SECONDS * CHILD_STOP_SHARE) -> None:
        super().shut_down(seconds)

    def failed(self, text: str) -> None:
        if not self.may_fail:
            super().failed(text)
        elif not self.fatal:
            self.fatal = text
            self.kill()

    @property
    def info(self) -> dict[str, Any]:
        """What INFO is made from. Reading it takes no time, and works on a paused node too."""
        if not self.is_up or self.host is None:
            return {}
        self.world.current = self.serving
        try:
            return self.host.engine.status.fetch_info()
        finally:
            self.world.current = self.world.harness

    @property
    def role(self) -> str:
        """The role that INFO shows, or "" if the node is down."""
        return self.info.get("role", "")

    @property
    def voters(self) -> list[str]:
        """The ids of the voters, as far as this node knows."""
        return self.info.get("voters", [])

    @property
    def addresses(self) -> dict[str, str]:
        """The members' addresses by id, as far as this node knows."""
        return {member["nid"]: member["addr"] for member in self.info.get("members", [])}

    @property
    def is_ready(self) -> bool:
        """Whether its readiness probe would pass."""
        return self.is_up and self.service is not None and not self.service.readiness.why_not()

    @property
    def is_paused(self) -> bool:
        child = self.child
        return self.serving.is_stopped or (child is not None and child.process.is_stopped)


class Reply:
    """The reply to one command, which may not have arrived yet. A coroutine can await it."""

    def __init__(self, cluster: Cluster, words: tuple[Any, ...], answer: asyncio.Future) -> None:
        self._cluster, self._words, self._answer = cluster, words, answer
        self.sent = cluster.now
        self.arrived: float | None = None
        answer.add_done_callback(self._note_arrival)

    def _note_arrival(self, _: object) -> None:
        self.arrived = self._cluster.now

    def done(self) -> bool:
        return self.arrived is not None

    def _wait(self) -> None:
        self._cluster.run_until(self.done, what=f"a reply to {self._words!r:.200}")

    @property
    def seconds(self) -> float:
        """Wait for the reply, and return exactly how long it took."""
        self._wait()
        return self.arrived - self.sent

    @property
    def error(self) -> str:
        """Wait for the reply, and return its text if it is an error, or else ""."""
        try:
            self.result()
        except ReplyError as error:
            return str(error)
        return ""

    def result(self) -> Any:
        """Wait for the reply. Raises ReplyError, or ConnectionError if the connection ends."""
        self._wait()
        return self._value()

    def __await__(self) -> Generator[Any, None, Any]:
        yield from self._answer.__await__()
        return self._value()

    def _value(self) -> Any:
        value = self._answer.result()
        if value is LOST:
            raise ConnectionError(f"the connection ended before a reply to {self._words!r:.200}")
        if isinstance(value, ReplyError):
            raise value
        return value


class ScriptedLine(Line):
    """A line that accepts any error, and keeps what arrives unasked."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.messages: list[Any] = []

    def receive(self, value: Any) -> None:
        if self.waiting:
            self.waiting.popleft().set_result(value)
        else:
            self.messages.append(value)


class Client:
    """One RESP connection. It never retries or reconnects."""

    def __init__(self, cluster: Cluster, node: Node) -> None:
        self.cluster, self.node = cluster, node
        self._line: Any = cluster.simulation.connections.dial(node, ScriptedLine)
        self.messages: list[Any] = self._line.messages  # arrived while no reply was due

    def send(self, *words: Any) -> Reply:
        """Send a command without waiting for its reply."""
        return Reply(self.cluster, words, self._line.send(*words))

    def call(self, *words: Any) -> Any:
        """Send a command and return its reply; see `Reply.result`."""
        return self.send(*words).result()

    def block(self, *words: Any) -> Reply:
        """Send a command such as BLPOP, and return once it is waiting at the node."""
        reply = self.send(*words)
        self.cluster.run_until(lambda: self.is_blocked, what=f"{words} blocks")
        return reply

    def info(self, section: str = "raft") -> dict[str, str]:
        lines = self.call("info", section).splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def close(self) -> None:
        self._line.leave()

    @property
    def is_blocked(self) -> bool:
        """Whether its command, such as BLPOP, is waiting at the node."""
        return self._line.is_parked

    @property
    def is_closed(self) -> bool:
        return self._line.ended.done()


class Cluster:
    """`size` nodes that are all ready when the `with` block begins.

    `flags` are arguments of `RaftNode`, such as `reads="lease"` or `machines=[Orders]`. `prepare`
    is called with each `RaftNode` before it starts, for example to add handlers. `tail_entries` is
    how many entries a log keeps behind its snapshot.
    """

    def __init__(
        self,
        size: int = 3,
        *,
        prepare: Callable[[RaftNode], object] = lambda node: None,
        seed: int | None = None,
        tail_entries: int = thresholds.tail_entries,
        **flags: Any,
    ) -> None:
        self.seed = int(os.environ.get(SEED, "1")) if seed is None else seed
        shape = replace(SHAPE, tail_entries=tail_entries)
        self.simulation = Simulation(self.seed, Options(lines=60), shape)
        self.simulation.network.unanswered = 0.0
        self.world = self.simulation.world
        self.prepare, self.flags = prepare, flags
        self.nodes: list[Node] = []
        self._size = size

    def __enter__(self) -> Cluster:
        with ExitStack() as stack:
            stack.callback(self._print_trace)
            stack.enter_context(self.simulation.running())
            founders = [self.new_node() for _ in range(self._size)]
            for node in founders:
                self.start(node, join=self.others(node))
            self.wait_ready()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._stack.close()

    def _print_trace(self) -> None:
        """pytest shows this if the test fails."""
        print(f"{SEED}={self.seed}", *self.simulation.trace(), sep="\n")

    # Time

    @property
    def now(self) -> float:
        """Virtual seconds since the first node started."""
        return self.world.now

    def run(self, seconds: float) -> None:
        """Let time pass."""
        self.world.run(self.now + seconds)

    def run_until[T](
        self, condition: Callable[[], T], seconds: float = WAIT_SECONDS, what: str = ""
    ) -> T:
        """Return the first true value of `condition`. Fails if none comes within `seconds`."""
        deadline = self.now + seconds
        while True:
            asked = self.now
            if value := condition():
                return value
            if self.now >= deadline:
                raise AssertionError(f"not within {seconds} s: {what or condition}")
            step = STEP_SECONDS if self.now == asked else POLL_SECONDS
            self.world.run(min(self.now + step, deadline))

    def wait(self, future: Future | asyncio.Future, seconds: float = WAIT_SECONDS) -> Any:
        """Return the result of a task, or of an in-process call such as `node.host[M].get()`."""
        self.run_until(future.done, seconds, repr(future))
        return future.result() if isinstance(future, asyncio.Future) else future.get(0)

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Run a coroutine beside the test. It can await replies, calls and `asyncio.sleep`."""
        return self.simulation.connections.spawn(work)

    # Finding nodes

    def running(self) -> list[Node]:
        return [node for node in self.nodes if node.is_up]

    def others(self, *nodes: Node) -> list[Node]:
        return [node for node in self.nodes if node not in nodes]

    def leader(self) -> Node:
        """Wait until a majority of the voters follows one leader, and return it.

        Paused nodes do not count. A leader that is cut off counts until it steps down.
        """
        return self.run_until(self._find_leader, what="a leader")

    def _find_leader(self) -> Node | None:
        leader: Any = self.simulation.leader()
        if leader is None or leader.is_paused:
            return None
        roles = {n.nid: n.service.replica.role for n in self.running() if n.service}
        following = {
            nid for nid, role in roles.items() if role.serving and role.leader_nid == leader.nid
        }
        voters = {member.nid for member in leader.raft.membership.voters}
        has_majority = 2 * len(following & voters) > len(voters)
        return leader if has_majority and leader.nid in following else None

    def followers(self) -> list[Node]:
        """Wait for a leader, and return the other running nodes."""
        leader = self.leader()
        return [node for node in self.running() if node is not leader]

    def follower(self) -> Node:
        return self.followers()[0]

    def wait_ready(self, *nodes: Node) -> None:
        """Wait until these nodes, or else all running ones, are ready and agree on the voters."""
        nodes = nodes or tuple(self.running())

        def are_ready() -> bool:
            if not all(node.is_ready for node in nodes):
                return False
            voting = {node.nid for node in nodes if node.role != "observer"}
            return all(voting <= set(node.voters) for node in nodes)

        self.run_until(are_ready, what=f"{nodes} are ready")

    # Clients

    def client(self, node: Node | None = None) -> Client:
        """Connect to a node, by default the leader, once it accepts clients."""
        node = node or self.leader()
        self.run_until(lambda: node.is_up and node.port_of_clients, what=f"{node} accepts clients")
        return Client(self, node)

    def request(self, node: Node, *words: Any) -> Any:
        """Run a command as the node's own program does. Returns its value or raises its error."""
        return self.wait(node.host.request_async(*words))

    # Starting and stopping

    def new_node(self, nid: str = "", **flags: Any) -> Node:
        """Make a machine with an empty disk and a new address, but do not start it."""
        machines = self.simulation.machines
        node = Node(self, nid or str(len(machines) + 1), {**self.flags, **flags})
        if node.nid in machines:  # the checks look for a node by its id, and mean the newer one
            machines[machines[node.nid].addr] = machines[node.nid]
        machines[node.nid] = node
        self.nodes.append(node)
        return node

    def start(self, node: Node, join: list[Node] | None = None, **flags: Any) -> Node:
        """Start a node. `join` is its member list (`-e`), which it keeps like its other flags."""
        assert not node.is_up, f"{node} is running"
        if join is not None:
            node.ensemble = [(other.nid, other.addr) for other in join]
        node.flags.update(flags)
        node.start()
        self.run_until(lambda: node.service or node.fatal)
        return node

    def add(self, nid: str = "", **flags: Any) -> Node:
        """Start a new node that asks the running ones to let it join."""
        members = self.running()
        return self.start(self.new_node(nid, **flags), join=members)

    def remove(self, node: Node, via: Node | None = None) -> None:
        """Send RAFT NODE REMOVE. To remove a node in another way, first set its `wants_out`."""
        node.wants_out = True
        self.client(via).call("raft", "node", "remove", node.nid)

    def stop(self, node: Node) -> None:
        """Send SIGTERM, and wait until the node has shut down cleanly."""
        node.shut_down()
        self.run_until(lambda: not node.is_up, STOP_SECONDS, f"{node} stops")
        assert not node.fatal

    def kill(self, *nodes: Node) -> None:
        """kill -9. For other crashes, see `Machine.kill_child` and `Machine.lose_power`."""
        for node in nodes:
            node.kill()

    def restart(self, node: Node, **flags: Any) -> Node:
        """Stop a node cleanly if it runs, and start it again with its files."""
        if node.is_up:
            self.stop(node)
        return self.start(node, **flags)

    def wipe(self, node: Node) -> None:
        """Empty the folder of a stopped node."""
        assert not node.is_up, f"{node} is running"
        node.disk.wipe()

    def move(self, node: Node) -> None:
        """Give a stopped node a new address."""
        assert not node.is_up, f"{node} is running"
        node.move(self.world.next_number())

    # Faults

    def pause(self, *nodes: Node, which: str = "both") -> None:
        """SIGSTOP the "serving" process, the "consensus" process or "both"."""
        for node in nodes:
            node.log_event("is paused (%s)", which)
            node.pause(which)

    def resume(self, *nodes: Node) -> None:
        """SIGCONT these nodes, or else all."""
        for node in nodes or self.running():
            node.log_event("is resumed")
            for process in node.pause("both"):
                process.go_on()

    def cut(self, *nodes: Node) -> None:
        """Cut these nodes off from all others. Clients still reach them."""
        for one, other in self._paths(nodes):
            self.simulation.network.cut(one.host_ip, other.host_ip)
        self.simulation.log_event("", "cut off: %s", nodes)

    def _paths(self, nodes: tuple[Node, ...]) -> Iterator[tuple[Node, Node]]:
        for inside in nodes:
            for outside in self.others(*nodes):
                yield inside, outside
                yield outside, inside

    def delay(self, *nodes: Node, round_trip_seconds: float) -> None:
        """Put these nodes at a distance from the others."""
        for one, other in self._paths(nodes):
            self.simulation.network.way(one.host_ip, other.host_ip).delay = round_trip_seconds / 2

    def heal(self) -> None:
        """End all cuts."""
        network = self.simulation.network
        for ends in [ends for ends, way in network.ways.items() if way.is_cut]:
            network.mend(*ends)
        self.simulation.log_event("", "healed")
