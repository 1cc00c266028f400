"""Fixtures: a node without consensus, and a real redis-server to compare it with."""

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from tests.support.peers import KNOWN, require_program, require_version
from tests.support.thresholds import SCANS, draw_thresholds, using
from tests.unit.commands.fake_node import FakeNode
from tests.unit.commands.redis_versions import is_7_4


@pytest.fixture
def node() -> FakeNode:
    return FakeNode()


@pytest.fixture
def low_thresholds(seed: int) -> Iterator[None]:
    """With an even seed, a test's little data take the paths of large data."""
    with using({} if seed % 2 else draw_thresholds(seed, keep=SCANS)):
        yield


def _free_port() -> int:
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        return int(sock.getsockname()[1])


@pytest.fixture(scope="session")
def redis_client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """The host's Redis or Valkey."""
    with _serving(require_program("redis-server"), tmp_path_factory.mktemp("redis")) as client:
        require_version(client, *KNOWN, because="its differences are not known")
        yield client


@pytest.fixture(scope="session")
def redis_7_4(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """The version that a node reports. `make test-long` installs it in the virtual environment."""
    program = os.environ.get("REDIS_7_4") or f"{sys.prefix}/redis-7.4/bin/redis-server"
    if not os.path.exists(program):
        pytest.fail(f"{program} is missing; run `make test-long`, or name Redis 7.4 in REDIS_7_4")
    with _serving(program, tmp_path_factory.mktemp("redis-7.4")) as client:
        assert is_7_4(client), f"{program} is not Redis 7.4"
        yield client


@pytest.fixture(
    scope="session",
    params=["redis_client", pytest.param("redis_7_4", marks=pytest.mark.long)],
    ids=["installed", "7.4"],
)
def reference(request: pytest.FixtureRequest) -> Any:
    """The host's Redis, and in the long run also 7.4. `node_like` makes the matching node."""
    client = request.getfixturevalue(request.param)
    require_version(client, "Redis 7.0", "Redis 7.4", because="a node copies only these exactly")
    return client


@pytest.fixture(scope="session")
def newer_client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """Valkey 9.1 or later, which conda-forge has. NEWER_SERVER may name Redis 8.4 instead."""
    program = os.environ.get("NEWER_SERVER") or shutil.which("valkey-server")
    if program is None:
        pytest.skip("valkey-server is not installed")
    with _serving(program, tmp_path_factory.mktemp("newer")) as client:
        if not client.command_list(pattern="msetex"):
            pytest.skip(f"{program} is too old")
        yield client


@contextlib.contextmanager
def _serving(program: str, folder: Path) -> Iterator[Any]:
    port = _free_port()
    options = ["--port", str(port), "--bind", "127.0.0.1", "--save", ""]
    options += ["--appendonly", "no"]
    process = subprocess.Popen(
        [program, *options, "--dir", str(folder)],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    )
    client = redis.Redis("127.0.0.1", port, protocol=2)
    try:
        _await_ready(client, process)
        yield client
    finally:
        client.close()
        process.kill()
        process.wait()


def _await_ready(client: Any, process: subprocess.Popen[bytes]) -> None:
    until = time.monotonic() + 60
    while True:
        try:
            client.ping()
            return
        except redis.ConnectionError:
            if process.poll() is not None or time.monotonic() > until:
                pytest.fail("redis-server does not start")
            time.sleep(0.02)
