"""What all subsystems of a replica share, and the rare events that reach them."""

import asyncio
from dataclasses import dataclass
from typing import Any, NamedTuple

from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.pipe import Ready, RoleStatus
from pyraft_fast._ipc.system import System
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.host import Host
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.state import ReplicaState


@dataclass(frozen=True, slots=True)
class ReplicaContext:
    """The objects that every subsystem may use."""

    host: Host
    settings: Settings
    loop: asyncio.AbstractEventLoop
    system: System
    state: ReplicaState
    link: Link
    sweep_soon: DeferredCall  # call it when something begins to wait, so that it can time out
    senders_to_flush: list[Requester]  # they have answers to send at the end of the turn


class RoleChange(NamedTuple):
    """The role that the node now shows. It is often the same as before."""

    before: RoleStatus
    now: RoleStatus
    is_pending: bool  # the node is elected, but shows that only once an entry of its term applies
    is_young: bool  # the cluster was founded after this node started

    @property
    def leads(self) -> bool:
        return self.now.role == "leader" and self.now.serving


class Subsystem:
    """Builds some of a replica's parts, passes on their events, and answers questions about them.

    The replica calls these methods on all subsystems, in the order in which it has built them.
    Only `second_passed` has another order.
    """

    def begin(self) -> None:
        """The node is about to start consensus. Tools that replay a node's files skip this."""

    def consensus_ready(self, ready: Ready) -> None:
        """A consensus process has opened its files. That happens again if it is restarted."""

    def role_changed(self, change: RoleChange) -> None:
        """Consensus has reported a role, or has died. A shutdown calls only `stop`.

        The node has lost the leadership if `before.role` is "leader" and `now.role` is not.
        """

    def members_changed(self, members: Members) -> None:
        """An entry or a snapshot has brought a membership."""

    def snapshot_loaded(self) -> None:
        """A snapshot has replaced all data."""

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        """Do the periodic work. `peers` has the other nodes' status."""

    def settings_changed(self) -> None:
        """CONFIG SET or the program has changed a setting."""

    def info(self) -> dict[str, Any]:
        """Return this subsystem's fields for INFO, which `_commands.admin.info` documents."""
        return {}

    def figures(self) -> dict[str, Any]:
        """Return what the status page and the metrics show beyond INFO."""
        return {}

    def reset_stats(self) -> None:
        """Zero the counters."""

    def begin_leaving(self) -> None:
        """The node is stopping, and about to disconnect from the others."""

    def stop(self) -> None:
        """Cancel timers and close files, because consensus is about to be killed."""
