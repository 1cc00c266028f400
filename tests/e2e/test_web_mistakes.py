"""A web application that does not start or configure its node is told how to, and that works."""

import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyraft_fast import Node, raft
from pyraft_fast.errors import TryAgain
from tests.e2e.cluster import WAIT_SECONDS, free_port
from tests.e2e.web_servers import ENVIRONMENT, WebServer

APP = """
import contextlib
from fastapi import FastAPI
from fastapi.responses import JSONResponse
from pyraft_fast import errors, raft

node = raft.make_default_node({node})

@contextlib.asynccontextmanager
async def own(app):
    async with node.lifespan(app):
        yield

app = FastAPI({app})
app.add_exception_handler(errors.Unavailable, lambda *_: JSONResponse({{}}, 503))

@app.get("/")
async def count():
    return await node.retrying().call("incr", "visits")
"""
VARIABLE = 'variable="NODE"'
LIFESPAN = "lifespan=node.lifespan"
Serve = Callable[[str, str], WebServer]


@pytest.fixture
def serve(tmp_path: Path) -> Iterator[Serve]:
    """Start uvicorn, with these arguments for `make_default_node` and for `FastAPI`."""
    servers: list[WebServer] = []

    def start(node: str, app: str) -> WebServer:
        name = f"app{len(servers)}"
        (tmp_path / f"{name}.py").write_text(APP.format(node=node, app=app))
        servers.append(WebServer(tmp_path, f"-m uvicorn {name}:app --port PORT", name))
        servers[-1].start()
        return servers[-1]

    yield start
    for server in servers:
        server.stop(signal.SIGTERM)


def test_a_forgotten_lifespan_is_logged_once(serve: Serve) -> None:
    server = serve(VARIABLE, "")
    server.wait_for("/", 503)
    assert server.ask("GET", "/")[0] == 503
    said = server.output.read_text()
    assert said.count("never started") == 1
    assert f"FastAPI({LIFESPAN})" in said
    assert "async with node.lifespan(app):" in said

    for advised in (LIFESPAN, "lifespan=own"):
        server = serve(VARIABLE, advised)
        server.wait_for("/", 200)
        assert "never started" not in server.output.read_text()


def test_a_forgotten_variable_is_named(serve: Serve) -> None:
    server = serve("", LIFESPAN)
    assert server.process.wait(WAIT_SECONDS) == 2
    advice = f"the command line of uvicorn; write make_default_node({VARIABLE}"
    assert advice in server.output.read_text()

    serve(VARIABLE, LIFESPAN).wait_for("/", 200)


@pytest.mark.smoke
def test_only_a_call_before_the_first_start_is_warned_of(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    node = Node("1", f"127.0.0.1:{free_port()}", folder=str(tmp_path))
    assert "never started" not in caplog.text
    for _ in range(2):
        with pytest.raises(TryAgain):
            node.call("incr", "a")
    assert caplog.text.count("never started") == 1

    with node:
        assert node.call("incr", "a") == 1
    with pytest.raises(TryAgain):
        node.call("incr", "a")
    assert caplog.text.count("never started") == 1


@pytest.mark.smoke
def test_a_health_check_of_a_node_that_was_never_started_warns_too(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with pytest.raises(TryAgain):
        Node("1", "127.0.0.1:5010").catch_up().get()
    assert "never started" in caplog.text


@pytest.mark.smoke
def test_a_typo_in_a_programs_own_flags_gets_no_advice_on_the_variable(
    monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(sys, "argv", ["shop.py", "--typo"])
    with pytest.raises(SystemExit):
        raft.make_default_node()
    said = capfd.readouterr().err
    assert "--typo" in said
    assert "variable" not in said


@pytest.mark.parametrize(("value", "is_warned"), [("-i 1", True), ("/usr/bin/node", False)])
def test_flags_in_the_variable_are_not_ignored_in_silence(
    tmp_path: Path, value: str, is_warned: bool
) -> None:
    code = "from pyraft_fast import raft; raft.make_default_node()"
    environment = {**ENVIRONMENT, "NODE": value}
    done = subprocess.run(
        [sys.executable, "-c", code], cwd=tmp_path, env=environment, capture_output=True, check=True
    )
    assert (b"ignores the flags in NODE" in done.stderr) == is_warned
