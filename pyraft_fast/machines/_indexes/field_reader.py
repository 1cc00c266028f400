"""Reads the indexed part of a table's values: the fields that any of its indexes uses.

Every node does this for each changed item that a `Cutter` cannot read, so we decode as little as we
can. A *projection*, a codec that skips the other fields, decodes just the indexed ones. A property
may use any field, so it needs the whole value.

Decoding runs the program's code while a log entry is applied, and must not fail that entry. So
`read` gives `...` for an unreadable part or field, since None is a valid value.
"""

from contextlib import suppress
from decimal import localcontext
from typing import Any

import msgspec

from pyraft_fast._native._msgpack import new_reader, pick
from pyraft_fast.machines._indexes.entries import Layout
from pyraft_fast.machines._indexes.projections import projection
from pyraft_fast.machines._indexes.properties import evaluated
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._values.codecs.base import Codec
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._values.data.plain import decode, encode


class FieldReader:
    """Reads the values of `table` for the indexes with these `layouts`."""

    def __init__(self, table: StoredDict, layouts: list[Layout]) -> None:
        self._table = table
        columns = [column for layout in layouts for column in layout.columns]
        self._paths = [column.path for column in columns]
        self.has_property = any(column.has_property for column in columns)
        # A simple value, such as an int, is stored as it is, so it has no fields to skip.
        self._prefers_whole = self.has_property or table.form.is_simple

        codec = table.form.codec
        projected = projection(codec, self._paths)
        self._projection: Codec = projected
        self._encoded_names: tuple[bytes, ...] | None = None  # of the indexed top-level fields
        self._field_projections: dict[str, Codec] = {}  # each reads just one of those
        # Only a record that is stored with its fields' names is projected into a dict.
        if type(projected) is RecordCodec and projected.cls is dict:
            self._encoded_names = tuple(
                [encode(field.stored_name) for field, _ in projected.fields]
            )
            for name, *_ in self._paths:
                paths = [path for path in self._paths if path[0] == name]
                self._field_projections[name] = projection(codec, paths)

        # These describe the last `read`.
        self.notes = noting()  # its `lacks_generated` is set if decoding has made up a default
        self.has_retried = False  # the preferred way of decoding has failed
        self.is_unreadable = False  # some indexed field or property may be missing
        self.property_errors: list[str] = []

    # Stored values

    def indexed_bytes(self, stored: Any) -> bytes | None:
        """Cut the indexed fields out of a stored record. Returns None if that cannot be done."""
        if self._encoded_names is None or type(stored) is not bytes:
            return None
        return pick(stored, self._encoded_names)

    def read(self, stored: Any) -> Any:
        """Return the indexed part of a stored value, as far as it can be read."""
        # Either way of decoding can fail where the other works. The projection fails if a default
        # needs a field that it skips, and the whole value fails if any field is unreadable.
        self.notes.lacks_generated = self.is_unreadable = self.has_retried = False
        try:
            return self._decode(stored, self._prefers_whole)
        except (Exception, SystemExit):  # fmt: skip
            self.has_retried = True
            self.is_unreadable = self.has_property  # the projection cannot evaluate properties
        try:
            return self._decode(stored, not self._prefers_whole)
        except (Exception, SystemExit):  # fmt: skip
            self.is_unreadable = True
        return self._decode_each_field(stored)

    def _decode(self, stored: Any, is_whole: bool) -> Any:
        if is_whole:
            return self.indexed_part(self._table.form.fetch(stored, self.notes))
        source = new_reader(self.indexed_bytes(stored) or stored, decode)
        return self._projection.read(source, self.notes)

    def _decode_each_field(self, stored: Any) -> Any:
        """Decode each indexed field by itself, with `...` for those that fail.

        A newer enum member in `state` must not hide the item from a unique index on `invoice`.
        """
        fields: dict[str, Any] = {}
        for name, codec in self._field_projections.items():
            try:
                fields |= codec.lift(decode(stored), self.notes)
            except (Exception, SystemExit):  # fmt: skip
                fields[name] = ...
        return fields or ...  # empty if the values are not records with stored field names

    def property_error(self, stored: Any) -> str:
        """Why an indexed property fails for a stored value, or "".

        A missing or unreadable value gives "", since no property can run on it.
        """
        self.property_errors.clear()
        with suppress(msgspec.ValidationError):
            self.indexed_part(None if stored is None else self._table.form.fetch(stored))
        return next(iter(self.property_errors), "")

    # Decoded values

    def indexed_part(self, value: Any) -> Any:
        """Return the indexed part of a decoded value. It fills `property_errors`."""
        self.property_errors.clear()
        if not self.has_property:
            return value
        # Use the commands' decimal context, since a handler may have changed that of the thread.
        with localcontext(self._table.transaction.decimals):
            return evaluated(value, self._paths, self.property_errors)

    def indexed_part_of_copy(self, value: Any) -> Any:
        """Like `indexed_part`, for an object that the running command holds.

        Properties get a copy. If one sorted a list in place, the write would store that change.
        """
        if self.has_property:
            with suppress(msgspec.ValidationError, TypeError, ValueError):  # it is not valid yet
                value = self._table.form.fetch(self._table.form.keep(value))
        return self.indexed_part(value)
