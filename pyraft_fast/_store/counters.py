"""Moves the counters of the built-in machines forward, after a restore or a recovery.

Other systems remember lock tokens, configuration versions and job ids. If the backup has token 7
and the cluster went on to issue 9, a storage server would reject the restored cluster's token 8.
The backup cannot tell how far a counter got, so each one continues from the time of the restore in
microseconds. No counter advances faster than that clock, so this also works when the same backup
is restored twice. The numbers stay below 2**53 until the year 2255.

`restore` runs without the user's program, so we edit the items as `machines._state.tables` stores
them. `kinds` says which machines these are. `recover` has only a log, whose data are not known
before it is applied. So it appends the command RAISE, with which each node makes the same edits.

An item that is a record, such as a lock's holder, is a msgpack map of its fields. `floor` is the
number from which a counter is to continue.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.codes import PLAIN
from pyraft_fast._store.computed import Executor, outdate
from pyraft_fast._store.kinds import SPARE, read_kinds
from pyraft_fast._store.results import StoreChange, store_change
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Words

RAISE: Final = "raise counters"  # a system command, whose argument is the floor

Item = tuple[Any, int, Any, int | None]  # key, type code, value, deadline
State = defaultdict[str, dict[str, Item]]  # a machine's items by dict name; "" has the other fields


def floor_after(time_ms: int) -> int:
    """Return where counters continue, for data whose last entry has this time."""
    return max(time.time_ns() // 1000, time_ms * 1000)


def _set(items: dict[str, Item], key: object, value: object) -> None:
    items[str(key)] = (str(key), PLAIN, value, None)


def _get(state: State, field: str) -> Any:
    """The value of one of the machine's single fields, or 0 if it was never stored."""
    return state[""][field][2] if field in state[""] else 0


def _renumber(state: State, table: str, field: str, last: int) -> dict[int, str]:
    """Set `field` in the records of a table to `last + 1`, `last + 2` and so on.

    Returns the records' keys by their new numbers.
    """
    keys = dict(enumerate(state[table], last + 1))

    # During a migration, a second store has another version of each record, which must match.
    for items in (state[table], state[table + SPARE]):
        for number, key in keys.items():
            if key in items:
                _, code, stored, deadline = items[key]
                record = msgspec.msgpack.decode(stored, type=dict[str, msgspec.Raw])
                items[key] = (key, code, msgspec.msgpack.encode(record | {field: number}), deadline)
    return keys


def _advance_locks(state: State, floor: int) -> int:
    """Give the held locks tokens above `floor`, and return the highest.

    They need new ones because `Locks.take` returns a lock's token again to its holder.
    """
    return floor + len(_renumber(state, "holders", "token", floor))


def _advance_config(state: State, floor: int) -> int:
    """Give each value a version above `floor`, so that watchers receive it. Returns the highest."""
    names = _renumber(state, "entries", "version", floor)
    # `names` maps each value's latest version to its name, so it must follow the new numbers.
    state["names"].clear()
    for version, name in names.items():
        _set(state["names"], version, name)
    return floor + len(names)


def _advance_queue(state: State, floor: int) -> int:
    """Make new job ids start above `floor`, and return it. Waiting jobs keep their ids.

    A queue assumes that every id between its fields `begun` and `last` is a waiting job, or lies in
    a gap that it has recorded. So `begun` must jump along with `last`, and the jobs that it passes
    go into `again`, the table of waiting jobs with lower ids. The gaps are then behind it too.
    """
    for job in sorted(map(int, state["jobs"])):
        if job > _get(state, "begun"):
            _set(state["again"], job, True)
    _set(state[""], "begun", floor)
    if _get(state, "ids_in_gaps"):
        _set(state[""], "ids_in_gaps", 0)
        state["gap_ends"].clear()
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
    # Unlike `Locks.take`, its `claim` always issues a new token, so the held one can stay.
    "TaskLock": Counter("newest", "tokens", lambda state, floor: floor),
}


def advanced(state: State, counter: Counter, floor: int) -> State | None:
    """Return a copy of `state` with the counter at `floor` or above.

    Returns None if the items are not as we expect, because a subclass has changed their types.
    """
    changed: State = defaultdict(dict, {part: dict(items) for part, items in state.items()})
    try:
        value = counter.advance(changed, max(floor, _get(state, counter.field)))
    except msgspec.DecodeError, TypeError, ValueError:
        return None
    _set(changed[""], counter.field, value)
    return changed


class RaisingNode(Protocol):
    """A node that applies RAISE."""

    @property
    def store(self) -> Store: ...
    def log_warn(self, msg: str) -> None: ...


def do_raise(executor: Executor, node: RaisingNode, words: Words) -> None:
    """Apply `RAISE floor`. It goes by the catalog alone, since nodes may have other programs."""
    for machine, entry in sorted(node.store.databases.enter(MACHINES).data.pairs()):
        kinds = read_kinds(entry).kinds
        if kinds is not None and kinds.machine not in COUNTERS:
            continue
        before = _state_of(node.store, machine)
        after = None if kinds is None else advanced(before, COUNTERS[kinds.machine], words[1])
        if after is None:
            node.log_warn(
                f"the recovery could not raise the counters of {machine}; if it is a Locks, Queue "
                "or Config, it may issue numbers a second time"
            )
        else:
            executor.store([*_changes(machine, before, after)])
    outdate(node.store)


def _state_of(store: Store, machine: str) -> State:
    state: State = defaultdict(dict)
    for name in store.databases.store_names_of(machine):
        part = store.databases.enter(name)
        for key, stored in part.data.pairs():
            state[name.partition(".")[2]][key] = (key, PLAIN, stored, part.deadlines.get(key))
    return state


def _changes(machine: str, before: State, after: State) -> Iterator[StoreChange]:
    """Yield the differences as a write would log them."""
    for part, items in sorted(after.items()):
        old = before[part]
        changed = [item for key, item in items.items() if item != old.get(key)]
        values: dict[str, Any] = {key: None for key in old if key not in items}
        values |= {key: stored for key, _, stored, _ in changed}
        # A replaced item would lose its deadline, and its lock would be held for ever.
        deadlines = {key: deadline for key, _, _, deadline in changed if deadline is not None}
        if values:
            yield store_change(f"{machine}.{part}" if part else machine, values, deadlines, ())
