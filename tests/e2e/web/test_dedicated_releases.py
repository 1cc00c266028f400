"""A dedicated node has the release of the workers that serve, through stops and failed reloads."""

import contextlib
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.cluster import WAIT_SECONDS, connect, eventually
from tests.e2e.web_servers import NO_ANSWER, UVICORN_HEALTH_CHECK, WebServer, family_of

pytestmark = pytest.mark.long

PROGRAM = """
import asyncio, contextlib, threading
from pathlib import Path
from starlette.applications import Starlette
from starlette.responses import JSONResponse
from starlette.routing import Route
from pyraft_fast import raft

PRICE = int(Path("settings/price").resolve().read_text())

@raft.write_handler
def sell(node):
    node.call("incrby", "till", PRICE)
    return PRICE

def keep_selling(node):
    def run():
        while not node.join(0.01):
            node.request("sell")
    if Path("busy").exists():
        threading.Thread(target=run, daemon=True).start()

node = raft.make_default_node(variable="NODE", handlers=[sell])
node.worker.handler["on_ready"] = keep_selling

async def buy(request):
    stored = await asyncio.to_thread(node.request, "sell")
    return JSONResponse([PRICE, stored])

@contextlib.asynccontextmanager
async def lifespan(app):
    async with node.lifespan(app):
        if PRICE < 0:
            await buy(None)
        assert PRICE > 0
        yield

app = Starlette(routes=[Route("/", buy)], lifespan=lifespan)
"""
SERVERS = {
    "uvicorn": f"-m uvicorn shop:app --workers 2 --port PORT {UVICORN_HEALTH_CHECK}",
    "gunicorn": "-m gunicorn shop:app -w 2 -b 127.0.0.1:PORT -k uvicorn_worker.UvicornWorker",
}


class Shop(WebServer):
    def set_price(self, price: int) -> None:
        """Move a link to a new folder, so that no file changes."""
        (self.folder / f"settings{price}").mkdir()
        (self.folder / f"settings{price}" / "price").write_text(str(price))
        (self.folder / "next").symlink_to(f"settings{price}")
        (self.folder / "next").rename(self.folder / "settings")

    def reload(self, price: int) -> None:
        self.set_price(price)
        self.process.send_signal(signal.SIGHUP)

    def wait_for_output(self, text: str, times: int = 1) -> None:
        output = self.output.read_text
        eventually(lambda: output().count(text) >= times, what=output)

    def buy(self) -> list[int]:
        return eventually(
            lambda: self.ask("GET", "/")[1], ignoring=NO_ANSWER, what=self.output.read_text
        )


Serve = Callable[[str], Shop]


@pytest.fixture
def serve(tmp_path: Path) -> Iterator[Serve]:
    with contextlib.ExitStack() as undo:

        def make(name: str) -> Shop:
            (tmp_path / "shop.py").write_text(PROGRAM)
            shop = Shop(tmp_path, SERVERS[name])
            shop.set_price(100)
            shop.start("--dedicated")
            undo.callback(shop.stop, signal.SIGKILL)
            shop.wait_for_output("startup complete", 2)
            assert shop.buy() == [100, 100]
            return shop

        yield make


@pytest.mark.parametrize("name", SERVERS)
def test_a_busy_node_may_be_killed_once_its_server_has_stopped(
    serve: Serve, name: str, tmp_path: Path
) -> None:
    (tmp_path / "busy").touch()
    shop = serve(name)
    with connect(shop.node_port) as client:
        eventually(lambda: int(client.get("till")) > 1000)
    pids = family_of(shop.owner())
    shop.process.terminate()
    shop.process.wait(WAIT_SECONDS)
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    (tmp_path / "shop.py").write_text(PROGRAM.replace('"till", PRICE', '"till", 2 * PRICE'))
    shop.start("--dedicated")
    assert shop.buy() == [100, 100]


@pytest.mark.parametrize("name", SERVERS)
def test_an_idle_node_follows_a_link_that_has_moved(serve: Serve, name: str) -> None:
    shop = serve(name)
    first = shop.owner()
    shop.reload(50)
    eventually(lambda: shop.owner() != first, what=shop.output.read_text)
    assert shop.buy() == [50, 50]


def test_a_rejected_release_never_runs_even_after_a_crash(serve: Serve) -> None:
    shop = serve("uvicorn")
    first = shop.owner()
    shop.reload(0)
    shop.wait_for_output("startup failed")
    assert (shop.buy(), shop.owner()) == ([100, 100], first)
    assert "a new process takes over" not in shop.output.read_text()
    os.kill(first, signal.SIGKILL)
    assert shop.buy() == [100, 100]


def test_the_node_leaves_a_release_that_is_rejected_after_its_first_call(serve: Serve) -> None:
    shop = serve("uvicorn")
    shop.reload(-1)
    shop.wait_for_output("runs in a worker until the next reload")
    assert shop.buy() == [100, 100]
    shop.reload(50)
    shop.wait_for_output("Finished server process", 2)
    assert shop.buy() == [50, 50]
    assert f"Started server process [{shop.owner()}]" not in shop.output.read_text()
