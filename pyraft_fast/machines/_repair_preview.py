"""Builds the reply to `RAFT.STATE machine field REPAIR plan`: the changes that a repair would make.

`pyraft-fast repair` has no classes, so the node reads the keys and values for it, and masks their
secrets. The plan is msgpack, and the reply is JSON.
"""

import json
import re
from base64 import b64encode
from itertools import islice
from typing import Any, Final

import msgspec

from pyraft_fast._store.words import raw, text
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.repairs import ITEMS_MAX, MISFITS, Action, RepairedField
from pyraft_fast.machines._classes.timer_table import TimerTable
from pyraft_fast.machines._repair_times import check_zones, times_in
from pyraft_fast.machines._state_report import masked_timer, shown_json
from pyraft_fast.machines._values.data.plain import as_output, encode, replace_scalars
from pyraft_fast.machines._values.purpose import INSPECT
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.comparing.compatibility import field_losses
from pyraft_fast.machines._versions.jobs.renewal import items_in
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.schema import TABLE, Type
from pyraft_fast.machines._versions.serving.lineage import Lineage

ITEMS_COMPARED: Final = 1000  # to learn which kind of times a dict holds
BINARY: Final = (bytes, bytearray, memoryview)
PLAIN_TEXT: Final = re.compile(rb"[ -\[\]-~]*")  # without backslashes, which look like escapes


class RepairPlan(msgspec.Struct):
    """A repair that has yet to be shown."""

    action: Action
    items: list[tuple[bytes, bytes]]  # each key, or for COPY its name, with its word for the write
    source: CatalogEntry | None = None  # for COPY: the types with which the backup has the field
    is_for_missing: bool = False  # leave out the items that exist, or have expired
    whole: bytes | None = None  # for COPY: a dict that the backup has as one value, to be split


def preview_repair(lineage: Lineage, attribute: str, word: str) -> str:
    """Return `{"stored_name", "is_dict", "items"}`. Call it in a read of the newest class.

    Each item has its position `at` in the plan, its `name`, and its `key` as it is shown. It has a
    `problem` if it would be refused. Otherwise it has its `stamp`, its value `before` and `after`
    unless it is absent then, and `is_same` if nothing would change.

    For a plan with `whole`, the reply also has `split`: its stored items by name, as msgpack.
    """
    try:
        plan = msgspec.msgpack.decode(raw(word), type=RepairPlan)
    except msgspec.DecodeError as error:
        raise CommandError(f"this is no plan of `pyraft-fast repair`: {error}") from None
    if len(plan.items) > ITEMS_MAX:
        raise CommandError(f"one repair can name at most {ITEMS_MAX} items")
    field = RepairedField(lineage.newest.machine, attribute)
    if plan.source is not None:
        _check_source(lineage, field, plan.source)

    items = []
    for at, (key, value) in enumerate(plan.items):
        name = field.name_of(text(key), is_name=plan.action is Action.COPY)
        if plan.is_for_missing and field.stored(name) is not None:
            continue
        try:
            change = _change(field, plan, name, value)
        except CommandError as error:
            change = {"problem": str(error)}
        if change:
            items.append({"at": at, "name": name, "key": _shown_key(field, name), **change})
    reply = {"stored_name": field.stored_name, "is_dict": field.table is not None, "items": items}
    if plan.whole is not None and field.table is not None:
        split = {name: stored for name, stored, _ in items_in(field.table, plan.whole)}
        reply["split"] = b64encode(encode(split)).decode()
    return json.dumps(reply)


def _check_source(lineage: Lineage, field: RepairedField, source: CatalogEntry) -> None:
    """Raise CommandError if the class would misread a backup's items, as euros for cents."""
    release = lineage.newest
    if source.version != release.version:
        raise CommandError(
            f"the source has version {source.version} of {lineage.name}, and the cluster has "
            f"{release.version}: migrate it with `pyraft-fast dev --backup`, and copy from a "
            "backup of that"
        )
    if field.stored_name not in source.schema:
        raise CommandError(f"the source has no field {field.title}")
    schema = {field.stored_name: _renewed_type(release, field, source)}
    stored = lineage.entry.but(schema=schema, labels=source.labels, texts=source.texts)
    if losses := field_losses(release, field.stored_name, stored):
        raise CommandError(f"the source's items do not fit {field.title}: {losses[0]}")


