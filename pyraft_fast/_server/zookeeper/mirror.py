"""This node's copy of the tree, which the change feed keeps current.

Reads are answered from it, and it triggers the watches. Both happen in one event loop, which gives
ZooKeeper's order for free: a notification is sent in the same step that makes its change visible,
and a watch is set in the same step that sends the reply.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterable, Callable
from typing import Any

from pyraft_fast._server.zookeeper.tree import Session, events_in
from pyraft_fast._server.zookeeper.watches import ZkWatches
from pyraft_fast._server.zookeeper.znodes import Znode, split
from pyraft_fast.machines.followers import Change


class TreeMirror:
    """Has the fields of `Tree`, as of the end of some command.

    It calls `on_gap` when it has missed changes, and `on_session` with the id of a changed session.
    """

    def __init__(self, on_gap: Callable[[], None], on_session: Callable[[int], None]) -> None:
        self._on_gap = on_gap
        self._on_session = on_session
        self.cluster = 0
        self.zxid = -1  # until the whole state has arrived
        self.znodes: dict[str, Znode] = {}
        self.data: dict[str, bytes] = {}
        self.sessions: dict[int, Session] = {}
        self.children: dict[str, set[str]] = {}  # names, by the parent's path
        self.containers: set[str] = set()  # those that are abandoned
        self.touched: set[int] = set()  # sessions with a sign of life; the reaper empties it
        self.watches = ZkWatches()
        self._waiting: list[tuple[int, asyncio.Future[None]]] = []

    async def follow(self, changes: AsyncIterable[Change]) -> None:
        """Apply the changes of `Tree` until the node stops."""
        command: list[Change] = []  # held back until it is complete, so that a multi is atomic
        async for change in changes:
            if change.field is None:
                command.clear()
                self._load(change.position.cluster, change.value)
            elif change.field == "touched":
                self.touched.update(self.sessions.keys() & change.value)
            elif change.field == "journal":
                self._apply(command, change.value)
                command.clear()
            else:
                command.append(change)

    async def reach(self, zxid: int) -> None:
        """Wait until all changes up to `zxid` are visible, and their notifications are sent."""
        if self.zxid < zxid:
            reached = asyncio.get_running_loop().create_future()
            self._waiting.append((zxid, reached))
            await reached

    def _load(self, cluster: int, state: dict[str, Any]) -> None:
        self._on_gap()
        self.cluster, self.zxid = cluster, state["zxid"]
        self.data, self.sessions = dict(state["data"]), dict(state["sessions"])
        self.znodes, self.children, self.containers = {}, {}, set()
        self.touched = set(self.sessions)  # the gap may have hidden a touch
        for path, znode in state["znodes"].items():
            self._put(path, znode)
        self._wake()

    def _apply(self, command: list[Change], journal: str) -> None:
        deleted: dict[str, Znode | None] = {}
        for change in command:
            key, value = change.key, change.value
            if change.field == "zxid":
                self.zxid = value
            elif change.field == "znodes" and change.is_gone:
                deleted[key] = self._remove(key)
            elif change.field == "znodes":
                self._put(key, value)
            elif change.field == "data" and change.is_gone:
                self.data.pop(key, None)
            elif change.field == "data":
                self.data[key] = value
            elif change.field == "sessions":
                self._put_session(key, value)
        if self.watches.count:
            for event, path in events_in(journal):
                self.watches.trigger(event, path, self.znodes.get(path) or deleted.get(path))
        self._wake()

    def _put(self, path: str, znode: Znode) -> None:
        if path not in self.znodes and path != "/":
            parent, name = split(path)
            self.children.setdefault(parent, set()).add(name)
        self.znodes[path] = znode
        if znode.is_abandoned:
            self.containers.add(path)
        else:
            self.containers.discard(path)

    def _remove(self, path: str) -> Znode | None:
        parent, name = split(path)
        self.children.get(parent, set()).discard(name)
        if not self.children.get(parent):
            self.children.pop(parent, None)
        self.containers.discard(path)
        return self.znodes.pop(path, None)

    def _put_session(self, id: int, session: Session | None) -> None:
        if session is None:
            del self.sessions[id]
            self.touched.discard(id)
        else:
            self.sessions[id] = session
            self.touched.add(id)
        self._on_session(id)

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, []
        for zxid, reached in waiting:
            if zxid > self.zxid:
                self._waiting.append((zxid, reached))
            elif not reached.cancelled():
                reached.set_result(None)
