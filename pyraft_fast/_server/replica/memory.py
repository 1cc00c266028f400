"""The subsystem that removes keys when they expire, or when memory is full."""

from typing import Any

from pyraft_fast._server.memory.eviction import Evictor
from pyraft_fast._server.memory.expiry import Expiry
from pyraft_fast._server.memory.limit import Memory, MemoryOwner
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.cluster import ClusterSubsystem
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext, RoleChange, Subsystem


class MemorySubsystem(Subsystem):
    """Owns `expiry` and the memory `limit`."""

    def __init__(
        self,
        context: ReplicaContext,
        agreement: AgreementSubsystem,
        paths: PathSubsystem,
        cluster: ClusterSubsystem,
        owner: MemoryOwner,
    ) -> None:
        host, loop, system, proposer = context.host, context.loop, context.system, paths.proposer
        self.expiry = Expiry(loop, host.store, proposer, cluster.clocks.now_ms)
        evictor = Evictor(host.store, proposer, system.wall_ms())
        announcer = agreement.versions.announcer
        self.limit = Memory(
            host, loop, context.settings, evictor, announcer, system, owner, proposer
        )

    @property
    def is_full(self) -> bool:
        """Whether this node's own memory has reached `maxmemory`."""
        return self.limit.fill.is_full

    def role_changed(self, change: RoleChange) -> None:
        self.expiry.lead(change.leads)
        self.limit.lead(change.leads, change.now.leader_nid)

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        self.limit.second_passed()

    def settings_changed(self) -> None:
        self.limit.check()

    def info(self) -> dict[str, Any]:
        return self.limit.info()

    def begin_leaving(self) -> None:
        self.expiry.lead(False)

    def stop(self) -> None:
        self.limit.stop()
