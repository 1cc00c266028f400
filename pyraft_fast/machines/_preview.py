"""A machine's state as the status page shows it: one page of one dict, as rows of texts.

Secrets are hidden before a value becomes text. Only the items that are shown are decoded.

A *section* is one of the machine's dicts, or all of its other fields together. The result of
`preview` looks like this:

    {"counts": {"orders": 25, "single values": 1}, "part": "orders", "from": 10, "step": 10,
     "type": "dict[str, Order]", "columns": ["key", "item"], "rows": [["a", "pen"], ...],
     "names": ["a", ...]}

Each row's item can be looked up by its entry in `names`, which is None if its key is secret.

Names that begin with "@" are our own bookkeeping, and are left out.
"""

import json
from contextlib import suppress
from itertools import islice
from typing import Any, Final

import msgspec

from pyraft_fast._native._elements import keys_at
from pyraft_fast._output.escapes import escaped, unescaped
from pyraft_fast._output.redaction import REDACTED, SECRET_NAME, without_secret_values
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._classes.timers import Timer
from pyraft_fast.machines._classes.typed_keys import typed_key
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._values.pydantic_classes.models import aliases_of
from pyraft_fast.machines._values.traits.contents import holds_secret
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.releases.release import Release

PAGE_ITEMS: Final = 10
CELL_LENGTH_MAX: Final = 200
ITEM_LENGTH_MAX: Final = 20_000  # of a key, and of each field of an item that was looked up
COLUMNS_MAX: Final = 200
SINGLE_VALUES: Final = "single values"  # the fields that are no dicts; no field can have this name


def preview(release: Release, section: str, offset: int, key: str | None) -> Any:
    """A section's page at `offset`, or its item `key`. Call it in a read. Raises CommandError.

    An unknown section gives the largest dict, and no error. A page that is still open in a browser
    may ask for a field that a new release has removed.
    """
    machine = release.machine
    shape = release.shape
    tables = {name: vars(machine)[name] for name in map(shape.attribute, shape.tables)}
    # Counts and positions include expired items that the log has not removed yet. `_items` skips
    # those, so a page may have fewer rows.
    counts = {name: len(table.data) for name, table in tables.items() if not name.startswith("@")}
    largest = max(counts, key=counts.__getitem__, default=SINGLE_VALUES)
    forms = _single_forms(machine, shape)
    if forms or not counts:
        counts[SINGLE_VALUES] = len(forms)
    if section not in counts:
        section = largest

    last_page = max(counts[section] - 1, 0) // PAGE_ITEMS
    start = min(max(offset, 0), last_page * PAGE_ITEMS)
    ranks = range(start, min(start + PAGE_ITEMS, counts[section]))

    if section == SINGLE_VALUES:
        page = _single_values(release, forms, ranks, key)
    else:
        page = _items(release, section, ranks, key)
    return {"counts": counts, "part": section, "from": start, "step": PAGE_ITEMS, **page}


def _single_forms(machine: Machine, shape: Shape) -> dict[str, ValueType]:
    """Return the types of the fields that are not dicts, by attribute.

    An *implicit* field, which has no annotation, is listed only once a write has assigned it.
    """
    assigned = {name: form for name, form in shape.implicit.items() if name in machine._fields.data}
    forms = shape.fields | assigned
    return {shape.attribute(name): forms[name] for name in forms if not name.startswith("@")}


def _single_values(
    release: Release, forms: dict[str, ValueType], ranks: range, wanted: str | None
) -> dict[str, Any]:
    """Build the page of the single values at the positions `ranks`, or of the one `wanted`."""
    names = [*forms][ranks.start : ranks.stop] if wanted is None else [*forms.keys() & {wanted}]
    length_max = CELL_LENGTH_MAX if wanted is None else ITEM_LENGTH_MAX
    rows = []
    for name in names:
        data = "(not set)"
        if hasattr(release.machine, name):
            data = Redactor(release, forms[name], name).shown(getattr(release.machine, name))
        rows.append([name, forms[name].title, _text(data, length_max)])
    return {"type": "", "columns": ["field", "type", "value"], "rows": rows, "names": names}


def _items(release: Release, name: str, ranks: range, wanted: str | None) -> dict[str, Any]:
    """Build the page of a dict's items at the positions `ranks`, or of the key `wanted`."""
    table = vars(release.machine)[name]
    if wanted is None:
        keys = [*map(table.key_of, keys_at(table.data, [*ranks]))]
    else:
        keys = _look_up(table, wanted)

    length_max = CELL_LENGTH_MAX if wanted is None else ITEM_LENGTH_MAX
    key_redactor = Redactor(release, table.key_form, name)
    redactor = Redactor(release, table.form, name)
    items, names = [], []
    for key in keys:
        if key in table:  # it may have expired
            shown = key_redactor.shown(key)
            key_text = _text(escaped(shown) if isinstance(shown, str) else shown, ITEM_LENGTH_MAX)
            names.append(None if REDACTED in key_text else escaped(table.find_name(key)))
            items.append((key_text, redactor.fields(key_text, table[key])))

    # Items may have different fields, as in a union. Each field of any item gets a column.
    all_columns = dict.fromkeys(column for _, fields in items for column in fields)
    columns = [*islice(all_columns, COLUMNS_MAX)]
    rows = [
        [key_text, *(_text(fields.get(column, ""), length_max) for column in columns)]
        for key_text, fields in items
    ]
    title = f"dict[{table.key_form.title}, {table.form.title}]"
    return {"type": title, "columns": ["key", *columns], "rows": rows, "names": names}


