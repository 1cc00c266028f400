"""Three hosts that run a program with `--groups`, and an operator's steps on them."""

import contextlib
from pathlib import Path

import redis

from tests.e2e.cluster import PATIENT, WAIT_SECONDS, Cluster, Node, connect, eventually
from tests.e2e.command_line import PROGRAM, command
from tests.e2e.counter import Counter
from tests.e2e.groups.nodes import free_ports
from tests.e2e.released import CURRENT, Release

OLD = "the-old-password"


class Hosts(Cluster):
    """Three hosts, each of which has a node of every group."""

    def __init__(self, folder: Path, groups: int) -> None:
        (folder / "secret").write_text("0123456789abcdef" * 4)
        (folder / "password").write_text(OLD)
        (folder / "orders.py").write_text(PROGRAM.replace(", handlers=[complain]", ""))
        self.groups = groups
        self.nodes = [
            Node(nid, folder / f"n{nid}", free_ports(2 * groups), ["orders.py"]) for nid in "123"
        ]
        self.address = self.nodes[0].addr
        self.ports = [node.port + 2 * number for node in self.nodes for number in range(groups)]

    def begin(self, node: Node, *flags: str, release: Release = CURRENT) -> None:
        members = ",".join(f"{one.nid}/{one.addr}" for one in self.nodes)
        node.python, node.env = release
        node.start("-e", members, "--groups", str(self.groups), *PATIENT, *flags)

    def await_health(self, *login: object) -> None:
        def is_healthy() -> bool:
            status, text = command("status", self.address, *login)
            return status == 0 and (self.groups == 1 or text.count("8,192") == 2)

        eventually(
            is_healthy, what=lambda: command("status", self.address, *login)[1] + self.tails()
        )

    def roll(self, counters: list[Counter], *flags: str) -> None:
        """Do a rolling restart into this release."""
        for node in self.nodes:
            with node.client(username="default", password=OLD) as client:
                eventually(lambda: client.execute_command("RAFT SHUTDOWN"), what=self.tails)
            assert node.process.wait(WAIT_SECONDS) == 0
            self.begin(node, *flags)
            self.await_health("--password-file", node.folder.with_name("password"))
            for counter in counters:
                counter.await_progress()

    def accepting(self, password: str) -> list[int]:
        """The ports at which `default` can log in with this password."""

        def accepts(port: int) -> bool:
            with (
                contextlib.suppress(redis.AuthenticationError),
                connect(port, username="default", password=password) as client,
            ):
                return bool(client.ping())
            return False

        return [*filter(accepts, self.ports)]

    def cleanup(self) -> None:
        for node in self.running():
            node.stop()  # which also ends the nodes of its groups
        super().cleanup()
