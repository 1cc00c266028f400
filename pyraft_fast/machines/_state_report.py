"""Builds the reply to RAFT.STATE: the state of a machine as JSON, for people to look at.

`RAFT.STATE machine [field [FROM offset | ITEM key]]` shows all fields, one field, a later page of a
dict, or one item. Fields whose names begin with "@" are our own bookkeeping, and are left out.

`form.inspected` turns a value into plain data, and masks secrets such as a `SecretStr`. A timer's
arguments have no types, so we mask them all if its write takes a secret.

The command is declared in `_commands.admin.raft_control`, because ACL rules may name it even on a
node that has no machines.
"""

import json
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Any, Final

import msgspec

from pyraft_fast._base.limits import KIB
from pyraft_fast._native._elements import keys_at
from pyraft_fast._output.redaction import MASK
from pyraft_fast._store.words import Words, option, positive, syntax_error
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.timer_table import TimerTable
from pyraft_fast.machines._classes.typed_keys import typed_key
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.jobs.recording import is_recorded
from pyraft_fast.machines._versions.serving.lineage import Lineage

OVERVIEW_ITEMS: Final = 10  # of each dict, when all fields are shown
PAGE_ITEMS: Final = 100
PAGE_BYTES: Final = 256 * KIB  # a page ends early after this much
VALUE_BYTES_MAX: Final = 64 * KIB  # longer values are cut

# `Machines.reading`, which wraps a function so that it runs like one of a machine's reads.
type Reading = Callable[[type[Machine], Callable[[Machine], Any]], Callable[[], Any]]


def report_state(lineage: Lineage, reading: Reading, words: Words) -> str:
    """Return `{"machine", "version", "fields"}`. Each field has its `type`, and its `value` if set.

    A dict has `count`, `items` as pairs of key and value, and `next`, the offset of its next page
    or 0. Each page is a separate read, so items that are removed between two pages shift the rest.
    The first page of several may have `stored`; see `_backup_hint`.
    """
    name, shape = lineage.name, lineage.newest.shape
    stored = lineage.newest.machine._fields.data
    # An implicit field has no annotation, and is shown only once a write has assigned it.
    assigned = {field: form for field, form in shape.implicit.items() if field in stored}
    forms = {shape.attribute(name): form for name, form in (shape.fields | assigned).items()}
    tables = [*map(shape.attribute, shape.tables)]
    fields = [field for field in (*forms, *tables) if not field.startswith("@")]

    offset, item, count_max = 0, None, OVERVIEW_ITEMS
    if len(words) > 2:
        if words[2] not in fields:
            known = ", ".join(fields) or "none"
            raise CommandError(f"{name} has no field {words[2]!r:.100}; it has {known}")
        fields, count_max = [str(words[2])], PAGE_ITEMS
    if len(words) > 3:
        offset, item = _parse_selection(words, tables)

    def state(machine: Machine) -> dict[str, Any]:
        return {
            field: _table(vars(machine)[field], offset, count_max, item)
            if field in tables
            else _field(machine, field, forms[field])
            for field in fields
        }

    # During a rollout, this raises TryAgain until the state fits the newest class.
    shown = reading(shape.kind, state)()
    # This is the first page of one dict, and more pages follow.
    if len(words) == 3 and shown[fields[0]].get("next"):
        shown[fields[0]] |= _backup_hint(lineage, fields[0])
    return json.dumps({"machine": name, "version": shape.version, "fields": shown})


def _parse_selection(words: Words, tables: list[str]) -> tuple[int, Any]:
    """Parse `FROM offset` or `ITEM key`. Returns the offset or 0, and the key or None."""
    if len(words) != 5 or option(words[3]) not in ("FROM", "ITEM"):
        raise syntax_error()
    _, machine, field, keyword, argument = words
    if field not in tables:
        raise CommandError(f"{machine}.{field} is not a dict")
    return (positive(argument), None) if option(keyword) == "FROM" else (0, argument)


