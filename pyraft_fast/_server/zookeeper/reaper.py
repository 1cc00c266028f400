"""The leader task, which expires silent sessions and deletes abandoned containers.

Sessions must survive an outage, when no client can reach the cluster. So their time is not stored.
Each leader counts it from zero, and only while it runs.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable
from typing import Final

from pyraft_fast._server.zookeeper.mirror import TreeMirror
from pyraft_fast._server.zookeeper.tree import NoSession, Tree
from pyraft_fast.errors import Unavailable

TICK_MS: Final = 250
GRACE_MS: Final = 1000  # for a ping that its node has answered, but not reported yet
CONTAINER_TICKS: Final = 40  # between two sweeps; until then, a container can get a new child
AT_ONCE: Final = 100  # commands, so that their changes fit into the feed


async def reap(tree: type[Tree], mirror: TreeMirror, sync: Callable[[], Awaitable[None]]) -> None:
    """Run until cancelled. `sync` brings the mirror up to date, or raises Unavailable."""
    silent_ms: dict[int, int] = {}

    def overdue() -> list[tuple[int, int]]:
        return [
            (id, session.epoch)
            for id, session in mirror.sessions.items()
            if id not in mirror.touched and silent_ms.get(id, 0) > session.timeout_ms + GRACE_MS
        ]

    for tick in itertools.count(1):
        # Counting ticks instead of reading a clock leaves out the time that this node was paused.
        await asyncio.sleep(TICK_MS / 1000)
        silent_ms = {
            id: 0 if id in mirror.touched else silent_ms.get(id, 0) + TICK_MS
            for id in mirror.sessions
        }
        mirror.touched.clear()
        try:
            if overdue():
                await sync()  # a touch may be on its way to the mirror
                with contextlib.suppress(NoSession):  # its client came back just in time
                    await asyncio.gather(*(tree.close(*one) for one in overdue()[:AT_ONCE]))
            if tick % CONTAINER_TICKS == 0:
                paths = list(mirror.containers)
                for at in range(0, len(paths), AT_ONCE):
                    await asyncio.gather(*map(tree.remove_container, paths[at : at + AT_ONCE]))
        except Unavailable:
            silent_ms.clear()
