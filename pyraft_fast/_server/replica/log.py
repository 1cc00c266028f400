"""The subsystem that makes the data from the log and snapshots, and snapshots from the data."""

from collections.abc import Callable, Iterator
from typing import Any, Protocol, cast

from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.admin import shared_settings
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._ipc.pipe import Ready
from pyraft_fast._native._entry import Header
from pyraft_fast._output.development import is_under_dev
from pyraft_fast._server.apply.applier import PIGGYBACKED, Applier
from pyraft_fast._server.consensus import Consensus
from pyraft_fast._server.link.members import Members
from pyraft_fast._server.machine_writes.apply import ResultApplier
from pyraft_fast._server.replica.agreement import AgreementSubsystem
from pyraft_fast._server.replica.checks import CheckSubsystem
from pyraft_fast._server.replica.paths import PathSubsystem
from pyraft_fast._server.replica.subsystem import ReplicaContext, Subsystem
from pyraft_fast._server.snapshots.loader import SnapshotLoader, load_in_steps
from pyraft_fast._server.snapshots.scheduler import SnapshotScheduler
from pyraft_fast._server.snapshots.snapshot import SnapshotWriter
from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast._store.computed import ResultHeader
from pyraft_fast._store.rules import WAL_FILES


class LogOwner(Protocol):
    """What this subsystem needs from those after it."""

    def members_applied(self) -> None:
        """The applier has a new membership."""

    def entry_skipped(self, head: Header, header: ResultHeader | None) -> None:
        """An entry had no effect, as when its results were stale."""

    def snapshot_taken(self, index: int) -> None:
        """A snapshot of this entry is on disk."""

    def load_began(self, path: str) -> None:
        """The snapshot at `path` is about to replace the data."""

    def load_ended(self, consensus: Consensus | None) -> None:
        """The snapshot that `consensus` has offered is loaded."""


class LogSubsystem(Subsystem):
    """Owns the `applier`, and the writing and loading of snapshots."""

    def __init__(
        self,
        context: ReplicaContext,
        agreement: AgreementSubsystem,
        checks: CheckSubsystem,
        paths: PathSubsystem,
        make_snapshot_writer: Callable[..., SnapshotWriter],
        owner: LogOwner,
    ) -> None:
        host, loop, state, system = context.host, context.loop, context.state, context.system
        versions = agreement.versions
        self._host = host
        self._settings = context.settings
        self._state = state
        self._disk = system.disk
        self._checks = checks
        self._link = context.link
        self._stall = agreement.stall
        self._level = host.store.level

        results = ResultApplier(
            host.store,
            versions.executor,
            paths.sessions,
            paths.pipeline,
            owner.entry_skipped,
        )
        self.applier = Applier(
            host,
            agreement.dispatch_table,
            paths.proposer,
            paths.read_queue,
            membership_changed=owner.members_applied,
            running_digest=checks.monitor.running_digest,
            versions=versions,
            system=system,
            results=results,
        )

        self.saving = SnapshotScheduler(
            loop,
            context.settings,
            host.store,
            agreement.dispatch_table,
            self.applier,
            context.link,
            state,
            system,
            make_snapshot_writer,
            on_taken=owner.snapshot_taken,
        )
        self.loader = SnapshotLoader(
            loop, self.loading_steps, state, system, owner.load_began, owner.load_ended
        )

    def loading_steps(self, path: str) -> Iterator[None]:
        """The steps that replace the data with the snapshot at `path`."""
        return load_in_steps(path, self._host, self.applier, self._disk)

    def replay_with(self, applier: Applier) -> None:
        """Use the applier of a tool in place of our own."""
        self.applier = applier

    def runs_replicated(self) -> bool:
        """Whether a replicated command is running, rather than a read on this node alone."""
        return self.applier.applying and not self.applier.position & PIGGYBACKED

    def needs_last_snapshot(self) -> bool:
        """Whether a replay of the log would need the program, and a snapshot can prevent that.

        The node may be stopping for an upgrade, after which its handlers could do something else.
        """
        is_needed = self.saving.replay_needs_program or self.saving.is_overdue
        return is_needed and self._state.is_whole() and not self._stall

    def agreement_changed(self) -> None:
        """Have a snapshot replace an old log, whose entries need the program as it was then.

        A new cluster also rises from level 1, but has no data at that point.
        """
        store = self._host.store
        before, self._level = self._level, store.level
        if before < LEVEL_MIN <= store.level and (before > 1 or store.data):
            self.saving.cover(store.agreement.index)
        self._rename_if_due()

    def _rename_if_due(self) -> None:
        if self._host.store.level >= WAL_FILES:
            self._link.rename_log()

    def clear(self) -> None:
        """Drop all data, because only the log and snapshots define them."""
        with self._host.data_lock:
            self._host.store.clear()
            self._replaced()

    def _replaced(self) -> None:
        """Tell the observers of changes that all data are new, and reread the ACL users."""
        self._host.store.changes.on_replaced()
        users_of(self._host.store).refresh()

    def consensus_ready(self, ready: Ready) -> None:
        self.applier.identify(ready.incarnation)
        if self._checks.is_on:
            self.applier.check_with(self._checks.outcomes)
        self.saving.known(ready.snapshot_index)
        self._rename_if_due()

    def members_changed(self, members: Members) -> None:
        self._host.store.channels.set_only_member(len(members.members) == 1)

    def snapshot_loaded(self) -> None:
        self._replaced()
        shared_settings.adopt(cast(AdminHost, self._host))  # the settings that the snapshot holds
        self.saving.loaded()
        self._rename_if_due()

    def second_passed(self, peers: list[dict[str, Any]]) -> None:
        if self._state.is_whole():
            self._checks.outcomes.tick(self.applier.index, self.applier.term)
            if self.saving.is_overdue:  # an idle node has no turn that would check this
                self.saving.write_if_due()
        self.saving.check_soon()  # the settings may have changed
        if is_under_dev() and self.saving.replay_needs_program:
            # Under `pyraft-fast dev`, a node is often killed and restarted with edited handlers. A
            # recent snapshot leaves few old commands for the new code to replay.
            self.saving.write_if_cheap()

    def settings_changed(self) -> None:
        self._host.store.changes.choose_events(self._settings.notify_events)
        self.saving.check_soon()

    def info(self) -> dict[str, Any]:
        writer = self.saving.writer
        return {
            "incarnation": self.applier.incarnation,
            "log_commands": self.applier.commands,
            "saving": writer.busy,
            "last_save_seconds": self.saving.seconds,
            "last_save_ok": not writer.last_error,
            # As in Redis, -1 means that there has been no snapshot yet.
            "last_save_duration_seconds": round(writer.last_seconds) if writer.forks else -1,
            "forks": writer.forks,
            "last_fork_us": writer.last_fork_us,
        }

    def figures(self) -> dict[str, Any]:
        writer = self.saving.writer
        return {
            "written_total": self.applier.commands_total,
            "snapshot_bytes": writer.last_bytes,
            "snapshot_took_seconds": writer.last_seconds,
            "snapshot_failures": writer.failures,
        }

    def stop(self) -> None:
        self.saving.stop()
