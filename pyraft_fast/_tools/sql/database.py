"""A SQLite database with the tables of machines, each of which is filled when it is first named."""

import re
import sqlite3
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from decimal import Decimal
from operator import itemgetter
from typing import Any, Final

from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._store.words import raw
from pyraft_fast._tools.sql.exactness import Exact, made_exact, names_in
from pyraft_fast._tools.sql.numbers import COLLATION, ExactFunctions, FloatBudget, as_number
from pyraft_fast._tools.sql.readers import to_json
from pyraft_fast._tools.sql.tables import Column, Kind, Table
from pyraft_fast.errors import RaftException, printable

SQL_TYPES: Final = {
    Kind.INTEGER: "INTEGER",
    Kind.REAL: "REAL",
    Kind.DECIMAL: "REAL",
    Kind.TEXT: "TEXT",
    Kind.JSON: "TEXT",
    Kind.BLOB: "BLOB",
    Kind.MIXED: "",
}
WIDE: Final = f"TEXT COLLATE {COLLATION}"
PLAIN: Final = frozenset({int, bool, float, str, bytes, type(None)})
CHANGES: Final = (sqlite3.SQLITE_INSERT, sqlite3.SQLITE_UPDATE, sqlite3.SQLITE_DELETE)
PROGRESS_STEPS: Final = 100_000  # of SQLite's, between two chances to notice Ctrl-C
FRAMES_PER_LEVEL: Final = 5  # that readers need at most for each level of a nested value
LARGE: Final = 10**15  # from which on arithmetic may well overflow into floats
CREATED: Final = re.compile(r"(?is).*?create\b.*?(?:view|table)(?: if not exists)?\W+(\w+)")
READ_ONLY: Final = "this is a copy, so the change would be lost: use `pyraft-fast repair`"


class TooWide(Exception):
    """A column has a number that SQLite's own cannot hold exactly."""

    def __init__(self, column: Column) -> None:
        self.column = column


def quoted(name: str) -> str:
    """A name as SQL spells it."""
    return '"' + name.replace('"', '""') + '"'


@contextmanager
def _deep_recursion() -> Iterator[None]:
    """A stored value may be nested nearly as deeply as the recursion limit allows its codecs."""
    limit = sys.getrecursionlimit()
    sys.setrecursionlimit(limit * FRAMES_PER_LEVEL)
    try:
        yield
    finally:
        sys.setrecursionlimit(limit)


