"""Damaged ZooKeeper requests against the parser, the editor and the reads.

A request may be malformed or refused, and must then change nothing. No other exception is allowed,
and the znodes must always form a tree.
"""

import contextlib
from collections import Counter
from random import Random

from pyraft_fast._server.zookeeper import wire
from pyraft_fast._server.zookeeper.editor import Editor
from pyraft_fast._server.zookeeper.mirror import TreeMirror
from pyraft_fast._server.zookeeper.reads import READS
from pyraft_fast._server.zookeeper.znodes import Znode, check_path, split
from tests.e2e.zookeeper import protocol as zk
from tests.e2e.zookeeper.requests import random_request
from tests.fuzz.command import run

REQUESTS = 30  # in one input
EDGES = [zk.number(value) for value in (0, 1, -1, -2, 14, 2**31 - 1, -(2**31))]


def damaged(rng: Random, body: bytes) -> bytes:
    at = rng.randrange(4, len(body))
    return rng.choice(
        [
            body[:at],
            body[:at] + rng.randbytes(1) + body[at + 1 :],
            body[:at] + rng.choice(EDGES) + body[at + 4 :],
            body[:at] + rng.randbytes(rng.randrange(9)) + body[at:],
            body[:4] + zk.number(rng.choice(list(wire.Op))) + body[8:],
        ]
    ).ljust(wire.REQUEST_HEADER.size, b"\0")


class Watcher:
    def __init__(self) -> None:
        self.identities: list[str] = []
        self.session_id = 1

    def notify(self, frame: bytes) -> None:
        assert int.from_bytes(frame[:4], "big") == len(frame) - 4


def difference(rng: Random) -> str | None:
    mirror, watcher = TreeMirror(lambda _: None), Watcher()
    stored = mirror.znodes = {"/": Znode()}
    for _ in range(REQUESTS):
        request = random_request(rng, "") if rng.random() < 0.95 else None
        body = zk.encode(request or zk.set_watches(1, ["/a"], ["/b"], ["/"], ["/a"], ["/a/x"]))
        body = damaged(rng, body) if rng.random() < 0.5 else body
        _, op = wire.REQUEST_HEADER.unpack_from(body)
        editor = Editor(stored, 2, 0, 1, ["ann:x"], lambda: 0)
        has_failed = True
        with contextlib.suppress(wire.Malformed, wire.Refused):
            if op in READS:
                READS[op](mirror, watcher, wire.FieldReader(body, wire.REQUEST_HEADER.size))
            elif op in wire.WRITES:
                error, reply = editor.run(body)
                has_failed = bool(error) or (op == wire.Op.MULTI and reply[:4] == zk.number(-1))
        if has_failed and (editor.znodes or editor.data or editor.events):
            return f"{body!r} failed, and changed {editor.znodes}"
        for path, znode in editor.znodes.items():
            check_path(path)
            if znode is None:
                stored.pop(path, None)
            else:
                stored[path] = znode
        for event, path in editor.events:
            mirror.watches.trigger(event, path, stored.get(path))
        counted = Counter(split(path)[0] for path in stored if path != "/")
        if counted != {path: one.children for path, one in stored.items() if one.children}:
            return f"after {body!r}, the znodes are no tree: {stored}"
    mirror.watches.remove_all(watcher)
    return f"{mirror.watches.count} watches are left" if mirror.watches.count else None


if __name__ == "__main__":
    raise SystemExit(run(__doc__, difference, 5000))
