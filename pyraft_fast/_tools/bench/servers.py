"""The kinds of server that can be measured. None of the foreign ones is a dependency."""

import contextlib
import json
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from pyraft_fast._tools.bench import generator
from pyraft_fast._tools.bench.generator import Run
from pyraft_fast._tools.bench.processes import Process, free_ports, uninterrupted
from pyraft_fast._tools.bench.protocols import (
    LOOPBACK,
    TIMEOUT_SECONDS,
    Client,
    EtcdGateway,
    Resp,
    WaitAof,
)
from pyraft_fast._tools.bench.workloads import REQUESTS, Workload

POLL_SECONDS: Final = 0.005
FAILURES: Final = (OSError, RuntimeError, KeyError, ValueError)  # what a server can cause


class Server:
    """One or more nodes, each with a folder and two consecutive ports."""

    protocol = Resp()
    is_interactive = False  # see `Process`

    def __init__(self, title: str, nodes: int) -> None:
        self.title = title
        self.nodes = nodes
        self.env: dict[str, str] = {}
        self.ports: list[int] = []
        self.processes: dict[int, Process] = {}  # by the node's index
        self._folder = Path()
        self._filled: dict[str, tuple[int, int]] = {}  # keys and value bytes, by setup request

    def command_line(self, index: int) -> list[str]:
        """Return how a node is started. Raises RuntimeError if the program is not installed."""
        raise NotImplementedError

    def is_ready(self, index: int) -> bool:
        """Whether a node serves. It may raise one of FAILURES instead of returning False."""
        with Client(self.ports[index]) as client:
            client.ask("GET", "ready")
        return True

    def is_leader(self, index: int) -> bool:
        return True

    def supports(self, workload: Workload) -> bool:
        return workload.depth == 1 or self.protocol.can_pipeline

    def start(self, folder: Path) -> None:
        first = free_ports(2 * self.nodes)
        self.ports = [first + 2 * index for index in range(self.nodes)]
        self._folder = folder
        self.start_nodes(range(self.nodes))

    def start_nodes(self, indexes: Sequence[int]) -> None:
        """Start some nodes on the files that they have, and wait until they serve."""
        for index in indexes:
            line, folder = self.command_line(index), self._folder / f"node{index + 1}"
            with uninterrupted():
                self.processes[index] = Process(line, folder, self.env, self.is_interactive)
        self.wait_until(lambda: all(map(self.is_ready, indexes)))

    def kill_node(self, index: int) -> None:
        with uninterrupted():
            self.processes.pop(index).kill()

    def stop(self) -> None:
        """Kill all nodes. Their data is of no further use."""
        with uninterrupted():
            while self.processes:
                self.processes.popitem()[1].kill()

    def wait_until(self, condition: Callable[[], object]) -> None:
        """Poll until `condition` holds. Raises RuntimeError on a timeout, or if a node ends."""
        end, reason = time.monotonic() + TIMEOUT_SECONDS, ""
        while time.monotonic() < end:
            try:
                if condition():
                    return
            except FAILURES as error:
                reason = str(error)
            for process in self.processes.values():
                if not process.pids():
                    raise RuntimeError(f"a node ended: {process.tail()}")
            time.sleep(POLL_SECONDS)
        raise RuntimeError(f"not ready within {TIMEOUT_SECONDS} s: {reason}")

    def node(self, is_follower: bool = False) -> int:
        leaders: list[int] = []

        def has_leader() -> bool:
            leaders.extend(filter(self.is_leader, self.processes))
            return bool(leaders)

        self.wait_until(has_leader)
        return (leaders[0] + is_follower) % self.nodes

    def port(self, is_follower: bool = False) -> int:
        return self.ports[self.node(is_follower)]

    def pids(self) -> list[int]:
        return [pid for process in self.processes.values() for pid in process.pids()]

    def prepare(self, workload: Workload) -> None:
        """Create the keys that a workload expects, unless they exist."""
        setup, size = REQUESTS[workload.name].setup, (workload.keys, workload.value_bytes)
        if setup and self._filled.get(setup) != size:
            generator.fill(self.port(), self.protocol, setup, *size)
            self._filled[setup] = size

    def load(self, workload: Workload, seconds: float, rate: float = 0) -> Run:
        """Run a workload that was prepared; see `generate`."""
        port = self.port(workload.is_on_follower)
        return generator.generate(port, self.protocol, workload, seconds, rate)

    def _member_flags(self, index: int) -> list[str]:
        """The flags that pyraft-fast shares with pyraft."""
        others = [f"{n + 1}/{LOOPBACK}:{port}" for n, port in enumerate(self.ports) if n != index]
        flags = ["-i", str(index + 1), "-a", f"{LOOPBACK}:{self.ports[index]}"]
        return [*flags, "-loglevel", "error", *(["-e", ",".join(others)] if others else [])]


