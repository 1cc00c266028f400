"""Encodes values for another worker, so that they arrive with the types that they had.

What msgpack lacks travels as a list that starts with the name of its class. Both ends run the same
program, so the receiver looks for that class among those that it has imported. It imports nothing,
and fills in a plain object's attributes without calling its constructor.
"""

import contextlib
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from types import MemberDescriptorType
from typing import Any, Final, NamedTuple
from uuid import UUID

import msgpack  # type: ignore[import-untyped, unused-ignore]
import msgspec

from pyraft_fast.errors import CommandError
from pyraft_fast.protocol._failures import imported_class

SCALARS: Final = (date, datetime, time, timedelta, Decimal, UUID)
ANY_TEXT: Final = "surrogatepass"
# Built-in types, and how the content of each is sent.
BASES: Final[dict[type, Any]] = {
    dict: dict, list: list, tuple: list, set: list, frozenset: list, str: str.__str__,
    bytes: bytes, int: hex, float: float,
}  # fmt: skip
BASES_BY_NAME: Final = {base.__name__: base for base in BASES}


class _Kind(NamedTuple):
    """A class, or None if this process lacks it, and the built-in type that it extends, if any."""

    own: Any
    base: Any
    name: str


def pack(value: object) -> bytes:
    """Encode a value. Raises CommandError."""
    try:
        data: bytes = msgpack.packb(
            value, default=_lower, strict_types=True, unicode_errors=ANY_TEXT
        )
    except Exception as error:  # a program's class may raise anything
        raise CommandError(f"a value cannot be passed to another worker: {error}") from None
    return data


def unpack(data: bytes | bytearray) -> Any:
    """Decode what `pack` has made. Raises CommandError."""
    try:
        return msgpack.unpackb(
            data, ext_hook=_kind_of, list_hook=_lift, strict_map_key=False, unicode_errors=ANY_TEXT
        )
    except Exception as error:
        raise CommandError(f"a value of another worker cannot be read: {error}") from None


def _lower(value: object) -> list[object]:
    kind: Any = type(value)
    base = next((cls for cls in kind.__mro__ if cls in BASES), None)
    if isinstance(value, Enum):
        content = value.value
    elif kind in SCALARS:
        content = msgspec.to_builtins(value)
    elif base is not None:
        content = BASES[base](value)
        if getattr(value, "__dict__", None):  # its class would miss these attributes
            kind = base
    elif kind.__new__ is object.__new__:
        content = dict(getattr(value, "__dict__", ()))
        for name, slot in (item for cls in kind.__mro__ for item in vars(cls).items()):
            if isinstance(slot, MemberDescriptorType):
                with contextlib.suppress(AttributeError):  # it is not set
                    content[name] = slot.__get__(value)
    else:
        raise TypeError(f"it is a {kind.__name__}")
    name = f"{kind.__module__} {kind.__qualname__} {base.__name__ if base else ''}"
    return [msgpack.ExtType(0, name.encode()), content]


def _kind_of(code: int, data: bytes) -> _Kind:
    module, name, base = data.decode().split(" ")
    return _Kind(imported_class(module, name), BASES_BY_NAME.get(base), name)


def _lift(items: list[Any]) -> object:
    if len(items) != 2 or type(items[0]) is not _Kind:
        return items
    (own, base, name), content = items
    kind = own or base
    if kind is None:
        raise TypeError(f"this worker has not imported the class {name}")
    if issubclass(kind, Enum):
        return kind(content)
    if kind in SCALARS:
        return msgspec.convert(content, kind)
    if base is None:
        value = object.__new__(kind)
        for attribute, part in content.items():
            object.__setattr__(value, attribute, part)
    elif base in (dict, set, list):
        value = base.__new__(kind)
        if base is dict:
            for key, part in content.items():  # an OrderedDict keeps the order by itself
                value[key] = part
        else:
            base.__init__(value, content)
    else:
        value = base.__new__(kind, int(content, 16) if base is int else content)
    return value
