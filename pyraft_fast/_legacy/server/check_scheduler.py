"""Decides when large containers are checked in full, while a cluster runs at level 11.

Suppose a handler changes one item of a dict that has 100,000. Checking the whole dict on each call
would be too slow, so the key is added to its database's `unchecked` keys. This module proposes a
FULL_CHECK entry with the oldest such keys. All nodes then copy their shared parts and replace their
enums at the same index of the log (`_store.full_checks`). A replay does not need this module.

`unchecked` maps each key, oldest first, to the set of the handlers that have read it since its last
check. Any of them may have changed the container in place.

Checks are rate-limited. Each adds the number of values that it visited to `FullChecks.cost`, and we
subtract VALUES_PER_SECOND every second. The leader proposes the next check when `cost` is 0 again.

Snapshots do not hold the `unchecked` keys, so a leader that has loaded one may not know them all. A
follower therefore proposes a check itself if its oldest key has waited too long.
"""

from collections.abc import Callable
from itertools import islice
from typing import Any, Final

from pyraft_fast._base.limits import KIB
from pyraft_fast._store.full_checks import FULL_CHECK
from pyraft_fast._store.store import Store

VALUES_PER_SECOND: Final = 200_000  # checks then take 1 % of the time, or 3 % with enums
KEYS_MAX: Final = 1000  # in one entry
KEYS_LENGTH_MAX: Final = 64 * KIB  # their total length, unless there is only one
OVERDUE_SECONDS: Final = 15  # before a follower proposes
RECHECK_SECONDS: Final = 10  # between checks of a key whose value cannot be stored


class CheckScheduler:
    """Proposes at most one entry per second. Loop thread only."""

    def __init__(self, store: Store, propose: Callable[[list[Any]], None]) -> None:
        self._store = store
        self._checks = store.databases.full_checks
        self._propose = propose
        self._seconds = 0  # counts the calls of `second_passed` while serving; our clock
        self._last_database = 0  # the one that was checked last; databases take turns
        # On a follower, the set that `unchecked` holds for its oldest key. A key that is checked
        # and then fetched again gets a new set, so the identity shows whether a check has happened.
        self._awaited: object = None
        self._awaited_since = 0  # in `_seconds`: when the rate limit lets the leader check that key

    def second_passed(self, is_serving: bool, is_leader: bool) -> None:
        """Propose a check if one is due."""
        databases = self._store.databases
        if not is_serving:
            self._checks.forget_cost()  # checks that are only replayed must not delay new ones
            return

        self._seconds += 1
        self._checks.pay_off(VALUES_PER_SECOND)
        if self._seconds % RECHECK_SECONDS == 0:
            # A fault is a value that no snapshot can hold. A built-in command may have removed it
            # since, and only another check would notice that.
            for number, key in self._checks.faults:
                databases.enter(number).tracker.stored.unchecked.setdefault(key, set())

        store = self._next_database()
        if store is None:
            return
        is_due = self._checks.cost == 0 if is_leader else self._is_overdue(store)
        if is_due:
            self._awaited = None
            self._last_database = int(store.number)
            self._propose([FULL_CHECK, store.number, _oldest_keys(store)])

    def _next_database(self) -> Store | None:
        """Return the next database that has unchecked keys, going round by number."""
        stores = self._store.databases.selectable()
        waiting = [store for store in stores if store.tracker.stored.unchecked]
        later = [store for store in waiting if int(store.number) > self._last_database]
        return next(iter(later or waiting), None)

    def _is_overdue(self, store: Store) -> bool:
        """Whether the leader is late with the oldest key, even allowing for the rate limit."""
        oldest = next(iter(store.tracker.stored.unchecked.values()))
        if oldest is not self._awaited:
            self._awaited = oldest
            self._awaited_since = self._seconds + self._checks.cost // VALUES_PER_SECOND
        return self._seconds - self._awaited_since >= OVERDUE_SECONDS


def _oldest_keys(store: Store) -> list[object]:
    """Return as many of the oldest unchecked keys as fit into one entry."""
    keys: list[object] = []
    length = 0
    for key in islice(store.tracker.stored.unchecked, KEYS_MAX):
        # A handler may also use keys that are no strings, such as numbers. They count as 1.
        length += len(key) if isinstance(key, (str, bytes)) else 1
        if keys and length > KEYS_LENGTH_MAX:
            break
        keys.append(key)
    return keys