class Database:
    """The tables in a connection. Its methods raise RaftException.

    With `is_export`, all decimals are text, since other programs would add floats inexactly.
    """

    def __init__(
        self,
        connection: sqlite3.Connection,
        tables: list[Table],
        progress: ProgressLine,
        is_export: bool = False,
    ) -> None:
        self._connection, self._progress, self._is_export = connection, progress, is_export
        self.tables = tables
        self._unfilled = {table.name.lower(): table for table in tables}
        self._exact: dict[str, dict[str, Exact]] = {}  # the columns of each table and view
        self._functions = ExactFunctions(connection)
        # Otherwise a misspelled column in double quotes would be taken for a string.
        connection.setconfig(sqlite3.SQLITE_DBCONFIG_DQS_DML, False)
        with self._explained():
            for table in tables:
                self._create(table, set())

    def fill(self, statement: str | None = None) -> None:
        """Fill the tables whose names occur anywhere in a statement, or all of them."""
        self._connection.set_authorizer(None)
        for name in [*self._unfilled]:
            if statement is None or name in statement.lower():
                with self._explained(), _deep_recursion():
                    self._fill(self._unfilled[name])
                del self._unfilled[name]

    @contextmanager
    def rows_of(self, statement: str) -> Iterator[sqlite3.Cursor]:
        """Run a statement, whose rows the block can then read."""
        self.fill(statement)
        statement = self._made_exact(statement)
        self._connection.set_authorizer(self._authorize)
        # Python handles Ctrl-C only while it runs, and SQLite stops if this function raises.
        self._connection.set_progress_handler(lambda: None, PROGRESS_STEPS)
        with self._explained():
            self._progress.show("running the query")
            cursor = self._connection.execute(statement)
            self._progress.clear()
            yield cursor

    def _made_exact(self, statement: str) -> str:
        words = names_in(statement)
        columns = (pair for name in words for pair in self._exact.get(name, {}).items())
        names = dict(sorted(columns, key=itemgetter(1)))
        exact = made_exact(statement, names)
        if {"create", "table", "select"} <= words and Exact.TEXT in names.values():
            raise RaftException("a new table would sort long numbers as text: use CREATE VIEW")
        if created := CREATED.match(statement):
            self._exact.setdefault(created[1].lower(), {}).update(names)
        return exact

    def _authorize(
        self, action: int, name: str | None, _: Any, database: str | None, *__: Any
    ) -> int:
        is_ours = database == "main" and any(table.name == name for table in self.tables)
        return sqlite3.SQLITE_DENY if action in CHANGES and is_ours else sqlite3.SQLITE_OK

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, UnicodeEncodeError) as error:
            code = getattr(error, "sqlite_errorcode", None)
            if code == sqlite3.SQLITE_INTERRUPT:
                raise KeyboardInterrupt from None
            text = self._functions.take_problem() or str(error)
            if code == sqlite3.SQLITE_AUTH:
                text = READ_ONLY
            elif text.startswith("no such table"):
                text += f"; there are {', '.join(table.name for table in self.tables)}"
            raise RaftException(printable(text)) from None
        finally:
            self._progress.clear()

    def _create(self, table: Table, wide: set[Column]) -> None:
        columns = ", ".join(
            f"{quoted(column.name)} {WIDE if column in wide else SQL_TYPES[column.kind]}".rstrip()
            for column in table.columns
        )
        self._connection.execute(f"DROP TABLE IF EXISTS main.{quoted(table.name)}")
        self._connection.execute(f"CREATE TABLE main.{quoted(table.name)} ({columns})")

    def _fill(self, table: Table) -> None:
        """Insert a table's rows. We start over whenever another column turns out to be wide."""
        decimals = {column for column in table.columns if column.kind is Kind.DECIMAL}
        wide = decimals if self._is_export else set()
        while True:
            self._create(table, wide)
            try:
                with self._transaction():
                    return self._insert(table, wide)
            except TooWide as error:
                wide.add(error.column)

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        """A savepoint also works inside a transaction that the user has begun."""
        self._connection.execute("SAVEPOINT filling")
        try:
            yield
        finally:
            if self._connection.in_transaction:
                self._connection.execute("RELEASE filling")

    def _insert(self, table: Table, wide: set[Column]) -> None:
        places = ", ".join("?" * len(table.columns))
        insert = f"INSERT INTO main.{quoted(table.name)} VALUES ({places})"
        budgets = {column: FloatBudget() for column in table.columns}
        exact = self._exact[table.name.lower()] = {one.name.lower(): Exact.TEXT for one in wide}
        done = 0
        for batch in table.batches():
            cells = [
                _wide_cells(values) if column in wide else _cells(column, values, budgets[column])
                for column, values in zip(table.columns, batch, strict=True)
            ]
            for column, values in zip(table.columns, batch, strict=True):
                if column.kind is Kind.DECIMAL or _has_large(column, values):
                    exact.setdefault(column.name.lower(), Exact.NUMBER)
            self._connection.executemany(insert, zip(*cells, strict=True))
            done += len(batch[0])
            self._progress.show(f"{table.name}: {done:,} rows", done, table.row_count)
        for name, budget in sorted(table.decimals, key=lambda pair: not pair[1].is_kept):
            exact[f".{name.lower()}"] = Exact.NUMBER if budget.is_kept else Exact.TEXT


def _has_large(column: Column, values: list[Any]) -> bool:
    is_integer = column.kind is Kind.INTEGER
    return is_integer and any(type(one) is int and not -LARGE < one < LARGE for one in values)


def _wide_cells(values: list[Any]) -> list[Any]:
    return [str(value) if type(value) in (Decimal, int) else _cell(value) for value in values]


def _cells(column: Column, values: list[Any], budget: FloatBudget) -> list[Any]:
    """Return values that SQLite can store. Raises TooWide."""
    if column.kind is Kind.DECIMAL:
        if not budget.takes(values):
            raise TooWide(column)
        return [None if value is None else float(value) for value in values]

    # Most columns need no work, which these tests show without a loop in Python.
    classes = {*map(type, values)} - {type(None)}
    if classes == {int}:
        ends = min(filter(None, values), default=0), max(filter(None, values), default=0)
        if None not in map(as_number, ends):
            return values
    elif classes <= {bool, float, bytes} or (classes == {str} and _is_unicode(values)):
        return values
    if column.kind is Kind.INTEGER and any(
        type(one) is int and as_number(one) is None for one in values
    ):
        raise TooWide(column)
    return [*map(_cell, values)]


def _is_unicode(texts: list[str | None]) -> bool:
    try:
        "".join(filter(None, texts)).encode()
    except UnicodeEncodeError:
        return False
    return True


def _cell(value: Any) -> Any:
    if type(value) is str:  # a Redis client may have sent any bytes for it
        return value if _is_unicode([value]) else raw(value)
    if type(value) is int or type(value) is Decimal:
        return str(value) if (number := as_number(value)) is None else number
    return value if type(value) in PLAIN else to_json(value).decode()
