"""A machine's state as plain Python objects. Indexes filter and sort, and undoing is a copy."""

import enum
from collections import Counter, defaultdict
from collections.abc import Callable
from copy import copy, deepcopy
from datetime import UTC, datetime
from decimal import localcontext
from ipaddress import IPv4Address
from itertools import product
from math import isnan
from pathlib import PurePath
from types import SimpleNamespace
from typing import Any, Final

from pyraft_fast import Index, Page
from pyraft_fast.errors import CommandError, Duplicate

EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


class Forgetful(dict[int, Any]):
    """A memo with which `deepcopy` makes two copies of an object that it meets twice."""

    def __setitem__(self, key: int, value: Any) -> None:
        pass


def apart(value: Any) -> Any:
    """A copy in which no two places share an object, as between two commands."""
    return deepcopy(value, Forgetful())


class PlainTable(dict[Any, Any]):
    """A dict whose items can expire. `left` has their remaining seconds."""

    def __init__(self) -> None:
        self.left: dict[Any, float] = {}
        # These two last for one write: the keys whose expiry it has stated, or has yet to state.
        self.stated: Any = set()
        self.unstated: Any = set()

    def __setitem__(self, key: Any, value: Any) -> None:
        if key in self.left:
            self.unstated.add(key)
        super().__setitem__(key, value)

    def __delitem__(self, key: Any) -> None:
        super().__delitem__(key)
        self.left.pop(key, None)
        self.stated.discard(key)
        self.unstated.discard(key)

    def clear(self) -> None:
        for key in [*self]:
            del self[key]

    def __deepcopy__(self, memo: Any) -> PlainTable:
        made = PlainTable()
        made.update(deepcopy(dict(self), memo))
        made.left = dict(self.left)
        return made

    def set(self, key: Any, value: Any, keep_expiry: bool) -> None:
        is_kept = keep_expiry and key in self
        super().__setitem__(key, value)
        self.unstated.discard(key)
        if not is_kept:
            self.expire(key, None)

    def expire(self, key: Any, seconds: float | None) -> None:
        self.seconds_left(key)
        self.left.pop(key, None)
        self.stated.add(key)
        self.unstated.discard(key)
        if seconds is not None:
            self.left[key] = seconds

    def seconds_left(self, key: Any) -> float | None:
        if key not in self:
            raise KeyError(key)
        return self.left.get(key)


def rank(value: Any) -> Any:
    """A value's sort key in an index."""
    if isinstance(value, datetime) and value.tzinfo is not None:
        return value - EPOCH
    if isinstance(value, PurePath | IPv4Address):
        return str(value)
    return value.value if isinstance(value, enum.Enum) else value


class Lowest:
    """Sorts before every number."""

    def __lt__(self, other: object) -> bool:
        return other is not self

    def __gt__(self, other: object) -> bool:
        return False

    __le__, __ge__ = __lt__, __gt__


NAN = (Lowest(),)


def reach(value: Any, path: list[str]) -> set[Any]:
    """The distinct sort keys of an indexed field. None comes first, and then NaN."""
    if type(value) is float and isnan(value):
        return {NAN}
    if type(value) in (list, tuple, set):
        return {found for one in value for found in reach(one, path)}
    if value is None or not path:
        return {() if value is None else (rank(value),)}
    return reach(value[path[0]] if isinstance(value, dict) else getattr(value, path[0]), path[1:])


def ranks(fields: Any) -> tuple[Any, ...]:
    """The sort keys of a subscript or a bound."""
    parts = fields if type(fields) is tuple else [fields]
    return tuple(() if part is None else (rank(part),) for part in parts)


