"""Moves the counters of the built-in machines forward when a backup is restored.

Other systems remember lock tokens, configuration versions and job ids. If the backup has token 7
and the cluster went on to issue 9, a storage server would reject the restored cluster's token 8.
The backup cannot tell how far a counter got, so each one continues from the time of the restore in
microseconds. No counter advances faster than that clock, so this also works when the same backup
is restored twice. The numbers stay below 2**53 until the year 2255.

`restore` runs without the user's program. It recognises the machines, under any name, by the
fields in the catalog, or below level 5 by the commands in the backup's agreement. It edits their
items as `machines._state.tables` stores them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

import msgspec

from pyraft_fast._commands.state.agreement import LEVEL_MIN, MACHINES, Agreement, Meaning
from pyraft_fast._commands.state.codes import DATABASE, PLAIN

Item = tuple[Any, int, Any, int | None]  # key, type code, value, deadline
State = defaultdict[str, dict[str, Item]]  # a machine's items by dict name; "" has the other fields


def _set(items: dict[str, Item], key: object, value: object) -> None:
    items[str(key)] = (str(key), PLAIN, value, None)


def _get(state: State, field: str) -> Any:
    return state[""][field][2] if field in state[""] else 0


def _renumber(items: dict[str, Item], field: str, last: int) -> dict[int, str]:
    """Number `field` of the stored dataclasses from `last + 1`; returns their keys by number."""
    keys: dict[int, str] = {}
    for key, code, stored, deadline in list(items.values()):
        record = msgspec.msgpack.decode(stored)
        record[field] = last + len(keys) + 1
        keys[record[field]] = key
        items[key] = (key, code, msgspec.msgpack.encode(record), deadline)
    return keys


def _advance_locks(state: State, floor: int) -> int:
    """Held locks get new tokens too, because `take` returns the token again to its holder."""
    return floor + len(_renumber(state["holders"], "token", floor))


def _advance_config(state: State, floor: int) -> int:
    """Every value gets a new version, so that watchers receive the restored one."""
    names = _renumber(state["entries"], "version", floor)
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


class CounterKind(NamedTuple):
    """A built-in machine with a counter."""

    writes: tuple[str, ...]
    fingerprint: int  # of the first write
    counter: str
    fields: tuple[str, ...]  # others in its schema; those of a dataclass begin with a dot
    advance: Callable[[State, int], int]  # adjusts the state, and returns the new counter
    evidence: tuple[str, ...] = ()  # dicts that are never empty once the counter was used


KINDS: Final = (
    CounterKind(
        ("take", "renew", "release"),
        1064022975,
        "last_token",
        ("holders", ".owner", ".token"),
        _advance_locks,
    ),
    CounterKind(
        ("set", "remove"),
        3890009236,
        "version",
        ("entries", "names", ".value", ".version"),
        _advance_config,
        ("entries", "names"),
    ),
    CounterKind(
        ("put", "take", "done", "give_back", "retry"),
        2031506490,
        "last",
        ("jobs", "begun", "again", "taken"),
        _advance_queue,
    ),
    CounterKind(  # of tasks
        ("claim", "renew", "give_back"),
        -1,
        "newest",
        ("held", ".owner", ".token"),
        lambda state, floor: floor,
    ),
)


def advance_counters(items: Iterable[Item], agreement: Agreement, floor: int) -> Iterator[Item]:
    """Yield a snapshot's items with the built-in machines' counters at `floor` or above."""
    commands, by_catalog = agreement.commands, agreement.level >= LEVEL_MIN
    kinds = {
        machine: kind
        for machine in sorted({command.partition(".")[0] for command in commands})
        for kind in KINDS
        if all(f"{machine}.{write}" in commands for write in kind.writes)
    }
    states: defaultdict[str, State] = defaultdict(lambda: defaultdict(dict))
    held: dict[str, Item] | None = None
    title: Any = 0
    for item in items:
        if item[1] == DATABASE:
            title = item[0]
            machine, _, part = str(title).partition(".")
            held = states[machine][part] if machine in kinds else None
        elif held is not None:
            held[item[0]] = item
        elif title == MACHINES and by_catalog:  # it sorts before the stores of all machines
            kinds.update((item[0], kind) for kind in KINDS if _has_fields(item[2], kind))
        if held is None:
            yield item
    for machine, kind in kinds.items():
        state = states[machine]
        if by_catalog or _is_of_kind(state, kind, commands[f"{machine}.{kind.writes[0]}"]):
            state = _advanced(state, kind, floor)
        for part, stored in state.items():
            if stored:
                yield f"{machine}.{part}" if part else machine, DATABASE, None, None
                yield from stored.values()


def _has_fields(entry: bytes, kind: CounterKind) -> bool:
    """Whether a machine's entry in the catalog has the fields of this kind."""
    schema = msgspec.json.decode(entry).get("schema", {})
    text = repr(schema)
    return kind.counter in schema and all(f"{field!r}:" in text for field in kind.fields)


def _is_of_kind(state: State, kind: CounterKind, meaning: object) -> bool:
    """Whether a machine has the original's code, or else its state (as extended subclasses do)."""
    if isinstance(meaning, Meaning) and meaning.code == kind.fingerprint and not meaning.stated:
        return True
    return kind.counter in state[""] and all(state[part] for part in kind.evidence)


def _advanced(state: State, kind: CounterKind, floor: int) -> State:
    changed: State = defaultdict(dict, {part: dict(items) for part, items in state.items()})
    try:
        counter = kind.advance(changed, max(floor, _get(state, kind.counter)))
    except (msgspec.DecodeError, TypeError, ValueError):
        return state  # the user's own machine, with the same names but other types
    _set(changed[""], kind.counter, counter)
    return changed
