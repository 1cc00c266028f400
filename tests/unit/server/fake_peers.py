"""Two fake peers that send digests to the node under test."""

from pyraft_fast._native import _entry
from pyraft_fast._raft.membership import Member, Membership
from pyraft_fast._server.digests.comparer import DigestReply, DigestReport, DigestRequest, encode
from tests.unit.server.fake import FakeLog, FakeNode

MEMBERS = Membership(
    9, tuple(Member(n, f"127.0.0.1:{n}", int(n) + 76, "voter") for n in "123")
).encode()


def of_three(log: FakeLog) -> None:
    """Make nodes 1, 2 and 3 the members in this log. The node under test is 1."""
    log.append(MEMBERS, 0, kind=_entry.KIND_CONFIG)


def receive(node: FakeNode, nid: str, note: DigestReport | DigestRequest | DigestReply) -> None:
    node.in_loop(lambda: node.consensus().events.peer_message(nid, encode(note)))
