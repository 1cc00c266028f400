"""A loop in a thread of its own."""

import subprocess
import sys

import pytest

from tests.e2e.cluster import ROOT, WAIT_SECONDS

CONTENDED_LOCK = """
from gevent import monkey
monkey.patch_all()

import sys, threading
import gevent
from pyraft_fast._ipc.loop import LoopThread

thread, lock = LoopThread("test"), threading.Lock()
thread.loop.call_soon_threadsafe(lock.acquire)
while not lock.locked():
    gevent.idle()
gevent.spawn(thread.loop.call_soon_threadsafe, lock.release)  # runs once we are waiting
assert lock.acquire(timeout=float(sys.argv[1]))
thread.stop()
"""


def test_under_gevent_a_lock_that_the_loop_releases_wakes_its_waiter() -> None:
    pytest.importorskip("gevent")
    command = [sys.executable, "-c", CONTENDED_LOCK, str(WAIT_SECONDS / 4)]
    subprocess.run(command, cwd=ROOT, check=True, timeout=WAIT_SECONDS)
