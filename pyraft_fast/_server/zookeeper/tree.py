"""The machine, which replicates the znodes and the sessions.

Its commands trust their arguments, such as a client's identities. So they are `internal`: only this
program can call them, and Redis clients cannot. The exception is `load`.
"""

from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from pyraft_fast import Index, Machine, RaftException, read, write
from pyraft_fast._server.zookeeper.editor import Editor
from pyraft_fast._server.zookeeper.wire import Event, Refused
from pyraft_fast._server.zookeeper.znodes import BUILT_IN, Znode, split
from pyraft_fast._store import rules
from pyraft_fast.errors import CommandError

SESSIONS_MAX: Final = 10_000
TIMEOUT_MS_MIN, TIMEOUT_MS_MAX = 4000, 600_000  # of sessions
EVENTS: Final = {str(event.value): event for event in Event}
Replies = tuple[int, list[tuple[int, bytes]]]  # the last zxid, and each reply's error and body


class NoSession(RaftException):
    """The connection does not hold its session, and must be closed."""


@dataclass(frozen=True)
class Session:
    """A client's session."""

    password_hash: bytes
    timeout_ms: int
    cluster: int  # a restored cluster has another id, and does not resume the session
    epoch: int = 0  # counts its connections; only the latest one may write


class Copy(NamedTuple):
    """A znode of another ZooKeeper."""

    path: str
    znode: Znode
    data: bytes | None


