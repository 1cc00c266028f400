"""The requests that a node answers from its mirror: reads, and those that manage watches.

Each function parses the rest of its request, and returns the body of the reply or raises Refused.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from pyraft_fast._server.zookeeper.mirror import TreeMirror
from pyraft_fast._server.zookeeper.watches import Watcher, WatchKind
from pyraft_fast._server.zookeeper.wire import (
    BOOL,
    INT,
    LONG,
    MULTI_END,
    MULTI_HEADER,
    Code,
    Event,
    FieldReader,
    Op,
    Refused,
    notification_frame,
    pack_acl,
    pack_buffer,
    pack_failure,
    pack_text,
    pack_texts,
)
from pyraft_fast._server.zookeeper.znodes import ADMIN, OPEN, READ, SUPER, require

ANY_KIND: Final = 3
MULTI_BYTES_MAX: Final = 64 * 1024 * 1024  # of a reply
MODES: Final = {0: WatchKind.PERSISTENT, 1: WatchKind.RECURSIVE}  # of addWatch


def _exists(mirror: TreeMirror, client: Watcher, request: FieldReader) -> bytes:
    path = request.text()
    if request.number(BOOL):
        mirror.watches.add(client, WatchKind.DATA, path)  # a missing znode is watched too
    if path not in mirror.znodes:
        raise Refused(Code.NO_NODE)
    return mirror.znodes[path].stat()


def _get_data(mirror: TreeMirror, client: Watcher, request: FieldReader) -> bytes:
    path, watch = request.text(), request.number(BOOL)
    znode = require(mirror.znodes.get(path), READ, client.identities)
    if watch:
        mirror.watches.add(client, WatchKind.DATA, path)
    return pack_buffer(mirror.data_of(path)) + znode.stat()


def _get_children(
    mirror: TreeMirror, client: Watcher, request: FieldReader, with_stat: bool
) -> bytes:
    path, watch = request.text(), request.number(BOOL)
    znode = require(mirror.znodes.get(path), READ, client.identities)
    if watch:
        mirror.watches.add(client, WatchKind.CHILDREN, path)
    return pack_texts(mirror.children.get(path, ())) + (znode.stat() if with_stat else b"")


def _get_acl(mirror: TreeMirror, client: Watcher, request: FieldReader) -> bytes:
    znode = require(mirror.znodes.get(request.text()), READ | ADMIN, client.identities)
    acl = list(znode.acl or OPEN)
    if not znode.allows(ADMIN, client.identities):  # hide the hashes of passwords
        for at, entry in enumerate(acl):
            if entry.scheme == "digest":
                acl[at] = entry._replace(id=entry.id.partition(":")[0] + ":x")
    return pack_acl(acl) + znode.stat()


def _multi_read(mirror: TreeMirror, client: Watcher, request: FieldReader) -> bytes:
    """Unlike in a multi of writes, each part succeeds or fails by itself."""
    reply = bytearray()
    while True:
        op, is_end, _ = request.fields(MULTI_HEADER)
        if is_end:
            return bytes(reply + MULTI_END)
        if op not in (Op.GET_DATA, Op.GET_CHILDREN):
            raise Refused(Code.UNIMPLEMENTED)
        if len(reply) > MULTI_BYTES_MAX:
            raise Refused(Code.QUOTA_EXCEEDED)
        part = FieldReader(pack_text(request.text()) + BOOL.pack(False))
        request.number(BOOL)  # as in ZooKeeper, a part sets no watch even if it asks for one
        try:
            reply += MULTI_HEADER.pack(op, False, Code.OK) + READS[op](mirror, client, part)
        except Refused as refused:
            reply += pack_failure(refused.error)


def _get_ephemerals(mirror: TreeMirror, client: Watcher, request: FieldReader) -> bytes:
    prefix, own = request.text().strip(), mirror.ephemerals.get(client.session_id, ())
    return pack_texts([path for path in own if path.startswith(prefix)])


def _count_descendants(mirror: TreeMirror, client: Watcher, request: FieldReader) -> bytes:
    paths = [request.text()]
    require(mirror.znodes.get(paths[0]), READ, client.identities)
    for path in paths:  # it grows on the way
        paths += [f"{path.rstrip('/')}/{name}" for name in mirror.children.get(path, ())]
    return INT.pack(len(paths) - 1)


def _who_am_i(mirror: TreeMirror, client: Watcher, request: FieldReader) -> bytes:
    names = [identity.partition(":")[0] for identity in client.identities if identity != SUPER]
    return INT.pack(len(names)) + b"".join(pack_text("digest") + pack_text(name) for name in names)


def _add_watch(mirror: TreeMirror, client: Watcher, request: FieldReader) -> bytes:
    path, mode = request.text(), request.number()
    if mode not in MODES:
        raise Refused(Code.BAD_ARGUMENTS)
    mirror.watches.add(client, MODES[mode], path)
    return INT.pack(Code.OK)


def _find_watches(mirror: TreeMirror, client: Watcher, request: FieldReader, remove: bool) -> bytes:
    path, wanted = request.text(), request.number()
    kinds = [kind for kind in WatchKind if wanted in (kind, ANY_KIND)]
    found = [kind for kind in kinds if mirror.watches.has(client, kind, path)]
    if not found:
        raise Refused(Code.NO_WATCHER)
    if remove:
        for kind in found:
            mirror.watches.remove(client, kind, path)
    return b""


def _set_watches(
    mirror: TreeMirror, client: Watcher, request: FieldReader, with_persistent: bool
) -> bytes:
    """A client has reconnected. Its watches fire at once if it has missed their change."""
    seen = request.number(LONG)

    def restore(kind: WatchKind, path: str, missed: Event | None) -> None:
        if missed is None:
            mirror.watches.add(client, kind, path)
        else:
            client.notify(notification_frame(missed, path))

    for path in request.texts():
        znode = mirror.znodes.get(path)
        changed = Event.DATA_CHANGED if znode and znode.mzxid > seen else None
        restore(WatchKind.DATA, path, changed if znode else Event.DELETED)
    for path in request.texts():
        restore(WatchKind.DATA, path, Event.CREATED if path in mirror.znodes else None)
    for path in request.texts():
        znode = mirror.znodes.get(path)
        changed = Event.CHILDREN_CHANGED if znode and znode.pzxid > seen else None
        restore(WatchKind.CHILDREN, path, changed if znode else Event.DELETED)
    for kind in MODES.values() if with_persistent else ():
        for path in request.texts():
            restore(kind, path, None)
    return b""


READS: Final[dict[int, Callable[[TreeMirror, Watcher, FieldReader], bytes]]] = {
    Op.EXISTS: _exists,
    Op.GET_DATA: _get_data,
    Op.GET_CHILDREN: partial(_get_children, with_stat=False),
    Op.GET_CHILDREN2: partial(_get_children, with_stat=True),
    Op.GET_ACL: _get_acl,
    Op.MULTI_READ: _multi_read,
    Op.GET_EPHEMERALS: _get_ephemerals,
    Op.COUNT_DESCENDANTS: _count_descendants,
    Op.WHO_AM_I: _who_am_i,
    Op.ADD_WATCH: _add_watch,
    Op.CHECK_WATCHES: partial(_find_watches, remove=False),
    Op.REMOVE_WATCHES: partial(_find_watches, remove=True),
    Op.SET_WATCHES: partial(_set_watches, with_persistent=False),
    Op.SET_WATCHES2: partial(_set_watches, with_persistent=True),
}
