"""A node that was removed from the cluster: nothing will come of waiting, so nobody waits.

Consensus tells that the node is out when that is certain. From then on every read and write is
answered at once, and so is what waits already. What was not sent surely never will be, and nothing
of this node takes effect behind the entry that removed it. Where that one has not come here, what
was sent may have been taken by the log before.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from pyraft_fast.errors import ClusterDown, RaftException, Uncertain
from pyraft_fast.serving.clients.dispatch import Desk
from pyraft_fast.serving.clients.subscribing import close_all

REMOVED: Final = "removed"
_OUT: Final = "this node was removed from the cluster"


def take_role(desk: Desk, role: str, drain: Callable[[], bool]) -> None:
    """The node's part in the cluster is `role` now; it may be in it again as its consensus starts.

    `drain` applies what came before that; it says whether the node's own removal was in it. Then
    all that the log took from this node is answered.
    """
    if (role == REMOVED) == desk.is_out:
        return
    is_applied = drain()
    desk.is_out = not desk.is_out
    if not desk.is_out:
        desk.open()
        return
    error = ClusterDown(f"{_OUT}; the command was not executed, ask another node")
    sent: RaftException = Uncertain(f"{_OUT}; the write may have happened before")
    desk.closed = error
    desk.proposer.drop_session(error if is_applied else sent)
    desk.proposer.refuse_unsent(error)
    desk.gate.refuse_all(error)
    desk.go_on(error)
    close_all(desk.host, _OUT)
