"""The subsystem that notices when this node's results differ from others', or from a first run."""

from typing import Any, Protocol

from pyraft_fast._ipc.pipe import Ready
from pyraft_fast._server.cluster.events import is_down
from pyraft_fast._server.digests.late_nodes import LateNodes
from pyraft_fast._server.digests.monitor import DivergenceMonitor
from pyraft_fast._server.digests.outcomes import OutcomeLog
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext, RoleChange, Subsystem


class CheckOwner(Protocol):
    """What this subsystem needs from those after it."""

    def data_differ(self) -> None:
        """Some node has other data than this one."""

    def data_are_wrong(self) -> None:
        """Our data are the wrong ones, so no answer that is under way may leave."""

    def update_loading(self) -> None:
        """Decide again whether clients are held."""


class CheckSubsystem(Subsystem):
    """Owns the `monitor` and the `outcomes`."""

    def __init__(
        self, context: ReplicaContext, agreement: AgreementSubsystem, owner: CheckOwner
    ) -> None:
        host, loop, settings, system = context.host, context.loop, context.settings, context.system
        self._store = host.store
        self.monitor = DivergenceMonitor(
            host,
            loop,
            settings,
            system.disk,
            context.link,
            context.state,
            context.sweep_soon,
            recorded_index=lambda: self.outcomes.recorded_index,
            on_wrong=owner.data_are_wrong,
            on_hold_changed=owner.update_loading,
            on_difference=owner.data_differ,
        )
        monitor = self.monitor
        self._late = LateNodes(host, monitor.running_digest, monitor.comparer, monitor.holder)
        self.outcomes = OutcomeLog(
            host,
            loop,
            settings,
            agreement.versions,
            agreement.stall,
            system.disk,
            system.wall_ms,
        )

    @property
    def is_on(self) -> bool:
        return bool(self.monitor.running_digest.every)

    def consensus_ready(self, ready: Ready) -> None:
        if self.is_on:
            self.outcomes.open(ready.incarnation, ready.snapshot_index)

    def role_changed(self, change: RoleChange) -> None:
        self.monitor.confirmations.follow(change.now.leader_nid)
        self.monitor.holder.set_has_leader(change.now.serving)

    def members_changed(self, members: Members) -> None:
        self.monitor.members(members)

    def snapshot_loaded(self) -> None:
        self.monitor.snapshot_loaded(bool(self._store.agreement.commands))

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        self.monitor.tick()
        self._late.second_passed({peer["nid"] for peer in peers if not is_down(peer)})

    def info(self) -> dict[str, Any]:
        return {**self.monitor.info(), "digests_late": self._late.nids}

    def stop(self) -> None:
        self.outcomes.close()
