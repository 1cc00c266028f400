"""Chooses the DuckDB type of a column, and spells its values as DuckDB reads them from JSON.

The catalog gives the structure: a record is a STRUCT, a list a LIST, and a dict a MAP. The values
give the rest, since a declaration does not say how many places a decimal has, or whether a time has
a zone. Whatever has no single type is JSON.
"""

import decimal
import json
import math
from collections.abc import Callable
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain
from typing import Any, Final, NamedTuple
from uuid import UUID

import msgspec

from pyraft_fast._store.words import raw
from pyraft_fast._tools.sql.readers import Reader, Record, key_text, regrouped
from pyraft_fast._tools.sql.tables import RecordColumns

DIGITS_MAX: Final = 38  # of DuckDB's decimals
# DuckDB multiplies two decimals of up to this many digits in 64 bits, where they may overflow.
SHORT_DIGITS_MAX: Final = 18
SPELLED_DIGITS_MAX: Final = 1000  # a longer number keeps its exponent
EXACT: Final = decimal.Context(3 * DIGITS_MAX, traps=[decimal.Rounded, decimal.InvalidOperation])
# Classes that refer to each other can unfold into a huge type. Beyond this, a table's are JSON.
STRUCTS_MAX: Final = 500
PLAIN: Final[dict[type, str]] = {bool: "BOOLEAN", date: "DATE", UUID: "UUID"}
BLOB_ESCAPES: Final = {
    byte: f"\\x{byte:02X}" for byte in range(256) if not 32 <= byte < 127 or byte == ord("\\")
}


class Typed(NamedTuple):
    """A type in SQL, and values whose JSON DuckDB reads as that type."""

    type: str
    values: list[Any]


def quoted(name: str) -> str:
    """A name as SQL spells it."""
    return '"' + name.replace('"', '""') + '"'


class Typer:
    """Types the columns of one table. `create_enum` takes ordered texts, and returns a type.

    Parquet has no 128-bit integers, and neither negative intervals nor their microseconds. With
    `is_for_parquet`, both are decimals.
    """

    def __init__(self, create_enum: Callable[[list[str]], str], is_for_parquet: bool) -> None:
        self._create_enum, self._is_for_parquet = create_enum, is_for_parquet
        self._struct_count = 0
        self._outer: list[Record] = []  # the records that enclose the values at hand

    def typed(self, readers: list[Reader], values: list[Any]) -> Typed:
        """Type the values that these readers have returned."""
        present = [value for value in values if value is not None]
        typed = self._compound(readers, present) or self._scalars(readers, present)
        if len(present) == len(values):
            return typed
        spelled = iter(typed.values)
        return Typed(typed.type, [None if value is None else next(spelled) for value in values])

    def _compound(self, readers: list[Reader], values: list[Any]) -> Typed | None:
        """Type values that are all records, or all containers of one kind."""
        if any(reader.scalar_classes for reader in readers):
            return None
        records = [record for reader in readers for record in reader.records]
        containers = [container for reader in readers for container in reader.containers]
        classes = {*map(type, values)}
        if records:
            return self._records(records, values) if classes <= {dict} and not containers else None

        shapes = {(container.cls, len(container.parts)) for container in containers}
        if len(shapes) != 1 or not classes <= {containers[0].cls} or not containers[0].parts:
            return None
        parts = [[*part] for part in zip(*(one.parts for one in containers), strict=True)]
        if containers[0].cls is list:
            elements = self.typed(parts[0], [*chain.from_iterable(values)])
            return Typed(f"{elements.type}[]", regrouped(elements.values, values))
        if containers[0].cls is dict:
            return self._dicts(parts[0], parts[1], values)
        typed = [self.typed(part, [one[at] for one in values]) for at, part in enumerate(parts)]
        types, columns = zip(*typed, strict=True)
        return Typed(f"TUPLE({', '.join(types)})", [*zip(*columns, strict=True)])

    def _records(self, records: list[tuple[Record, str | None]], values: list[Any]) -> Typed | None:
        fields = RecordColumns(records)
        columns, classes = fields.columns(), [record for record, _ in records]
        is_recursive = any(record in self._outer for record in classes)
        if not columns or is_recursive or self._struct_count >= STRUCTS_MAX:
            return None
        self._struct_count += 1
        self._outer += classes
        typed = map(self.typed, (column.readers for column in columns), fields.split(values))
        struct = _struct(dict(zip((column.name for column in columns), typed, strict=True)))
        del self._outer[-len(classes) :]
        return struct

    def _dicts(self, of_keys: list[Reader], of_values: list[Reader], dicts: list[Any]) -> Typed:
        keys = [*chain.from_iterable(dicts)]
        typed = self._scalars(of_keys, keys)
        if typed.type.startswith(("JSON", "STRUCT")):  # a MAP's keys cannot be NULL either
            typed = _texts([*map(key_text, keys)])
        values = self.typed(of_values, [value for one in dicts for value in one.values()])
        pairs = [*zip(map(key_text, typed.values), values.values, strict=True)]
        return Typed(f"MAP({typed.type}, {values.type})", [*map(dict, regrouped(pairs, dicts))])

    def _scalars(self, readers: list[Reader], values: list[Any]) -> Typed:
        classes = {*map(type, values)} or _declared_classes(readers)
        if classes <= {str}:
            return _texts(values)
        if classes <= {int, float, Decimal}:
            return self._numbers(classes, values)

        cls = classes.pop() if len(classes) == 1 else object
        if cls in PLAIN:
            return Typed(PLAIN[cls], values)
        if cls is bytes:
            return Typed("BLOB", [one.decode("latin-1").translate(BLOB_ESCAPES) for one in values])
        if cls is datetime or cls is time:
            return _times("TIMESTAMP" if cls is datetime else "TIME", values)
        if cls is timedelta and self._is_for_parquet:
            return self._decimals([*map(_seconds, values)])
        if cls is timedelta:
            return Typed("INTERVAL", [*map(_interval, values)])
        return Typed("JSON", [*map(_as_json, values)])

    def _numbers(self, classes: set[type], values: list[Any]) -> Typed:
        if classes == {int}:
            low, high = min(values, default=0), max(values, default=0)
            bits = max(high, ~low).bit_length()
            if bits < 64 or (bits < 128 and not self._is_for_parquet):
                return Typed("BIGINT" if bits < 64 else "HUGEINT", values)
        elif Decimal not in classes and all(
            abs(one) <= 2**53 for one in values if type(one) is int
        ):
            return Typed("DOUBLE", [one if math.isfinite(one) else str(one) for one in values])
        if classes != {Decimal}:
            values = [Decimal(repr(one) if type(one) is float else one) for one in values]
        return self._decimals(values)

    def _decimals(self, values: list[Decimal]) -> Typed:
        """A narrow type leaves the most digits for products."""
        try:
            with decimal.localcontext(EXACT):
                exponent = sum(values, Decimal(0)).as_tuple().exponent  # the smallest of them all
        except ArithmeticError:
            return self._long_numbers(values)
        if isinstance(exponent, int):  # otherwise a value is infinite or NaN
            width = len(str(int(max(map(Decimal.copy_abs, values), default=0)))) - exponent
            if width > SHORT_DIGITS_MAX // 2:
                width = max(width, SHORT_DIGITS_MAX + 1)
            if width <= DIGITS_MAX:
                return Typed(f"DECIMAL({width},{-exponent})", values)
        return self._long_numbers(values)

    def _long_numbers(self, values: list[Decimal]) -> Typed:
        """Text, on which DuckDB refuses to compute. As an enum, it still sorts by value."""
        # Equal numbers such as 1.5 and 1.50 must be equal texts, so the longest spelling wins.
        numbers = [(number, _spelled(number)) for number in values if not number.is_nan()]
        texts = dict(sorted(numbers, key=lambda pair: len(pair[1])))
        spelled = ["NaN" if number.is_nan() else texts[number] for number in values]
        ordered = [texts[number] for number in sorted(texts)]
        if "NaN" in spelled:
            ordered.append("NaN")
        return Typed(self._create_enum(ordered), spelled)


