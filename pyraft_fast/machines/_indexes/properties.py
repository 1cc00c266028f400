"""Lets an index sort by a property of a record, such as an order's computed `total`.

A property is the program's code, and every node runs it while it applies the log. It must depend on
the item alone, or the nodes' indexes would differ. The start searches its source for the usual
mistakes. A result must fit the property's return type, except that None is always accepted.

A failing property must not stop the log, so here it only leaves its item out of the index.
`Indexer.check` refuses a write that would introduce such a failure, and `Indexer.check_failures` a
query that would miss the item.
"""

from collections import deque
from functools import lru_cache
from typing import Any, get_type_hints

from pyraft_fast._native._index import follow
from pyraft_fast._runtime.signatures import with_annotations
from pyraft_fast.errors import ConfigError, text_of
from pyraft_fast.machines._values.value_type import ValueType


@lru_cache(maxsize=1024)
def property_type(cls: Any, name: str) -> ValueType | None:
    """The type of a class's property, or None if it has no such property.

    Raises TypeError if its return type is missing, or cannot be stored.
    """
    found = getattr(cls, name, None)
    if not isinstance(found, property):
        return None
    where = f"the property {cls.__name__}.{name}"
    try:
        hints = get_type_hints(with_annotations(found.fget))
        return ValueType(hints["return"], where, scope=(found.fget,))
    except KeyError, NameError:
        raise TypeError(f"{where} needs a return type that is available at run time") from None
    except ConfigError as error:
        raise TypeError(str(error)) from None


def evaluated(value: Any, paths: list[tuple[str, ...]], failures: list[str]) -> Any:
    """Return the fields and properties of a value at these paths, as nested dicts.

    The path ("lines", "total") gives `{"lines": [{"total": 5}, {"total": 7}]}`. If any path is
    empty, an index needs the value itself, so it is returned whole. A property that fails gives
    `...`, and adds its error to `failures`. An index over that property then leaves the item out.
    """
    if value is None or value is ... or not all(paths):
        return value
    # The test is for exact classes, because a NamedTuple is a record.
    if type(value) in (list, tuple, set, frozenset, deque):
        return [evaluated(element, paths, failures) for element in value]

    parts = {}
    for name in {path[0] for path in paths}:
        inner_paths = [path[1:] for path in paths if path[0] == name]
        parts[name] = evaluated(_field(value, name, failures), inner_paths, failures)
    return parts


def _field(record: Any, name: str, failures: list[str]) -> Any:
    """Return a record's field or property: None if it lacks it, and `...` if the property fails."""
    cls: Any = type(record)
    # For the declared classes, this call has already succeeded when the index was checked.
    form = property_type(cls, name)
    if form is None:
        return follow(record, (name,))
    try:
        result = getattr(cls, name).fget(record)
        # Encoding and decoding checks the result, and converts it like a stored field.
        return None if result is None else form.fetch(form.keep(result))
    except (Exception, SystemExit) as error:
        failures.append(f"{cls.__name__}.{name} failed: {type(error).__name__}: {text_of(error)}")
        return ...
