"""Keeps a new field's first default until the leader has stored it in all old items.

Release 2 adds `vat: int = 19`, and release 3 changes that to 7 while half of the invoices still
lack the field. They have read 19, and must go on doing so. So the catalog keeps the 19 until
`completion` has stored it in all invoices.

This covers only constants. If release 3 gives `vat` a generated default instead, it is refused
until all invoices have the 19.
"""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from msgspec import UNSET, ValidationError

from pyraft_fast.machines._values.class_changes.places import places_in
from pyraft_fast.machines._values.class_changes.walk import Record, records_in
from pyraft_fast.machines._values.codecs import Codec, RecordCodec
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.purpose import ENCODE, STORE
from pyraft_fast.machines._values.records.record_fields import RecordField
from pyraft_fast.machines._values.value_type import ValueType


def _fields(form: ValueType) -> Iterator[tuple[str, Codec, RecordField, Codec]]:
    """Yield the path, record, field and codec of each field with a constant default."""
    for path, record, is_outermost in places_in(form.codec):
        # A record is listed wherever it is used. We skip it inside itself, and in a very large type
        # everywhere but at its shortest path.
        if not (is_outermost and isinstance(record, RecordCodec)):
            continue
        for field, codec in record.fields:
            # A factory is the program's code, and must not run here, outside a write's time limit.
            if field.has_default and not field.is_generated:
                yield f"{path}.{field.stored_name}", record, field, codec


def constant_defaults(form: ValueType) -> dict[str, bytes]:
    """Return the constant defaults in a type, encoded, under paths such as ".vat"."""
    found = {}
    for path, _, field, codec in _fields(form):
        with suppress(ValidationError, TypeError, ValueError, OverflowError):  # as in `n: int = ""`
            # `missing` comes from `Stored(missing=...)`, which says what old items get, and so wins
            # over the default. `default` is a function of the preceding fields' values. A constant
            # needs none of them, so we pass an empty dict.
            value = field.default({}) if field.default and field.missing is UNSET else field.missing
            # STORE checks the type, so a default that does not fit its field is left out.
            found[path] = encode(codec.lower(value, STORE))
    return found


class FirstDefaults:
    """Adds first defaults to the values of one store as they are read."""

    def __init__(self) -> None:
        # The encoded defaults, by the record's codec and the field's stored name.
        self._first: dict[tuple[Codec, str], bytes] = {}

    def __eq__(self, other: object) -> bool:
        return isinstance(other, FirstDefaults) and self._first == other._first

    def add(self, form: ValueType, changed: dict[str, bytes]) -> None:
        """Add first defaults for one field of the machine, whose type is `form`.

        `changed` has those that differ from the class's present defaults, encoded and by path.
        """
        for path, record, field, _ in _fields(form):
            if path in changed:
                self._first[record, field.stored_name] = changed[path]

    def completed(self, form: ValueType, stored: Any) -> Any:
        """Return a stored value in which missing fields have the defaults given to `add`."""
        # Only records have defaults. `form.classes` lists the record classes in the type, and a
        # value that contains a record is stored as msgpack bytes.
        if not form.classes or type(stored) is not bytes:
            return stored
        data, is_changed = decode(stored), False
        # An unreadable value stays as it is. A command that fetches it will report the error.
        with suppress(ValidationError):
            # Each `record.data` is a part of `data`, which `_complete` changes in place.
            # `record.value` is the decoded object, which has the class's present defaults.
            for record in [*records_in(form.codec, data, form.fetch(stored))]:
                is_changed |= self._complete(record)
        return encode(data) if is_changed else stored

    def _complete(self, record: Record) -> bool:
        """Add the first defaults to one record's plain data, and return whether it has grown.

        A record that is stored as an array, like a NamedTuple, can have no holes. So there we
        append the class's own defaults too, up to the first generated one.
        """
        codec, data, size = record.codec, record.data, len(record.data)
        # `lacking` has the declared fields that the data lack, in the order of the class.
        for field, inner in record.lacking:
            first = self._first.get((codec, field.stored_name))
            if not codec.is_array:
                if first is not None:
                    data[field.stored_name] = decode(first)
            elif field.is_generated:
                # Appending it would make a value that was just made up look like a stored one.
                break
            else:
                # Unlike STORE, ENCODE is lenient about a default that does not fit its type.
                own = inner.lower(getattr(record.value, field.name), ENCODE)
                data.append(own if first is None else decode(first))
        return len(data) > size
