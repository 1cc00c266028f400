"""Reports what happens to a replica: in the log, on the status page and through callbacks."""

from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any, Final

from pyraft_fast._base.limits import DOWN_MS
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._ipc.system import System
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.cluster.roles import REMOVED, callbacks_of, line_of
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.members import Members
from pyraft_fast._store.store import Store

RECENT_MAX: Final = 50


def is_down(peer: Mapping[str, Any]) -> bool:
    """Whether the link to another member is closed, or has been silent for too long."""
    return not peer.get("up", True) or peer.get("contact_ms", 0) > DOWN_MS


def time_of_entry(store: Store) -> float:
    """Return the Unix time at which the latest applied entry was logged."""
    return (store.entry_ms + store.shift_ms) / 1000


class Events:
    """A replica's recent events and its callbacks. Loop thread only."""

    def __init__(self, host: Host, callbacks: Callbacks, system: System) -> None:
        self._host = host
        self.callbacks = callbacks
        self._system = system
        self.recent: deque[tuple[float, str]] = deque(maxlen=RECENT_MAX)  # (epoch, what happened)
        self._named: list[str] = []  # the latest members
        self._leader: str | None = None  # the last one recorded; None before the first
        self._was_down: dict[str, bool] = {}  # for the members that this node has ever reached

    def note(self, text: str) -> None:
        """Record an event for the status page. `text` must not contain keys or values."""
        self.recent.append((self._system.wall_ms() / 1000, text))

    def note_applied(self, text: str) -> None:
        """Record what the latest entry has done. In a replay, that may have been long ago."""
        self.recent.append((time_of_entry(self._host.store), text))

    def role_changed(self, before: RoleStatus, now: RoleStatus, is_final: bool) -> None:
        """`is_final` is False while the applied log still keeps the node from its new role."""
        if is_final and now.term and (before.role, before.term) != (now.role, now.term):
            self._host.log_info(line_of(now))
        if is_final:
            self._note_leader(now.leader_nid)
        if now.role == REMOVED and before.role != REMOVED:
            self.note("this node was removed from the cluster")
        if before.role != now.role:
            for event in callbacks_of(before.role, now.role):
                self.callbacks.notify(event)
        if now.serving and not before.serving:
            self.callbacks.notify("on_ready")

    def _note_leader(self, nid: str) -> None:
        """Record a change of the leader.

        The term is left out. The first election after a restart skips up to 255 terms on purpose
        (`rollback_detector.term_skip`), so terms 3 and 269 may be just two elections apart.
        """
        if nid and self._leader is None:
            self.note(f"node {nid} is the leader")
        elif nid and nid != self._leader:
            self.note(f"node {nid} became the leader")
        elif self._leader and not nid:
            self.note(f"lost the leader, node {self._leader}")
        else:
            return
        self._leader = nid

    def members_changed(self, members: Members) -> None:
        self.callbacks.notify("on_membership")
        names = [
            member.nid if member.role == "voter" else f"{member.nid} (learning)"
            for member in members.members
        ]
        if self._named and names != self._named:  # the first ones are no change
            self.note_applied(f"members are {', '.join(names)}")
        self._named = names

    def peers_reported(self, peers: Sequence[Mapping[str, Any]]) -> None:
        """Record the members that have gone down or come back."""
        before = self._was_down
        self._was_down = {}
        for peer in peers:
            nid = peer["nid"]
            if nid not in before and (is_down(peer) or peer.get("contact_ms", -1) < 0):
                continue
            self._was_down[nid] = is_down(peer)
            if is_down(peer) != before.get(nid, False):
                self.note(f"node {nid} went down" if is_down(peer) else f"node {nid} came back")

    def snapshot_taken(self) -> None:
        """This is no event for the page: one snapshot a second would soon bury a failover."""
        self.callbacks.notify("on_snapshot")
