"""The clock, roles and lease that decide when a fake node may serve a read."""

from typing import Any

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.reads.queue import ReadQueue
from tests.unit.server.fake import FakeNode, service

NO_LEADER = RoleStatus("candidate", 2, "", "", False)
LEADER = RoleStatus("leader", 2, "1", "127.0.0.1:1", True)


def gate(node: FakeNode) -> ReadQueue:
    return service(node).replica.paths.read_queue


def info(node: FakeNode) -> dict[str, Any]:
    found: dict[str, Any] = node.in_loop(node.engine.status.info)
    return found


class Clock:
    """A monotonic clock that moves only when a test advances it."""

    def __init__(self, node: FakeNode) -> None:
        self.ns = gate(node).steady_ns()
        node.in_loop(lambda: setattr(gate(node), "steady_ns", lambda: self.ns))

    def pass_ms(self, ms: int) -> None:
        self.ns += ms * 1_000_000


def show_lease(node: FakeNode, clock: Clock, index: int, ms_left: int, time_ms: int = 0) -> None:
    until_ms = clock.ns // 1_000_000 + ms_left
    node.in_loop(lambda: setattr(node.log, "lease", (index, time_ms, until_ms)))
