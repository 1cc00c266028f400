"""Tells whether a value has come back as it went in, where `==` alone cannot.

`opaque` refuses to store a value that fails this test, so an unchanged value must pass even if it
holds a NaN, or its class has no `__eq__`. `differences` has a stricter comparison, which also says
what has changed.
"""

import dataclasses
from collections import deque
from collections.abc import Mapping
from typing import Any, Final

from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import record_fields

PLAIN: Final = (str, bytes, int, float, list, tuple, dict)


def is_same(value: Any, back: Any, may_parse: bool = False) -> bool:
    """Like `==`, but NaN equals itself, and objects without `__eq__` count by their attributes.

    With `may_parse`, plain data may come back as another class, as "/srv" does for a `Path`. That
    extends to the elements of containers, but not to the fields of records.
    """
    if value is back:
        return True
    if isinstance(value, Mapping) and isinstance(back, Mapping):
        # The first test copes with NaN, and the second with another order of keys.
        return is_same([*value.items()], [*back.items()], may_parse) or value == back
    if type(value) is not type(back):
        return (may_parse and type(value) in PLAIN) or bool(value == back)

    if isinstance(value, list | tuple | deque):
        pairs = zip(value, back, strict=False)
        return len(value) == len(back) and all(is_same(*pair, may_parse) for pair in pairs)
    if models.is_model(type(value)) or dataclasses.is_dataclass(value):
        return is_same(record_fields.fields_in(value), record_fields.fields_in(back))

    if not is_comparable(value):
        return is_same(_attributes(value), _attributes(back))
    if hasattr(value, "unicode_string") and models.is_pydantic(value):
        return str(value) == str(back)  # in pydantic 2.10.0, HttpUrl(text) != the validated text
    if hasattr(value, "tolist"):  # the `==` of numpy's arrays gives an array
        return is_same(value.tolist(), back.tolist())
    return bool(value == back or (value != value and back != back))


def _attributes(value: Any) -> dict[str, Any]:
    """The public entries of `__dict__`. Changes to slots and private attributes go unnoticed."""
    if not hasattr(value, "__dict__"):
        return {}
    return {name: getattr(value, name) for name in sorted(record_fields.own_attributes(value))}


def is_comparable(value: Any) -> bool:
    """Whether a value's class has an `==` of its own."""
    return any("__eq__" in vars(cls) for cls in type(value).__mro__[:-1])
