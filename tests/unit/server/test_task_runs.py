"""A leader task is started again however it fails."""

import asyncio
import signal
import sys
import threading

import pytest

from pyraft_fast._ipc.loop import LoopThread
from pyraft_fast._server.tasks import runs


@pytest.fixture(autouse=True)
def no_pause(monkeypatch):
    monkeypatch.setattr(runs, "PAUSE_SECONDS", 0)


async def leak():
    helper = asyncio.create_task(asyncio.Event().wait())
    helper.cancel()
    await helper


async def leave():
    sys.exit(1)


async def leave_in_a_helper():
    await asyncio.gather(leave())


def failing_once(fail, calls):
    async def task():
        calls.append(len(calls))
        if calls == [0]:
            await fail()

    return task


async def run_to_its_end(task):
    done = asyncio.Event()
    runs.LoopRun(task, (), asyncio.get_running_loop(), done.set)
    await done.wait()


@pytest.mark.parametrize("fail", [leave, leave_in_a_helper, leak])
def test_a_coroutine_is_restarted_in_a_loop_of_the_node(fail, caplog):
    calls, done, thread = [], threading.Event(), LoopThread("tasks")
    runs.LoopRun(failing_once(fail, calls), (), thread.loop, done.set)
    assert done.wait(10)
    thread.stop()
    assert calls == [0, 1] and "restarting it" in caplog.text


def test_a_coroutine_that_exits_with_an_error_does_not_end_the_program():
    calls = []
    asyncio.run(run_to_its_end(failing_once(leave, calls)))
    assert calls == [0, 1]


def test_a_signal_handler_that_runs_inside_a_task_can_end_the_program():
    async def be_signalled():
        signal.raise_signal(signal.SIGUSR1)

    before = signal.signal(signal.SIGUSR1, lambda *_: sys.exit(3))
    try:
        with pytest.raises(SystemExit, match="3"):
            asyncio.run(run_to_its_end(failing_once(be_signalled, [])))
    finally:
        signal.signal(signal.SIGUSR1, before)


def test_a_thread_that_exits_with_an_error_is_restarted():
    statuses, done = [0, 1], threading.Event()
    runs.ThreadRun(lambda ending: sys.exit(statuses.pop()), (), done.set)
    assert done.wait(10) and not statuses
