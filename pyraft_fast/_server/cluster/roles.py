"""The role that a node reports, and the callbacks for a change of role.

A node reports itself as leader only after it has applied an entry of its own term. That way
`on_leader` sees every earlier write.
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.apply.applier import Applier

REMOVED: Final = "removed"
NO_ROLE: Final = RoleStatus("joining", 0, "", "", False)
LETTERS: Final = {"leader": "l", "follower": "f", "learner": "f"}  # any other: "c"
_EVENTS: Final = {"l": "on_leader", "f": "on_follower", "c": "on_candidate"}


def shown(reported: RoleStatus, before: RoleStatus, applied_term: int) -> RoleStatus:
    """The role to report, given the one from consensus and the one reported so far."""
    if reported.role != "leader" or applied_term >= reported.term:
        return reported
    return reported._replace(role="candidate" if before.role == "leader" else before.role)


class Roles:
    """The role that consensus has `reported`, and the `current` one, which may trail it."""

    def __init__(self, applier: Applier, changed: Callable[[RoleStatus, RoleStatus], None]) -> None:
        self._applier = applier
        self._changed = changed
        self.current = self.reported = NO_ROLE

    def report(self, now: RoleStatus) -> None:
        self.reported = now
        self.show()

    def retire(self) -> None:
        """Show no role from now on, without telling anyone, because the node has stopped."""
        self.current = RoleStatus(NO_ROLE.role, self.current.term, "", "", False)

    def show(self) -> None:
        """Act on the reported role, as far as the applied log allows."""
        before = self.current
        self.current = shown(self.reported, before, self._applier.term)
        self._changed(before, self.current)


def callbacks_of(before: str, now: str) -> list[str]:
    """The callbacks for a change from role `before` to role `now`."""
    events = ["on_leader_lost"] if before == "leader" else []
    old, new = LETTERS.get(before, "c"), LETTERS.get(now, "c")
    return events if old == new else [*events, _EVENTS[new]]


def line_of(now: RoleStatus) -> str:
    """The log line for a change of role or term."""
    follows = now.leader_nid and now.role != "leader"
    return f"{now.role} in term {now.term}" + (f", leader {now.leader_nid}" if follows else "")
