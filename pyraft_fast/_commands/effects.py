"""A write's effect on each of its keys, as a command that another group can repeat on that key."""

from collections.abc import Hashable, Sequence
from typing import Any, Final

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._store.words import Words, option
from pyraft_fast.protocol.replies import NIL_ARRAY

POPS: Final = {"LEFT": "lpop", "RIGHT": "rpop", "MIN": "zpopmin", "MAX": "zpopmax"}

Effects = list[tuple[Any, Words | None]]


def effects_of(spec: CommandSpec, words: Words, keys: list[Hashable], result: object) -> Effects:
    """Return pairs of a key and the command that repeats the write on it, in order.

    None stands for a change that needs a new copy of the key. Deadlines are left out. `result` is
    what the handler has returned or raised.
    """
    if spec.grouping.repeatable:
        return [(key, [spec.name, *words[1:]]) for key in keys]
    if spec.copies:  # its other keys are only read
        changed = {key for key, access in spec.keys_in(words) if access == "W"}
        return [(key, None) for key in dict.fromkeys(keys) if str(key) in changed]
    if spec.grouping.effects is None or isinstance(result, Exception):
        return [(key, None) for key in keys]
    is_empty = result is NIL_ARRAY or isinstance(result, Wait)
    return list(spec.grouping.effects(words, keys, None if is_empty else result))


def deadline_only(words: Words, keys: list[Hashable], result: object) -> Effects:
    """For EXPIRE and its relatives."""
    return []


def group_read(words: Words, keys: list[Hashable], result: object) -> Effects:
    """For XREADGROUP, which is repeated for each stream."""
    options, ids = words[: -2 * len(keys)], words[len(words) - len(keys) :]
    return [(key, ["xreadgroup", *options[1:], key, at]) for key, at in zip(keys, ids, strict=True)]


def popped_members(words: Words, keys: list[Hashable], result: Any) -> Effects:
    """For SPOP."""
    members = [] if result is None else list(result) if len(words) > 2 else [result]
    return [(words[1], ["srem", words[1], *members])] if members else []


def moved_member(words: Words, keys: list[Hashable], result: object) -> Effects:
    """For SMOVE."""
    _, source, target, member = words
    if not result or source == target:
        return []
    return [(source, ["srem", source, member]), (target, ["sadd", target, member])]


def moved_element(words: Words, keys: list[Hashable], element: object) -> Effects:
    """For LMOVE and its relatives."""
    if element is None:
        return []
    _, source, target, *rest = words
    ends = [option(word) for word in rest[:2]] if len(rest) > 1 else ["RIGHT", "LEFT"]
    pop, push = (end[0].lower() for end in ends)
    return [(source, [f"{pop}pop", source]), (target, [f"{push}push", target, element])]


def popped_first(words: Words, keys: list[Hashable], result: Sequence[Hashable] | None) -> Effects:
    """For BLPOP and its relatives, which are repeated without their B."""
    return [] if result is None else [(result[0], [words[0][1:].lower(), result[0]])]


def popped_several(words: Words, keys: list[Hashable], result: Any) -> Effects:
    """For LMPOP and its relatives."""
    if result is None:
        return []
    at = 2 if option(words[0]).startswith("B") else 1
    key, found = result
    return [(key, [POPS[option(words[at + 1 + len(keys)])], key, str(len(found))])]
