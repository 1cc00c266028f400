"""Copies arguments and results, so that callers never hold a reference to stored data.

A program calls its node within one process. If it got the stored list as a result and appended to
it, that node's data would change without a log entry.

Lists, dicts, sets and their subclasses are copied deeply. Strings and numbers are immutable and
need no copy. Instances of a program's own classes are left to the program.
"""

import copy
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._native import _keyspace
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet, Stream
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol._answers import PackedAnswer, RawReply
from pyraft_fast.protocol._plain import Encoded
from pyraft_fast.protocol.replies import NIL_ARRAY

# Values of these types need no copy. The last three wrap data that are already encoded.
FIXED: Final = frozenset(
    {type(None), bool, int, float, str, bytes, Encoded, PackedAnswer, RawReply}
)


class Unshared:
    """Wraps a result that is already its caller's own, so that it is not copied again."""

    __slots__ = ("value",)

    def __init__(self, value: object) -> None:
        self.value = value


def copied(value: object) -> Any:
    """A value that shares no container with this one."""
    return value if type(value) in FIXED else _keyspace.copied(value, copy_other)


def handed_out(value: object) -> object:
    """Copy a handler's result, or return an error if that fails.

    An `Unshared` result stays wrapped. The code that decodes a machine's answer unwraps it.
    """
    try:
        return value if type(value) is Unshared else copied(value)
    except Exception as error:  # raised by a program's class, or for a list that contains itself
        kind = type(value).__name__
        why = f"{type(error).__name__}: {error}"
        return CommandError(f"the command ran, but a {kind} cannot be handed out: {why}")


def copy_other(value: Any) -> Any:
    """Copy anything but a plain list, dict or tuple, on behalf of `copied`."""
    kind = type(value)
    if isinstance(value, dict):
        entries = copy.copy(value)
        for name, part in value.items():
            dict.__setitem__(entries, name, copied(part))
        return entries
    if isinstance(value, list):
        # Keep the subclass and any attributes, but avoid its constructor, whose parameters we do
        # not know.
        items = copy.copy(value) if hasattr(value, "__dict__") else list.__new__(kind)
        items[:] = _keyspace.copied(list(value), copy_other)
        return items
    if isinstance(value, tuple):
        return tuple.__new__(kind, map(copied, value))
    if isinstance(value, RedisList):
        return RedisList(map(copied, value))
    if isinstance(value, (RedisSet, SortedSet, Stream, set, bytearray)):
        return value.copy()
    return _VIEWS[kind](value) if kind in _VIEWS else value


def detach_other(value: Any) -> Any:
    """Like `copy_other`, for a read handler's answer, in which any object may hold stored data.

    An exception is not replaced, since it may be on its way up the stack.
    """
    if isinstance(value, BaseException):
        value.args = _keyspace.copied(value.args, detach_other)
        vars(value).update(_keyspace.copied(vars(value), detach_other))
        return value
    if type(value) in FIXED or value is NIL_ARRAY or isinstance(value, (str, bytes)):
        return value
    if type(value) in _VIEWS or isinstance(value, (RedisSet, SortedSet, Stream)):
        return copy_other(value)
    return copy.deepcopy(value)


# A view such as `d.keys()` would show later changes to its dict, so it becomes a view of a copy.
_VIEWS: Final[dict[type, Callable[[Any], Any]]] = {
    type({}.keys()): lambda names: dict.fromkeys(names).keys(),
    type({}.values()): lambda parts: dict(enumerate(map(copied, parts))).values(),
    type({}.items()): lambda items: {name: copied(part) for name, part in items}.items(),
    # These are the types of `node.data.keys()`, `values()` and `items()`.
    _keyspace.LiveKeys: lambda names: dict.fromkeys(names).keys(),
    _keyspace.LiveValues: lambda parts: dict(enumerate(map(copied, parts))).values(),
    _keyspace.LiveItems: lambda items: {name: copied(part) for name, part in items}.items(),
}

_keyspace.copy_with(copy_other)