def _declared_classes(readers: list[Reader]) -> set[type]:
    classes = {cls for reader in readers for cls in reader.scalar_classes}
    return classes if all(reader.is_scalar for reader in readers) else {object}


def _struct(fields: dict[str, Typed]) -> Typed:
    members = ", ".join(f"{quoted(name)} {typed.type}" for name, typed in fields.items())
    rows = zip(*(typed.values for typed in fields.values()), strict=True)
    return Typed(f"STRUCT({members})", [dict(zip(fields, row, strict=True)) for row in rows])


def _texts(values: list[str]) -> Typed:
    return Typed("VARCHAR", values if all(map(str.isascii, values)) else [*map(_unicode, values)])


def _unicode(text: str) -> str:
    """A Redis client may have sent any bytes for a string, and DuckDB takes only UTF-8."""
    return raw(text).decode(errors="backslashreplace")


def _times(kind: str, values: list[Any]) -> Typed:
    """Times with and without a zone cannot be compared, so a mixture has a field for each."""
    zones = {value.tzinfo for value in values}
    if zones == {None} or (kind == "TIME" and not zones):
        return Typed(kind, values)
    if None not in zones:
        # msgspec is much faster, but would drop the seconds of an offset.
        return Typed(f"{kind}TZ", values if zones <= {UTC} else [one.isoformat() for one in values])
    aware = [None if one.tzinfo is None else one.isoformat() for one in values]
    naive = [one if one.tzinfo is None else None for one in values]
    return _struct({"aware": Typed(f"{kind}TZ", aware), "naive": Typed(kind, naive)})


def _seconds(span: timedelta) -> Decimal:
    return Decimal(span // timedelta.resolution).scaleb(-6, EXACT)


def _interval(span: timedelta) -> str:
    """Give both parts the sign, so that minus one hour is not shown as "-1 day 23:00:00"."""
    sign = "-" if span.days < 0 else ""
    length = abs(span)
    microseconds = length.seconds * 1_000_000 + length.microseconds
    return f"{sign}{length.days} days {sign}{microseconds} microseconds"


def _spelled(number: Decimal) -> str:
    return f"{number:f}" if abs(number.adjusted()) < SPELLED_DIGITS_MAX else str(number)


def _as_json(data: Any) -> Any:
    """Decimals are left to become strings, since DuckDB rounds a JSON number to a float."""
    if type(data) is dict:
        return {_unicode(key_text(key)): _as_json(item) for key, item in data.items()}
    if type(data) is list or type(data) is tuple:
        return [*map(_as_json, data)]
    if type(data) is float and not math.isfinite(data):
        return msgspec.Raw(json.dumps(data))  # msgspec would write null
    return _unicode(data) if type(data) is str else data
