"""A list that is fast at both ends, and that handlers can use like a `list`.

It is a deque with the rest of the `list` interface added: slices, slice assignment and deletion,
`+`, `sort` and `pop(i)`. Indexing takes time proportional to the distance from the nearer end.
Elements added from a built-in set are sorted, so their order does not depend on the hash seed.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import Any, ClassVar, SupportsIndex

from pyraft_fast._native._elements import ListIterator, between
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import guard
from pyraft_fast._store.rules import LAZY_EXTENDS
from pyraft_fast._store.types.sets import in_order

_get = deque.__getitem__
_set = deque.__setitem__
_del = deque.__delitem__
_pop = deque.pop


@guard
class RedisList(deque):  # type: ignore[type-arg]
    """A mutable sequence with O(1) ends; compares equal to a `list` of the same elements."""

    __slots__ = ()
    __raft_list__: ClassVar[bool] = True

    def __init__(self, items: Iterable[object] = ()) -> None:
        super().__init__(in_order(items) if isinstance(items, (set, frozenset)) else items)

    def extend(self, iterable: Iterable[object]) -> None:
        """Append the elements of `iterable`."""
        is_set = isinstance(iterable, (set, frozenset))
        super().extend(in_order(iterable) if is_set else iterable)

    def extendleft(self, iterable: Iterable[object]) -> None:
        """Prepend the elements of `iterable` one by one, as a deque does."""
        is_set = isinstance(iterable, (set, frozenset))
        super().extendleft(in_order(iterable) if is_set else iterable)

    def _elements_to_add(self, iterable: Iterable[object]) -> Iterable[object]:
        """Sort a set, and copy this list itself, but do not run a generator ahead.

        In `jobs += (job for job in new if job not in jobs)`, each test must see the earlier jobs.
        """
        needs_copy = iterable is self or isinstance(iterable, (set, frozenset))
        return in_order(iterable) if needs_copy or not entry_allows(LAZY_EXTENDS) else iterable

    def __iter__(self) -> Iterator[Any]:
        return ListIterator(self, deque.__iter__(self), 1)

    def __reversed__(self) -> Iterator[Any]:
        return ListIterator(self, deque.__reversed__(self), -1)

    def __getitem__(self, index: Any) -> Any:
        if not isinstance(index, slice):
            return _get(self, index)
        start, stop, step = index.indices(len(self))
        if step == 1:
            return self.between(start, stop)
        return list(self)[index]

    def between(self, start: int, stop: int) -> list[Any]:
        """Return `self[start:stop]`, seeking from the nearer end. Both are from 0 to the length."""
        return between(self, start, stop)

    def __setitem__(self, index: Any, value: Any) -> None:
        if not isinstance(index, slice):
            _set(self, index, value)
            return
        items = list(self)
        items[index] = in_order(value)
        self._refill(items)

    def __delitem__(self, index: SupportsIndex | slice) -> None:
        if not isinstance(index, slice):
            _del(self, index)
            return
        items = list(self)
        del items[index]
        self._refill(items)

    def _refill(self, items: list[object]) -> None:
        self.clear()
        self.extend(items)

    def pop(self, index: SupportsIndex = -1) -> Any:
        """Remove and return the element at `index`; raises IndexError as a list does."""
        at = index.__index__()
        if at == -1:
            return _pop(self)
        if at == 0:
            return self.popleft()
        value = _get(self, at)
        _del(self, at)
        return value

    pop_tail = deque.pop  # a quicker `pop()` for commands, unless this is a `LongList`

    def sort(self, *, key: Callable[[Any], Any] | None = None, reverse: bool = False) -> None:
        """Sort in place; stable, as `list.sort`."""
        self._refill(sorted(self, key=key, reverse=reverse))

    def copy(self) -> RedisList:
        """A shallow copy."""
        return RedisList(self.between(0, len(self)))

    __copy__ = copy

    def __add__(self, other: object) -> RedisList:
        if not isinstance(other, (list, deque)):
            return NotImplemented
        joined = RedisList(self)
        joined.extend(other)
        return joined

    def __radd__(self, other: object) -> list[object]:
        return other + list(self) if isinstance(other, list) else NotImplemented

    def __iadd__(self, other: Iterable[object]) -> RedisList:  # type: ignore[misc]
        self.extend(self._elements_to_add(other))
        return self

    def __mul__(self, times: SupportsIndex) -> RedisList:
        try:
            return RedisList(list(self) * times)
        except TypeError:
            return NotImplemented

    __rmul__ = __mul__

    def __imul__(self, times: SupportsIndex) -> RedisList:
        self._refill(list(self) * times)
        return self

    def _other(self, other: object) -> list[object] | None:
        return list(other) if isinstance(other, (list, RedisList)) else None

    def __eq__(self, other: object) -> bool:
        twin = self._other(other)
        return NotImplemented if twin is None else list(self) == twin

    def __ne__(self, other: object) -> bool:
        twin = self._other(other)
        return NotImplemented if twin is None else list(self) != twin

    def __lt__(self, other: object) -> bool:
        twin = self._other(other)
        return NotImplemented if twin is None else list(self) < twin

    def __le__(self, other: object) -> bool:
        twin = self._other(other)
        return NotImplemented if twin is None else list(self) <= twin

    def __gt__(self, other: object) -> bool:
        twin = self._other(other)
        return NotImplemented if twin is None else list(self) > twin

    def __ge__(self, other: object) -> bool:
        twin = self._other(other)
        return NotImplemented if twin is None else list(self) >= twin

    __hash__ = None

    def __repr__(self) -> str:
        return repr(list(self))

    def __reduce__(self) -> Any:
        return RedisList, (list(self),)
