"""Each call of Linux and its replacement do the same. `make test-posix` covers those in C."""

import errno
import os
import select
import signal
import socket
import subprocess
import sys
import time
from contextlib import nullcontext
from pathlib import Path
from unittest import mock

import pytest

from pyraft_fast._runtime import platform
from tests.support.peers import require_program

PARENT = """
import signal, subprocess, sys
from pyraft_fast._runtime import platform
platform.IS_LINUX = sys.argv[1] == "True"
prepare = platform.signal_when_orphaned(signal.SIGKILL)
subprocess.Popen(["sh", "-c", "echo started; exec sleep 60"], preexec_fn=prepare).wait()
"""


@pytest.fixture(autouse=True, params=[True, False], ids=["linux", "posix"])
def either_way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(platform, "IS_LINUX", request.param)


def test_a_child_does_not_outlive_its_killed_parent() -> None:
    words = [sys.executable, "-c", PARENT, str(platform.IS_LINUX)]
    with subprocess.Popen(words, stdout=subprocess.PIPE, bufsize=0) as parent:
        assert parent.stdout.readline() == b"started\n"
        assert not select.select([parent.stdout], [], [], 2 * platform.POLL_SECONDS)[0]
        parent.kill()
        assert select.select([parent.stdout], [], [], 20)[0], "the child still holds the pipe"
        assert parent.stdout.read() == b""


def test_a_socket_in_a_deep_folder_is_reached_and_names_its_peer(tmp_path: Path) -> None:
    folder = tmp_path / ("deep" * 40)
    folder.mkdir()
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as client:
        with platform.short_path(str(folder), "socket") as path:
            listener.bind(path)
            listener.listen()
            client.connect(path)
        assert platform.peer_of(client) == (os.getpid(), os.geteuid())
    assert (folder / "socket").is_socket()
    assert not os.path.lexists(os.path.dirname(path))


def test_a_child_is_described_until_it_is_gone() -> None:
    if not platform.IS_LINUX:
        require_program("ps")
    with subprocess.Popen(["cat", "-u"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        os.write(child.stdin.fileno(), b"x")
        assert child.stdout.read(1) == b"x"
        found = platform.describe_process(child.pid)
        assert found[:3] == (os.getpid(), os.getsid(0), False)
        assert found.command.replace(b"\0", b" ").split() == [b"cat", b"-u"]
        assert not platform.has_exited(child)
        child.kill()
        until = time.monotonic() + 20
        while not platform.has_exited(child):
            assert time.monotonic() < until
    assert child.returncode == -signal.SIGKILL
    with pytest.raises(OSError):
        platform.describe_process(child.pid)


def test_a_blocked_signal_is_taken_once() -> None:
    blocked = {signal.SIGUSR2}
    before = signal.pthread_sigmask(signal.SIG_BLOCK, blocked)
    try:
        signal.raise_signal(signal.SIGUSR2)
        assert platform.take_signal(blocked, 20) == signal.SIGUSR2
        assert platform.take_signal(blocked, 0) is None
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


@pytest.mark.parametrize("number", [errno.ENOTSUP, errno.EINVAL, errno.ENOTTY, errno.EIO])
def test_fsync_stands_in_only_where_a_full_sync_is_unsupported(number: int) -> None:
    with (
        mock.patch("fcntl.fcntl", side_effect=OSError(number, "refused")),
        mock.patch("os.fsync") as fsync,
        pytest.raises(OSError, match="refused") if number == errno.EIO else nullcontext(),
    ):
        platform.sync_fully(7)
    assert fsync.call_count == (number != errno.EIO)
