"""A leader task is started again however it fails."""

import asyncio
import sys
import threading

import pytest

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


@pytest.mark.parametrize("fail", [leave] + [leak] * (sys.version_info >= (3, 11)))
def test_a_coroutine_is_restarted(fail, caplog):
    calls = []

    async def task():
        calls.append(len(calls))
        if calls == [0]:
            await fail()

    async def main():
        done = asyncio.Event()
        runs.LoopRun(task, (), asyncio.get_running_loop(), done.set)
        await done.wait()

    thread = threading.Thread(target=asyncio.run, args=[main()])
    thread.start()
    thread.join()
    assert calls == [0, 1] and "restarting it" in caplog.text


def test_a_thread_that_exits_with_an_error_is_restarted():
    statuses, done = [0, 1], threading.Event()
    runs.ThreadRun(lambda ending: sys.exit(statuses.pop()), (), done.set)
    assert done.wait(10) and not statuses
