"""Keeps a machine's leases from ending while a large `migrate` refuses their renewals.

The machine is *frozen* during such a migration: it takes no writes. If that lasts 20 s, every lock
with a lease of 10 s would expire, although its holder is alive.

A lease that has ended cannot be brought back, since a read may have seen it end. So the leader
extends all deadlines in advance, a second at a time. A lease may therefore end late by up to
EXTENSION_MS plus MARGIN_SECONDS.

If the leader fails, `ttl_pause` takes over: each new term extends all leases by the time since the
old term's last entry. The next leader then ends the freeze.

`migrate` runs in a forked child, which returns its changed items in lists called *pages*. Their
deadlines lack the extensions since the fork, so `catch_up` adds those.
"""

from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._store import ttl_pause
from pyraft_fast.machines._state.containers import PausedTtlTable
from pyraft_fast.machines._versions.planning.transition import Transition
from pyraft_fast.machines._versions.serving.lineage import Job

EXTENSION_MS: Final = 1000
MARGIN_SECONDS: Final = 0.5  # for the next extension to get through the log


class FrozenLeases:
    """The leases of one migration. `now` is a steady clock, and `submit` logs a step."""

    def __init__(
        self, transition: Transition, now: Callable[[], float], submit: Callable[..., Job]
    ) -> None:
        self._now = now
        self._submit = submit
        self._covered_until = now()  # the start of the freeze, plus all extensions so far
        self._since_fork_ms = 0  # the sum of the extensions since the child was forked

        # The `Leases` tables of the stored version, and those of the new class, in which `migrate`
        # may set the first deadlines.
        stored = transition.lineage.transaction.databases.enter(ttl_pause.TABLES).data
        tables = transition.release.tables.values()
        self._store_names = {name for name in stored if name.startswith(transition.store_name(""))}
        self._store_names |= {
            table.store_name for table in tables if isinstance(table, PausedTtlTable)
        }

    def extend_if_due(self) -> Job:
        """Extend the leases if the last extension is nearly used up.

        Run this as soon as the machine is frozen, and then between all other steps.
        """
        # This is negative while time is left. If we are late, the extension makes up for that too.
        behind_seconds = self._now() - self._covered_until
        if self._store_names and behind_seconds > -MARGIN_SECONDS:
            gap_ms = EXTENSION_MS + max(0, round(1000 * behind_seconds))
            yield from self._submit("extend", sorted(self._store_names), gap_ms)
            self._covered_until += gap_ms / 1000
            self._since_fork_ms += gap_ms

    def note_fork(self) -> None:
        """Call this just before forking the child, which copies the deadlines as they are now."""
        self._since_fork_ms = 0

    def catch_up(self, store_name: str, items: list[Any]) -> None:
        """Add the extensions since the fork to a page from the child, in place.

        `items` is a flat list of (name, value, deadline). Once the page is loaded, it gets further
        extensions from the step "extend", which covers spare stores too.
        """
        if store_name in self._store_names:
            items[2::3] = [
                None if end is None else end + self._since_fork_ms for end in items[2::3]
            ]
