"""Threads and child processes of the operating system, also where gevent has replaced them.

Under gevent, most of a node's threads can be greenlets. Event loops cannot: one would stall all
other greenlets, and make asyncio believe that they run inside it. So each loop gets a real thread.
gevent's locks work between threads, but its way to fork works only in the main one.
"""

import asyncio
import atexit
import concurrent.futures
import importlib.util
import math
import os
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from functools import cache
from typing import Any, Final
lazy import ctypes

from pyraft_fast.errors import StartError

HUB_SECONDS: Final = 0.05  # between two turns of a real thread's own greenlets
EXIT_SECONDS_MAX: Final = 2.0
POLL_SECONDS: Final = 0.01

_tasks: Final[set[str]] = set()  # our real threads in /proc, where they stay until they are gone
_ours: Final[set[int]] = set()  # the ids of our real threads under gevent


def _monkey() -> Any:
    """gevent's patcher, if it has turned threads into greenlets."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey if monkey is not None and monkey.is_module_patched("threading") else None


def has_greenlets() -> bool:
    """Whether the program's threads are greenlets."""
    return _monkey() is not None


def check_host() -> None:
    """Raise StartError if a node cannot run in this process."""
    patcher, uwsgi = sys.modules.get("eventlet.patcher"), sys.modules.get("uwsgi")
    if getattr(sys, "frozen", False):
        raise StartError(
            "a node needs a Python interpreter for its consensus process, and a frozen program has "
            "none; run the node with Python, and use pyraft_fast.client.Client here"
        )
    if patcher is not None and patcher.is_monkey_patched("thread"):
        raise StartError("a node cannot run under eventlet; use gevent or real threads")
    if uwsgi is not None and hasattr(uwsgi, "worker_id") and not uwsgi.worker_id():
        raise StartError(
            "a node cannot start before uWSGI has forked its workers; add --lazy-apps, and "
            "--enable-threads if uWSGI is older than 2.0.27"
        )


def start_thread(
    function: Callable[[], object], name: str, daemon: bool | None = True
) -> threading.Thread | None:
    """Start a real thread. Under gevent it has no `Thread`, and any greenlet may start one."""
    monkey = _monkey()
    if monkey is None:
        thread = threading.Thread(target=function, name=name, daemon=daemon)
        thread.start()
        return thread
    _bypass_gevent()
    start, get_ident = monkey.get_original("_thread", ["start_new_thread", "get_ident"])
    is_running = True

    def run() -> None:
        nonlocal is_running
        _ours.add(get_ident())
        _tasks.add(f"/proc/self/task/{threading.get_native_id()}")
        timer = _keep_hub(lambda: True)
        _never_free(timer.loop)
        try:
            function()
        finally:
            timer.close()
            _ours.discard(get_ident())
            is_running = False

    _keep_hub(lambda: is_running)
    start(run, ())
    return None


def start_job(function: Callable[[], object], name: str) -> None:
    """Run a function that waits only for the disk in a real thread, or here if none can start.

    An executor would not do: it refuses work once the main thread has ended, and under gevent it
    blocks its loop. Unlike `start_thread`, this makes no hub, which could never be freed.
    """
    monkey = _monkey()
    try:
        if monkey is None:
            start_thread(function, name)
        else:
            monkey.get_original("_thread", "start_new_thread")(_run_without_hub, (function,))
    except RuntimeError:
        function()


def _run_without_hub(function: Callable[[], object]) -> None:
    ident = _monkey().get_original("_thread", "get_ident")()
    _ours.add(ident)
    try:
        function()
    finally:
        _ours.discard(ident)


def join_thread(thread: threading.Thread) -> None:
    """Wait for a thread that is about to end, unless it is a greenlet of another real thread."""
    if not has_greenlets():
        thread.join()


def wait_for_thread(thread: threading.Thread, seconds: float | None = None) -> None:
    """Like `Thread.join`, which fails for a greenlet of another real thread."""
    if not has_greenlets():
        thread.join(seconds)
        return
    until = math.inf if seconds is None else time.monotonic() + seconds
    while thread.is_alive() and time.monotonic() < until:
        time.sleep(POLL_SECONDS)


def wait_for_event(event: threading.Event, seconds: float) -> bool:
    """Like `Event.wait`, which under gevent fails if two real threads call it at once."""
    if not has_greenlets():
        return event.wait(seconds)
    until = time.monotonic() + seconds
    while not event.is_set() and time.monotonic() < until:
        time.sleep(POLL_SECONDS)
    return event.is_set()


def raise_pending_interruption() -> None:
    """Python does that on entering any function that is not compiled, such as this one."""


def _keep_hub(is_needed: Callable[[], bool]) -> Any:
    """Give this thread's hub a timer. Without any, it takes waiting for a thread for a deadlock."""
    timer = sys.modules["gevent"].get_hub().loop.timer(HUB_SECONDS, HUB_SECONDS)
    timer.start(lambda: is_needed() or timer.close())
    return timer


def _never_free(hub_loop: object) -> None:
    """gevent 26.9 writes to a thread's loop after it has freed it, which corrupts the heap."""
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(hub_loop))


def start_apart[T](start: Callable[[], T]) -> T:
    """Call a function that makes an event loop of asyncio's and starts a thread for it.

    Under gevent, both the loop and the greenlet belong to the real thread that has made them.
    """
    if _monkey() is None:
        return start()
    started: concurrent.futures.Future[T] = concurrent.futures.Future()

    def run() -> None:
        before = set(threading.enumerate())
        try:
            result = start()
        except BaseException as error:
            started.set_exception(error)
            return
        threads = [
            thread
            for thread in {*threading.enumerate()} - before
            if thread.name.startswith("pyraft")
        ]
        started.set_result(result)
        for thread in threads:
            thread.join()

    start_thread(run, "")
    return started.result()


def run_greenlets(loop: asyncio.AbstractEventLoop) -> None:
    """Under gevent, make a loop give way now and then to its thread's hub.

    The hub runs the "threads" that the loop has started. It also wakes whoever waits for a lock
    that this thread was the first to take, such as that of an import.
    """
    if _monkey() is not None:

        def turn() -> None:
            sys.modules["gevent"].idle()
            loop.call_later(HUB_SECONDS, turn)

        loop.call_soon(turn)


@cache
def _bypass_gevent() -> None:
    """Give our real threads the real `os.fork` and `os.close`. Other threads keep gevent's."""
    monkey = _monkey()
    get_ident = monkey.get_original("_thread", "get_ident")

    def bypass(name: str) -> None:
        real, patched = monkey.get_original("os", name), getattr(os, name)
        setattr(os, name, lambda *given: (real if get_ident() in _ours else patched)(*given))

    bypass("fork")
    bypass("close")
    atexit.register(_wait_for_threads)


def _wait_for_threads() -> None:
    """Let our real threads end before Python does, or greenlet's cleanup corrupts the heap."""
    until = time.monotonic() + EXIT_SECONDS_MAX
    while any(map(os.path.exists, [*_tasks])) and time.monotonic() < until:
        time.sleep(POLL_SECONDS)


def popen() -> type[subprocess.Popen[bytes]]:
    """The standard library's `Popen`."""
    spec = subprocess.__spec__
    if _monkey() is None or spec is None or spec.loader is None:
        return subprocess.Popen
    unpatched = importlib.util.module_from_spec(spec)  # gevent has emptied what the real one uses
    spec.loader.exec_module(unpatched)
    unpatched.TimeoutExpired = subprocess.TimeoutExpired  # type: ignore[attr-defined]
    return unpatched.Popen  # type: ignore[no-any-return]
