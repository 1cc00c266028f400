"""Forking inside a program whose other threads are at work."""

import importlib.util
import os
import platform
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from pyraft_fast._ipc.sandbox import Sandbox
from pyraft_fast._runtime import fork
from tests import ROOT
from tests.support.platform import LINUX_ONLY

pytestmark = LINUX_ONLY

PRELUDE = """
import ctypes, os, signal, threading
from pyraft_fast._ipc.sandbox import Sandbox

def in_child(function):
    child = Sandbox(lambda _: str(function()).encode(), [[]], 20)
    child.start(0)
    result = child.poll(20)
    child.close()
    return result

def keep_calling(function):
    def loop():
        while True:
            function()
    threading.Thread(target=loop, daemon=True).start()
"""
DEADLY_HANDLER = """
from pyraft_fast._native._forking import bare_fork
from pyraft_fast.machines._versions.jobs.forked import ForkedJob
from pyraft_fast import Node

libc = ctypes.CDLL(None)
libc["__register_atfork"](libc.abort, None, None, None)
assert in_child(lambda: 7) == b"7"
ForkedJob(list, "").close()
if (pid := bare_fork(False)) == 0:
    threading.Thread(target=os._exit, args=[7]).start()
    signal.pause()
assert os.waitpid(pid, 0)[1] == 7 << 8
with Node("1", "127.0.0.1:0") as node:
    node.request("set", "k", "v")
    node.checkpoint("copy")
"""
BUSY_MALLOC = """
libc = ctypes.CDLL(None)
blocks = [bytes(20_000) for _ in range(400)]
del blocks[::2]
keep_calling(lambda: (libc.malloc_trim(0), libc.usleep(50)))  # holds the lock, without the GIL
for _ in range(40):
    assert in_child(lambda: len(bytes(50_000))) == b"50000"
"""
BUSY_NUMPY = """
import numpy
matrix = numpy.ones((400, 400))
keep_calling(lambda: matrix @ matrix)
for _ in range(10):
    assert in_child(lambda: (matrix @ matrix)[0, 0]) == b"400.0"
"""
CRASH = """
import mmap, pytest
from pyraft_fast._native._system import report_crashes
flag = mmap.mmap(-1, 1)
report_crashes(flag)
with pytest.raises(ChildProcessError):
    in_child(os.abort)
assert flag[0] == 0
"""
GLIBC_ONLY = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="calls into glibc")


def run_program(text: str, folder: Path) -> None:
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "OPENBLAS_NUM_THREADS": "2"}
    command = [sys.executable, "-c", PRELUDE + text + "os._exit(0)"]
    subprocess.run(command, cwd=folder, env=environment, timeout=50, check=True)


@GLIBC_ONLY
def test_no_fork_handler_of_a_library_runs(tmp_path: Path) -> None:
    run_program(DEADLY_HANDLER, tmp_path)


@GLIBC_ONLY
def test_children_can_allocate_beside_a_thread_that_locks_malloc(tmp_path: Path) -> None:
    run_program(BUSY_MALLOC, tmp_path)


def test_children_multiply_matrices_while_the_program_does(tmp_path: Path) -> None:
    if importlib.util.find_spec("numpy") is None:
        pytest.skip("needs numpy")
    run_program(BUSY_NUMPY, tmp_path)


def test_the_crash_of_a_child_is_not_taken_for_that_of_its_node(tmp_path: Path) -> None:
    run_program(CRASH, tmp_path)


def in_child(function: Callable[[], bytes]) -> bytes | None:
    with closing(Sandbox(lambda _: function(), [[]], 20)) as child:
        child.start(0)
        return child.poll(20)


def test_a_child_that_hangs_at_its_start_is_replaced(tmp_path: Path, monkeypatch) -> None:
    def probe(all_arenas: bool) -> None:
        if len(os.listdir(tmp_path)) < 2:
            (tmp_path / str(os.getpid())).touch()
            signal.pause()

    monkeypatch.setattr(fork, "probe_malloc", probe)
    monkeypatch.setattr(fork, "START_SECONDS_MAX", 20)
    assert in_child(lambda: b"works") == b"works"
    assert [os.path.exists(f"/proc/{pid}") for pid in os.listdir(tmp_path)] == [False, False]


def test_the_last_child_gets_its_chance_without_a_probe(monkeypatch) -> None:
    monkeypatch.setattr(fork, "probe_malloc", lambda _: signal.pause())
    monkeypatch.setattr(fork, "START_SECONDS_MAX", 0.1)
    assert in_child(lambda: b"works") == b"works"


def test_the_kernel_kills_a_child_before_the_program() -> None:
    assert in_child(Path("/proc/self/oom_score_adj").read_bytes) == b"1000\n"