class Cluster(Server):
    """Nodes of this package. `module` is the program that they run."""

    def __init__(self, nodes: int, module: str = "pyraft_fast", reads: str = "") -> None:
        title = f"{nodes} nodes" if nodes > 1 else "1 node"
        super().__init__(f"{title}, --reads {reads}" if reads else title, nodes)
        self._words = ["-m", module, "--dir", ".", *(["--reads", reads] if reads else [])]
        self.is_interactive = module.endswith(".program")

    def command_line(self, index: int) -> list[str]:
        return [sys.executable, *self._words, *self._member_flags(index)]

    def is_ready(self, index: int) -> bool:
        with Client(self.ports[index]) as client:
            client.ask("GET", "ready")
            return len(client.info()["raft_voters"].split(",")) == self.nodes

    def is_leader(self, index: int) -> bool:
        with Client(self.ports[index]) as client:
            return client.info()["raft_role"] == "leader"


class Redis(Server):
    """Valkey or else Redis. It syncs every write before it answers, or keeps nothing on disk.

    The first server is the primary, and any others are its replicas.
    """

    def __init__(self, is_synced: bool, nodes: int = 1) -> None:
        self._program = shutil.which("valkey-server") or shutil.which("redis-server")
        title = "Valkey" if shutil.which("valkey-server") else "Redis"
        if nodes > 1:
            title += f", {nodes} servers"
        super().__init__(title if is_synced else f"{title}, nothing on disk", nodes)
        self._flags = ["--appendonly", "yes", "--appendfsync", "always"] if is_synced else []

    def command_line(self, index: int) -> list[str]:
        if self._program is None:
            raise RuntimeError("install valkey-server or redis-server")
        line = [self._program, "--bind", LOOPBACK, "--port", str(self.ports[index])]
        line += ["--save", "", *self._flags]
        if index:
            line += ["--replicaof", LOOPBACK, str(self.ports[0])]
        elif self.nodes > 1:
            line += ["--repl-diskless-sync-delay", "0"]  # the first copy need not wait for others
        return line

    def is_ready(self, index: int) -> bool:
        with Client(self.ports[index]) as client:
            client.ask("GET", "ready")
            return index > 0 or client.ask("INFO").count("state=online") == self.nodes - 1

    def is_leader(self, index: int) -> bool:
        return index == 0

    def start(self, folder: Path) -> None:
        super().start(folder)
        with Client(self.ports[0]) as client:
            info = client.info()
        name, comma, rest = self.title.partition(",")
        self.title = f"{name} {info.get('valkey_version') or info['redis_version']}{comma}{rest}"


class WaitingRedis(Redis):
    """Three servers, whose clients wait until two of them have synced a write, as ours do."""

    protocol = WaitAof()

    def __init__(self) -> None:
        super().__init__(is_synced=True, nodes=3)
        self.title += ", WAITAOF"

    def supports(self, workload: Workload) -> bool:
        return REQUESTS[workload.name].is_stored

    def start(self, folder: Path) -> None:
        super().start(folder)
        with Client(self.port()) as client:
            client.send("COMMAND", "INFO", "WAITAOF")
            if b"waitaof" not in client.reply():
                raise RuntimeError("install Valkey, or Redis 7.2 or later")


