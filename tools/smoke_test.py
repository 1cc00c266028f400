"""Checks an installed pyraft-fast: three nodes replicate, run a script, snapshot and restart.

It needs only the package itself, and runs the nodes in a temporary folder.
"""

from __future__ import annotations

import contextlib
import socket
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from pyraft_fast.client import Client

COMMAND = Path(sys.executable).with_name("pyraft-fast")
HOST = "127.0.0.1"
WAIT_SECONDS = 60


def free_ports(count: int) -> list[int]:
    """Client ports whose next two ports, for peers and HTTP, are free as well."""
    ports: list[int] = []
    with contextlib.ExitStack() as held:
        while len(ports) < count:
            port = held.enter_context(socket.create_server((HOST, 0))).getsockname()[1]
            with contextlib.suppress(OSError, OverflowError):
                held.enter_context(socket.create_server((HOST, port + 1)))
                held.enter_context(socket.create_server((HOST, port + 2)))
                ports.append(port)
    return ports


@contextlib.contextmanager
def cluster(ports: list[int], folder: str) -> Iterator[list[Client]]:
    """Start a node on each port, and yield a client for each."""
    with contextlib.ExitStack() as stack:
        for port in ports:
            others = ",".join(f"{other}/{HOST}:{other}" for other in ports if other != port)
            flags = f"-i {port} -a {HOST}:{port} -e {others} --dir {port} --http {HOST}:{port + 2}"
            node = stack.enter_context(subprocess.Popen([COMMAND, *flags.split()], cwd=folder))
            stack.callback(node.terminate)
        yield [
            stack.enter_context(Client(f"{HOST}:{port}", timeout=WAIT_SECONDS)) for port in ports
        ]


def main() -> None:
    ports = free_ports(3)
    with tempfile.TemporaryDirectory() as folder:
        with cluster(ports, folder) as clients:
            clients[0].command("RPUSH", "list", *range(5000))
            for count, client in enumerate(clients, 1):
                assert client.command("EVAL", "return redis.call('incr', 'count')", 0) == count
                client.command("SAVE")
            browser = urllib.request.build_opener(urllib.request.ProxyHandler({}))
            for page in ("", "metrics"):
                with browser.open(f"http://{HOST}:{ports[0] + 2}/{page}") as response:
                    assert b"pyraft" in response.read()
        with cluster(ports, folder) as clients:
            for client in clients:
                assert client.command("GET", "count") == "3"
                assert client.command("LINDEX", "list", 2500) == "2500"


if __name__ == "__main__":
    main()
