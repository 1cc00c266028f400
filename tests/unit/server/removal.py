"""Tells a fake node that it was removed from its cluster."""

from pyraft_fast._ipc.pipe import RoleStatus
from tests.unit.server.fake import FakeNode

OUT = RoleStatus("removed", 3, "", "", False)
REFUSED = (
    "-CLUSTERDOWN this node was removed from the cluster; the command was not executed, ask "
    "another node"
)


def leave(node: FakeNode) -> None:
    node.in_loop(lambda: node.consensus().events.role(OUT))
