"""Converts plain data to and from msgpack and JSON, without regard to any annotation.

Plain data are None, numbers, strings, bytes, and lists, tuples and dicts of these. They are stored
as msgpack. JSON is for Redis clients, and for compound keys, since a key is stored as text.
"""

import math
from collections import deque
from collections.abc import Callable
from decimal import Decimal
from enum import Enum
from typing import Any, Final

import msgspec

from pyraft_fast.machines._values.dict_views import TableKeys, TableValues
from pyraft_fast.machines._values.pydantic_classes.models import has_own_output, is_model, output_of
from pyraft_fast.machines._values.table import Table

# The classes that `plain` leaves alone. msgspec would turn bytes into base64.
KEPT: Final = (bytes,)
SEQUENCES: Final = (list, tuple)
# JSON has no infinity or NaN, so we write numbers that are out of range. Earlier releases of
# pyraft-fast refuse those, rather than misread them. `_float` recognizes NaN by its exact text.
UNBOUNDED: Final = {"inf": b"1e999", "-inf": b"-1e999", "nan": b"1e9999"}


def as_container(value: Any) -> Any:
    """Turn an object that msgspec cannot encode into a dict or a list. Raises TypeError.

    msgspec calls this for a table that is stored or returned as a whole, or for a model in `Any`.
    """
    if isinstance(value, Table):
        return value.copy()
    if is_model(type(value)):
        return dict(value)
    if isinstance(value, deque | TableKeys | TableValues):
        return list(value)
    advice = value.__raft_advice__ if hasattr(type(value), "__raft_advice__") else ""
    raise TypeError(f"a {type(value).__name__} cannot be stored or sent{advice}")


def as_output(value: Any) -> Any:
    """Like `as_container`, for Redis clients, who see a model as pydantic writes it."""
    return output_of(value) if has_own_output(type(value)) else as_container(value)


encode: Final = msgspec.msgpack.Encoder(enc_hook=as_container).encode
decode: Final = msgspec.msgpack.Decoder().decode


def plain(value: Any) -> Any:
    """A value as plain data that share no container with it."""
    return msgspec.to_builtins(value, builtin_types=KEPT, enc_hook=as_container)


def replace_scalars(data: Any, cls: type, convert: Callable[[Any], Any]) -> Any:
    """Plain data in which all scalars of one class are converted, in keys too."""
    if type(data) is cls:
        return convert(data)
    if type(data) is str or type(data) is int:  # a shortcut for the most common scalars
        return data
    if isinstance(data, dict):
        return {
            replace_scalars(key, cls, convert): replace_scalars(item, cls, convert)
            for key, item in data.items()
        }
    if isinstance(data, SEQUENCES):
        return type(data)([replace_scalars(item, cls, convert) for item in data])
    return data


def encode_as_answer(data: Any) -> bytes:
    """Encode lowered data for an answer, with 1 and 0 for True and False.

    A connection would send True as `+OK`. A Python caller restores booleans from the declared type.
    """
    return encode(replace_scalars(plain(data), bool, int))


def to_json(data: Any) -> str:
    """Plain data as JSON, from which `from_json` also gets infinity and NaN back."""
    text = msgspec.json.encode(data)

    # msgspec writes infinity and NaN as null, so only such a text needs the slow pass.
    if b"null" in text:
        text = msgspec.json.encode(_with_unbounded(data))
    return text.decode()


def _with_unbounded(data: Any) -> Any:
    if isinstance(data, dict):
        return {key: _with_unbounded(item) for key, item in data.items()}
    if isinstance(data, list | tuple):
        return [*map(_with_unbounded, data)]
    is_unbounded = isinstance(data, float) and not math.isfinite(data)
    return msgspec.Raw(UNBOUNDED[str(data)]) if is_unbounded else data


def _float(text: str) -> float:
    return math.nan if text == "1e9999" else float(text)


def _number(text: str) -> float | Decimal:
    """Read a JSON number as a float, or as a Decimal if a float would change its spelling."""
    number = _float(text)
    return Decimal(text) if math.isfinite(number) and repr(number) != text else number


from_json: Final = msgspec.json.Decoder(float_hook=_float).decode
# For types with decimals: 1.50 keeps its zero, and a long number all its digits.
from_exact_json: Final = msgspec.json.Decoder(float_hook=_number).decode


def rank(data: Any) -> tuple[str, Any]:
    """Return a sort key that orders any data, so that a set is always stored in one order.

    This order decides the stored bytes, on which all nodes must agree.
    """
    if isinstance(data, Enum):
        return rank(data.value)
    if isinstance(data, list | tuple | dict):
        return "parts", [*map(rank, data.items() if isinstance(data, dict) else data)]
    if isinstance(data, int | float | Decimal) and data == data:  # NaN has no order
        return "number", data
    return type(data).__name__, data if isinstance(data, bytes) else str(data)


def descend(function: Callable[[Any, Any], Any], value: Any, purpose: Any) -> Any:
    """Call `function(value, purpose)` through a Python frame.

    Compiled codecs call each other without a recursion limit, so a value that contains itself would
    crash the process. This module is not compiled, so it raises RecursionError instead.
    """
    return function(value, purpose)
