"""A SQLite database with the tables of machines, each of which is filled when it is first named."""

import re
import sqlite3
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._tools.sql.cells import Cells, TooWide
from pyraft_fast._tools.sql.exactness import Statement
from pyraft_fast._tools.sql.nested import NestedNumbers
from pyraft_fast._tools.sql.numbers import COLLATION, Exact, ExactFunctions
from pyraft_fast._tools.sql.tables import Column, Kind, Table
from pyraft_fast._tools.sql.terms import names_in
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
CHANGES: Final = (sqlite3.SQLITE_INSERT, sqlite3.SQLITE_UPDATE, sqlite3.SQLITE_DELETE)
PROGRESS_STEPS: Final = 100_000  # of SQLite's, between two chances to notice Ctrl-C
FRAMES_PER_LEVEL: Final = 5  # that readers need at most for each level of a nested value
CREATED: Final = re.compile(r"(?is).*?create\b.*?(?:view|table)(?: if not exists)?\W+(\w+)")
READ_ONLY: Final = "this is a copy, so the change would be lost: use `pyraft-fast repair`"


class Numbers(NamedTuple):
    """The exact numbers of a table or view."""

    columns: dict[str, Exact]
    nested: list[NestedNumbers]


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
        self._numbers: dict[str, Numbers] = {}  # by the name of a table or view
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
        sources = [self._numbers[name] for name in words & self._numbers.keys()]
        names = _merged(source.columns for source in sources)
        nested = [numbers for source in sources for numbers in source.nested]
        exact = Statement(statement, names, nested).made_exact()
        has_text = any(one >= Exact.TEXT for one in names.values())
        if {"create", "table", "select"} <= words and has_text:
            raise RaftException("a new table would sort long numbers as text: use CREATE VIEW")
        if created := CREATED.match(statement):
            self._numbers[created[1].lower()] = Numbers(names, nested)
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
        columns = [Cells(column, column in wide, self._is_export) for column in table.columns]
        done = 0
        for batch in table.batches():
            cells = map(Cells.made_of, columns, batch)
            self._connection.executemany(insert, zip(*cells, strict=True))
            done += len(batch[0])
            self._progress.show(f"{table.name}: {done:,} rows", done, table.row_count)
        self._numbers[table.name.lower()] = Numbers(
            {one.name: one.exact for one in columns}, [one.nested for one in columns if one.nested]
        )


def _merged(tables: Iterable[dict[str, Exact]]) -> dict[str, Exact]:
    """A statement's names are not resolved, so a name stands for all columns that have it."""
    merged: dict[str, Exact] = {}
    for columns in tables:
        for name, exact in columns.items():
            both = {exact, merged.get(name, exact)}
            merged[name] = Exact.EITHER if both == {Exact.NUMBER, Exact.TEXT} else max(both)
    return merged
