"""The subsystem that knows what commands mean, and which of them this program can run."""

from collections.abc import Sequence
from typing import Any, Protocol

from pyraft_fast._commands.upgrades import MachineVersions
from pyraft_fast._commands.variants import Variant
from pyraft_fast._ipc.pipe import Ready
from pyraft_fast._legacy.server.versions import ReplayingVersions
from pyraft_fast._server.dispatch.table import DispatchTable
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.replica.subsystem import ReplicaContext, RoleChange, Subsystem
from pyraft_fast._server.upgrades.apply_stall import ApplyStall
from pyraft_fast._server.upgrades.owner import VersionOwner
from pyraft_fast._server.upgrades.programs import CannotApply
from pyraft_fast._server.upgrades.rise import LevelRise
from pyraft_fast._server.upgrades.versions import Versions
from pyraft_fast._store.agreement import GroupLevels
from pyraft_fast._store.words import Words
from pyraft_fast.future import Future


class AgreementOwner(VersionOwner, Protocol):
    """What this subsystem needs from those after it."""

    def stall_ended(self) -> None:
        """The program can now run the entry at which the node has stalled."""

    def find_data(self, error: CannotApply) -> None:
        """Take the next step towards getting a snapshot that covers that entry."""

    def answer_machine_write(self, node: object, words: Words) -> object:
        """The handler of all logged writes of machines, which returns the logged answer."""


class AgreementSubsystem(Subsystem):
    """Owns `versions`, the `stall`, the `dispatch_table` and the `rise` of the level."""

    def __init__(
        self, context: ReplicaContext, connection_commands: Sequence[Variant], owner: AgreementOwner
    ) -> None:
        host, loop, state = context.host, context.loop, context.state
        self._data_lock = host.data_lock
        self.versions: Versions = ReplayingVersions(
            host, loop, context.settings, context.system, state, owner
        )
        self.stall = ApplyStall(loop, state, self.versions, owner.stall_ended, owner.find_data)
        self.dispatch_table = DispatchTable(
            host, self.versions, connection_commands, owner.answer_machine_write
        )
        announcer, negotiator = self.versions.announcer, self.versions.negotiator
        self.rise = LevelRise(host, loop, announcer, negotiator, self._other_groups, owner)

    @property
    def machines(self) -> MachineVersions:
        return self.versions.machines

    def is_settling(self) -> bool:
        """Whether the nodes have yet to agree on some handler."""
        return self.versions.negotiator.is_settling()

    def timer_counts(self) -> list[dict[str, Any]]:
        with self._data_lock:
            return self.machines.timer_counts()

    def retire_machines(self) -> None:
        """Become a node whose program has no machines."""
        self.versions.announcer.retire_machines()

    def receive_program(self, nid: str, note: bytes) -> None:
        """Take another node's announcement. Raises ProtocolError."""
        self.versions.receive_program(nid, note)
        self.rise.advance()

    def await_rise(self, answer: Future) -> None:
        self.rise.wait(answer)

    def _other_groups(self) -> dict[int, GroupLevels]:
        router = self.dispatch_table.router
        return {} if router.state is None else router.topology.levels_beside(router.state.number)

    def begin(self) -> None:
        self.versions.refresh()

    def consensus_ready(self, ready: Ready) -> None:
        if ready.cluster:  # the cluster's id, or 0 before the node has joined
            self.versions.chooser.begin(ready.cluster)

    def role_changed(self, change: RoleChange) -> None:
        self.versions.lead(change.leads, change.is_young)

    def members_changed(self, members: Members) -> None:
        self.versions.announcer.members(members)

    def snapshot_loaded(self) -> None:
        self.stall.end()

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        self.versions.tick()
        self.rise.advance()

    def info(self) -> dict[str, Any]:
        return {
            **self.versions.info(),
            "level_delay": self.rise.delay(),
            "handlers_failed": sum(self.dispatch_table.failures.values()),
            "command_stats": self.dispatch_table.command_stats,  # not a copy
        }

    def figures(self) -> dict[str, Any]:
        lacks_agreed_version = bool(self.versions.chooser.foreign)
        return {"is_settling": self.is_settling() or lacks_agreed_version}

    def reset_stats(self) -> None:
        self.dispatch_table.reset_stats()
        self.dispatch_table.failures.clear()

    def stop(self) -> None:
        self.stall.end()
        self.versions.lead(False, False)
