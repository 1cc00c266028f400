"""A network of hosts that exists only for one test, and has no way out.

The test's thread moves onto a further host, 10.0.0.9, along with the threads and processes that it
starts. That takes root; other users can run `unshare -rn pytest`.
"""

import contextlib
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import Node
from tests.support.peers import require_program

LISTENING = "0A"


def _current() -> int:
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


def _ip(*lines: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(lines), text=True, check=True)


@contextlib.contextmanager
def _returning() -> Iterator[None]:
    """Bring this thread back to its host when the block exits."""
    before = _current()
    try:
        yield
    finally:
        os.setns(before, os.CLONE_NEWNET)
        os.close(before)


class Host:
    """A host at 10.0.0.`number`."""

    def __init__(self, number: int) -> None:
        self.ip = f"10.0.0.{number}"
        with _returning():
            os.unshare(os.CLONE_NEWNET)
            self.descriptor = _current()
        self._path = f"/proc/{os.getpid()}/fd/{self.descriptor}"
        self.launcher = ["nsenter", f"--net={self._path}"]
        _ip(
            f"link add name to{number} type veth peer name eth0 netns {self._path}",
            f"link set to{number} master switch up",
        )
        with self.entered():
            _ip("link set lo up", f"address add {self.ip}/24 dev eth0", "link set eth0 up")

    @contextlib.contextmanager
    def entered(self) -> Iterator[None]:
        """Make connections from this host while the block runs."""
        with _returning():
            os.setns(self.descriptor, os.CLONE_NEWNET)
            yield

    def take(self, node: Node) -> Node:
        """Let a node run on this host."""
        node.host = node.bind = self.ip
        node.port, node.launcher = 5010, self.launcher
        return node

    def ports(self) -> set[int]:
        """The TCP ports on which anything listens here."""
        with self.entered():
            tables = [path.read_text() for path in Path("/proc/thread-self/net").glob("tcp*")]
        rows = [line.split() for table in tables for line in table.splitlines()[1:]]
        return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == LISTENING}


@contextlib.contextmanager
def network(count: int) -> Iterator[list[Host]]:
    """Make so many hosts, or skip the test."""
    require_program("ip")
    if subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode:
        pytest.skip("network namespaces take root")
    with _returning():
        os.unshare(os.CLONE_NEWNET)
        _ip(
            "link set lo up",
            "link add name switch type bridge",
            "address add 10.0.0.9/24 dev switch",
            "link set switch up",
        )
        hosts = [Host(number) for number in range(1, count + 1)]
        try:
            yield hosts
        finally:
            for host in hosts:
                os.close(host.descriptor)
