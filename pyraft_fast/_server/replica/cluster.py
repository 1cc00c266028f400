"""The subsystem that knows this node's standing: its role, the time, and whether it may serve."""

from typing import Any, Protocol

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.callbacks import Callbacks
from pyraft_fast._server.cluster.availability import Availability, AvailabilityOwner, Standing
from pyraft_fast._server.cluster.clocks import Clocks
from pyraft_fast._server.cluster.events import Events
from pyraft_fast._server.cluster.roles import Roles
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.repair.reload import Reload
from pyraft_fast._server.repair.repair import Repair
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.checks import CheckSubsystem
from pyraft_fast._server.replica.log import LogSubsystem
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext, RoleChange, Subsystem


class ClusterOwner(AvailabilityOwner, Protocol):
    """What this subsystem needs from those after it."""

    def role_shown(self, before: RoleStatus, now: RoleStatus) -> None:
        """`Roles` has worked out which role the node shows."""

    def update_serving(self) -> None:
        """Decide again whether reads and writes may start."""

    def resume_log(self) -> None:
        """Continue to take committed entries from consensus."""


class ClusterSubsystem(Subsystem):
    """Owns the role, the clocks, `availability` and repairs."""

    def __init__(
        self,
        context: ReplicaContext,
        agreement: AgreementSubsystem,
        checks: CheckSubsystem,
        paths: PathSubsystem,
        log: LogSubsystem,
        callbacks: Callbacks,
        owner: ClusterOwner,
    ) -> None:
        host, loop, settings, system = context.host, context.loop, context.settings, context.system
        versions = agreement.versions
        self._applier = log.applier
        self.events = Events(host, callbacks, system)
        self.roles = Roles(log.applier, owner.role_shown)
        self.clocks = Clocks(
            host,
            loop,
            context.link,
            versions.announcer,
            versions.negotiator,
            owner.update_serving,
            system,
        )

        standing = self.standing = Standing(
            context.state,
            self.roles,
            self.clocks,
            versions,
            agreement.stall,
            checks.monitor,
        )
        self.availability = Availability(
            host, loop, standing, paths.reader, context.sweep_soon, owner
        )
        self.reload = Reload(
            host,
            loop,
            settings,
            context.link,
            standing,
            self.availability,
            log.saving,
            owner.resume_log,
        )
        self.repair = Repair(
            host,
            loop,
            settings,
            context.link,
            standing,
            self.availability,
            self.reload,
            self.events,
            log.saving,
        )

    def begin(self) -> None:
        self.repair.begin()

    def role_changed(self, change: RoleChange) -> None:
        # The log's clock stands still while the whole cluster is down. A new leader must add that
        # downtime before it serves, or clients would see keys that should have expired. Followers
        # need not wait, and `clocks` takes a pending leader for a follower, since `leads` is False.
        # So we tell `clocks` that a pending leader does not serve. A node that is current is
        # exempt, because it has already served with the cluster's time.
        knows_time = self.availability.is_current or not change.is_pending
        self.clocks.role_changed(change.leads, change.now.serving and knows_time)
        self.availability.role_changed()  # afterwards, because it goes by the state of `clocks`

    def members_changed(self, members: Members) -> None:
        self.clocks.set_voters(members.voter_count)
        self.events.members_changed(members)

    def snapshot_loaded(self) -> None:
        self.events.note(f"loaded the snapshot of entry {self._applier.index}")
        # This lets clients in again, so the users and the settings must have been renewed.
        self.availability.update_loading()

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        self.repair.second_passed()

    def status_received(self, status: dict[str, Any], is_replaying: bool) -> None:
        self.clocks.update_status(status, is_replaying=is_replaying)
        self.events.peers_reported(status.get("peers", []))

    def info(self) -> dict[str, Any]:
        return {
            "callbacks_failed": self.events.callbacks.failures,
            "clock_off_ms": self.clocks.off_ms,
        }

    def figures(self) -> dict[str, Any]:
        return {"recent": sorted(self.events.recent, key=lambda event: event[0])}

    def reset_stats(self) -> None:
        self.events.callbacks.reset_stats()

    def retire(self) -> None:
        # Consensus can report no more roles, so we clear the role ourselves. That skips the
        # usual callbacks, such as `on_candidate`, but a leader's program must hear of the loss.
        before = self.roles.current
        self.roles.retire()
        if before.role == "leader":
            self.events.callbacks.notify("on_leader_lost")
