"""Reads the timers of all machines, for the leader that fires them and for operators.

Only the class in charge can read a machine's timers. During a rollout, a node may lack that class
or have a conflict with the state. Such a machine is left out, so that the others' timers go on.

Each field of timers has an internal write, which fires one of them. Its name identifies the field.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, cast

from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._classes import timer_reports
from pyraft_fast.machines._classes.timer_table import TimerTable
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._versions.serving.lineage import Lineage


class TimerReader:
    """Answers questions about stored timers. Do not use it while a command runs."""

    def __init__(
        self, transaction: MachineTransaction, lineages: Callable[[], Mapping[str, Lineage]]
    ) -> None:
        self._transaction = transaction
        self._lineages = lineages

    def earliest(self, now_ms: int, count: int) -> list[list[Any]]:
        """Return the calls that fire the earliest timers, up to `count` of each field.

        Some may not be due yet. They only tell the leader how long it can sleep.
        """
        timers = self._read_timers(lambda table: table.earliest(now_ms, count))
        return [[name, *timer] for name, timer in timers]

    def describe_orphans(self) -> dict[str, str]:
        """Return a warning for each write that timers wait for, and that this program lacks."""
        return {
            f"{name} {command}": f"{name} has {count:,} waiting for {command!r}, which is no write "
            "of this program; they fail and are kept until it is back or they are cancelled"
            for name, (command, count) in self._read_timers(timer_reports.count_missing_writes)
        }

    def describe_misfits(self) -> list[str]:
        """Describe the timers that this program could not call. This reads all timers."""
        return [
            f"{count:,} of the timers in {name} would fail: {why}"
            for name, (why, count) in self._read_timers(
                lambda table: timer_reports.count_refused_arguments(table).items()
            )
        ]

    def counts(self, is_strict: bool = False) -> list[dict[str, Any]]:
        """Count the waiting, failing and held timers of each field. An operator can hold timers."""
        return [
            counts
            for _, counts in self._read_timers(
                lambda table: [timer_reports.count_timers(table)], is_strict
            )
        ]

    def listing(self, field: str, which: str = "") -> Any:
        """The reply to RAFT.TIMERS for one field. Raises CommandError or TryAgain.

        `field` is its store's name. `which` is "FAILING", "HELD", or a cursor into all its timers.
        """

        def look(table: TimerTable) -> list[Any]:
            return [timer_reports.list_timers(table, which)] if table.store_name == field else []

        for _, page in self._read_timers(look, is_strict=True):
            return page
        raise CommandError(f"{field!r:.100} is not a field of timers; RAFT.TIMERS lists those")

    def _read_timers(
        self, look: Callable[[TimerTable], Iterable[Any]], is_strict: bool = False
    ) -> list[tuple[str, Any]]:
        """Call `look` on each field of timers, as a read, and return all that it yields.

        Each result is paired with the name of the internal write that fires that field's timers. A
        field that this node cannot read now is left out, or with `is_strict`, raises TryAgain.
        """
        timers: list[tuple[str, Any]] = []
        for lineage in self._lineages().values():
            if not any(release.shape.timers for release in lineage.releases.values()):
                continue
            release = None if lineage.conflict else lineage.releases.get(lineage.active)
            if release is None and is_strict:
                raise TryAgain(lineage.conflict or f"{lineage.name} is not migrated yet")
            if release is None:
                continue

            for field, method in release.shape.timers.items():
                table = cast(TimerTable, release.tables[field])
                self._transaction.begin(method.name, False, False)
                try:
                    timers += [(method.name, timer) for timer in look(table)]
                except TryAgain:  # as while the timers' index is being built
                    if is_strict:
                        raise
                finally:
                    self._transaction.end()
        return timers
