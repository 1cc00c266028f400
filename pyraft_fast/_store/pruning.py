"""Two ways to get rid of the parts of a value that cannot be stored.

If a handler has left a Python set in `{"id": 7, "tags": {"a"}}`, every snapshot fails.
`prune_value` leaves `{"id": 7}`, and `with_texts` gives `{"id": 7, "tags": "['a']"}`.

Pruning loses data, so an operator must ask for it with RAFT.REPAIR PRUNE. Only older levels do it
automatically.

A repair cannot wait for an operator, since the nodes that differ take no commands until they have
its snapshot. So it uses `with_texts`, which keeps what a person needs to restore the values.
"""

from typing import Any

from pyraft_fast._native._keyspace import storable_with_enums
from pyraft_fast._store.types import ExpiringHash, RedisList, RedisSet, SortedSet
from pyraft_fast._store.types.sets import in_order
from pyraft_fast._store.unstorable import NESTED_MAX, PRUNABLE, StorableTest, parts


def prune_value(
    value: object, is_storable: StorableTest, depth: int, outer: tuple[int, ...] | None
) -> bool:
    """Remove a container's unstorable parts in place, and return whether the rest is storable.

    `outer` has the ids of the containers around it, so that one that contains itself is removed.
    Start with `()`. Levels below `rules.CUT_CYCLES` pass None, which does not look for cycles.
    The caller supplies `is_storable` because a log entry must prune by the rules of its level.
    """
    if outer and id(value) in outer:
        return False
    if depth >= NESTED_MAX:
        return False
    if is_storable(value):
        return True

    outer = None if outer is None else (*outer, id(value))
    if isinstance(value, dict):
        for name in list(value):
            if not (
                # Keys have stricter rules than values, so we test the name as a dict's key.
                is_storable({name: None})
                and prune_value(value[name], is_storable, depth + 1, outer)
            ):
                del value[name]
    elif isinstance(value, (list, RedisList)):
        # Unlike a plain deque, a RedisList allows assignment to a slice.
        value[:] = [part for part in value if prune_value(part, is_storable, depth + 1, outer)]
    elif isinstance(value, tuple):
        # A tuple cannot lose an element, but the lists and dicts inside it can.
        for part in value:
            prune_value(part, is_storable, depth + 1, outer)
    elif isinstance(value, (RedisSet, SortedSet)):
        for member, part in list(parts(value)):
            if not (is_storable({member: None}) and is_storable(part)):
                value.discard(member)
    return is_storable(value)


def with_texts(value: object, outer: tuple[int, ...] = ()) -> object:
    """Return the value with each unstorable part replaced by its text.

    `value` is not changed. Anything that is storable already is shared with the result, not copied.
    `outer` has the ids of the containers around it, so that a cycle ends.
    """
    if storable_with_enums(value):
        return value
    if id(value) in outer:
        return "..."
    # Anything but a known container becomes text as a whole. So does a container whose parts, one
    # level further down, would reach the limit on nesting.
    if type(value) not in PRUNABLE or len(outer) + 1 >= NESTED_MAX:
        return _text_of(value)

    outer = (*outer, id(value))
    if isinstance(value, ExpiringHash):
        # The flat form includes the fields' deadlines, which `items` would lose.
        return ExpiringHash.of_flat([with_texts(part, outer) for part in value.flat()])
    container: Any = value
    if isinstance(value, dict):
        entries = container.items()
        return type(value)((with_texts(name), with_texts(part, outer)) for name, part in entries)
    return type(container)(with_texts(part, outer) for part in container)


def _text_of(value: object) -> str:
    try:
        return ascii(in_order(value) if isinstance(value, (set, frozenset)) else value)
    except Exception:  # raised by a program's own `__repr__`
        return type(value).__name__
