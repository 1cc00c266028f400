"""The entries of one index, and the `Layout` by which they are made from a value.

A layout has a `Column` for each indexed field, and turns those into the arguments for the functions
of `_native._index`.

A page's *cursor* names an entry by its fields' values and its item's name.
"""

import base64
import json
from datetime import time
from decimal import Decimal
from functools import partial
from itertools import takewhile
from typing import Any, Final, NamedTuple

import msgspec

from pyraft_fast._native._index import (
    SortedEntries,
    fields_key,
    follow,
    prefixes,
    sort_key,
    with_summand,
)
from pyraft_fast.machines._indexes.columns import ORDERED, Column, Summand
from pyraft_fast.machines._indexes.cutting import cutter_for
from pyraft_fast.machines._indexes.layers import TOP, Layer
from pyraft_fast.machines._values.codecs import RecordCodec, Scalar, TupleCodec
from pyraft_fast.machines._values.value_type import ValueType

UNORDERED: Final = sort_key(None), sort_key(float("nan"))  # these sort first, and lie in no range
BY_KEY: Final = ("@key",)  # the fields of an index without columns, in which only the keys count
# A cursor names the class of each value, and may name only these.
CURSOR_TYPES: Final = {kind.__name__: kind for kind in (*ORDERED, float, Decimal, time)}


class Gap(NamedTuple):
    """The known part of the position of an item that this release cannot read in full."""

    prefix: bytes  # the sort keys of the fields before the first unknown one or list
    known_fields: int
    # Whether the first field that `prefix` lacks is sure to equal no value that we can read.
    unreadable_is_unequal: bool


class Layout:
    """The fields of one index over values of one type. Raises TypeError.

    `form` is the type of the table's values, and `key_form` that of its keys. An index by key has
    no `columns`, since its queries compare the keys, or the parts of tuple keys.

    For each field in its `sums`, an index has further entries, in the same order. Their layout has
    that field as its `summand`, which is also the last of its `columns`.
    """

    def __init__(
        self,
        form: ValueType,
        fields: tuple[str, ...],
        key_form: ValueType | None = None,
        summed: str | None = None,
    ) -> None:
        self.fields = fields
        self.columns = []
        if fields != BY_KEY:
            # An index without fields has one column with an empty path, for the value itself.
            self.columns = [Column(form.codec, form.title, field) for field in fields or ("",)]
        list_columns = [column for column in self.columns if column.list_depth is not None]
        if len(list_columns) > 1:
            raise TypeError("an index can cover the elements of only one list")

        self.is_by_key = fields == BY_KEY
        # The columns with which bounds are compared, and the first byte of each one's sort keys.
        self.queried = _key_columns(key_form) if self.is_by_key and key_form else self.columns
        self.kinds = bytes(sort_key(column.example)[0] for column in self.queried)

        # The arguments for `_native._index`. A column's extractor has its path, whether that starts
        # at an element of the list, its conversion, and the classes that need none.
        self.list_path: tuple[str, ...] | None = None
        if list_columns:
            self.list_path = list_columns[0].path[: list_columns[0].list_depth]
        self.extractors = [
            (
                column.path[column.list_depth :],
                column in list_columns,
                column.comparable,
                column.sortable_classes,
            )
            for column in self.columns
        ]
        self.prefixes = partial(prefixes, self.extractors, self.list_path)

        self.has_text_order = any(column.is_sorted_as_text for column in self.columns)
        self.title = " and ".join(fields) or "value"
        self.sorted_by = "its keys" if self.is_by_key else " and ".join(fields) or "its values"

        self.summand = None if summed is None else Summand(form.codec, form.title, summed)
        if self.summand is not None:
            self.columns = [*self.columns, self.summand]
        self.cutter = cutter_for(form.codec, self.columns)

    def entries(self, part: Any, end: bytes) -> list[bytes]:
        """The entries of an item with this indexed part and this `entry_end`."""
        entries = [prefix + end for prefix in self.prefixes(part)]
        if self.summand is None:
            return entries
        value = follow(part, self.summand.path)
        if value is ...:
            return []
        return [with_summand(entry, self.summand.text_of(value)) for entry in entries]

    def fields_in(self, entry: bytes, value: Any) -> list[Any]:
        """Return the field values from which `entry` was made, for a cursor.

        An item has one entry for each element of an indexed list, so we first find the element.
        """
        for element in [None] if self.list_path is None else follow(value, self.list_path):
            key = fields_key(self.extractors, value, element)
            # A key with None or NaN begins with TOP, which `layers.take` has removed from `entry`.
            if key is not None and entry.startswith(key.lstrip(TOP)):
                break
        return [
            convert(follow(element if is_in_element else value, path))
            for path, is_in_element, convert, _ in self.extractors
        ]

    def gap_of(self, part: Any) -> Gap | None:
        """Return an unreadable item's `Gap`, or None if all fields of this index are readable.

        `part` has the item's indexed fields, with `...` for each that could not be decoded. Only
        top-level fields are decoded one by one, so "address.city" is unknown if `address` is. A
        property is always unknown, since it needs the whole value. If `part` is not a dict, we
        know none of the fields.
        """
        if type(part) is not dict:
            return Gap(b"", 0, unreadable_is_unequal=False)
        unknown = [
            column
            for column in self.columns
            if column.has_property or part.get(column.path[0], ...) is ...
        ]
        if not unknown:
            return None

        keys = self._keys_before(unknown[0], part)
        return Gap(b"".join(keys), len(keys), self.columns[len(keys)].unreadable_is_unequal)

    def failure_of(self, part: Any) -> bytes | None:
        """The known prefix of an item for which a property of this index has failed, or None."""
        for column in self.columns:
            if column.has_property and any(value is ... for value in column.values_in(part)):
                return b"".join(self._keys_before(column, part))
        return None

    def _keys_before(self, unknown: Column, part: Any) -> list[bytes]:
        """The sort keys of the fields before `unknown`, or before a list, which has many values."""
        keys = []
        for column in self.columns:
            if column is unknown or column.list_depth is not None:
                break
            keys.append(sort_key(column.comparable(follow(part, column.path))))
        return keys

    def cursor_prefix(self, fields: list[Any]) -> bytes:
        """The sort keys of a cursor's fields. Raises ValueError or TypeError."""
        keys = [*map(sort_key, fields)]
        # An index by key has `kinds` for its bounds, but no columns: its cursors have only a name.
        expected = self.kinds[: len(self.columns)]
        pairs = zip(keys, expected, strict=True)
        if any(key not in UNORDERED and key[0] != kind for key, kind in pairs):
            raise ValueError(fields)
        return b"".join(keys)


