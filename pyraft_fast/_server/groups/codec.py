"""Typed msgpack for a group's state, its log entries and the calls between groups."""

from collections.abc import Callable
from functools import cache
from types import GenericAlias
from typing import Any, get_type_hints

import msgspec

from pyraft_fast._server.groups.slots import Slots
from pyraft_fast.errors import CommandError


def encode(value: object) -> bytes:
    """Encode plain data, structs and `Slots`."""
    return msgspec.msgpack.encode(value, enc_hook=lambda slots: slots.ranges)


def decode[T](data: bytes, kind: type[T]) -> T:
    """Decode a value of this type. Raises CommandError."""
    try:
        return msgspec.msgpack.decode(data, type=kind, dec_hook=lambda _, ranges: Slots.of(ranges))
    except (msgspec.DecodeError, UnicodeError) as error:
        raise CommandError(f"a message between groups is malformed: {error}") from None


def invoke(receiver: object, verb: str, arguments: bytes) -> Any:
    """Call `receiver.do_<verb>` with arguments that fit its annotations. Raises CommandError."""
    method = getattr(type(receiver), f"do_{verb}", None)
    if method is None:
        raise CommandError(f"groups have no message {verb!r:.40}")
    return method(receiver, *decode(arguments, _parameters(method)))


@cache
def _parameters(method: Callable[..., object]) -> Any:
    hints = get_type_hints(method, include_extras=True)
    return GenericAlias(tuple, tuple(kind for name, kind in hints.items() if name != "return"))
