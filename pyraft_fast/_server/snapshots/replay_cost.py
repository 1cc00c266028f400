"""Estimates how long a restart would take to replay the log since the newest snapshot.

Neither bytes nor commands tell that: one RESTORE or script can cost as much as a million SETs. The
statistics of `INFO commandstats` do, at no cost to the hot path.
"""

from typing import Final

from pyraft_fast._ipc.system import System
from pyraft_fast._server.dispatch.table import DispatchTable

UPDATE_SECONDS: Final = 0.5


class ReplayCost:
    """Adds up the time that logged commands have taken. Loop thread only."""

    def __init__(self, dispatch_table: DispatchTable, system: System) -> None:
        self._dispatch_table = dispatch_table
        self._system = system
        self._seen_ns: dict[str, int] = {}  # each command's total time at the last update
        self._seconds = 0.0
        self._update_at = 0.0

    def seconds(self) -> float:
        """Return the estimated time of a replay, which may be UPDATE_SECONDS out of date."""
        if self._system.monotonic() >= self._update_at:
            return self.update()
        return self._seconds

    def update(self) -> float:
        """Bring the sum up to date, and return it."""
        self._update_at = self._system.monotonic() + UPDATE_SECONDS
        for name, stats in self._dispatch_table.command_stats.copy().items():
            total_ns = stats.times.sum_ns
            added_ns = total_ns - self._seen_ns.get(name, 0)
            if added_ns < 0:  # CONFIG RESETSTAT has set the total back to 0
                added_ns = total_ns
            self._seen_ns[name] = total_ns
            if added_ns and self._is_logged(name):
                self._seconds += added_ns / 1e9
        return self._seconds

    def discount(self, seconds: float) -> None:
        """Subtract what a new snapshot covers."""
        self._seconds = max(0.0, self._seconds - seconds)

    def _is_logged(self, name: str) -> bool:
        """Whether a replay would run this command. The statistics include reads too."""
        command = self._dispatch_table.known.get(name) or self._dispatch_table.find(name)
        if command is None or command.spec is None:  # the log has commands that clients cannot send
            return True
        # EXEC is not marked as logged, but the writes of its transaction are replayed.
        return name == "exec" or bool(command.spec.write)
