"""Applies each write to the znodes.

An exception undoes a whole command, but one command carries several requests, and a multi that
fails must undo only itself. So an editor collects the changes, and the machine stores them at the
end. Checks come in ZooKeeper's order, so that a request with two flaws gets the same error.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from pyraft_fast._server.zookeeper import znodes
from pyraft_fast._server.zookeeper.wire import (
    CREATES,
    MULTI_END,
    MULTI_HEADER,
    Code,
    Event,
    Op,
    Refused,
    Write,
    pack_failure,
    pack_text,
    parse_write,
)
from pyraft_fast._server.zookeeper.znodes import (
    BUILT_IN,
    Znode,
    check_path,
    int32,
    require,
    split,
    stored_acl,
)

EPHEMERALS_MAX: Final = 10_000  # per session, since one command deletes them all
EPHEMERAL, SEQUENTIAL, CONTAINER = 1, 2, 4  # a create's flags
TTL_FLAGS: Final = {5: 0, 6: SEQUENTIAL}  # what they mean apart from the TTL
TTL_MS_MAX: Final = 2**40 - 1
ANY_VERSION: Final = -1


class Editor:
    """The changes of one command, on top of the `stored` znodes.

    Each request that succeeds takes the next zxid. `count_ephemerals` tells how many ephemeral
    znodes the session has stored.
    """

    def __init__(
        self,
        stored: Mapping[str, Znode],
        zxid: int,
        now_ms: int,
        session: int,
        identities: Sequence[str],
        count_ephemerals: Callable[[], int],
    ) -> None:
        self._stored = stored
        self._now_ms = now_ms
        self._session = session
        self._identities = identities
        self._count_ephemerals = count_ephemerals
        self._ephemerals: int | None = None
        self.zxid = zxid  # of the request that runs next
        self.znodes: dict[str, Znode | None] = {}  # None for a deleted one
        self.data: dict[str, bytes | None] = {}
        self.events: list[tuple[Event, str]] = []

    def run(self, request: bytes) -> tuple[int, bytes]:
        """Run one request. Returns the error code and the body of its reply."""
        try:
            op, parts = parse_write(request)
            body = self._multi(parts) if op == Op.MULTI else self._write(parts[0])
        except Refused as refused:
            return int(refused.error), b""
        self.zxid += 1
        return 0, body

    def continue_after(self, zxid: int) -> None:
        """Give later requests a higher zxid than this one, which another cluster has issued."""
        self.zxid = max(self.zxid, zxid + 1)

    def _multi(self, parts: list[Write]) -> bytes:
        before = self.znodes.copy(), self.data.copy(), self.events.copy(), self._ephemerals
        results: list[bytes] = []
        try:
            for part in parts:
                op = Op.CREATE2 if part.op in (Op.CREATE_CONTAINER, Op.CREATE_TTL) else part.op
                results.append(MULTI_HEADER.pack(op, False, Code.OK) + self._write(part))
        except Refused as refused:
            self.znodes, self.data, self.events, self._ephemerals = before
            errors = [Code.OK] * len(results) + [refused.error]
            errors += [Code.RUNTIME_INCONSISTENCY] * (len(parts) - len(errors))
            results = [*map(pack_failure, errors)]
        return b"".join(results) + MULTI_END

    def _write(self, write: Write) -> bytes:
        if write.op in CREATES:
            return self._create(write)
        if write.op == Op.DELETE:
            self._delete(write)
            return b""
        check_path(write.path)
        if write.op == Op.SET_DATA:
            return self._set_data(write)
        if write.op == Op.SET_ACL:
            return self._set_acl(write)
        _check_version(write, self._require(write.path, znodes.READ).version)
        return b""

    def _find(self, path: str) -> Znode | None:
        return self.znodes[path] if path in self.znodes else self._stored.get(path)

    def _require(self, path: str, permissions: int) -> Znode:
        return require(self._find(path), permissions, self._identities)

    def _create(self, write: Write) -> bytes:
        path, flags, zxid = write.path, write.number, self.zxid
        if write.op == Op.CREATE_TTL:
            flags = TTL_FLAGS.get(flags, -1) if 0 < write.ttl_ms <= TTL_MS_MAX else -1
        if not 0 <= flags <= CONTAINER or "/" not in path:
            raise Refused(Code.UNIMPLEMENTED if flags in TTL_FLAGS else Code.BAD_ARGUMENTS)
        acl = stored_acl(write.acl, self._identities)

        parent_path, _ = split(path)
        parent = self._require(parent_path, znodes.CREATE)
        if flags & SEQUENTIAL:
            path += f"{int32(parent.children_created):010d}"
        check_path(path)
        if self._find(path) is not None:
            raise Refused(Code.NODE_EXISTS)
        if parent.session:
            raise Refused(Code.NO_CHILDREN_FOR_EPHEMERALS)
        if flags & EPHEMERAL:
            self._add_ephemeral()

        znode = self.znodes[path] = Znode(
            czxid=zxid,
            mzxid=zxid,
            pzxid=zxid,
            ctime=self._now_ms,
            mtime=self._now_ms,
            owner=self._session if flags & EPHEMERAL else -write.ttl_ms,
            data_bytes=len(write.data or b""),
            is_container=flags == CONTAINER,
            acl=acl,
        )
        self.data[path] = write.data

        self.znodes[parent_path] = replace(
            parent,
            pzxid=zxid,
            children=parent.children + 1,
            children_created=parent.children_created + 1,
        )
        self.events += [(Event.CREATED, path), (Event.CHILDREN_CHANGED, parent_path)]
        return pack_text(path) + (b"" if write.op == Op.CREATE else znode.stat())

    def _add_ephemeral(self) -> None:
        if self._ephemerals is None:
            self._ephemerals = self._count_ephemerals()
        if self._ephemerals >= EPHEMERALS_MAX:
            raise Refused(Code.QUOTA_EXCEEDED)
        self._ephemerals += 1

    def _set_data(self, write: Write) -> bytes:
        old = self._require(write.path, znodes.WRITE)
        _check_version(write, old.version)
        new = self.znodes[write.path] = replace(
            old,
            mzxid=self.zxid,
            mtime=self._now_ms,
            version=int32(old.version + 1),
            data_bytes=len(write.data or b""),
        )
        self.data[write.path] = write.data
        self.events.append((Event.DATA_CHANGED, write.path))
        return new.stat()

    def _set_acl(self, write: Write) -> bytes:
        acl = stored_acl(write.acl, self._identities)
        old = self._require(write.path, znodes.ADMIN)
        _check_version(write, old.aversion)
        new = self.znodes[write.path] = replace(old, acl=acl, aversion=int32(old.aversion + 1))
        return new.stat()

    def _delete(self, write: Write) -> None:
        if write.path in BUILT_IN or "/" not in write.path:
            raise Refused(Code.BAD_ARGUMENTS)
        self._require(split(write.path)[0], znodes.DELETE)
        znode = self._find(write.path)
        if znode is None:
            raise Refused(Code.NO_NODE)
        _check_version(write, znode.version)
        if znode.children:
            raise Refused(Code.NOT_EMPTY)
        self.remove(write.path)

    def insert(self, path: str, znode: Znode, data: bytes | None) -> None:
        """Add a persistent znode from another ZooKeeper, or replace the root. Raises Refused.

        Its parent's counters came from there too, and include it already.
        """
        check_path(path)
        znode = replace(znode, owner=0, children=int(path == "/"), data_bytes=len(data or b""))
        znode.stat()  # raises if a number is out of range
        if path != "/":
            parent_path, _ = split(path)
            parent = require(self._find(parent_path), znodes.CREATE, [znodes.SUPER])
            if self._find(path) is not None:
                raise Refused(Code.NODE_EXISTS)
            self.znodes[parent_path] = replace(parent, children=parent.children + 1)
            self.events += [(Event.CREATED, path), (Event.CHILDREN_CHANGED, parent_path)]
        self.znodes[path], self.data[path] = znode, data

    def remove(self, path: str) -> None:
        """Delete a znode that has no children, whatever the ACLs say."""
        parent_path, _ = split(path)
        self.znodes[path] = self.data[path] = None
        # A repair of release 0.12 may have deleted the parent. The session must still end.
        if (parent := self._find(parent_path)) is not None:
            children = parent.children - 1
            self.znodes[parent_path] = replace(parent, pzxid=self.zxid, children=children)
        self.events += [(Event.DELETED, path), (Event.CHILDREN_CHANGED, parent_path)]


def _check_version(write: Write, version: int) -> None:
    if write.number not in (ANY_VERSION, version):
        raise Refused(Code.BAD_VERSION)
