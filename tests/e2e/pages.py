"""A real cluster of a small shop in which every node has a status page, and load for it."""

import contextlib
import itertools
import json
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import redis

from tests.e2e.cluster import LOOPBACK, PATIENT, Cluster, Node, eventually, free_port
from tests.e2e.http_client import ask

SHOP: Final = """
import os
import time
from pydantic import SecretStr
from pyraft_fast import Machine, raft, write

class OutOfStock(Exception):
    pass

class Orders(Machine):
    items: dict[int, str]
    parcels: dict[bytes, str]

    @write
    def add(self, id: int, item: str) -> None:
        if item == "unicorn":
            raise OutOfStock("we have no unicorns")
        self.items[id] = item

    @write
    def ship(self, code: bytes, note: str) -> None:
        self.parcels[code] = note

    @write
    def cancel(self, id: int) -> None:
        del self.items[id]

    @write
    def unlock(self, pin: SecretStr) -> None:
        time.sleep(0.05)

    @write
    def linger(self, seconds: float) -> None:
        time.sleep(seconds)

@raft.read_handler
def report(node, key: raft.Key, seconds: float, note: str) -> None:
    time.sleep(seconds)

@raft.write_handler
def remember(node, key: raft.Key) -> None:
    node.data[key] = {"name": "Ann", "tags": ["new", 7], "login": {"password": "sesame"}}

SETTLE_SECONDS = float(os.environ.get("SETTLE_SECONDS", 0))

@raft.write_handler
def settle(node, key: raft.Key) -> None:
    time.sleep(SETTLE_SECONDS)
    node.data[key] = "settled"

handlers = [report, remember, settle]
raise SystemExit(raft.make_default_node(machines=[Orders], handlers=handlers).run())
"""
APPLICATION: Final = "on >word ~shop:* &shop:* +@all -@admin -@dangerous"  # as in security.md
# Customers keep this pace, so that a dip in the curves comes from the cluster and not the host.
ROUND_SECONDS: Final = 0.1
ROUND_ORDERS: Final = 100
ITEMS: Final = 1000


class PagedCluster(Cluster):
    """Nodes of SHOP, each with `--http`."""

    def __init__(self, folder: Path, count: int) -> None:
        (folder / "shop.py").write_text(SHOP)
        super().__init__(folder, count, [str(folder / "shop.py")])
        self.http = {node.nid: free_port() for node in self.nodes}

    def __enter__(self) -> PagedCluster:
        return self

    def __exit__(self, *_: object) -> None:
        self.cleanup()

    def start(self, *flags: str, env: dict[str, str] | None = None) -> PagedCluster:
        members = ",".join(f"{node.nid}/{node.addr}" for node in self.nodes)
        for node in self.nodes:
            http = f":{self.http[node.nid]}"
            node.start("-e", members, "--http", http, "--insecure", *PATIENT, *flags, env=env)
        for port in self.http.values():
            eventually(lambda port=port: ask(port, "/serving")[0] == 200, what=self.tails)
        return self

    def url(self, node: Node) -> str:
        return f"http://{LOOPBACK}:{self.http[node.nid]}/"

    def fetch(self, node: Node, path: str = "/status.json", **headers: str) -> Any:
        status, text, _ = ask(self.http[node.nid], path, **headers)
        assert status == 200, text
        return json.loads(text)


@contextlib.contextmanager
def customers(node: Node) -> Iterator[None]:
    """Send a node as many reads as writes until the block exits, through any outage."""
    is_done = threading.Event()

    def shop() -> None:
        with node.client() as client:
            for first in itertools.cycle(range(0, ITEMS, ROUND_ORDERS)):
                end = time.monotonic() + ROUND_SECONDS
                pipeline = client.pipeline(transaction=False)
                for id in range(first, first + ROUND_ORDERS):
                    pipeline.execute_command("orders.add", id, "pen").get(f"visits:{id}")
                with contextlib.suppress(redis.RedisError):
                    pipeline.execute()
                if is_done.wait(end - time.monotonic()):
                    return

    thread = threading.Thread(target=shop)
    thread.start()
    try:
        yield
    finally:
        is_done.set()
        thread.join()
