"""Converts the items of a table to a new type while commands go on using them.

Log entries move a cursor through the CRC-32 values of the items' names, and convert the items it
passes in place. So items keep their position and expiry. An item beyond the cursor is converted on
the fly when a command fetches it. If a command writes it, its name goes into the store `ahead`, so
that it is not converted twice.
"""

import zlib
from collections.abc import Iterable, Iterator
from typing import Any, Final, cast

from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast._legacy.machines.values import Level3ValueType
from pyraft_fast._native._elements import HashOrder
from pyraft_fast._store.store import Store
from pyraft_fast.machines._classes.field_migrations import FieldMigration
from pyraft_fast.machines._state.interfaces import ItemConversion
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._versions.migrating.converters import converted
from pyraft_fast.machines._versions.serving.conversion import END

PAGE_NAMES: Final = 128
READ_NAMES: Final = 1 << 14  # hashed in one step


def _hash(name: str) -> int:
    return zlib.crc32(name.encode("utf-8", "surrogateescape"))


class CursorConversion:
    """The conversion of one table."""

    def __init__(self, table: StoredDict, step: FieldMigration) -> None:
        self.cursor = 0
        self._table, self._form = table, Level3ValueType(table.form)
        self._step = step
        self._databases = table.transaction.databases
        self._ahead = self._databases.enter(f"{table.store_name}@ahead")
        self._order = HashOrder()

    def current(self, name: str, stored: Any) -> Any:
        """A stored value as the new version stores it."""
        if _hash(name) < self.cursor or name in self._ahead.data:
            return stored
        return converted(self._step, self._form, stored, self._table.store_name, name)

    def written(self, names: Iterable[str]) -> None:
        """A command of the new version has written these items."""
        new = {name: True for name in names if _hash(name) >= self.cursor}
        self._databases.change(self._ahead.number, MIGRATE, lambda store: store.data.update(new))

    def prepare(self) -> bool:
        """A background job: hash some more names. Returns whether any are left."""
        return not self._order.read(self._table.data, READ_NAMES)

    def values(self, cursor: int) -> dict[str, Any]:
        """The converted items up to `cursor`. Raises CommandError."""
        data = self._table.data
        return {name: self.current(name, data[name]) for name in sorted(self._names(cursor))}

    def next_cursor(self, count: int) -> int:
        """A cursor about `count` items ahead. Raises CommandError if one cannot be converted.

        A step that fails in the log would succeed on a node that replays it with a repaired
        converter, so the leader tries it first.
        """
        cursor = min(END, self.cursor + 1 + END * count // max(1, len(self._table.data)))
        self.values(cursor)
        return cursor

    def advance(self, cursor: int) -> None:
        """Convert the items up to `cursor`. Raises CommandError, and changes nothing then."""
        data, values = self._table.data, self.values(cursor)

        def put(store: Store) -> None:
            for name, stored in values.items():
                data.keep(name, stored)

        self._table.transaction.outcome.add_items(self._table.store_name, values, {})
        self._databases.change(self._table.store_name, MIGRATE, put)
        self.cursor = max(self.cursor, cursor)
        if cursor == END and self._ahead.data:
            self._databases.change(self._ahead.number, MIGRATE, Store.flush)

    def _names(self, end: int) -> Iterator[str]:
        start, data = self.cursor, self._table.data
        while data and start < end:
            page = None if self.prepare() else self._order.page(data, start, PAGE_NAMES)
            if page is not None:
                start, names = page[0] or END, page[1]
                yield from names if start <= end else (name for name in names if _hash(name) < end)


def begin_conversion(table: StoredDict, step: FieldMigration) -> None:
    """Give a table a new conversion."""
    # It has no `spare` store, which is used only where the log carries a write's changes.
    table.conversion = cast(ItemConversion, CursorConversion(table, step))


def conversion_of(table: StoredDict) -> CursorConversion:
    """The conversion of a table that the catalog lists as converting."""
    return cast(CursorConversion, table.conversion)


def resume_conversion(table: StoredDict, step: FieldMigration, cursor: int) -> None:
    """Give a table the conversion that the catalog describes."""
    if table.conversion is None:
        begin_conversion(table, step)
    conversion = conversion_of(table)
    conversion.cursor = cursor
    table.store.background_jobs.add(conversion.prepare)
