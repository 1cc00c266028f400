"""Says which tables and columns the machines have, and yields their rows.

    orders: dict[int, Order]    the table `orders`, with `key` and a column for each field
    stock: dict[str, int]       the table `stock`, with `key` and `value`
    last_id: int                a column of `shop_fields`, which has one row

Names are the user's. If two would be the same to DuckDB, the later one gets an underscore.
"""

import base64
import json
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import batched
from typing import Any, Final, NamedTuple

from pyraft_fast._output.redaction import MASK
from pyraft_fast._tools.data.stored_machines import StoredMachine
from pyraft_fast._tools.sql.readers import Facts, Reader, ReaderContext, Record
from pyraft_fast.errors import RaftException, printable
from pyraft_fast.machines._values.codecs import TAG, unescape_null
from pyraft_fast.machines._values.data.plain import decode
from pyraft_fast.machines._versions.catalog.history import Mark
from pyraft_fast.machines._versions.schemas.schema import TABLE, Type
from pyraft_fast.machines._versions.serving.lineage import INTERNAL_MACHINES

BATCH_ROWS: Final = 2000
KEYS: Final = ".keys()"
ITEMS: Final = "[]"


class Column(NamedTuple):
    """A column, whose name is unique in its table. In a union, each record brings its reader."""

    name: str
    readers: list[Reader]


class Table(NamedTuple):
    """`batches()` yields rows in batches, as a list for each column, or raises RaftException."""

    name: str
    columns: list[Column]
    batches: Callable[[], Iterator[list[list[Any]]]]
    row_count: int


def tables_of(machines: Iterable[StoredMachine], shows_secrets: bool) -> list[Table]:
    """The tables of all machines. One that several have is named like `shop_orders`."""
    found = [
        (machine.name, table)
        for machine in machines
        if machine.name not in INTERNAL_MACHINES
        for table in _tables_of(machine, shows_secrets)
    ]
    counts = Counter(table.name.lower() for _, table in found)
    names = [
        f"{machine}_{table.name}" if counts[table.name.lower()] > 1 else table.name
        for machine, table in found
    ]
    pairs = zip(found, distinct(names), strict=True)
    return [table._replace(name=name) for (_, table), name in pairs]


def distinct(names: Iterable[str]) -> list[str]:
    """Make names printable, and add underscores to those that equal an earlier one but for case."""
    taken: dict[str, str] = {}
    for name in map(printable, names):
        while not name or name.lower() in taken:
            name += "_"
        taken[name.lower()] = name
    return [*taken.values()]


def _tables_of(machine: StoredMachine, shows_secrets: bool) -> Iterator[Table]:
    tables = [
        DictRows(machine, field, shows_secrets).table()
        for field, described in machine.schema.items()
        if TABLE in described
    ]
    if fields := [field for field, described in machine.schema.items() if TABLE not in described]:
        tables.append(_single_values(machine, fields, shows_secrets))

    # Below level 12, the catalog says whether a machine has secrets, but not where.
    entry = machine.entry
    has_secret_timers = entry.secrets and (entry.kinds is None or entry.kinds.timers)
    is_unmarked = entry.history is None and (entry.stores_secrets is not False or has_secret_timers)
    for table in tables:
        is_refused = is_unmarked and not shows_secrets
        yield table._replace(batches=partial(_refuse, machine.name)) if is_refused else table


def _refuse(machine: str) -> Iterator[Any]:
    raise RaftException(
        f"these data do not say which fields of {machine} are secret: pass --show-secrets, or use "
        "a new backup"
    )


def _reader(
    machine: StoredMachine, field: str, described: Type, start: str, shows_secrets: bool
) -> Reader:
    """Build the reader of a field's single value, keys or items, whose paths begin with `start`."""
    entry, marks = machine.entry, machine.display.marks.get(field, {})
    first_defaults = entry.first_defaults.get(field, {}) if start != KEYS else {}
    facts = Facts(
        entry.labels.get(field, {}),
        {path: mark for path, mark in marks.items() if not (mark is Mark.SECRET and shows_secrets)},
        {start + path: default for path, default in first_defaults.items()},
        lambda path: machine.display.orders.get(field + path, []),
    )
    return Reader(described, start, ReaderContext(described, facts))


def _decoded(described: Type, stored: Iterable[Any]) -> list[Any]:
    """All bytes are msgpack, except where the type is `bytes` itself."""
    if described == {"bytes": {}}:
        return [*stored]
    return [decode(value) if type(value) is bytes else value for value in stored]


def _single_values(machine: StoredMachine, fields: list[str], shows_secrets: bool) -> Table:
    schema = machine.schema
    readers = {field: _reader(machine, field, schema[field], "", shows_secrets) for field in fields}
    names = distinct(machine.display.attributes.get(field, field) for field in fields)
    columns = [*map(Column, names, ([reader] for reader in readers.values()))]

    def batches() -> Iterator[list[list[Any]]]:
        yield [
            reader.read(_decoded(schema[field], [machine.value_of(field)]))
            for field, reader in readers.items()
        ]

    return Table(f"{machine.name}_fields", columns, batches, 1)


