"""Fixtures: a node without consensus, and a real redis-server to compare it with."""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis

from tests.unit.commands.fake_node import FakeNode


@pytest.fixture
def node() -> FakeNode:
    return FakeNode()


def _free_port() -> int:
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        return int(sock.getsockname()[1])


@pytest.fixture(scope="session")
def redis_client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    program = shutil.which("redis-server")
    if program is None:
        pytest.fail("redis-server is not installed (Debian: apt-get install redis-server)")
    yield from _serving(program, tmp_path_factory.mktemp("redis"))


@pytest.fixture(scope="session")
def newer_client(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """Valkey 9.1 or later, which conda-forge has. NEWER_SERVER may name Redis 8.4 instead."""
    program = os.environ.get("NEWER_SERVER") or shutil.which("valkey-server")
    if program is None:
        pytest.skip("valkey-server is not installed")
    for client in _serving(program, tmp_path_factory.mktemp("newer")):
        if not client.command_list(pattern="msetex"):
            pytest.skip(f"{program} is too old")
        yield client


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
