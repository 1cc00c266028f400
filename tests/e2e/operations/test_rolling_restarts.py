"""Rolling restarts can trust /readyz, and so can RAFT SHUTDOWN and a leader that hands over."""

import contextlib
import re
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis

from pyraft_fast.client import Client
from tests.e2e.cluster import PATIENT, WAIT_SECONDS, Cluster, Node, eventually, free_port
from tests.e2e.http_client import ask
from tests.support.samples import IS_LONG

KEYS = 500_000 if IS_LONG else 10_000
SLOW_REPLAY = """
import os, time
from pyraft_fast import raft

def do_work(node, words):
    if os.path.exists(f"slow-{node.nid}"):
        time.sleep(0.1)

node = raft.make_default_node()
node.worker.handler["work"] = [do_work, "we", 1, 1]
raise SystemExit(node.run())
"""


def probe(node: Node, path: str = "/readyz") -> str:
    return ask(int(node.flags[-1][1:]), path)[1].strip()


def wait_ready(node: Node) -> None:
    eventually(lambda: probe(node) == "ok", what=lambda: probe(node) + node.text())


@contextlib.contextmanager
def started(made: Cluster) -> Iterator[Cluster]:
    try:
        for node in made.nodes:
            members = ",".join(f"{one.nid}/{one.addr}" for one in made.nodes)
            node.start("-e", members, *PATIENT, "--http", f":{free_port()}")
        for node in made.nodes:
            wait_ready(node)
        yield made
    finally:
        made.cleanup()


@contextlib.contextmanager
def counting(command: Callable[..., object], key: str, pauses: list[float]) -> Iterator[None]:
    """Write and read in a thread while the block runs. Any error fails the test."""
    done = threading.Event()

    def count() -> None:
        while True:
            began = time.monotonic()
            assert str(command("INCR", key)) == command("GET", key)
            pauses.append(time.monotonic() - began)
            if done.wait(0.02):
                return

    with ThreadPoolExecutor(1) as pool:
        counter = pool.submit(count)
        try:
            yield
        finally:
            done.set()
        counter.result()


def test_a_rolling_restart_costs_clients_no_error(tmp_path: Path) -> None:
    """Our client uses all nodes. A client without retries uses each node while that is ready."""
    pauses: list[float] = []
    with started(Cluster(tmp_path, 3)) as made, contextlib.ExitStack() as stack:
        own = stack.enter_context(Client([node.addr for node in made.nodes]))
        with made.leader().client() as client:
            for first in range(0, KEYS, 1000):
                pipe = client.pipeline(transaction=False)
                for number in range(first, first + 1000):
                    pipe.hset(f"key:{number}", "field", number)
                pipe.execute()
        stack.enter_context(counting(own.command, "own", pauses))

        def use(node: Node) -> contextlib.ExitStack:
            wait_ready(node)
            using = stack.enter_context(contextlib.ExitStack())
            client = using.enter_context(node.client())
            using.enter_context(counting(client.execute_command, node.nid, pauses))
            return using

        for node, using in [(node, use(node)) for node in made.nodes]:
            using.close()
            assert node.stop() == 0
            use(node.start())
        assert own.command("DBSIZE") == KEYS + 4
    print(f"{len(pauses)} rounds; the longest took {max(pauses):.2f} s")


def test_nobody_counts_on_a_node_that_replays_its_log(tmp_path: Path) -> None:
    (tmp_path / "slow.py").write_text(SLOW_REPLAY)
    with started(Cluster(tmp_path, 3, [str(tmp_path / "slow.py")])) as made:
        leader = made.leader()
        # With equal logs the higher id wins, so only its readiness favours `fit`.
        fit, slow = (node for node in made.nodes if node is not leader)
        with slow.client() as client:
            eventually(lambda: client.execute_command("WORK", "") is None)
            for _ in range(400):
                client.execute_command("WORK", "x" * 70_000)
        slow.kill()
        (brake := tmp_path / f"slow-{slow.nid}").touch()
        slow.start()
        progress = r"replaying its log: entry \d+ of 4\d\d \(\d+ %\)"
        eventually(lambda: re.search(progress, probe(slow)), what=lambda: probe(slow))
        assert "\npyraft_replaying 1.0" in probe(slow, "/metrics")
        with slow.client() as client, pytest.raises(redis.BusyLoadingError, match=progress):
            client.get("key")
        with leader.client() as client:
            with pytest.raises(redis.exceptions.TryAgainError, match=f"not ready: {slow.nid};"):
                client.execute_command("RAFT", "SHUTDOWN")

            def down() -> list[int]:
                replicas = client.sentinel_slaves("mymaster")
                return [one["port"] for one in replicas if one["is_sdown"]]

            eventually(lambda: down() == [slow.port], what=made.tails)  # up to a second old
            assert re.search(progress, probe(slow)), "it is still replaying"
        assert leader.stop() == 0
        eventually(lambda: probe(fit, "/leader") == "ok", what=made.tails)
        brake.unlink()
        wait_ready(leader.start())
        wait_ready(slow)
        with fit.client() as client:
            eventually(lambda: client.execute_command("RAFT", "SHUTDOWN") == "OK")
        assert fit.process is not None and fit.process.wait(WAIT_SECONDS) == 0
