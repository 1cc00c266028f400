"""A node joins over a long, narrow link, while the cluster takes writes and backups."""

import asyncio
import contextlib
import json
import re
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.e2e.cluster import LOOPBACK, Node, cluster, eventually, free_port
from tests.e2e.command_line import command

FAR_HOST = "127.0.0.14"
ROUND_TRIP_SECONDS = 0.08
BYTES_PER_SECOND = 5_000_000
DATA_BYTES = 100_000_000
FLAGS = ("--election-ms", "2000-3000")
PROGRESS = r"\d+ % of 10\d\.\d MB, \d+ s left"


class SlowLink:
    """A relay in front of a node's peer port. It adds the whole round trip on the way there."""

    def __init__(self, node: Node) -> None:
        node.host, self._port = FAR_HOST, node.port + 1
        self.carried_bytes, self._free_at = 0, 0.0

    async def run(self, stop: threading.Event) -> None:
        server = await asyncio.start_server(self._relay, FAR_HOST, self._port)
        await asyncio.to_thread(stop.wait)
        server.close()

    async def _relay(self, reader, writer) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            far_reader, far_writer = await asyncio.open_connection(LOOPBACK, self._port)
            with contextlib.closing(far_writer):
                await asyncio.gather(
                    self._delay(reader, far_writer), self._copy(far_reader, writer)
                )

    async def _delay(self, reader, writer) -> None:
        loop = asyncio.get_running_loop()
        while data := await reader.read(65536):
            self.carried_bytes += len(data)
            self._free_at = max(self._free_at, loop.time()) + len(data) / BYTES_PER_SECOND
            loop.call_at(self._free_at + ROUND_TRIP_SECONDS, writer.write, data)
            await asyncio.sleep(self._free_at - loop.time() - 0.03)  # a router's buffer

    async def _copy(self, reader, writer) -> None:
        while data := await reader.read(65536):
            writer.write(data)


def keep_writing(node: Node, stop: threading.Event) -> int:
    count = 0
    with node.client() as client:
        while not stop.is_set():
            count = client.incr("count")
    return count


@pytest.mark.long
def test_a_distant_node_joins_with_one_transfer(tmp_path, nodes):
    far, stop, http = nodes("4"), threading.Event(), f"{LOOPBACK}:{free_port()}"
    link, writes_stop = SlowLink(far), threading.Event()
    with cluster(tmp_path, 1, *FLAGS, "--http", http) as near, ThreadPoolExecutor() as pool:
        leader = near.leader()
        with leader.client() as client:
            for number in range(2000):
                client.set(f"ballast{number}", "b" * (DATA_BYTES // 2000))
            client.save()

        def page_says() -> str:
            with urllib.request.urlopen(f"http://{http}/status.json") as response:
                return json.load(response)["transfers"]

        try:
            pool.submit(asyncio.run, link.run(stop))
            writing = pool.submit(keep_writing, leader, writes_stop)
            far.start("-e", leader.addr, *FLAGS)
            eventually(lambda: re.search(PROGRESS, page_says()), poll_seconds=0.2)
            status = command("status", leader.addr)[1]
            assert re.search(f"sending a snapshot to node 4: {PROGRESS}", status), status
            for number in range(3):
                assert command("backup", leader.addr, tmp_path / f"{number}.backup")[0] == 0
            eventually(far.is_ready, 120, far.text)
            writes_stop.set()
            with far.client() as client:
                assert writing.result() == int(client.get("count"))
        finally:
            writes_stop.set()
            stop.set()
        assert re.search(PROGRESS, leader.text()) and re.search(PROGRESS, far.text())
        assert leader.text().count("sending the snapshot") == 1
        assert DATA_BYTES < link.carried_bytes < 1.5 * DATA_BYTES
