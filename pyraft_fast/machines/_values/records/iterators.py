"""Replaces the iterators in a value with lists, before any codec sees them.

An iterator can be read only once, but a value may be encoded several times: a union tries its
alternatives, and a write may both return a value and store it. The second pass would find the
iterator empty. This concerns even programs that pass lists, since pydantic turns a list into an
iterator if a model declares an `Iterable`.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Any, Final

from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import record_fields

ITERATED_MAX: Final = 1_000_000  # items of an `Iterable`, which may be endless
ATOMS: Final = frozenset({str, int, float, bool, bytes, type(None)})


def listed(iterable: Iterable[Any]) -> list[Any]:
    """The items of an iterable. Raises TypeError if there are too many."""
    items = list(islice(iterable, ITERATED_MAX + 1))
    if len(items) > ITERATED_MAX:
        raise TypeError(f"an Iterable may have at most {ITERATED_MAX:,} items")
    return items


def drained(value: Any) -> Any:
    """A value with lists in place of its iterators.

    Its dicts, lists, deques and records are changed in place, or they would be left with empty
    iterators. A tuple is replaced, and sets are not searched. An iterator whose class has its own
    pydantic schema (`is_custom`) stays, since pydantic writes it as that class.
    """
    cls: Any = type(value)
    if cls in ATOMS:
        return value
    if isinstance(value, dict | list | deque):
        for at, item in [*(value.items() if isinstance(value, dict) else enumerate(value))]:
            if (items := drained(item)) is not item:
                value[at] = items
    elif isinstance(value, tuple):
        elements = [*map(drained, value)]
        if any(element is not item for element, item in zip(elements, value, strict=True)):
            return tuple.__new__(cls, elements)
    elif models.is_model(cls):
        drained(vars(value))
    elif (names := record_fields.attribute_fields(cls)) is not None:
        for name in names:
            item = getattr(value, name, None)
            if (items := drained(item)) is not item:
                record_fields.force_field(value, name, items)
    elif isinstance(value, Iterator) and not models.is_custom(cls):
        return drained(listed(value))
    return value