class Tree(Machine, name="zookeeper", version=1):
    """ZooKeeper's data. Commands return the zxid that a mirror must reach to show their effect."""

    __raft_instead_of_repair__ = (
        "use a ZooKeeper client, as in `zkCli.sh deleteall PATH`; a session ends when its client "
        "stops"
    )

    zxid: int = 0
    znodes: dict[str, Znode]
    data: dict[str, bytes]  # null data have no item
    owners: dict[str, int]  # the session of each ephemeral znode
    by_owner: Index[int] = Index("owners")  # only writes use it, so it is never "not ready"
    sessions: dict[int, Session]
    touched: list[int]  # the sessions in the latest `touch`
    journal: dict[str, str]  # one item, with the events of the latest command; see `_commit`
    is_loading: bool = False  # an import has begun, and no client has written since

    @read(internal=True)
    def last_zxid(self) -> int:
        """Returns the zxid of the latest change."""
        return self.zxid

    # Sessions. They are limited in number, and must go on working at `maxmemory`.

    @write(internal=True, grows=False)
    def open(self, id: int, session: Session) -> int:
        """Starts a session."""
        if id in self.sessions:
            raise NoSession("another node has just given out the same session id")
        if len(self.sessions) >= SESSIONS_MAX:
            raise NoSession(f"the cluster has reached its limit of {SESSIONS_MAX:,} sessions")
        self._add_built_ins()
        self.sessions[id] = replace(session, epoch=1)
        return self._commit(self._editor(id, []))

    @write(internal=True, grows=False)
    def resume(self, id: int, epoch: int) -> int:
        """Moves a session to a new connection, which has the next epoch."""
        self.sessions[id] = replace(self._held(id, epoch), epoch=epoch + 1)
        return self._commit(self._editor(id, []))

    @write(internal=True, grows=False)
    def touch(self, ids: list[int]) -> None:
        """Tells all nodes that the clients of these sessions are alive."""
        self.touched = ids
        # The journal may name deleted znodes, which a purge must not find. Mirrors get its events
        # from the feed, so they do not need it here. An old log runs this method in its replay.
        if self._work.store.level >= rules.COMPUTED_WRITES and self.journal.get(""):
            self.journal[""] = ""

    @write(internal=True, grows=False)
    def close(self, id: int, epoch: int) -> int:
        """Ends a session, and deletes its ephemeral znodes."""
        self._held(id, epoch)
        del self.sessions[id]
        editor = self._editor(id, [])
        for path in self.by_owner.keys(low=id, high=id):
            editor.remove(path)
        return self._commit(editor)

    def _add_built_ins(self) -> None:
        if "/" not in self.znodes:
            for path in BUILT_IN:
                children = sum(split(other)[0] == path for other in BUILT_IN[1:])
                self.znodes[path] = Znode(children=children)

    def _held(self, id: int, epoch: int) -> Session:
        """Return the session. Raises NoSession unless `epoch` is that of its latest connection."""
        session = self.sessions.get(id)
        if session is None or session.epoch != epoch:
            raise NoSession(f"session {id:#x} has ended or moved to another connection")
        return session

    # Znodes

    @write(internal=True)
    def execute(self, id: int, epoch: int, identities: list[str], *requests: bytes) -> Replies:
        """Runs a session's writes in order."""
        self._held(id, epoch)
        if self.is_loading:
            self.is_loading = False
        editor = self._editor(id, identities)
        replies = [editor.run(request) for request in requests]
        return self._commit(editor), replies

    @write(internal=True, grows=False)
    def delete(self, id: int, epoch: int, identities: list[str], *requests: bytes) -> Replies:
        """Runs writes that are all deletes, which is possible at `maxmemory` too."""
        return self.execute(id, epoch, identities, *requests)

    @write(internal=True, grows=False)
    def remove_container(self, path: str) -> None:
        """Deletes a container or a TTL node, unless it has got a new child or new data."""
        znode = self.znodes.get(path)
        if znode is not None and znode.is_expired(self._now_ms()):
            editor = self._editor(0, [])
            editor.remove(path)
            self._commit(editor)

    @write
    def load(self, zxid: int, copies: list[Copy], is_last: bool) -> None:
        """Adds znodes for `pyraft-fast import`, parents first. The root starts a new import."""
        if self._work.store.level < rules.ZOOKEEPER_EXTRAS:
            raise CommandError("the log's level has no import")
        self._add_built_ins()

        # This passes all ACLs, so it must not get at anything that a client has stored.
        is_empty = len(self.znodes) == len(BUILT_IN) and not self.znodes["/"].acl
        is_first = bool(copies) and copies[0].path == "/"
        if not (self.is_loading or (is_first and is_empty)):
            raise CommandError(
                "clients have written to the cluster's tree; stop them, delete their znodes and "
                "try again"
            )
        if not 0 <= zxid < 2**62:
            raise CommandError(f"the zxid {zxid} leaves no room for later ones")

        editor = self._editor(0, [])
        editor.continue_after(zxid)
        for path in sorted(self.znodes, reverse=True) if is_first else ():
            if path not in BUILT_IN:  # left by an import that was interrupted
                editor.remove(path)
        for copy in copies:
            try:
                editor.insert(*copy)
            except Refused as refused:
                raise CommandError(f"cannot import {copy.path!r:.200}: {refused}") from None

        self.is_loading = not is_last
        self._commit(editor)

    def _now_ms(self) -> int:
        return round(self.now.timestamp() * 1000)

    def _editor(self, id: int, identities: list[str]) -> Editor:
        # Clients use zxids as fencing tokens, so they must not go back when a backup is restored.
        # They keep up with the clock in microseconds, which is faster than any cluster writes.
        now_ms = self._now_ms()
        zxid = max(self.zxid + 1, now_ms * 1000)
        return Editor(
            self.znodes, zxid, now_ms, id, identities, lambda: self.by_owner.count(low=id, high=id)
        )

    def _commit(self, editor: Editor) -> int:
        """Store an editor's changes."""
        for path, znode in editor.znodes.items():
            if znode is None:
                self.znodes.pop(path, None)
            else:
                self.znodes[path] = znode
            if znode is not None and znode.session:
                self.owners[path] = znode.owner
            elif path in self.owners:
                del self.owners[path]

        for path, data in editor.data.items():
            if data is None:
                self.data.pop(path, None)
            else:
                self.data[path] = data

        self.zxid = editor.zxid
        # The feed reports dicts in the order in which a command first uses them. So the journal
        # comes last, and tells mirrors that the command is complete. It is a string because a
        # list is limited to 1 MiB: "1/a\n4/" says that /a was created, and / has other children.
        self.journal[""] = "\n".join([f"{event:d}{path}" for event, path in editor.events])
        return editor.zxid


def events_in(journal: str) -> list[tuple[Event, str]]:
    """Decode the item of `Tree.journal`."""
    return [(EVENTS[line[0]], line[1:]) for line in journal.split("\n") if line]