class Etcd(Server):
    """Three nodes of etcd, reached through its JSON gateway."""

    protocol: EtcdGateway = EtcdGateway()

    def __init__(self) -> None:
        super().__init__("etcd, 3 nodes", 3)

    def command_line(self, index: int) -> list[str]:
        if shutil.which("etcd") is None:
            raise RuntimeError("install etcd-server")
        members = ",".join(f"n{port}=http://{LOOPBACK}:{port + 1}" for port in self.ports)
        port = self.ports[index]
        client, peer = f"http://{LOOPBACK}:{port}", f"http://{LOOPBACK}:{port + 1}"
        line = ["etcd", "--name", f"n{port}", "--initial-cluster", members, "--log-level", "error"]
        line += ["--listen-client-urls", client, "--advertise-client-urls", client]
        return [*line, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]

    def is_ready(self, index: int) -> bool:
        return self._ids(index)[1] is not None

    def is_leader(self, index: int) -> bool:
        own, leader = self._ids(index)
        return own == leader

    def _ids(self, index: int) -> tuple[str, str | None]:
        """Return the id of a node, and that of its leader."""
        with Client(self.ports[index]) as client:
            client.socket.sendall(self.protocol.post("maintenance/status", {}))
            status = json.loads(self.protocol.read(client, ()))
        return status["header"]["member_id"], status.get("leader")


class Pyraft(Server):
    """PyPI's pyraft, which never syncs its log, and reads its own data without asking others."""

    def __init__(self, nodes: int, python: str) -> None:
        super().__init__(f"pyraft, {nodes} nodes" if nodes > 1 else "pyraft, 1 node", nodes)
        self._python = python

    def command_line(self, index: int) -> list[str]:
        _require(self._python, "pyraft")
        return [self._python, "-m", "pyraft.run_raft", *self._member_flags(index)]

    def is_ready(self, index: int) -> bool:
        with Client(self.ports[index]) as client:
            return bool(client.ask("SET", "ready", "yes"))

    def is_leader(self, index: int) -> bool:
        with Client(self.ports[index]) as client, contextlib.suppress(ValueError):
            return bool(json.loads(client.ask("INFO").replace("None", "null"))["state"] == "l")
        return False


class Pysyncobj(Server):
    """Three nodes of PySyncObj. It has no client protocol, so its leader loads itself."""

    is_interactive = True

    def __init__(self, python: str) -> None:
        super().__init__("PySyncObj, 3 nodes", 3)
        self._python = python

    def command_line(self, index: int) -> list[str]:
        _require(self._python, "pysyncobj")
        members = [f"{LOOPBACK}:{port}" for port in self.ports]
        driver = Path(__file__).with_name("syncobj_driver.py")
        return [self._python, str(driver), members.pop(index), *members]

    def is_ready(self, index: int) -> bool:
        return bool(self.processes[index].ask()["is_ready"])

    def is_leader(self, index: int) -> bool:
        return bool(self.processes[index].ask()["is_leader"])

    def supports(self, workload: Workload) -> bool:
        return workload.name == "SET"

    def prepare(self, workload: Workload) -> None:
        """Its only workload needs no keys."""

    def load(self, workload: Workload, seconds: float, rate: float = 0) -> Run:
        answer = self.processes[self.node()].ask(
            seconds=seconds,
            in_flight=workload.clients * workload.depth,
            keys=workload.keys,
            value_bytes=workload.value_bytes,
        )
        return generator.summarize(answer["latencies"], answer["seconds"])


def _require(python: str, module: str) -> None:
    if subprocess.run([python, "-c", f"import {module}"], capture_output=True, cwd="/").returncode:
        raise RuntimeError(f"run `pip install --no-deps {module}`, or use --peer-python")


def make_server(name: str, peer_python: str) -> Server:
    """Return the server with a name such as `etcd`, `ours-3` or `ours-3-lease`, not yet started."""
    match name.split("-"):
        case ["ours", nodes, *reads]:
            return Cluster(int(nodes), reads="".join(reads))
        case ["quota_node" | "program" | "shop" as module, nodes]:
            return Cluster(int(nodes), f"{__package__}.{module}")
        case ["redis", "replicas"]:
            return Redis(is_synced=True, nodes=3)
        case ["redis", "waitaof"]:
            return WaitingRedis()
        case ["redis", *always]:
            return Redis(is_synced=bool(always))
        case ["pyraft", nodes]:
            return Pyraft(int(nodes), peer_python)
        case ["pysyncobj"]:
            return Pysyncobj(peer_python)
        case ["etcd"]:
            return Etcd()
    raise KeyError(name)
