"""Keeps the timers of a restored cluster from repeating the mistake that the restore undoes."""

from __future__ import annotations

from pyraft_fast._commands.state.codes import DATABASE, PLAIN
from pyraft_fast._commands.state.timer_holds import ALL, HOLDS, is_timer
from pyraft_fast._server.process.restore import Items


class RestoredTimers:
    """Counts the timers among a snapshot's items, and with `holds`, puts a hold on all of them."""

    def __init__(self, holds: bool) -> None:
        self._holds = holds
        self._is_held = False
        self._count = 0

    def edit(self, items: Items) -> Items:
        """Yield the items of the new cluster."""
        title: int | str = 0
        has_timers: bool | None = None
        for item in items:
            if item[1] == DATABASE:
                title, has_timers = item[0], None
            elif title:
                if has_timers is None:  # all items of a table have one type
                    has_timers = is_timer(title, item[2])
                self._count += has_timers
                self._is_held |= (title, item[0]) == (HOLDS, ALL)
            yield item
        if self._holds and self._count and not self._is_held:
            self._is_held = True
            yield HOLDS, DATABASE, None, None
            yield ALL, PLAIN, True, None

    def notice(self) -> str:
        """A notice for the operator, or "". Call it after the items are written."""
        found = f"The data have {self._count:,} timer{'s' * (self._count != 1)}."
        if self._is_held:
            return (
                f"{found} All timers are held, so that none repeats a mistake.\n"
                "Start the nodes with this release, because 0.5 ignores that hold.\n"
                "After the start, list them with RAFT.TIMERS, and remove any that must not run "
                "with\nRAFT.TIMER CANCEL field key. No timer runs until you send:\n"
                "  RAFT.TIMER RELEASE\n"
            )
        if not self._count:
            return ""
        return (
            f"{found} Those that are overdue will run as soon as the node starts.\n"
            "To prevent that, repeat this command with --hold-timers.\n"
        )
