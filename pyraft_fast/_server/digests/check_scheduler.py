"""Decides when large containers are checked in full; see `_commands.state.full_checks`.

The leader proposes the checks. One that has loaded a snapshot does not know what was fetched before
it, so any other node proposes those that it has waited for in vain.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import Any, Final

from pyraft_fast._base.limits import KIB
from pyraft_fast._commands.state import rules
from pyraft_fast._commands.state.full_checks import FULL_CHECK
from pyraft_fast._commands.state.store import Store

VALUES_PER_SECOND: Final = 200_000  # which take 1 % of the time, or 3 % with enums among them
KEYS_MAX: Final = 1000  # in one entry
KEYS_LENGTH_MAX: Final = 64 * KIB  # their total length, unless there is only one
OVERDUE_SECONDS: Final = 15  # before a follower proposes
RECHECK_SECONDS: Final = 10  # for a key with a fault, which a built-in command may have removed
AFTER_REPAIR_MS: Final = 60_000


class CheckScheduler:
    """Proposes at most one entry per second. Loop thread only."""

    def __init__(self, store: Store, propose: Callable[[list[Any]], None]) -> None:
        self._store = store
        self._checks = store.databases.full_checks
        self._propose = propose
        self._seconds = 0
        self._last_database = 0  # they take turns
        self._awaited: object = None  # the oldest note; a key gets a new one after each check
        self._awaited_since = 0

    def second_passed(self, is_serving: bool, is_leader: bool, now_ms: int) -> None:
        """Propose a check if one is due. `now_ms` is the log's clock."""
        databases = self._store.databases
        if not is_serving or self._store.level < rules.FULL_CHECKS:
            self._checks.cost = 0  # a replay's checks were paid for long ago
            return
        self._seconds += 1
        self._checks.cost = max(0, self._checks.cost - VALUES_PER_SECOND)
        if self._seconds % RECHECK_SECONDS == 0:
            for number, key in self._checks.faults:
                databases.enter(number).tracker.stored.unchecked.setdefault(key, set())
        store = self._next_database()
        if store is None or self._is_paused(now_ms):
            return
        is_due = self._checks.cost == 0 if is_leader else self._is_overdue(store)
        if is_due:
            self._awaited = None
            self._last_database = int(store.number)
            self._propose([FULL_CHECK, store.number, _oldest_keys(store)])

    def _is_paused(self, now_ms: int) -> bool:
        """Older levels suspend no handler after a check, so repairs would never end."""
        if self._store.level >= rules.SUSPECTED_HANDLERS:
            return False
        return self._store.databases.repairs.has_differed(FULL_CHECK, now_ms - AFTER_REPAIR_MS)

    def _next_database(self) -> Store | None:
        stores = self._store.databases.selectable()
        waiting = [store for store in stores if store.tracker.stored.unchecked]
        later = [store for store in waiting if int(store.number) > self._last_database]
        return next(iter(later or waiting), None)

    def _is_overdue(self, store: Store) -> bool:
        oldest = next(iter(store.tracker.stored.unchecked.values()))
        if oldest is not self._awaited:
            self._awaited = oldest
            self._awaited_since = self._seconds + self._checks.cost // VALUES_PER_SECOND
        return self._seconds - self._awaited_since >= OVERDUE_SECONDS


def _oldest_keys(store: Store) -> list[object]:
    keys: list[object] = []
    length = 0
    for key in islice(store.tracker.stored.unchecked, KEYS_MAX):
        length += len(key) if isinstance(key, (str, bytes)) else 1
        if keys and length > KEYS_LENGTH_MAX:
            break
        keys.append(key)
    return keys
