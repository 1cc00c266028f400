"""`pyraft-fast import zk://HOST:PORT`: copies the tree of a ZooKeeper that nobody writes to."""

import socket
from collections.abc import Callable, Iterator
from typing import Final

from pyraft_fast._config.urls import parse_url
from pyraft_fast._server.zookeeper import wire
from pyraft_fast._server.zookeeper.tree import Copy, Tree
from pyraft_fast._server.zookeeper.wire import INT, LONG, Code, FieldReader, Malformed, Op
from pyraft_fast._server.zookeeper.znodes import OPEN, STAT, Znode
from pyraft_fast.client import Client
from pyraft_fast.errors import CommandError, ConfigError, StorageError

SCHEMES: Final = {"zk": 2181}
SILENCE_MS: Final = 30_000
REPLY_BYTES_MAX: Final = 256 * 1024 * 1024
READS_AT_ONCE: Final = 100  # znodes
BATCH_BYTES: Final = 1024 * 1024  # a znode counts 1 KiB besides its data
NOT_QUIET: Final = "the source has changed while it was read; stop its clients and try again"


class _Source:
    """A session with the source. Methods raise OSError, Malformed or StorageError."""

    def __init__(self, line: socket.socket, credentials: str) -> None:
        self._line = line
        self._input = line.makefile("rb")
        self.zxid = 0  # of the latest reply
        self.ephemerals = 0  # that the latest `read_tree` has left out
        hello = wire.CONNECT_REQUEST.pack(0, 0, SILENCE_MS, 0) + wire.pack_buffer(bytes(16))
        line.sendall(wire.pack_buffer(hello))
        self._receive()
        if credentials:
            self.ask([(Op.AUTH, bytes(4) + wire.pack_text("digest") + wire.pack_text(credentials))])
        self.ask([(Op.SYNC, wire.pack_text("/"))])

    def _receive(self) -> FieldReader:
        if not (head := self._input.read(INT.size)):
            raise Malformed("it closed the connection")
        length = FieldReader(head).number()
        if not 0 < length <= REPLY_BYTES_MAX:
            raise Malformed("it does not answer like a ZooKeeper")
        return FieldReader(self._input.read(length))

    def ask(self, requests: list[tuple[Op, bytes]]) -> list[tuple[int, FieldReader]]:
        """Send a pipeline, and return each reply's error code and body."""
        frames = (wire.pack_buffer(wire.REQUEST_HEADER.pack(1, op) + body) for op, body in requests)
        self._line.sendall(b"".join(frames))
        replies = [self._receive() for _ in requests]
        for reply in replies:
            _, self.zxid = reply.number(), reply.number(LONG)
        return [(reply.number(), reply) for reply in replies]

    def read_tree(self, show: Callable[[str], None]) -> list[Copy]:
        """All persistent znodes outside /zookeeper, parents first."""
        paths, copies, self.ephemerals = ["/"], list[Copy](), 0
        while paths:
            chosen, paths[-READS_AT_ONCE:] = paths[-READS_AT_ONCE:], []
            reads = (Op.GET_DATA, b"\0"), (Op.GET_CHILDREN, b"\0"), (Op.GET_ACL, b"")
            replies = self.ask(
                [(op, wire.pack_text(path) + watch) for path in chosen for op, watch in reads]
            )
            for at, path in enumerate(chosen):
                data, names, acl = (_body(path, *reply) for reply in replies[3 * at : 3 * at + 3])
                copy = _copy(path, data, acl)
                if copy.znode.owner:
                    self.ephemerals += 1
                    continue
                copies.append(copy)
                below = (f"{path.rstrip('/')}/{name}" for name in sorted(names.texts()))
                paths += [child for child in below if child != "/zookeeper"]
            show(f"{len(copies):,} znodes read")
        return copies


def _body(path: str, error: int, body: FieldReader) -> FieldReader:
    if error == Code.NO_AUTH:
        raise _hidden(path)
    if error:
        raise StorageError(NOT_QUIET if error == Code.NO_NODE else f"{path!r} gets error {error}")
    return body


def _hidden(path: str) -> StorageError:
    return StorageError(
        f"the source hides {path!r} or its ACL; log in as its owner or as the super user, with "
        "zk://NAME:PASSWORD@HOST:PORT"
    )


def _copy(path: str, data_reply: FieldReader, acl_reply: FieldReader) -> Copy:
    data, acl = data_reply.buffer(), acl_reply.acl()
    stat = data_reply.fields(STAT)
    czxid, mzxid, ctime, mtime, version, cversion, aversion, owner, _, children, pzxid = stat
    if not owner and any(entry.scheme == "digest" and entry.id.endswith(":x") for entry in acl):
        raise _hidden(path)
    znode = Znode(
        czxid,
        mzxid,
        pzxid,
        ctime,
        mtime,
        version,
        aversion,
        owner,
        children_created=(cversion + children) % 2**32 // 2,  # see `Znode.stat`
        acl=() if acl == OPEN else acl,
    )
    return Copy(path, znode, data)


def _batches(copies: list[Copy]) -> Iterator[list[Copy]]:
    begin = size = 0
    for end, copy in enumerate(copies, 1):
        size += 1024 + len(copy.data or b"")
        if size >= BATCH_BYTES or end == len(copies):
            yield copies[begin:end]
            begin, size = end, 0


def copy_tree(
    url: str,
    password: str | None,
    target: Client,
    show: Callable[[str], None],
    warn: Callable[[str], None],
) -> int:
    """Copy the tree, and return the number of znodes. Raises RaftException."""
    try:
        named = parse_url(url, SCHEMES)
    except ConfigError:
        named = None
    if named is None or not named.host or "," in named.host or named.database is not None:
        raise ConfigError("name one ZooKeeper server and no path, as in zk://HOST:PORT")
    place, user, password = (named.host, named.port), named.user, named.password or password

    if target.command("COMMAND", "INFO", "zookeeper.load") == [None]:
        raise CommandError("the cluster cannot take znodes: start its nodes with --zookeeper-port")

    try:
        with socket.create_connection(place, SILENCE_MS / 1000) as line:
            source = _Source(line, user and f"{user}:{password or ''}")
            zxid, copies = source.zxid, source.read_tree(show)
            # Opening a session takes a zxid too, so only a second reading tells what has changed.
            if source.zxid != zxid and source.read_tree(show) != copies:
                raise StorageError(NOT_QUIET)
            zxid = source.zxid
            source.ask([(Op.CLOSE, b"")])
    except (OSError, Malformed) as error:
        raise StorageError(f"cannot read from {place[0]}:{place[1]}: {error}") from None

    if source.ephemerals:
        warn(f"left out {source.ephemerals:,} ephemeral znodes, which belong to their sessions")
    schemes = {entry.scheme for copy in copies for entry in copy.znode.acl}
    if others := schemes - {"world", "digest"}:
        warn(f"ACL entries of the schemes {sorted(others)} are copied, but let no client in")

    done = 0
    for batch in _batches(copies):
        done += len(batch)
        target[Tree].load(zxid, batch, done == len(copies))
        show(f"{done:,} of {len(copies):,} znodes written")
    return done
