"""Two fake peers that send digests to the node under test, which may have a handler."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pyraft_fast._native import _entry
from pyraft_fast._raft.membership import Member, Membership
from pyraft_fast._server.digests.comparer import DigestReply, DigestReport, DigestRequest, encode
from pyraft_fast._server.upgrades import agreement
from tests.unit.server.fake import FakeLog, FakeNode, raise_level, service

MEMBERS = Membership(
    9, tuple(Member(n, f"127.0.0.1:{n}", int(n) + 76, "voter") for n in "123")
).encode()


def of_three(log: FakeLog) -> None:
    """Make nodes 1, 2 and 3 the members in this log. The node under test is 1."""
    log.append(MEMBERS, 0, kind=_entry.KIND_CONFIG)


def receive(node: FakeNode, nid: str, note: DigestReport | DigestRequest | DigestReply) -> None:
    node.in_loop(lambda: node.consensus().events.note(nid, encode(note)))


def other_sum(node: FakeNode) -> tuple[int, int]:
    """A running sum over the same entries as the node's own, with another total."""
    return service(node).replica.checks.monitor.running_digest.sampled[0], 1


def do_stamp(node: Any, words: Any) -> int:
    node.data["stamp"] = 1
    return 1


@contextlib.contextmanager
def started(folder: Path, log: FakeLog | None = None, **settings: Any) -> Iterator[FakeNode]:
    node = FakeNode(folder, log, **settings)
    node.worker.handler["stamp"] = [do_stamp, "we", 0, 0]
    node.engine.start()
    try:
        if log is None:
            raise_level(node)
        yield node
    finally:
        node.engine.stop()


def apply(node: FakeNode, *commands: list[Any], offset: int = 0) -> None:
    batch = _entry.Batch()
    for words in commands:
        batch.add(words, offset)
    node.in_loop(lambda: node.log.append(batch.take(), len(commands)))
    node.in_loop(node.consensus().pump)
    node.in_loop(service(node).replica.turn.drain)


def join_others(node: FakeNode) -> None:
    node.in_loop(lambda: of_three(node.log))
    apply(node, ["set", "key", "value"])
    for nid in "23":
        note = agreement.encode(service(node).replica.agreement.versions.announcer.mine)
        node.in_loop(lambda nid=nid, note=note: node.consensus().events.note(nid, note))
