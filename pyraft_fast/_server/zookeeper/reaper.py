"""Expires silent sessions, abandoned containers and TTL nodes.

Sessions must survive an outage, when no client can reach the cluster. So their time is not stored.
Each node counts it from zero in every term, and only while it knows a leader. The leader acts
first. The others step in a little later, since the leader may have no ZooKeeper port.
"""

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable
from typing import Any, Final

from pyraft_fast import Node
from pyraft_fast._server.zookeeper.mirror import TreeMirror
from pyraft_fast._server.zookeeper.tree import Tree
from pyraft_fast.errors import Unavailable

TICK_MS: Final = 250
GRACE_MS: Final = 1000  # for a ping that its node has answered, but not reported yet
FOLLOWER_GRACE_MS: Final = 3000
CONTAINER_TICKS: Final = 40  # between two sweeps; until then, a container can get a new child
AT_ONCE: Final = 500  # commands, so that clients get their turn in between


class Reaper:
    """One node's reaper. `sync` brings the mirror up to date, or raises Unavailable.

    `attempt` awaits a write, and returns False if it has failed for another reason than an outage.
    """

    def __init__(
        self,
        node: Node,
        mirror: TreeMirror,
        sync: Callable[[], Awaitable[None]],
        attempt: Callable[[Awaitable[object]], Awaitable[bool]],
    ) -> None:
        self._node = node
        self._tree = node[Tree]
        self._mirror = mirror
        self._sync = sync
        self._attempt = attempt
        self._term = 0  # in which the silence was counted
        self._silent_ms: dict[int, int] = {}

    async def count(self) -> None:
        """Count each session's silence. A pause of this node counts as two ticks at most."""
        mirror, clock = self._mirror, asyncio.get_running_loop().time
        while True:
            began = clock()
            await asyncio.sleep(TICK_MS / 1000)
            passed_ms = min(round((clock() - began) * 1000), 2 * TICK_MS)
            term = self._node.term if self._node.leader else 0
            silent = mirror.sessions.keys() - mirror.touched if term == self._term != 0 else ()
            self._silent_ms = {id: self._silent_ms.get(id, 0) + passed_ms for id in silent}
            self._term = term
            mirror.touched.clear()

    async def expire(self) -> None:
        """Remove what is overdue, until cancelled."""
        overdue: list[int] = []
        for tick in itertools.count(1):
            await asyncio.sleep(TICK_MS / 1000)
            try:
                await _run_all(self._close, overdue)
                overdue = [*filter(self._is_overdue, self._silent_ms)]
                if overdue:  # a touch may be on its way; the mirror has it by the next tick
                    await self._sync()
                if tick % (CONTAINER_TICKS * (1 if self._node.is_leader else 6)) == 0:
                    now_ms, znodes = time.time_ns() // 1_000_000, self._mirror.znodes
                    paths = [
                        path for path in self._mirror.expiring if znodes[path].is_expired(now_ms)
                    ]
                    await _run_all(self._remove, paths)
            except Unavailable:
                self._silent_ms.clear()

    def has_timed_out(self, id: int, grace_ms: int = 0) -> bool:
        """Whether a session exists, and has been silent for its timeout and `grace_ms` more."""
        session = self._mirror.sessions.get(id)
        if session is None or id in self._mirror.touched or self._term != self._node.term:
            return False
        return self._silent_ms.get(id, 0) >= session.timeout_ms + grace_ms

    def _is_overdue(self, id: int) -> bool:
        return self.has_timed_out(id, GRACE_MS if self._node.is_leader else FOLLOWER_GRACE_MS)

    async def _close(self, id: int) -> None:
        if not self._is_overdue(id):
            return
        if not await self._attempt(self._tree.close(id, self._mirror.sessions[id].epoch)):
            self._silent_ms.pop(id, None)  # the next attempt comes after another timeout

    async def _remove(self, path: str) -> None:
        await self._attempt(self._tree.remove_container(path))


async def _run_all(command: Callable[[Any], Awaitable[None]], arguments: list[Any]) -> None:
    for at in range(0, len(arguments), AT_ONCE):
        await asyncio.gather(*map(command, arguments[at : at + AT_ONCE]))
