"""RESP types that Python has no equivalent for, such as simple strings and pushes.

A handler returns one to choose how a value is sent. The content is unaffected: the log and
snapshots store the plain base type. See
https://redis.io/docs/latest/develop/reference/protocol-spec/
"""

from __future__ import annotations

from typing import Any, Final

NO_REPLY: Final = {"bypass": b""}  # sends nothing; any reply is delivered some other way
CONTROLS: Final = frozenset({"bypass", "quit", "quit_after_send"})
# Starts the names of RAFT.ONCE sessions whose first answer is not turned into RESP. It comes in a
# dict with this one key.
IN_PROCESS: Final = "\x01"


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
    is_control = IN_PROCESS in answer or not CONTROLS.isdisjoint(answer)
    return Map(answer) if is_control else answer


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
    """`#t` or `#f` in RESP3, 1 or 0 in RESP2. A plain True is sent as `+OK`."""

    __slots__ = ()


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
