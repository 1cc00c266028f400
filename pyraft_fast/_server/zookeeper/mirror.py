"""This node's copy of the tree, which the change feed keeps current.

Reads are answered from it, and it triggers the watches. Both happen in one event loop, which gives
ZooKeeper's order for free: a notification is sent in the same step that makes its change visible,
and a watch is set in the same step that sends the reply.

The feed reports one item at a time, but clients must never see half of a command, such as a
`multi`. So each command of `Tree` that changes znodes or sessions ends by writing its events to the
field `journal`. We hold its other changes back until that one arrives.
"""

import asyncio
from collections.abc import AsyncIterable, Callable, Iterator
from typing import Any, Final

from msgspec.structs import replace

from pyraft_fast._server.zookeeper.tree import Session, events_in
from pyraft_fast._server.zookeeper.watches import ZkWatches
from pyraft_fast._server.zookeeper.wire import Acl, Event
from pyraft_fast._server.zookeeper.znodes import BUILT_IN, CONFIG, READ, Znode, split
from pyraft_fast.machines._changes import Change

READ_ONLY: Final = (Acl(READ, "world", "anyone"),)


class TreeMirror:
    """The znodes, their data and the sessions of `Tree`, as of the end of some command.

    It calls `on_session` with the id of each session that may have changed.
    """

    def __init__(self, on_session: Callable[[int], None]) -> None:
        self._on_session = on_session
        self.cluster = 0  # the id of the Raft cluster
        self.zxid = -1  # until the whole state has arrived
        self.znodes: dict[str, Znode] = {}
        self.data: dict[str, bytes] = {}
        self.sessions: dict[int, Session] = {}
        self.children: dict[str, set[str]] = {}  # names, by the parent's path
        self.ephemerals: dict[int, set[str]] = {}  # paths, by session
        self.expiring: set[str] = set()  # containers and TTL nodes without children
        self.size_bytes = 0  # of all paths and data
        self.touched: set[int] = set()  # sessions with a sign of life; the reaper empties it
        self.has_journal = False  # the tree still stores the paths of its latest command
        self.watches = ZkWatches()
        self._waiting: list[tuple[int, asyncio.Future[None]]] = []

    async def follow(self, changes: AsyncIterable[Change]) -> None:
        """Apply the changes of `Tree` until the node stops."""
        command: list[Change] = []  # the changes of the command that is still arriving
        async for change in changes:
            if change.field is None:  # the whole state, at the start or after a gap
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

    def data_of(self, path: str) -> bytes | None:
        """The data of a znode that exists. The built-in ones begin with empty data, not null."""
        if path == CONFIG or (path in BUILT_IN and not self.znodes[path].version):
            return b""
        return self.data.get(path)

    def _load(self, cluster: int, state: dict[str, Any]) -> None:
        """Start from the whole state. After a gap, watchers hear of its net effect."""
        before, known = self.znodes, self.sessions
        self.cluster, self.zxid = cluster, state["zxid"]
        self.data, self.sessions = dict(state["data"]), dict(state["sessions"])
        self.znodes, self.children, self.ephemerals, self.expiring = {}, {}, {}, set()
        self.size_bytes = 0
        self.has_journal = any(state["journal"].values())
        self.touched = set(self.sessions)  # the gap may have hidden a touch
        for path, znode in state["znodes"].items():
            self._put(path, znode)

        for id in known:
            self._on_session(id)
        for event in _events_between(before, self.znodes) if self.watches.count else ():
            self.watches.trigger(*event)
        self._wake()

    def _apply(self, command: list[Change], journal: str) -> None:
        self.has_journal = bool(journal)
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
        if path == CONFIG:  # whatever the clients of an earlier release have written there
            znode = replace(znode, version=0, aversion=-1, data_bytes=0, acl=READ_ONLY)
        self._remove(path)
        self.znodes[path] = znode
        self.size_bytes += len(path) + znode.data_bytes
        if path != "/":
            parent, name = split(path)
            self.children.setdefault(parent, set()).add(name)
        # `owner` is positive for an ephemeral znode, and negative for a TTL node.
        if znode.owner > 0:
            self.ephemerals.setdefault(znode.owner, set()).add(path)
        elif (znode.owner or znode.is_container) and not znode.children:
            self.expiring.add(path)

    def _remove(self, path: str) -> Znode | None:
        znode = self.znodes.pop(path, None)
        if znode is not None:
            self.size_bytes -= len(path) + znode.data_bytes
            _discard(self.children, *split(path))
            _discard(self.ephemerals, znode.owner, path)
            self.expiring.discard(path)
        return znode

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


def _discard(sets: dict[Any, set[str]], key: Any, member: str) -> None:
    if key in sets:
        sets[key].discard(member)
        if not sets[key]:
            del sets[key]


def _events_between(
    old: dict[str, Znode], new: dict[str, Znode]
) -> Iterator[tuple[Event, str, Znode]]:
    """The events between two trees. Children are deleted before parents, and created after them."""
    # A znode that was deleted and created again has another czxid, and gets both events.
    kept = {path for path in old.keys() & new.keys() if old[path].czxid == new[path].czxid}
    for path in sorted(old.keys() - kept, reverse=True):
        yield Event.DELETED, path, old[path]
    for path in sorted(new.keys() - kept):
        yield Event.CREATED, path, new[path]
    for path in kept:
        if old[path].mzxid != new[path].mzxid:
            yield Event.DATA_CHANGED, path, new[path]
        if old[path].pzxid != new[path].pzxid:
            yield Event.CHILDREN_CHANGED, path, new[path]
