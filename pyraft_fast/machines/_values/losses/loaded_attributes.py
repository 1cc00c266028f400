"""Tells an attribute that is merely stale from one that the program has changed.

A record's *hook*, such as `__post_init__`, runs at each load. Suppose it sets `self.total`:

    bill.lines.append(5)    `total` is stale, and the next load computes it anew
    bill.total -= 5         the change would be lost, so the command must fail

In both cases, `total` differs from what the hook now makes of the fields. So we remember the
attributes with which each record was loaded. A record that the program has made has no such
history, and must have exactly the attributes that it would come back with.
"""

from contextlib import suppress
from functools import lru_cache
from typing import Any, Final, NamedTuple

from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.losses.differences import ABSENT, Comparison, Difference
from pyraft_fast.machines._values.purpose import ENCODE
from pyraft_fast.machines._values.records import class_behaviour
from pyraft_fast.machines._values.records.by_identity import ByIdentity
from pyraft_fast.machines._values.records.hooks import is_constant
from pyraft_fast.machines._values.records.undeclared_attributes import undeclared_attributes


class Loaded(NamedTuple):
    """A record's attributes after its load. Mutable ones are made again from its msgpack."""

    constants: dict[str, Any]
    codec: Any
    encoded: bytes | None


_LOADED: Final[ByIdentity[Loaded]] = ByIdentity()


def remember(codec: Any, record: Any) -> None:
    """Note the attributes of a record whose hook has just run."""
    attributes = undeclared_attributes(record)
    constants = {name: item for name, item in attributes.items() if is_constant(item)}
    encoded = None
    if len(constants) < len(attributes) and not _has_iterators(codec):
        with suppress(TypeError, ValueError, OverflowError):  # the record must load all the same
            encoded = encode(codec.lower(record, ENCODE))
    if attributes:
        _LOADED.put(record, Loaded(constants, codec, encoded))


@lru_cache(maxsize=1024)
def _has_iterators(codec: Any) -> bool:
    return any(getattr(inner, "has_iterators", False) for inner in codec.walk(set()))


def is_untouched(record: Any) -> bool:
    """Whether a record certainly has the attributes that it was loaded with. This is quick."""
    loaded = _LOADED.get(record)
    if loaded is None or loaded.encoded is not None:
        return False
    attributes, constants = undeclared_attributes(record), loaded.constants
    return attributes.keys() == constants.keys() and all(
        item is constants[name] for name, item in attributes.items()
    )


def is_as_loaded(difference: Difference, comparison: Comparison) -> bool:
    """Whether the program has left alone an attribute that `comparison` has found to differ."""
    _, owner, given, _, record = difference
    if owner is None or given is ABSENT:  # nothing is lost if the next load computes it
        return class_behaviour.has_hook(type(record))
    loaded, name = _LOADED.get(record), owner[1]
    if loaded is None:
        return False
    if name in loaded.constants:
        return comparison.matches(given, loaded.constants[name])
    if loaded.encoded is None:
        return False

    first = loaded.codec.lift(decode(loaded.encoded), ENCODE)
    if comparison.matches(given, undeclared_attributes(first).get(name, ABSENT)):
        return True
    # An attribute may differ at each load, and must not keep writes from its record.
    second = loaded.codec.lift(decode(loaded.encoded), ENCODE)
    return any(one.owner == owner for one in Comparison(first, second).differences)