def _backup_hint(lineage: Lineage, attribute: str) -> dict[str, Any]:
    """Tell the command-line tool how to read a whole dict from a backup, without paging.

    The tool lacks the program's classes. So the result is empty unless the stored data look just as
    we would show them. `title` is the store's name. `serial` counts the changes of the catalog
    entry, and lets the tool notice that the types have changed before the backup was taken. With
    `is_raw`, values are stored as they are, and not as msgpack.

    `entry.complete` lists the fields whose items have all their defaults stored. `entry.removed`
    lists the fields that the class no longer declares, but whose data are still there.
    """
    entry = lineage.entry
    table: StoredDict = vars(lineage.newest.machine)[attribute]
    field, traits = table.store_name.partition(".")[2], table.form.traits

    # The stored items must have all their defaults, and no data left over from removed fields. The
    # catalog can vouch for that only if it describes this very class.
    is_complete = field in entry.complete or not traits.has_defaults
    is_known = is_recorded(lineage, lineage.newest) and not entry.removed and is_complete
    if not (is_known and traits.is_shown_as_stored and table.key_form.kind in (str, int)):
        return {}
    if _secret_commands(table):  # the backup has the arguments that `_table` would mask
        return {}
    is_raw = table.form.is_simple
    return {"stored": {"title": table.store_name, "serial": entry.serial, "is_raw": is_raw}}


def _field(machine: Machine, name: str, form: ValueType) -> dict[str, Any]:
    try:
        value = getattr(machine, name)
    except AttributeError:  # it was never set, and has no default
        return {"type": form.title}
    return {"type": form.title, "value": json.loads(shown_json(form, value))}


def _table(table: StoredDict, offset: int, count_max: int, item: Any) -> dict[str, Any]:
    """Return up to `count_max` items from `offset` on, or only the one whose key is `item`."""
    count = len(table)
    keys: Iterable[Any]
    if item is None:
        keys = map(table.key_of, _names(table, min(offset, count), min(offset + count_max, count)))
    else:
        try:
            key = typed_key(table.key_form, item)
        except msgspec.DecodeError, ValueError:
            raise CommandError(
                f"the keys of {table.store_name} are {table.key_form.title}"
            ) from None
        keys = [key] if key in table else []

    pairs, values, size_bytes = [], [], 0
    for key in islice(keys, count_max):
        values.append(table[key])
        shown_key, shown_value = shown_json(table.key_form, key), shown_json(table.form, values[-1])
        pairs.append(b"[%b,%b]" % (shown_key, shown_value))
        size_bytes += len(shown_key) + len(shown_value)
        if size_bytes > PAGE_BYTES:
            break

    items = json.loads(b"[%b]" % b",".join(pairs))
    if secret_commands := _secret_commands(table):
        for pair, timer in zip(items, values, strict=True):
            if timer.command in secret_commands:
                pair[1] = masked_timer(pair[1])

    end = offset + len(items)
    return {
        "type": f"dict[{table.key_form.title}, {table.form.title}]",
        "count": count,
        "items": items,
        "next": end if item is None and end < count else 0,
    }


def _secret_commands(table: StoredDict) -> set[str]:
    """For a table of timers, the writes that take a secret. Other tables have none."""
    return table.secret_commands if isinstance(table, TimerTable) else set()


def masked_timer(timer: dict[str, Any] | str) -> dict[str, Any] | str:
    """A timer as it is shown, without the arguments of its write, which takes a secret."""
    if isinstance(timer, str):  # `shown_json` has cut it to a text, which may show the arguments
        return MASK
    masked = {**timer, "arguments": MASK}
    if masked.get("error"):  # it may quote the arguments
        masked["error"] = MASK
    return masked


def _names(table: StoredDict, start: int, stop: int) -> Iterable[str]:
    """Return the names of the items at the positions from `start` up to `stop`."""
    # `keys_at` jumps to a position, whereas skipping to each page makes a whole listing quadratic.
    # But it sees only the store. So it is wrong if the command has pending `changes`, or decoded
    # items that it may have changed (`held`), or if the store still has expired items (`has_due`).
    if table.changes or table.held or table.store.has_due:
        return islice(table.in_order(), start, stop)
    return keys_at(table.data, [*range(start, stop)])


def shown_json(
    form: ValueType, value: Any, inspect: Callable[[ValueType, Any], Any] = ValueType.inspected
) -> bytes:
    """Return a value as JSON, or its `repr` if JSON cannot hold it, as with tuples for keys."""
    if isinstance(value, str | bytes) and len(value) > VALUE_BYTES_MAX:
        return _cut(repr(value[:VALUE_BYTES_MAX]))
    try:
        data = msgspec.json.encode(inspect(form, value))
    except TypeError, ValueError, OverflowError:
        data = json.dumps(repr(value)).encode()
    return data if len(data) <= VALUE_BYTES_MAX else _cut(data.decode())


def _cut(text: str) -> bytes:
    return json.dumps(f"{text[:VALUE_BYTES_MAX]} ... (cut)").encode()
