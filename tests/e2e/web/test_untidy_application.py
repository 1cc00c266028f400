"""One untidy application behaves the same under every host, through all that happens to one."""

import contextlib
import os
import shutil
import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import redis

from tests.e2e.cluster import alive, connect, eventually
from tests.e2e.web_servers import NO_ANSWER, UVICORN_HEALTH_CHECK, WebServer

pytestmark = pytest.mark.long

APPLICATION = Path(__file__).parent / "untidy"
# A worker that is still booting loses its SIGTERM, and gunicorn would wait 30 s for it.
GUNICORN = "-m gunicorn wsgi:app -w 2 -b 127.0.0.1:PORT --graceful-timeout 10"
UVICORN = "-m uvicorn asgi:app --workers 2 --port PORT --no-access-log"


class Host(NamedTuple):
    command: str
    reloads_code: bool = True


HOSTS = {
    "gunicorn": Host(GUNICORN),
    "preload": Host(f"{GUNICORN} --preload", reloads_code=False),
    "max-requests": Host(f"{GUNICORN} --max-requests 40"),
    "uvicorn": Host(f"{UVICORN} {UVICORN_HEALTH_CHECK}"),
    "pool": Host("pool.py PORT", reloads_code=False),
}
CASES = [(name, "") for name in HOSTS] + [(name, "--dedicated") for name in HOSTS if name != "pool"]


class Customers:
    """Order all the time, through the node and through the client. Each item is ordered once."""

    def __init__(self, server: WebServer) -> None:
        self.receipts: list[dict[str, Any]] = []
        self.unanswered: set[str] = set()
        self._server = server
        self._numbers = count()
        self._is_over = threading.Event()
        self._pool = ThreadPoolExecutor()
        self._threads = [self._pool.submit(self._order, way) for way in ("node", "client") * 2]

    def _order(self, way: str) -> None:
        while not self._is_over.wait(0.03):
            item = f"{way}-{next(self._numbers)}"
            try:
                status, receipt = self._server.ask("GET", f"/{way}/{item}")
            except NO_ANSWER:
                self.unanswered.add(item)
                continue
            assert status == 200 and receipt.get("item") == item, receipt
            self.receipts.append(receipt)

    def wait_for(self, condition: Callable[[], object]) -> None:
        def holds() -> object:
            for thread in self._threads:
                if thread.done():
                    thread.result()
            return condition()

        eventually(holds, what=self._server.output.read_text)

    def next_receipts(self, number: int = 20) -> list[dict[str, Any]]:
        first = len(self.receipts)
        self.wait_for(lambda: len(self.receipts) >= first + number)
        return self.receipts[first:]

    def close(self) -> None:
        self._is_over.set()
        self._pool.shutdown()
        for thread in self._threads:
            thread.result()


@pytest.fixture
def server(name: str, tmp_path: Path) -> Iterator[WebServer]:
    shutil.copytree(APPLICATION, tmp_path, dirs_exist_ok=True)
    server = WebServer(tmp_path, HOSTS[name].command)
    yield server
    server.stop(signal.SIGKILL)


def page(server: WebServer, path: str) -> dict[str, Any]:
    return eventually(lambda: server.ask("GET", path)[1], ignoring=NO_ANSWER)


def take_snapshot(server: WebServer) -> None:
    with connect(server.node_port) as operator:  # a recycled worker may take the node with it
        eventually(operator.save, ignoring=(redis.RedisError,))


@pytest.mark.parametrize(("name", "flag"), CASES)
def test_every_acknowledged_order_is_stored_once(server: WebServer, name: str, flag: str) -> None:
    flags = f"--aclfile users.acl {flag}"
    server.start(flags)
    with contextlib.closing(Customers(server)) as customers:
        customers.next_receipts()
        first_owner = server.owner()
        take_snapshot(server)
        workers = {receipt["worker"] for receipt in customers.next_receipts(100)}
        if flag:
            assert server.owner() == first_owner
            assert first_owner not in {server.process.pid, *workers}

        (server.folder / "settings.json").write_text('{"fee": 50}')
        server.process.send_signal(signal.SIGHUP)
        customers.wait_for(lambda: not any(map(alive, workers)))
        fee = 50 if HOSTS[name].reloads_code else 100
        customers.wait_for(lambda: customers.receipts[-1]["fee"] == fee)
        worker = customers.next_receipts()[-1]["worker"]

        owner = server.owner()
        with contextlib.suppress(ProcessLookupError):  # it has just been recycled
            os.kill(worker if owner == server.process.pid else owner, signal.SIGKILL)
        customers.next_receipts()

    owner = server.owner()
    server.stop(signal.SIGTERM)
    assert server.process.returncode == 0
    eventually(lambda: not alive(owner))
    server.start(flags)
    for way in ("node", "client"):
        assert page(server, f"/{way}/rare-{way}") == {"sold_out": f"rare-{way}"}
        customers.receipts.append(page(server, f"/{way}/last-{way}"))
    eventually(lambda: not page(server, "/books")["unsent"], poll_seconds=0.5)

    stored = page(server, "/books")["orders"]
    assert len(set(stored.values())) == len(stored)
    for receipt in customers.receipts:
        assert stored.pop(receipt["id"]) == receipt["item"]
    assert set(stored.values()) <= customers.unanswered
    eventually(lambda: "sold last-client" in (server.folder / "shop.log").read_text())
    assert "sales" in (server.folder / "metrics.log").read_text()
    assert "cannot import it" not in server.output.read_text()