def _renewed_type(release: Release, field: RepairedField, source: CatalogEntry) -> Type:
    """The field's type in the source, as it would be after `renewal` if it is from release 0.11."""
    name = field.stored_name
    described = source.schema[name]
    if source.has_exact_types:
        return described
    if described == release.level11.schema.get(name):
        return release.declared.schema[name]
    is_whole = field.table is not None and described.keys() == {"dict"}
    return {TABLE: described["dict"]} if is_whole else described


def _shown_key(field: RepairedField, name: str) -> str:
    table = field.table
    if table is None:
        return ""
    return shown_json(table.key_form, table.key_of(name), _inspected).decode()


def _inspected(form: ValueType, value: Any) -> Any:
    """Like `form.inspected`, but without base64, in which three other bytes look like "test"."""
    data = form.root.lower(value, INSPECT)
    data = msgspec.to_builtins(data, builtin_types=BINARY, enc_hook=as_output)
    for cls in BINARY:
        data = replace_scalars(data, cls, _shown_bytes)
    return data


def _shown_bytes(data: bytes) -> str:
    count = f"{len(data)} byte{'s' * (len(data) != 1)}"
    if PLAIN_TEXT.fullmatch(data):
        return f"<{count}: {str(data, 'ascii')}>"
    return f"<{count} in hex: {data.hex()}>"


def _change(field: RepairedField, plan: RepairPlan, name: str, word: bytes) -> dict[str, Any]:
    """Describe the change to one item. It is empty for an item that the plan leaves out."""
    field.check(plan.action)
    form, before = field.form, field.stored(name)
    change: dict[str, Any] = {"stamp": field.stamp(name)}
    if before is not None:
        is_readable = form.can_fetch(before)
        change["before"] = _shown(field, form.fetch(before)) if is_readable else '"(unreadable)"'
    if plan.action is Action.DELETE:
        if before is None:
            raise CommandError("there is no such item")
        return change

    new = field.new_value(plan.action, name, word)
    if before is None and new.end_ms is not None and field.ms_until(new.end_ms) <= 0:
        if plan.is_for_missing:
            return {}
        raise CommandError("it has expired since")
    if plan.is_for_missing and isinstance(field.table, TimerTable):
        due = field.table.due_time(new.value)
        if field.ms_until(round(due.timestamp() * 1000)) <= 0:
            raise CommandError(
                f"it was due at {due.isoformat(timespec='seconds')}, and may have run; to run it "
                "now, name its key"
            )
    try:
        after = form.keep(new.value, None, True)
    except MISFITS as error:
        raise field.misfit(error) from None
    if plan.action is Action.SET:
        _check_times(field, name, before, after)
    return change | {"after": _shown(field, new.value), "is_same": after == before}


def _shown(field: RepairedField, value: Any) -> str:
    shown = shown_json(field.form, value, _inspected).decode()
    if isinstance(field.table, TimerTable) and value.command in field.table.secret_commands:
        return json.dumps(masked_timer(json.loads(shown)))
    return shown


def _check_times(field: RepairedField, name: str, before: Any, after: Any) -> None:
    """Refuse a time, in the value or as a new key, whose kind differs from the stored ones."""
    form, table = field.form, field.table
    first = () if table is None else islice(table.in_order(), ITEMS_COMPARED)
    names = [other for other in first if other != name]
    if new := times_in(form, [after]):
        check_zones(new, times_in(form, [before]), times_in(form, map(field.stored, names)))
    if table is not None and before is None:
        key_form = table.key_form
        keys = (key_form.keep(table.key_of(one)) for one in (name, *names))
        if new := times_in(key_form, [next(keys)]):
            check_zones(new, {}, times_in(key_form, keys))
