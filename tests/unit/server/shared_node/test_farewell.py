"""A dedicated node holds its handlers until its workers have exited."""

import asyncio
from types import SimpleNamespace

from pyraft_fast._server.shared_node import farewell
from pyraft_fast.future import Future


def test_handlers_are_held_until_the_slowest_worker_has_exited(monkeypatch):
    clock, holds, exits_at = SimpleNamespace(now=0.0), {}, {11: 1.0, 12: 600.0, 13: 2.0}
    saved = Future(("snapshot",))
    saved.set(True)
    requests = SimpleNamespace(
        hold_handlers=lambda is_held: holds.update({is_held: clock.now}),
        save_for_next_release=lambda: saved,
    )
    engine = SimpleNamespace(status=SimpleNamespace(role="follower"), requests=requests)

    async def sleep(seconds):
        clock.now += seconds

    async def prepare_for_exit():
        asyncio.get_running_loop().time = lambda: clock.now
        await farewell.prepare_for_exit(engine, [*exits_at], lambda: None)

    monkeypatch.setattr(farewell, "asyncio", SimpleNamespace(**{**vars(asyncio), "sleep": sleep}))
    monkeypatch.setattr(farewell, "is_running", lambda pid: clock.now < exits_at[pid])
    asyncio.run(prepare_for_exit())
    assert holds[True] == 0 and 601 < holds[False] < 602
