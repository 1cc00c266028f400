"""A web application that does not start or configure its node is told how to, and that works."""

import argparse
import contextlib
import signal
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from pyraft_fast import Node, raft
from pyraft_fast._node import command_line
from pyraft_fast.errors import TryAgain
from tests.e2e.cluster import WAIT_SECONDS, free_port
from tests.e2e.web_servers import WebServer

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


@pytest.mark.parametrize(
    ("value", "flags", "is_refused"),
    [
        ("-i 1", "", True),
        ("-i 1", "--verbose", True),
        ("-i 1", "-i 1", False),  # as in `python shop.py $NODE`
        ("/usr/bin/node", "", False),
    ],
)
def test_a_node_that_would_ignore_the_flags_in_the_variable_is_refused(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    value: str,
    flags: str,
    is_refused: bool,
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("NODE", value)
    monkeypatch.setattr(sys, "argv", ["shop.py", *flags.split()])
    monkeypatch.setattr(command_line, "expect_start", lambda: None)
    parser = argparse.ArgumentParser()
    parser.add_argument("--verbose", action="store_true")
    with pytest.raises(SystemExit, match="2") if is_refused else contextlib.nullcontext():
        raft.make_default_node(parser)
    assert ('make_default_node(variable="NODE"' in capsys.readouterr().err) == is_refused
    if is_refused:
        assert raft.make_default_node(variable="NODE").nid == "1"
