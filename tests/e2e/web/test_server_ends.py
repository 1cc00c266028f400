"""A web server ends when a command or a failure stops its node, and nothing else does."""

import contextlib
import signal
import sys

import pytest

from tests.e2e.cluster import WAIT_SECONDS, alive, connect, eventually
from tests.e2e.web_servers import NO_ANSWER, UVICORN_HEALTH_CHECK, WebServer, family_of

ASGI = """
from starlette.applications import Starlette
from starlette.responses import JSONResponse
from starlette.routing import Route
from pyraft_fast import raft

def stop(request):
    node.shutdown()
    return JSONResponse(node.join())

node = raft.make_default_node(variable="NODE")
routes = [
    Route("/", lambda request: JSONResponse(True)),
    Route("/fail", lambda request: JSONResponse(node.fail("its disk is gone", 1))),
    Route("/stop", stop),
]
app = Starlette(routes=routes, lifespan=node.lifespan)
"""
WSGI = """
from pyraft_fast import raft

def app(environ, respond):
    respond("200 OK", [("Content-Type", "text/plain")])
    return []

node = raft.make_default_node(variable="NODE")
node.start()
"""
FORKING_TEST = """
import multiprocessing, signal, sys, uvicorn

signal.signal(signal.SIGTERM, lambda *_: sys.exit(7))
serve = lambda: uvicorn.run("asgi:app", port=int(sys.argv[1]))
server = multiprocessing.get_context("fork").Process(target=serve)
server.start()
server.join()
"""
TEST_WITHOUT_SERVER = """
import asyncio
from asgi import app, node

async def test():
    async with node.lifespan(app):
        node.request("shutdown")
        await asyncio.to_thread(node.join)
    print("the test goes on")

asyncio.run(test())
"""
UVICORN = "-m uvicorn asgi:app --port PORT"
WORKERS = f"{UVICORN} --workers 2 {UVICORN_HEALTH_CHECK}"
needs_proc = pytest.mark.skipif(sys.platform != "linux", reason="a master is found through /proc")


@pytest.fixture
def start(tmp_path):
    files = {"asgi": ASGI, "wsgi": WSGI, "forking": FORKING_TEST, "alone": TEST_WITHOUT_SERVER}
    for name, text in files.items():
        (tmp_path / f"{name}.py").write_text(text)
    servers = []

    def start(command, flags=""):
        servers.append(WebServer(tmp_path, command))
        servers[-1].start(flags)
        return servers[-1]

    yield start
    for server in servers:
        if server.process.poll() is None:
            server.stop(signal.SIGKILL)


def send_shutdown(server):
    with connect(server.node_port) as client:
        client.shutdown()


@pytest.mark.parametrize(
    ("command", "flags"),
    [
        (UVICORN, ""),
        pytest.param("-m gunicorn wsgi:app -b 127.0.0.1:PORT", "", marks=needs_proc),
        pytest.param(WORKERS, "", marks=[needs_proc, pytest.mark.long]),
        pytest.param(WORKERS, "--dedicated", marks=[needs_proc, pytest.mark.long]),
    ],
)
def test_a_command_that_stops_the_node_ends_the_whole_server(start, command, flags):
    server = start(command, flags)
    server.wait_for("/", 200)
    pids = family_of(server.process.pid)
    send_shutdown(server)
    eventually(lambda: server.process.poll() is not None, what=server.output.read_text)
    eventually(lambda: not any(map(alive, pids)), what=server.output.read_text)


def test_a_failure_of_the_node_ends_the_server_cleanly(start):
    server = start(UVICORN)
    server.wait_for("/", 200)
    with contextlib.suppress(*NO_ANSWER):
        server.ask("GET", "/fail")
    assert server.process.wait(WAIT_SECONDS) != 0
    assert "Application shutdown complete" in server.output.read_text()


def test_a_server_outlives_a_node_that_its_program_stops(start):
    server = start(UVICORN)
    server.wait_for("/", 200)
    assert server.ask("GET", "/stop") == (200, True)
    assert "ends with its node" not in server.output.read_text()
    assert server.ask("GET", "/") == (200, True)


def test_a_test_that_has_forked_the_server_goes_on(start):
    server = start("forking.py PORT")
    server.wait_for("/", 200)
    send_shutdown(server)
    assert server.process.wait(WAIT_SECONDS) == 0


def test_a_test_that_runs_the_lifespan_itself_goes_on(start):
    test = start("alone.py")
    assert test.process.wait(WAIT_SECONDS) == 0
    assert "the test goes on" in test.output.read_text()
