"""What a program's handlers may not leave in the data, and how to say and mend it.

A value that no snapshot could bring back is refused where a handler sets it. What a handler put
into a list or dict that was stored before shows when it is done: then that list or dict is as it
was before the command, as far as that is known, and free of such values in any case. And it has one
place: what has another one, too, such as a default argument, is copied.

`_digest.Writing` finds out whether there is anything to do; what follows is here.
"""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from pyraft_fast import _digest
from pyraft_fast._digest import Stored, storable, storable_key
from pyraft_fast.worker.data.copies import copied, copy_other
from pyraft_fast.worker.types import RedisList, RedisSet, SortedSet, TreeNode
from pyraft_fast.worker.words import raw, text

STORABLE: Final = "None, bool, int of 64 bits, float, str, bytes, and lists and dicts of these"
NESTED_MAX: Final = 100  # containers, as `_digest` and `codes` have it
SHOWN_MAX: Final = 128  # characters of a key or a place
SEQUENCES: Final = (list, tuple, RedisList)
CONTAINERS: Final = frozenset({*SEQUENCES, dict, TreeNode})


def writing(function: Callable[..., Any], store: Any) -> Callable[..., Any]:
    """What stands in for a handler of a program that writes.

    That is the handler itself where a cluster may have nodes of release 02851c3, as there.
    """
    return function if store.level < 2 else _digest.Writing(function, store, KEEPER).call


class Keeper:
    """What `_digest.Writing` asks when a container is large, or something is out of order."""

    copy = staticmethod(copy_other)

    def settle(self, key: Any, value: Any) -> Any:
        """What to store under `key` in place of `value`; raises TypeError where there is nothing.

        Texts that are put together of pieces may have a character in two: it becomes one.
        """
        if not storable_key(key, False):
            raise TypeError(f"{kind_of_key(key)} cannot be a key of the data; use a str")
        if type(value) is str:
            try:
                return text(raw(value))
            except UnicodeEncodeError:
                pass
        raise TypeError(fault_of(key, value))

    def mend(
        self, data: dict[Any, Any], keys: Iterable[Any], before: dict[Any, Any], stored: Stored
    ) -> None:
        """Free the containers under `keys` of what cannot be stored, and raise TypeError for it.

        What older nodes let in stays: then the command is not to blame.
        """
        reason = ""
        for key in keys:
            held = before.get(key)
            if held is None or all(map(storable, held if isinstance(held, tuple) else [held])):
                reason = reason or fault_of(key, data[key])
                put_back(data[key], held, stored)
                strip(data[key])
        if reason:
            raise TypeError(reason)

    def separate(
        self, data: dict[Any, Any], keys: Iterable[Any], placed: dict[Any, bool], stored: Stored,
        result: int, error: BaseException | None,
    ) -> None:  # fmt: skip
        """Copy what lies under `keys` and in another place, too; those `placed` are new there.

        The words hold theirs for a moment, as does who takes the result, whose id is given. An
        error holds the variables of the handler, which are let go.
        """
        while error is not None:
            traceback.clear_frames(error.__traceback__)
            error = error.__context__
        known = [result, *map(id, stored.words)]
        for key in keys:
            if isinstance(data[key], tuple) or (key in placed and has_others(data, key, known)):
                data[key] = copied(data[key])
            else:
                separate(data[key], places if placed.get(key) else stored.chosen, known)


KEEPER: Final = Keeper()


def put_back(value: Any, held: Any, stored: Stored) -> None:
    """Let a container hold what it held before, as far as that was kept.

    A tuple has some of what a large dict held, with all that the words named.
    """
    if isinstance(value, dict) and isinstance(held, tuple):
        for name in stored.named(value):
            if name not in held[0]:
                del value[name]
        value.update(held[0])
    elif isinstance(value, dict) and isinstance(held, dict):
        value.clear()
        value.update(held)
    elif isinstance(value, (list, RedisList)) and held is not None:
        value[:] = held
    elif isinstance(value, tuple) and held is not None:
        for part, old in zip(value, held, strict=True):
            put_back(part, old, stored)


# One place for each container


def holders(container: Any, place: Any) -> int:
    """How many hold what lies there, as Python counts while it is asked."""
    return sys.getrefcount(container[place])


ALONE: Final = holders([[]], 0)


def has_others(container: Any, place: Any, known: Sequence[int]) -> bool:
    """Whether what lies there has another place, too; `known` are ids, one for each holder."""
    return holders(container, place) - known.count(id(container[place])) > ALONE


def separate(value: Any, chosen: Callable[[Any], Iterable[Any]], known: Sequence[int]) -> None:
    """Give a container copies of those in it that have another place, as far as one looks."""
    if not isinstance(value, (dict, list, RedisList)):
        return
    for place in chosen(value):
        if isinstance(value[place], tuple) or has_others(value, place, known):
            value[place] = copied(value[place])
        else:
            separate(value[place], chosen, known)


def places(value: Any) -> Iterable[Any]:
    """The names or numbers of all that a dict or list holds."""
    return list(value) if isinstance(value, dict) else range(len(value))


# What is wrong


def kind_of(value: Any) -> str:
    """A value that cannot be stored, as an error says it."""
    kind = type(value)
    if kind is int:
        return "an int of more than 64 bits"
    if kind is str:
        return "a str with a lone surrogate"
    if kind in CONTAINERS:
        return f"a {kind.__name__} that holds itself, or more than {NESTED_MAX} inside each other,"
    return f"a value of type {kind.__name__}"


def kind_of_key(key: Any) -> str:
    """The same of a key."""
    if type(key) is float:
        return "a float that is not a number"
    return kind_of(key) if type(key) in (int, str) else f"a {type(key).__name__}"


def parts(value: Any) -> Iterable[tuple[Any, Any]]:
    """The places in a container and what lies there; members of a set are places."""
    if isinstance(value, dict):
        return value.items()
    if isinstance(value, SortedSet):
        return value.scores.items()
    if isinstance(value, RedisSet):
        return dict.fromkeys(value.items).items()
    return enumerate(value) if isinstance(value, SEQUENCES) else ()


def fault_in(value: Any, place: str = "", depth: int = 0) -> str:
    """What of a value cannot be stored, and where in it that lies."""
    what = kind_of(value)
    for slot, part in parts(value) if depth < NESTED_MAX else ():
        if not (isinstance(value, SEQUENCES) or storable_key(slot)):
            what = f"{kind_of_key(slot)} as a key"
            break
        if not storable(part):
            return fault_in(part, f"{place}[{slot!r}]", depth + 1)
    return f"{what} cannot be stored" + (f", at {place:.{SHOWN_MAX}}" if place else "")


def fault_of(key: Any, value: Any) -> str:
    """The text of an error for what a handler tried to store."""
    return f"key {key!r:.{SHOWN_MAX}}: {fault_in(value)}; store {STORABLE}"


def strip(value: Any, depth: int = 0) -> bool:
    """Take out of a container what cannot be stored; whether it can be stored then."""
    if storable(value) or depth == NESTED_MAX:
        return depth < NESTED_MAX
    if isinstance(value, dict):
        for name in list(value):
            if not (storable_key(name) and strip(value[name], depth + 1)):
                del value[name]
    elif isinstance(value, (list, RedisList)):
        value[:] = [part for part in value if strip(part, depth + 1)]
    elif isinstance(value, tuple):
        for part in value:
            strip(part, depth + 1)
    elif isinstance(value, (RedisSet, SortedSet)):
        for member, part in list(parts(value)):
            if not (storable_key(member) and storable(part)):
                value.discard(member)
    return storable(value)
