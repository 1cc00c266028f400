"""Checks an installed pyraft-fast, with three nodes of the README's example in a temporary folder.

They replicate, run a script, snapshot and restart. This needs only the package and the README.
"""

import contextlib
import random
import re
import socket
import subprocess
import sys
import tempfile
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pyraft_fast
from pyraft_fast.client import Client

CHECKOUT = Path(__file__).resolve().parents[1]
COMMAND = Path(sys.executable).with_name("pyraft-fast")
HOST = "127.0.0.1"
WAIT_SECONDS = 60
# Below the ephemeral ports, which any outgoing connection may take before a node listens.
PORTS = range(20_000, 30_000)


def free_ports(count: int) -> list[int]:
    """Client ports whose next two ports, for peers and HTTP, are free as well."""
    ports: list[int] = []
    with contextlib.ExitStack() as held:
        while len(ports) < count:
            port = random.choice(PORTS)
            with contextlib.suppress(OSError):
                for offset in range(3):
                    held.enter_context(socket.create_server((HOST, port + offset)))
                ports.append(port)
    return ports


@contextlib.contextmanager
def cluster(ports: list[int], folder: str) -> Iterator[list[Client]]:
    """Start a node on each port, and yield a client for each."""
    with contextlib.ExitStack() as stack:
        for port in ports:
            others = ",".join(f"{other}/{HOST}:{other}" for other in ports if other != port)
            flags = f"-i {port} -a {HOST}:{port} -e {others} --dir {port} --http {HOST}:{port + 2}"
            words = [sys.executable, "orders.py", *flags.split()]
            node = stack.enter_context(subprocess.Popen(words, cwd=folder))
            stack.callback(node.terminate)
        yield [
            stack.enter_context(Client(f"{HOST}:{port}", timeout=WAIT_SECONDS)) for port in ports
        ]


def main() -> None:
    assert Path(pyraft_fast.__file__).resolve().parents[1] != CHECKOUT, "it is not installed"
    blocks = re.findall(r"(?s)```python\n(.*?)```", (CHECKOUT / "README.md").read_text("utf-8"))
    example = next(block for block in blocks if "class Orders" in block)
    ports = free_ports(3)
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "orders.py").write_text(example)
        with cluster(ports, folder) as clients:
            assert clients[0].command("orders.add", "a", "pen") == 1
            assert clients[2].command("orders.get", "a") == "pen"
            state = [COMMAND, "state", "orders", "-a", f"{HOST}:{ports[1]}"]
            assert b'"a": "pen"' in subprocess.check_output(state)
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
                assert client.command("orders.get", "a") == "pen"
                assert client.command("GET", "count") == "3"
                assert client.command("LINDEX", "list", 2500) == "2500"


if __name__ == "__main__":
    main()