def _key_columns(key_form: ValueType) -> list[Column]:
    """A column for each part of a table's keys. Empty unless every part has an order."""
    parts = [key_form.codec]
    if isinstance(key_form.codec, TupleCodec):
        parts = key_form.codec.items
    elif isinstance(key_form.codec, RecordCodec) and issubclass(key_form.codec.cls, tuple):
        parts = [*key_form.codec.children()]
    if any(type(part) is not Scalar for part in parts):
        return []
    try:
        return [Column(part, key_form.title, "") for part in parts]
    except TypeError:
        return []


class Entries:
    """The sorted entries of one index."""

    def __init__(self, layout: Layout, is_unique: bool, name: str = "") -> None:
        self.name = name
        self.layout = layout
        self.is_unique = is_unique
        self.sorted = SortedEntries()
        self.gaps: dict[str, Gap] = {}  # by name: the unreadable items that it lacks
        # By name: the items that it lacks because a property has failed, with their known prefix.
        self.failures: dict[str, bytes] = {}
        self.bit = 0  # stands for it in a `FieldWatch`
        self.in_flight: Layer | None = None  # the changes in flight, as of a write's last query

    def clear(self) -> None:
        """Start over without any items."""
        self.sorted = SortedEntries()
        self.gaps = {}
        self.failures = {}
        self.in_flight = None


# Bounds and cursors


def fields_of_bound(bound: Any) -> tuple[Any, ...]:
    """The values that a bound gives, up to its first None."""
    fields = bound if isinstance(bound, tuple) else (bound,)
    return tuple(takewhile(lambda field: field is not None, fields))


def count_equal(low: Any, high: Any) -> int:
    """Count the leading fields in which two bounds agree: 1 for ("ann", 3) and ("ann", 9)."""
    count = 0
    for first, last in zip(fields_of_bound(low), fields_of_bound(high), strict=False):
        if first != last:
            break
        count += 1
    return count


def write_cursor(fields: list[Any], name: str) -> str:
    """The place of an entry as text that fits into a URL."""
    parts = [(type(value).__name__, msgspec.to_builtins(value)) for value in (*fields, name)]
    return base64.urlsafe_b64encode(json.dumps(parts).encode()).decode().rstrip("=")


def read_cursor(cursor: str) -> list[Any]:
    """The fields and the name in a cursor. Raises ValueError or TypeError."""
    try:
        # Restore the padding that `write_cursor` has stripped. Too much of it does no harm.
        parts = json.loads(base64.urlsafe_b64decode(cursor + "=="))
        values: list[Any] = [msgspec.convert(data, CURSOR_TYPES[name]) for name, data in parts]
    except KeyError, RecursionError, msgspec.ValidationError:
        raise ValueError(cursor) from None
    if not values or type(values[-1]) is not str:  # the item's name
        raise ValueError(cursor)
    return values