class PlainIndex:
    """The queries of an index. Items with equal fields are in the order of their keys."""

    def __init__(self, m: Any, index: Index[Any], equal: Any = ()) -> None:
        self._m, self._index, self._equal = m, index, equal

    @property
    def _table(self) -> dict[Any, Any]:
        return self._m.rows

    def __getitem__(self, fields: Any) -> PlainIndex:
        return PlainIndex(self._m, self._index, ranks(fields))

    def entries(self) -> list[tuple[Any, Any]]:
        count = len(self._equal)
        return sorted(
            (fields[count:], key)
            for key, row in self._table.items()
            for fields in product(*(reach(row, path.split(".")) for path in self._index.fields))
            if fields[:count] == self._equal
        )

    def keys(
        self, low: Any = None, high: Any = None, limit: int | None = None, reverse: bool = False
    ) -> list[Any]:
        low, high = (tuple(filter(None, ranks(bound))) for bound in (low, high))
        is_one_sided = len(high) > len(low) and high[: len(low)] == low
        keys = [
            key
            for at, key in self.entries()
            if low <= at
            and at[: len(high)] <= high
            and (not is_one_sided or at[len(low)] not in ((), NAN))
        ]
        return (keys[::-1] if reverse else keys)[:limit]

    def values(self, *bounds: Any, **options: Any) -> list[Any]:
        return [self._table[key] for key in self.keys(*bounds, **options)]

    def items(self, *bounds: Any, **options: Any) -> list[Any]:
        return [(key, self._table[key]) for key in self.keys(*bounds, **options)]

    def count(self, **bounds: Any) -> int:
        return len(self.keys(**bounds))

    def sum(self, name: str, **bounds: Any) -> Any:
        rows = self.values(**bounds)
        numbers = [row[name] if isinstance(row, dict) else getattr(row, name) for row in rows]
        with localcontext(prec=100):
            return sum(number for number in numbers if number is not None)

    def get(self, *value: Any) -> Any:
        if value and () in ranks(*value):  # None matches no item
            return None
        return next(iter(self.values(*value, *value)), None)

    def page_items(self, limit: int, reverse: bool, where: Any = None, **bounds: Any) -> Page[Any]:
        """Everything on one page."""
        items = self.items(**bounds, reverse=reverse)
        return Page([item for item in items if where is None or where(item[1])], None)


class PlainTimers(dict[str, tuple[float, Any, Any]]):
    """For each key, the remaining seconds and the arguments of `put`."""

    def after(self, seconds: float, key: str) -> Any:
        return SimpleNamespace(put=lambda *args: self.update({key: (seconds, *deepcopy(args))}))

    def cancel(self, key: str) -> bool:
        return self.pop(key, None) is not None


class Plain:
    """The model of a generated program's machine."""

    def __init__(self, machine: type) -> None:
        self._indexes = {name: one for name, one in vars(machine).items() if isinstance(one, Index)}
        self._state = SimpleNamespace(
            a={},
            b={},
            all={},
            n=Counter(),
            lists=defaultdict(list),
            rows=PlainTable(),
            log=[],
            timers=PlainTimers(),
        )

    def _with_indexes(self, m: Any) -> Any:
        vars(m).update((name, PlainIndex(m, one)) for name, one in self._indexes.items())
        return m

    def read(self, function: Callable[[Any], Any]) -> Any:
        """Run a function that changes nothing."""
        return function(self._with_indexes(copy(self._state)))

    def write(self, function: Callable[[Any], Any]) -> Any:
        """Run a function, and keep its changes unless it raises or breaks a rule."""
        m = self._with_indexes(apart(self._state))
        rows = m.rows
        answer = function(m)
        replaced = set() if m.rows is rows else rows.left.keys() & m.rows.keys()
        if rows.unstated or m.rows.unstated or replaced - m.rows.stated:
            raise CommandError("the write does not say what becomes of a deadline")
        if m.a is m.b:
            raise CommandError("two fields cannot be the same dict")
        for name, index in self._indexes.items():
            fields = [at for at, _ in vars(m).pop(name).entries() if all(at) and NAN not in at]
            if index.unique and len(set(fields)) < len(fields):
                raise Duplicate(name)
        self._state = m
        return answer

    def pass_time(self, seconds: float) -> None:
        """Remove the items that expire, and run the timers that come due."""
        self._state = apart(self._state)
        rows, timers = self._state.rows, self._state.timers
        for key in [*rows.left]:
            rows.left[key] -= seconds
            if rows.left[key] <= 0:
                del rows[key]
        for name, (left, key, item) in sorted(timers.items(), key=lambda pair: pair[1][0]):
            timers[name] = left - seconds, key, item
            if left <= seconds:
                del timers[name]
                self._state.a[key] = item
