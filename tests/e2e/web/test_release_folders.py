"""A web server keeps its data when it is reloaded into another release folder.

The link is not named `current`, since a new node would refuse that layout.
"""

import signal
from pathlib import Path

import pytest

from tests.e2e.cluster import eventually
from tests.e2e.web_servers import NO_ANSWER, UVICORN_HEALTH_CHECK, WebServer

pytestmark = pytest.mark.long

PROGRAM = """
import asyncio
from starlette.applications import Starlette
from starlette.responses import JSONResponse
from starlette.routing import Route
from pyraft_fast import raft

node = raft.make_default_node(variable="NODE")

async def order(request):
    return JSONResponse([RELEASE, await asyncio.to_thread(node.request, "incr", "order")])

app = Starlette(routes=[Route("/", order)], lifespan=node.lifespan)
"""
SERVERS = {
    "gunicorn": "-m gunicorn shop:app -b 127.0.0.1:PORT -k uvicorn_worker.UvicornWorker --chdir",
    "uvicorn": f"-m uvicorn shop:app --workers 2 --port PORT {UVICORN_HEALTH_CHECK} --app-dir",
}


@pytest.mark.parametrize("flag", ["", "--dedicated"])
@pytest.mark.parametrize(("name", "folder"), [("gunicorn", "data"), ("uvicorn", "live/data")])
def test_orders_go_on_after_a_reload_and_after_the_advised_move(
    tmp_path: Path, name: str, folder: str, flag: str
) -> None:
    server = WebServer(tmp_path, f"{SERVERS[name]} {tmp_path}/live")
    numbers: list[int] = []

    def deploy(release: str) -> None:
        (tmp_path / release).mkdir()
        (tmp_path / release / "shop.py").write_text(PROGRAM.replace("RELEASE", repr(release)))
        (tmp_path / "next").symlink_to(release)
        (tmp_path / "next").replace(tmp_path / "live")

    def order_from(release: str) -> None:
        def order() -> bool:
            status, answer = server.ask("GET", "/")
            numbers.extend(answer[1:] if status == 200 else ())
            return answer[0] == release

        eventually(order, ignoring=NO_ANSWER, what=server.output.read_text)

    deploy("old")
    server.start(f"--dir {folder} {flag}")
    try:
        order_from("old")
        deploy("new")
        server.process.send_signal(signal.SIGHUP)
        order_from("new")
        assert f"keeps its data in {tmp_path}/old/data" in server.output.read_text()
        assert "runs in a worker" not in server.output.read_text()

        server.stop(signal.SIGTERM)
        (tmp_path / "old" / "data").rename(tmp_path / "kept")
        server.start(f"--dir {tmp_path}/kept {flag}")
        order_from("new")
    finally:
        server.stop(signal.SIGKILL)
    assert numbers == sorted(set(numbers))
    assert not (tmp_path / "new" / "data").exists()
