"""Notifies clients of changes. Watches belong to a connection, and end with it."""

from collections.abc import Iterator
from enum import IntEnum
from typing import Final, Protocol

from pyraft_fast._server.zookeeper.wire import Code, Event, Refused, notification_frame
from pyraft_fast._server.zookeeper.znodes import PATH_CHARS_MAX, READ, Znode, split

WATCHES_MAX: Final = 1_000_000  # on a node
CONNECTION_WATCHES_MAX: Final = 100_000


class WatchKind(IntEnum):
    """The kinds of watches, numbered as in removeWatches."""

    CHILDREN = 1
    DATA = 2
    PERSISTENT = 4
    RECURSIVE = 5


ONE_SHOTS: Final = {
    Event.CREATED: (WatchKind.DATA,),
    Event.DELETED: (WatchKind.DATA, WatchKind.CHILDREN),
    Event.DATA_CHANGED: (WatchKind.DATA,),
    Event.CHILDREN_CHANGED: (WatchKind.CHILDREN,),
}


class Watcher(Protocol):
    """A client's connection."""

    session_id: int

    @property
    def identities(self) -> list[str]:
        """The client's identities, for ACLs."""

    def notify(self, frame: bytes) -> None:
        """Send a notification."""


class ZkWatches:
    """The watches of one node's clients."""

    def __init__(self) -> None:
        self.count = 0
        self._watchers: dict[tuple[WatchKind, str], set[Watcher]] = {}
        self._watched: dict[Watcher, set[tuple[WatchKind, str]]] = {}

    def has(self, watcher: Watcher, kind: WatchKind, path: str) -> bool:
        """Whether a watch is set."""
        return watcher in self._watchers.get((kind, path), ())

    def add(self, watcher: Watcher, kind: WatchKind, path: str) -> None:
        """Set a watch. Raises Refused past a limit."""
        if self.has(watcher, kind, path):
            return
        if len(path) > PATH_CHARS_MAX:
            raise Refused(Code.BAD_ARGUMENTS)
        watched = self._watched.setdefault(watcher, set())
        if len(watched) >= CONNECTION_WATCHES_MAX or self.count >= WATCHES_MAX:
            raise Refused(Code.QUOTA_EXCEEDED)
        watched.add((kind, path))
        self._watchers.setdefault((kind, path), set()).add(watcher)
        self.count += 1

    def remove(self, watcher: Watcher, kind: WatchKind, path: str) -> None:
        """Remove a watch that is set."""
        self._watched[watcher].remove((kind, path))
        self._watchers[kind, path].remove(watcher)
        if not self._watchers[kind, path]:
            del self._watchers[kind, path]
        self.count -= 1

    def remove_all(self, watcher: Watcher) -> None:
        """Forget a connection."""
        for kind, path in list(self._watched.get(watcher, ())):
            self.remove(watcher, kind, path)
        self._watched.pop(watcher, None)

    def trigger(self, event: Event, path: str, znode: Znode | None) -> None:
        """Notify each watcher of an event once, however many of its watches match."""
        notified: set[Watcher] = set()
        for kind in ONE_SHOTS[event]:
            for watcher in list(self._watchers.get((kind, path), ())):
                self.remove(watcher, kind, path)
                notified.add(watcher)
        # A persistent watch needs no read, so it must not reveal what the ACL hides.
        for watcher in self._persistent(event, path):
            if znode is None or znode.allows(READ, watcher.identities):
                notified.add(watcher)
        if notified:
            frame = notification_frame(event, path)
            for watcher in notified:
                watcher.notify(frame)

    def _persistent(self, event: Event, path: str) -> Iterator[Watcher]:
        yield from self._watchers.get((WatchKind.PERSISTENT, path), ())
        while event != Event.CHILDREN_CHANGED:  # recursive watchers hear of the child itself
            yield from self._watchers.get((WatchKind.RECURSIVE, path), ())
            if path == "/":
                break
            path, _ = split(path)