class RecordColumns:
    """The columns of some record classes: `type` for a union, `extras`, and the fields of all."""

    def __init__(self, records: list[tuple[Record, str | None]]) -> None:
        self._fields: dict[str, list[Reader]] = {}
        for record, _ in records:
            for one in record.fields:
                self._fields.setdefault(one.name, []).append(one.reader)
        self.has_tags = any(tag is not None for _, tag in records)
        self._has_extras = any(record.is_open for record, _ in records)

    def columns(self, *first: Column) -> list[Column]:
        """Name the columns. The program's names come first to `distinct`, so they stay."""
        added = ["type"] * self.has_tags + ["extras"] * self._has_extras
        ours = [*first, *(Column(name, []) for name in added)]
        own = [*map(Column._make, self._fields.items())]
        names = distinct(column.name for column in own + ours)
        columns = [*map(Column, names, (column.readers for column in own + ours))]
        return columns[len(own) :] + columns[: len(own)]

    def split(self, values: list[Any]) -> list[list[Any]]:
        """Take apart records that a reader has returned, into a list for each column."""
        # An item may be None, or of a type that only a release which is being rolled out knows.
        records = [{**value} if type(value) is dict else {} for value in values]
        columns = [[record.pop(name, None) for record in records] for name in self._fields]
        tags = [record.pop(TAG, None) for record in records]
        return [tags] * self.has_tags + [records] * self._has_extras + columns


class DictRows:
    """The rows of one dict."""

    def __init__(self, machine: StoredMachine, field: str, shows_secrets: bool) -> None:
        self._machine, self._field = machine, field
        parts = machine.schema[field][TABLE]
        self._described = parts[ITEMS]
        self._keys = _reader(machine, field, parts[KEYS], KEYS, shows_secrets)
        items = self._items = _reader(machine, field, parts[ITEMS], ITEMS, shows_secrets)
        has_timers = machine.entry.kinds is not None and field in machine.entry.kinds.timers
        self._secret_writes = machine.display.secret_writes * (has_timers and not shows_secrets)

        self._records = [] if items.scalar_classes or items.containers else items.records
        self._record_columns = RecordColumns(self._records)

    def table(self) -> Table:
        """Describe the table."""
        ours = [Column("key", [self._keys])]
        if not self._records:
            ours.append(Column("value", [self._items]))
        machine, field = self._machine, self._field
        name = machine.display.attributes.get(field, field)
        columns = self._record_columns.columns(*ours)
        return Table(name, columns, self._batches, machine.count_of(field))

    def _batches(self) -> Iterator[list[list[Any]]]:
        items = self._machine.items_of(self._field)
        batches = (batched(part, BATCH_ROWS, strict=False) for part in (items, items.values()))
        for names, stored in zip(*batches, strict=True):
            rows = _decoded(self._described, stored)
            if self._secret_writes:
                rows = [*map(self._masked_timer, rows)]
            yield [self._keys.read(self._key_data(names)), *self._columns(rows)]

    def _masked_timer(self, timer: dict[str, Any]) -> dict[str, Any]:
        if timer["command"] not in self._secret_writes:
            return timer
        return timer | {"arguments": MASK, "error": timer["error"] and MASK}

    def _key_data(self, names: tuple[str, ...]) -> list[Any]:
        """The data of the keys with these names, which are either their text or their JSON."""
        scalars = self._keys.scalars
        if self._keys.is_scalar and scalars in ({"int"}, {"str"}):
            return [*map(int, names)] if "int" in scalars else [*names]
        if self._keys.is_scalar and self._keys.scalar_classes == {bytes}:
            return [None if name == "null" else base64.b64decode(name) for name in names]
        # In `int | str`, 7 and "7" share a name. So a name is JSON only if it cannot be text.
        has_texts = not self._keys.scalar_classes <= {int, bool, float}
        return [_key_of(name, has_texts, self._keys) for name in names]

    def _columns(self, rows: list[Any]) -> list[list[Any]]:
        if not self._records:
            return [self._items.read(rows)]
        record = self._records[0][0]
        if len(self._records) == 1 and _are_all(record, rows) and not self._record_columns.has_tags:
            extras = [record.extras(rows)] if record.is_open else []
            return [*extras, *record.columns(rows, is_tagged=False).values()]
        return self._record_columns.split(self._items.read(rows))


def _are_all(record: Record, rows: list[Any]) -> bool:
    return {*map(type, rows)} == {list if record.is_array else dict}


def _key_of(name: str, has_texts: bool, reader: Reader) -> Any:
    if not has_texts or (name[:1] in ("[", "{") and not reader.is_scalar):
        try:
            return float(name) if name.endswith("inf") else json.loads(name)
        except ValueError:
            return name
    return unescape_null(name) if "None" in reader.scalars else name
