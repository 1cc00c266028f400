"""Moves the counters of the built-in machines forward when a backup is restored.

Other systems remember lock tokens, configuration versions and job ids. If the backup has token 7
and the cluster went on to issue 9, a storage server would reject the restored cluster's token 8.
The backup cannot tell how far a counter got, so each one continues from the time of the restore in
microseconds. No counter advances faster than that clock, so this also works when the same backup
is restored twice. The numbers stay below 2**53 until the year 2255.

`restore` runs without the user's program, so we edit the items as `machines._state.tables` stores
them. `kinds` says which machines these are.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import msgspec

from pyraft_fast._commands.state.codes import PLAIN
from pyraft_fast._commands.state.kinds import SPARE

Item = tuple[Any, int, Any, int | None]  # key, type code, value, deadline
State = defaultdict[str, dict[str, Item]]  # a machine's items by dict name; "" has the other fields


def _set(items: dict[str, Item], key: object, value: object) -> None:
    items[str(key)] = (str(key), PLAIN, value, None)


def _get(state: State, field: str) -> Any:
    return state[""][field][2] if field in state[""] else 0


def _renumber(state: State, table: str, field: str, last: int) -> dict[int, str]:
    """Number `field` of the stored dataclasses from `last + 1`; returns their keys by number."""
    keys = dict(enumerate(state[table], last + 1))
    for items in (state[table], state[table + SPARE]):  # a subclass may be in a migration
        for number, key in keys.items():
            if key in items:
                _, code, stored, deadline = items[key]
                record = msgspec.msgpack.decode(stored, type=dict[str, msgspec.Raw])
                items[key] = (key, code, msgspec.msgpack.encode(record | {field: number}), deadline)
    return keys


def _advance_locks(state: State, floor: int) -> int:
    """Held locks get new tokens too, because `take` returns the token again to its holder."""
    return floor + len(_renumber(state, "holders", "token", floor))


def _advance_config(state: State, floor: int) -> int:
    """Every value gets a new version, so that watchers receive the restored one."""
    names = _renumber(state, "entries", "version", floor)
    state["names"].clear()
    for version, name in names.items():
        _set(state["names"], version, name)
    return floor + len(names)


def _advance_queue(state: State, floor: int) -> int:
    """Waiting jobs keep their ids. They move to `again`, since ids above `begun` have no gaps."""
    for job in sorted(map(int, state["jobs"])):
        if job > _get(state, "begun"):
            _set(state["again"], job, True)
    _set(state[""], "begun", floor)
    return floor


class Counter(NamedTuple):
    """The counter of a built-in machine."""

    field: str
    numbers: str  # what it issues, for messages
    advance: Callable[[State, int], int]  # adjusts the state, and returns the new counter


COUNTERS: Final = {
    "Locks": Counter("last_token", "tokens", _advance_locks),
    "Config": Counter("version", "versions", _advance_config),
    "Queue": Counter("last", "job ids", _advance_queue),
    "TaskLock": Counter("newest", "tokens", lambda state, floor: floor),
}


def advanced(state: State, counter: Counter, floor: int) -> State | None:
    """A copy with the counter at `floor` or above, or None if a subclass has changed its types."""
    changed: State = defaultdict(dict, {part: dict(items) for part, items in state.items()})
    try:
        value = counter.advance(changed, max(floor, _get(state, counter.field)))
    except (msgspec.DecodeError, TypeError, ValueError):
        return None
    _set(changed[""], counter.field, value)
    return changed
