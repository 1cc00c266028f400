"""RESP types that Python has no equivalent for, such as simple strings and pushes.

A handler returns one to choose how a value is sent. The content is unaffected: the log and
snapshots store the plain base type. See
https://redis.io/docs/latest/develop/reference/protocol-spec/
"""

from collections import deque
from typing import Any, Final

from pyraft_fast.protocol._answers import RawReply

NO_REPLY: Final = RawReply(b"")  # sends nothing; any reply is delivered some other way
# As in pyraft, a handler gives its connection an order by returning a dict with one of these keys.
BYPASS: Final = "bypass"
CONTROLS: Final = frozenset({BYPASS, "quit", "quit_after_send"})


class Status(str):
    """A simple string (`+OK`); one that holds CR or LF is sent as a bulk string."""

    __slots__ = ()


class Map(dict[Any, Any]):
    """A map; a flat array of keys and values in RESP2."""

    __slots__ = ()


def as_data(answer: Any) -> Any:
    """An answer that a connection will not take for a handler's order, such as {"quit": True}."""
    if type(answer) is not dict or len(answer) != 1:
        return answer
    return answer if CONTROLS.isdisjoint(answer) else Map(answer)


def bypassed_bytes(order: dict[Any, Any]) -> bytes:
    """The bytes that a handler sends with {"bypass": ...}."""
    raw = order[BYPASS]
    return bytes(raw) if isinstance(raw, (bytes, bytearray)) else str(raw).encode()


def as_bypass(reply: RawReply) -> object:
    """A reply in RESP as `node.request` returns it. Our own callers decode theirs."""
    return reply if reply.is_for_python else {BYPASS: reply.data}


class Push(list[Any]):
    """An out-of-band message; an array in RESP2."""

    __slots__ = ()


class Verbatim(str):
    """Text to be shown as it is (`=txt:`); a bulk string in RESP2."""

    __slots__ = ()
    kind = b"txt"


class Formatted(Verbatim):
    """Verbatim text whose `kind` can be set to three other bytes, such as `mkd` for Markdown."""


class BigNumber(str):
    """The digits of an integer of any size: `(` in RESP3, a bulk string in RESP2."""

    __slots__ = ()


class Boolean(int):
    """`#t` or `#f` in RESP3, 1 or 0 in RESP2. In RESP2, a plain True is sent as `+OK`."""

    __slots__ = ()


def with_booleans(answer: Any) -> Any:
    """A copy of an answer in which True and False, at any depth, are sent as a `Boolean`."""
    if isinstance(answer, bool):
        return Boolean(answer)
    if isinstance(answer, dict):
        return Map((with_booleans(key), with_booleans(value)) for key, value in answer.items())
    if isinstance(answer, (list, tuple, deque)):
        return [with_booleans(item) for item in answer]
    return answer


class Digits(str):
    """A number with more digits than a float shows: `,` in RESP3, a bulk string in RESP2."""

    __slots__ = ()


class NilArray:
    """The type of `NIL_ARRAY`."""

    __slots__ = ()

    def __bool__(self) -> bool:
        return False

    def __repr__(self) -> str:
        return "NIL_ARRAY"


NIL_ARRAY: Final = NilArray()
"""A nil where an array was expected: `*-1` in RESP2, where None is `$-1`; both `_` in RESP3.

Commands called in-process give None.
"""
