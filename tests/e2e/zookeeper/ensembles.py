"""Servers for ZooKeeper clients: our nodes, and Debian's ZooKeeper to compare them with."""

import contextlib
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kazoo.client import KazooClient

from tests.e2e.cluster import WAIT_SECONDS, Cluster, Node, eventually, free_port
from tests.e2e.zookeeper.protocol import Client, word

JAR = Path("/usr/share/java/zookeeper.jar")
JAVA = ("java", "-Xmx512m")
HAS_ZOOKEEPER = JAR.exists() and shutil.which("java") is not None
WITHOUT_SWEEPS = """
import sys
from pyraft_fast._server.zookeeper import reaper
from pyraft_fast.cli import main

reaper.CONTAINER_TICKS *= 10**6
sys.exit(main())
"""


def wait_serving(port: int) -> None:
    """Wait until a handshake succeeds. It asks for a session that does not exist."""
    eventually(lambda: Client(port, session=1).close() is None, poll_seconds=0.2)


class Ensemble(Cluster):
    """Nodes with a ZooKeeper port each."""

    def __init__(self, folder: Path, count: int, *flags: str) -> None:
        super().__init__(folder, count)
        self.ports = {node: free_port() for node in self.nodes}
        for node, port in self.ports.items():
            others = ",".join(f"{one.nid}/{one.addr}" for one in self.nodes if one is not node)
            node.flags = [
                *(["-e", others] if others else []),
                "--zookeeper-port",
                str(port),
                *flags,
            ]

    def launch(self, *nodes: Node) -> None:
        for node in nodes or self.nodes:
            node.start()
        for node in nodes or self.nodes:
            wait_serving(self.ports[node])

    def hosts(self, *nodes: Node) -> str:
        return ",".join(f"127.0.0.1:{self.ports[node]}" for node in nodes or self.nodes)


@contextlib.contextmanager
def ensemble(folder: Path, count: int, *flags: str, sweeps: bool = True) -> Iterator[Ensemble]:
    """Run nodes. Without `sweeps`, they keep containers and TTL nodes that are due."""
    made = Ensemble(folder, count, *flags)
    if not sweeps:
        for node in made.nodes:
            node.program = ["-c", WITHOUT_SWEEPS]
    try:
        made.launch()
        yield made
        assert not any("Traceback" in node.text() for node in made.nodes), made.tails()
    finally:
        made.cleanup()


@contextlib.contextmanager
def kazoo(hosts: str, **options: Any) -> Iterator[KazooClient]:
    retry = {"max_tries": -1, "max_delay": 0.2}
    client = KazooClient(hosts, connection_retry=retry, command_retry=retry, **options)
    try:
        client.start(WAIT_SECONDS)
        yield client
    finally:
        client.stop()
        client.close()


@contextlib.contextmanager
def real_zookeeper(folder: Path, count: int) -> Iterator[dict[int, int]]:
    """Run ZooKeeper servers without sweeps, and yield their pids by client port."""
    members = [f"server.{n}=127.0.0.1:{free_port()}:{free_port()}" for n in range(1, count + 1)]
    servers: dict[int, subprocess.Popen[bytes]] = {}
    try:
        for number in range(1, count + 1):
            home, port = folder / f"zookeeper-{number}", free_port()
            home.mkdir()
            (home / "myid").write_text(str(number))
            lines = [
                f"dataDir={home}", f"clientPort={port}", "clientPortAddress=127.0.0.1",
                "tickTime=2000", "initLimit=10", "syncLimit=5", "maxClientCnxns=0",
                "admin.enableServer=false", "4lw.commands.whitelist=*",
                *(members if count > 1 else ()),
            ]  # fmt: skip
            (home / "zoo.cfg").write_text("\n".join(lines))
            main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
            with_ttl = "-Dzookeeper.extendedTypesEnabled=true"
            without_sweeps = f"-Dznode.container.checkIntervalMs={10**9}"
            with (home / "output").open("wb") as output:
                servers[port] = subprocess.Popen(
                    [*JAVA, with_ttl, without_sweeps, "-cp", JAR, main, home / "zoo.cfg"],
                    stdout=output, stderr=output,
                )  # fmt: skip
        for port in servers:
            eventually(lambda port=port: "Mode:" in word(port, "srvr"), 120, poll_seconds=0.5)
        yield {port: server.pid for port, server in servers.items()}
    finally:
        for server in servers.values():
            server.kill()
            server.wait()
