"""Attaches facts to the program's records, without changing them or keeping them alive.

A record may have no hash and no room for an attribute, so we file the facts under its id.
"""

import sys
import weakref
from functools import partial
from typing import Any, Final

SWEEP_COUNT_MIN: Final = 64


def _references(entry: tuple[Any, Any]) -> int:
    return sys.getrefcount(entry[0])


def check_reference_counts() -> int:
    """Return the count of an object that only its entry has. Raises ImportError."""
    unused, held = _references((object(), None)), object()
    if _references((held, None)) <= unused:
        raise ImportError("reference counts do not show which objects are in use")
    return unused


UNUSED: Final = check_reference_counts()


class ByIdentity[T]:
    """Facts about live objects, to which they must not refer. Any thread may use it.

    Dicts, tuples and classes with slots allow no weak references. We hold such objects, so that
    their ids stay theirs. Whenever their number has doubled, we drop those that nobody else has.
    """

    def __init__(self) -> None:
        self._weak: dict[int, tuple[weakref.ref[Any], T]] = {}
        self._held: dict[int, tuple[Any, T]] = {}
        self._sweep_count = SWEEP_COUNT_MIN

    def get(self, key: Any) -> T | None:
        """The fact about this very object, if there is one."""
        entry = self._weak.get(id(key)) or self._held.get(id(key))
        return None if entry is None else entry[1]

    def put(self, key: Any, fact: T) -> None:
        """Keep a fact for as long as its object lives."""
        try:
            self._weak[id(key)] = weakref.ref(key, partial(self._weak.pop, id(key))), fact
        except TypeError:
            self._held[id(key)] = key, fact
            if len(self._held) >= self._sweep_count:
                self._sweep()

    def _sweep(self) -> None:
        # A record is made after those inside it, so going backwards frees it before them.
        for number in reversed(list(self._held)):
            entry = self._held.get(number)
            if entry is not None and _references(entry) <= UNUSED:
                self._held.pop(number, None)
        self._sweep_count = max(SWEEP_COUNT_MIN, 2 * len(self._held))
