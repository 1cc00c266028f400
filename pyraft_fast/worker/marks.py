"""Properties of handlers, kept in a side table because compiled functions take no attributes.

Built-in commands declare them in their record (`records`). Programs use the decorators `idle`,
`may_wait` and `version`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple
from weakref import WeakKeyDictionary

from pyraft_fast.worker.words import Handler, Words

Weigher = Callable[[Any, Words], int]
GiveBack = Callable[[Any, Any], list[list[Any]]]


class Stated(NamedTuple):
    """The version of a handler, and the functions of earlier ones."""

    number: int
    earlier: Mapping[int, Callable[[Any, Any], Any]]


class Marks(NamedTuple):
    """The properties of one handler."""

    idle: Handler | None = None  # answers calls that change nothing; see `idle`
    idle_if: Callable[[Words], bool] | None = None  # which calls may be idle, if not all
    idle_least: int = 0  # calls with fewer words never are; cheaper to test than `idle_if`
    weigh: Weigher | None = None  # estimates the size of the reply; see `weights`
    weigh_least: int = 2  # commands with fewer words are not weighed
    may_wait: bool = False  # it may answer with `Wait`; see `waiting`
    waits_if: Callable[[Words], bool] | None = None  # tells whether a particular call may wait
    give_back: GiveBack | None = None  # undoes the command if its caller has disconnected
    stated: Stated | None = None  # its version; see `versions`
    codes: Callable[[], tuple[int, int]] | None = None  # in place of `fingerprint` and `reach_of`
    level: int = 1  # the agreement level that it needs
    machine: str = ""  # the typed machine that it belongs to
    is_internal: bool = False  # clients may not call it
    applied: Handler | None = None  # runs in its place in the log, and checks what it stores
    prepare: Callable[[list[Any]], None] | None = None  # see `gate.Signature`
    grows: bool | Handler = True  # whether it may need more memory; see `growth`


_NONE: Final = Marks()
_KNOWN: Final[WeakKeyDictionary[Callable[..., Any], Marks]] = WeakKeyDictionary()


def mark(function: Callable[..., Any], **said: Any) -> None:
    """Set properties for the lifetime of a function. Wrappers do not inherit them.

    Raises TypeError if it is unhashable or does not support weak references.
    """
    _KNOWN[function] = _KNOWN.get(function, _NONE)._replace(**said)


def marks_of(function: Callable[..., Any]) -> Marks:
    """Return the properties of a function or bound method."""
    try:
        return _KNOWN.get(getattr(function, "__func__", function), _NONE)
    except TypeError:  # it cannot have been marked
        return _NONE
