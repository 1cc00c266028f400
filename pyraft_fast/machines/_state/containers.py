"""A machine's `defaultdict`, `Counter` and `Leases` fields.

Each is a `StoredDict` with the methods of the declared class. So `self.votes["a"] += 1` stores one
item, and not the whole Counter.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from copy import deepcopy
from typing import Any

from pyraft_fast._store import ttl_pause
from pyraft_fast._store.results import StoreChange, store_change
from pyraft_fast._store.store import Store
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.value_type import ValueType


class DefaultTable(StoredDict):
    """A defaultdict. A read gets the default for a missing key too, but does not add it."""

    def __init__(
        self,
        store_name: str,
        transaction: MachineTransaction,
        key_form: ValueType,
        form: ValueType,
        factory: Callable[[], Any],
    ) -> None:
        super().__init__(store_name, transaction, key_form, form)
        self.default_factory = factory

    def __getitem__(self, key: Any) -> Any:
        if key in self:
            return super().__getitem__(key)
        value = self.default_factory()
        # A class makes a new object. But `lambda: EMPTY` would give all keys the same one.
        if not isinstance(self.default_factory, type):
            value = deepcopy(value)
        if self.transaction.is_write:
            self[key] = value
        return value

    def copy(self) -> dict[Any, Any]:
        """A defaultdict with the same items."""
        return defaultdict(self.default_factory, super().copy())


class CounterTable(StoredDict):
    """A Counter. Its operators return ordinary counters."""

    def __getitem__(self, key: Any) -> Any:
        return super().__getitem__(key) if key in self else 0

    def __delitem__(self, key: Any) -> None:
        self.pop(key, None)

    def update(self, other: Any = (), **more: Any) -> None:
        """Add counts, or count the elements of an iterable."""
        for key, count in _tally(other, more).items():
            self._add(key, count)

    def subtract(self, other: Any = (), **more: Any) -> None:
        """The opposite of `update`."""
        for key, count in _tally(other, more).items():
            self._add(key, -count)

    def _add(self, key: Any, count: int) -> None:
        # This is a change in place, which keeps a deadline. The program cannot state that here.
        self[key] += count
        if self.unstated_expiries:
            self.unstated_expiries.discard(self.name_of(key))

    def copy(self) -> Counter[Any]:
        """A Counter with the same items."""
        return Counter(dict(self.items()))

    def most_common(self, n: int | None = None) -> list[tuple[Any, int]]:
        """Like `Counter.most_common`."""
        return self.copy().most_common(n)

    def total(self) -> int:
        """The sum of all counts."""
        return sum(self.values())

    def elements(self) -> Iterator[Any]:
        """Like `Counter.elements`."""
        return self.copy().elements()

    def __add__(self, other: Any) -> Counter[Any]:
        return self.copy() + _counts(other, {})

    def __sub__(self, other: Any) -> Counter[Any]:
        return self.copy() - _counts(other, {})

    def __and__(self, other: Any) -> Counter[Any]:
        return self.copy() & _counts(other, {})

    def __or__(self, other: Any) -> Counter[Any]:
        return self.copy() | _counts(other, {})

    def __pos__(self) -> Counter[Any]:
        return +self.copy()

    # Counter's in-place operators use only a mapping's methods, so they work on a table too.
    __iadd__, __isub__, __iand__, __ior__, _keep_positive = map(
        vars(Counter).__getitem__, ("__iadd__", "__isub__", "__iand__", "__ior__", "_keep_positive")
    )


class PausedTtlTable(StoredDict):
    """A `Leases` field. Nobody can renew a lease in an outage, so its deadline moves afterwards.

    `ttl_pause` adds the time of the outage to the deadlines of each *registered* table, which is
    one whose name is in the replicated store `ttl_pause.TABLES`.
    """

    def enter(self) -> None:
        """Join the transaction. A read gets the time of the last log entry, and not the present.

        Otherwise it could see a lease as expired during an outage, and the lease would come back.
        """
        super().enter()
        if not self.transaction.is_write:
            self.store.now_ms = self.transaction.store.entry_ms

    def capture(self, captured: list[StoreChange]) -> None:
        """Capture the changes, and register this table along with its first deadline."""
        if self.deadlines:
            self.capture_registration(captured)
        super().capture(captured)

    def capture_registration(self, captured: list[StoreChange]) -> None:
        """Add the change that registers this table, unless it is registered already."""
        if self.store_name not in self.transaction.databases.enter(ttl_pause.TABLES).data:
            captured.append(store_change(ttl_pause.TABLES, {self.store_name: True}, {}, ()))

    def store_directly(self, store: Store) -> None:
        """Store the changes of a write that every node runs, and register this table likewise."""
        if self.deadlines:
            ttl_pause.register(self.transaction.databases, self.store_name)
        super().store_directly(store)


def _counts(other: Any, more: dict[str, Any]) -> Counter[Any]:
    """Return `Counter(other, **more)`, where `other` may also be a machine's dict."""
    return Counter(other.copy() if isinstance(other, StoredDict) else other, **more)


def _tally(other: Any, more: dict[str, Any]) -> dict[Any, int]:
    """Like `_counts`, but count a list, tuple or set in a plain dict, which is quicker to make."""
    if more or type(other) not in (list, tuple, set):
        return _counts(other, more)
    counts: dict[Any, int] = {}
    for key in other:
        counts[key] = counts.get(key, 0) + 1
    return counts