def _look_up(table: Any, text: str) -> list[Any]:
    """List the key that a text stands for: as it is stored, as it is shown, or without escapes."""
    if (name := unescaped(text)) in table.data:
        return [table.key_of(name)]
    keys = []
    for word in (name, text):
        with suppress(msgspec.DecodeError, ValueError):
            keys.append(typed_key(table.key_form, word))
    if not keys:
        raise CommandError(
            f"the keys of {table.store_name} are {table.key_form.title}; "
            "write one as the table shows it"
        )
    return [key for key in keys if key in table][:1]


class Redactor:
    """Turns the values in a machine's field `name` into plain data without secrets.

    A field is secret if its type says so, like `SecretStr`, or if its name does, like `password`.
    Plain data have no types, so we first collect all names under which a secret field may appear,
    and then hide the entries with those names at any depth.
    """

    def __init__(self, release: Release, form: ValueType, name: str) -> None:
        self._methods = release.shape.methods
        self._form = form
        # `holds_secret` does not look into records. It finds secrets that have no field name to
        # hide them by, as in `list[SecretStr]`, so the whole value must go.
        self._hides_all = holds_secret(form.codec) or bool(SECRET_NAME.search(name))

        # `release.secrets` names the secret parameters and fields of the whole machine.
        self._secret_names = set(release.secrets)
        for record in form.traits.records:
            aliases = aliases_of(record.cls)
            for field, codec in record.fields:
                names = {field.name, field.stored_name, field.own_name, aliases.get(field.name, "")}
                if holds_secret(codec) or any(map(SECRET_NAME.search, names)):
                    self._secret_names |= names - {""}
                    if record.is_array:  # its fields are shown without their names
                        self._hides_all = True

        # Only a union's codec has `members`. `bare` is a codec without its constraints.
        members = getattr(form.codec, "members", [form.codec])
        self._has_records = any(isinstance(member.bare, RecordCodec) for member in members)

    def shown(self, value: Any) -> Any:
        """Return a value as plain data, with its secrets hidden."""
        return REDACTED if self._hides_all else self._hidden(self._form.inspected(value))

    def fields(self, key: str, value: Any) -> dict[str, Any]:
        """Return an item's data by column: one for each field of a record, or else just "value"."""
        data = self.shown(value)

        # A timer's arguments have neither names nor types, so its command decides for all of them.
        if isinstance(value, Timer) and isinstance(data, dict):
            data["error"] = without_secret_values(value.error)
            if self._takes_secrets(value.command):
                data["arguments"] = REDACTED
                data["error"] = value.error and REDACTED  # it may quote them

        # A record's own fields say which of them are secret. Any other item has only its key as a
        # name, so `settings["password"]` is hidden by that.
        if self._has_records and isinstance(data, dict):
            return data
        if isinstance(data, list) and hasattr(value, "_fields"):  # a NamedTuple
            return dict(zip(value._fields, data, strict=False))
        return {"value": REDACTED if self._is_secret(key) else data}

    def _takes_secrets(self, command: str) -> bool:
        """Whether a command may have a secret argument. One that this release lacks may."""
        method = self._methods.get(command)
        if method is None or any(form.traits.has_secrets for form in method.forms):
            return True
        return any(map(SECRET_NAME.search, method.signature.parameters))

    def _is_secret(self, name: str) -> bool:
        return name in self._secret_names or bool(SECRET_NAME.search(name))

    def _hidden(self, data: Any) -> Any:
        """Copy plain data, with REDACTED for each entry that has a secret name."""
        # Each element takes at least one character, so no cell can show more than we copy.
        if isinstance(data, list | tuple | set | frozenset):
            return [*map(self._hidden, islice(data, ITEM_LENGTH_MAX))]
        if not isinstance(data, dict):
            return data
        shown = {}
        for key, value in islice(data.items(), ITEM_LENGTH_MAX):
            is_secret = value is not None and self._is_secret(str(key))
            shown[str(key)] = REDACTED if is_secret else self._hidden(value)
        return shown


def _text(data: Any, length_max: int) -> str:
    """Return the text of a cell, cut off after `length_max` characters."""
    if not isinstance(data, str | dict | list | int | float | None):
        data = _leaf_text(data)
    if not isinstance(data, str):
        data = json.dumps(data, ensure_ascii=False, default=_leaf_text)
    return str(data) if len(data) <= length_max else f"{data[:length_max]}…"


def _leaf_text(value: Any) -> str:
    """Return readable text for a value that JSON has no type for, such as bytes or a date."""
    if isinstance(value, bytes | bytearray):
        # A character has at most 4 bytes in UTF-8, so this is enough to fill the longest cell.
        return escaped(value[: 4 * ITEM_LENGTH_MAX].decode(errors="surrogateescape"))
    return str(msgspec.to_builtins(value, enc_hook=str))
