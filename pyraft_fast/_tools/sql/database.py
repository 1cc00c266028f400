"""A DuckDB database with the tables of machines, each of which is loaded when it is first named."""

import gc
import re
import sys
import tempfile
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from itertools import batched, chain, islice
from typing import Any, Final

import duckdb
import msgspec
from duckdb import StatementType
from duckdb.sqltypes import DuckDBPyType

from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._storage.disk import failing
from pyraft_fast._tools.sql.columns import Typed, Typer, quoted
from pyraft_fast._tools.sql.output import Kind, Rows
from pyraft_fast._tools.sql.rounding import check_casts
from pyraft_fast._tools.sql.tables import BATCH_ROWS, Table
from pyraft_fast.errors import RaftException, printable

FRAMES_PER_LEVEL: Final = 5  # that readers need at most for each level of a nested value
INTERRUPT_SECONDS: Final = 0.05
LINE_BYTES_MIN: Final = 1 << 20  # DuckDB reads JSON in pieces of twice its longest line
# A statement can neither reach the network or files outside our folder, nor change these settings.
SETTINGS: Final = """
    SET autoinstall_known_extensions = false;
    SET autoload_known_extensions = false;
    SET python_enable_replacements = false;
    SET enable_progress_bar = false;
    SET TimeZone = 'UTC';
    SET temp_directory = {folder};
    SET allowed_directories = [{folder}];
    SET allowed_configs = ['TimeZone'];
    SET enable_external_access = false;
    SET lock_configuration = true;
"""
# A PIVOT is MULTI, since it first looks up its columns.
QUERIES: Final = (
    StatementType.SELECT,
    StatementType.MULTI,
    StatementType.PRAGMA,
    StatementType.EXPLAIN,
)
DEFINITIONS: Final = (StatementType.CREATE, StatementType.SET)
PLAN: Final = "SELECT json_serialize_plan(?, optimize := false)"
READ_ONLY: Final = (
    "this is a read-only copy, which takes only queries, CREATE and SET. "
    "Change data with `pyraft-fast repair`, and export it with --csv, --json or --output"
)
LISTS_TABLES: Final = re.compile(r"\b(show\b|describe\W*$|information_schema|duckdb_|pg_|sqlite_)")
NUMBER_AS_TEXT: Final = "number_as_text"
LONG_NUMBERS: Final = re.compile(r"ENUM\((?:'(?:-?Infinity|NaN|-?\d[-+.\dE]*)'(?:, )?)++\)")
NUMBERS: Final = re.compile(r"u?(tiny|small|big|huge)int|u?integer|bignum|float|double")
AS_JSON: Final = ("list", "array", "struct", "tuple", "map", "union", "variant", "boolean")


def literal(text: str) -> str:
    """A string as SQL spells it."""
    return "'" + text.replace("'", "''") + "'"


@contextmanager
def opened(
    tables: list[Table], progress: ProgressLine, is_for_parquet: bool = False
) -> Iterator[Database]:
    """A database in memory, with a private folder for its files. Raises RaftException."""
    with (
        tempfile.TemporaryDirectory(prefix="pyraft-fast-") as folder,
        duckdb.connect() as connection,
    ):
        connection.execute(SETTINGS.format(folder=literal(folder)))
        yield Database(connection, folder, tables, progress, is_for_parquet)


@contextmanager
def _reading() -> Iterator[None]:
    """A stored value may be nested nearly as deeply as the recursion limit allows its codecs."""
    limit, collects = sys.getrecursionlimit(), gc.isenabled()
    sys.setrecursionlimit(limit * FRAMES_PER_LEVEL)
    gc.disable()  # the values have no cycles, and collections would walk them again and again
    try:
        yield
    finally:
        sys.setrecursionlimit(limit)
        if collects:
            gc.enable()


class Database:
    """The tables in a connection. Its methods raise RaftException."""

    def __init__(
        self,
        connection: duckdb.DuckDBPyConnection,
        folder: str,
        tables: list[Table],
        progress: ProgressLine,
        is_for_parquet: bool,
    ) -> None:
        self._connection, self._progress = connection, progress
        self._is_for_parquet = is_for_parquet
        self.folder = folder  # the only place where statements can read and write files
        self.names = [table.name for table in tables]
        self._unloaded = {table.name.lower(): table for table in tables}
        self._enum_count = 0
        self._definitions: list[str] = []  # the user's

    def execute(self, statement: str) -> None:
        """Run a statement without any check, and ignore its rows."""
        with self._explained():
            self._interruptibly(lambda: self._connection.execute(statement))

    def load(self, text: str | None = None) -> None:
        """Load the tables whose names occur anywhere in some text, or all of them."""
        for name in [*self._unloaded]:
            if text is None or name in text.lower():
                with self._explained(), failing("write to", self.folder), _reading():
                    self._load(self._unloaded[name])
                del self._unloaded[name]

    def schema_of(self, name: str) -> str:
        """The statement that would create a table."""
        self.load(name)
        with self._explained():
            query = "SELECT sql FROM duckdb_tables() WHERE lower(table_name) = lower(?)"
            found = self._connection.execute(query, [printable(name)]).fetchall()
        if not found:
            raise RaftException(f"there is no table {printable(name)}. {self._listing()}")
        return printable(LONG_NUMBERS.sub(NUMBER_AS_TEXT, found[0][0]))

    @contextmanager
    def rows_of(self, text: str) -> Iterator[Rows | None]:
        """Run one statement of the user's, whose rows the block can then read, if it has any."""
        if text != text.encode(errors="replace").decode():
            raise RaftException("the statement is not UTF-8")
        with self._explained():
            kinds = {statement.type for statement in self._connection.extract_statements(text)}
            if not kinds <= {*QUERIES, *DEFINITIONS}:
                raise RaftException(READ_ONLY)
            self.load(None if LISTS_TABLES.search(text.lower()) else text)
            ((plan,),) = self._connection.execute(PLAN, [text]).fetchall()
            check_casts(plan, [text, *self._definitions])

            self._progress.show("running the query")
            if kinds.isdisjoint(QUERIES):
                self.execute(text)
                self._definitions.append(text)
                yield None
                return

            self._connection.execute("BEGIN TRANSACTION READ ONLY")  # WITH can hold a DELETE
            try:
                read = _plan_of if StatementType.EXPLAIN in kinds else _rows_of
                rows = self._interruptibly(lambda: read(self._connection.sql(text)))
                self._progress.clear()
                yield rows
            finally:
                self._connection.execute("ROLLBACK")

    def _interruptibly[T](self, work: Callable[[], T]) -> T:
        """Let another thread call DuckDB, which may not notice Ctrl-C until a query has ended."""
        with ThreadPoolExecutor(1) as pool:
            running = pool.submit(work)
            try:
                return running.result()
            finally:
                while not running.done():  # an interrupt is lost if the query has not begun yet
                    self._connection.interrupt()
                    wait([running], INTERRUPT_SECONDS)

    def _listing(self) -> str:
        return f"The tables are {', '.join(self.names)}"

    @contextmanager
    def _explained(self) -> Iterator[None]:
        try:
            yield
        except duckdb.Error as error:
            text = LONG_NUMBERS.sub(NUMBER_AS_TEXT, str(error))
            text = re.sub(r"\n\tCandidate functions:(\n\t.*)*", "", text).rstrip()
            if text.startswith("Catalog Error: Table with name"):
                # DuckDB's suggestion knows only the tables that are loaded.
                text = f"{text.splitlines()[0]} {self._listing()}"
            raise RaftException("\n".join(map(printable, text.splitlines()))) from None
        finally:
            self._progress.clear()

    def _load(self, table: Table) -> None:
        """Pass the rows through a file of JSON lines, which is DuckDB's fastest way in."""
        columns = self._typed_columns(table)
        fields = [f"c{at}" for at in range(len(columns))]
        rows = map(msgspec.defstruct("Row", fields), *(column.values for column in columns))
        line_bytes_max = LINE_BYTES_MIN
        with tempfile.NamedTemporaryFile(dir=self.folder) as file:
            for batch in batched(rows, BATCH_ROWS, strict=False):
                lines = [*map(msgspec.json.encode, batch)]
                line_bytes_max = max(line_bytes_max, *map(len, lines))
                file.write(b"\n".join(lines) + b"\n")
            file.flush()

            names = ", ".join(quoted(column.name) for column in table.columns)
            types = ", ".join(map("{}: {}".format, fields, (literal(one.type) for one in columns)))
            self.execute(
                f"CREATE OR REPLACE TABLE {quoted(table.name)} ({names}) AS "
                f"SELECT {', '.join(fields)} FROM read_ndjson({literal(file.name)}, "
                f"columns = {{{types}}}, maximum_object_size = {line_bytes_max + 1})"
            )

    def _typed_columns(self, table: Table) -> list[Typed]:
        """Read a whole table, since the last row may still change a column's type."""
        columns: list[list[Any]] = [[] for _ in table.columns]
        for batch in table.batches():
            for column, values in zip(columns, batch, strict=True):
                column += values
            count = len(columns[0])
            self._progress.show(f"{table.name}: {count:,} rows", count, table.row_count)
        typer = Typer(self._create_enum, self._is_for_parquet)
        return [*map(typer.typed, (column.readers for column in table.columns), columns)]

    def _create_enum(self, texts: list[str]) -> str:
        self._enum_count += 1
        name = f"{NUMBER_AS_TEXT}_{self._enum_count}"
        statement = f"CREATE TYPE {name} AS ENUM (SELECT unnest(string_split(?, ' ')))"
        self._connection.execute(statement, [" ".join(texts)])
        return name


def _plan_of(relation: duckdb.DuckDBPyRelation) -> Rows:
    lines = [(line,) for _, plan in relation.fetchall() for line in plan.splitlines()]
    return Rows(["plan"], [Kind.TEXT], iter(lines))


def _rows_of(relation: duckdb.DuckDBPyRelation) -> Rows:
    """Let DuckDB spell the cells. Python's values would lose some, such as an interval's months."""
    spellings = [_spelling(f"#{at}", column) for at, column in enumerate(relation.types, 1)]
    texts = relation.project(", ".join(f"{spelled}::VARCHAR" for spelled, _ in spellings))
    rows = texts.iter_rows()
    cells = chain([*islice(rows, 1)], rows)  # this runs the query to its end
    return Rows(relation.columns, [kind for _, kind in spellings], cells)


def _spelling(cell: str, column: DuckDBPyType) -> tuple[str, Kind]:
    if column.id == "decimal":  # only a wide one keeps its places, and the zero before its point
        scale = dict(column.children)["scale"]
        return f"to_json({cell}::DECIMAL(38, {scale}))", Kind.NUMBER
    if column.id.endswith("with time zone"):  # RFC 3339 needs the minutes, and so does `repair`
        return rf"regexp_replace({cell}::VARCHAR, '[-+]\d\d$', '\0:00')", Kind.TEXT
    if NUMBERS.fullmatch(column.id):
        return cell, Kind.NUMBER
    if column.id in AS_JSON or str(column) == "JSON":
        return f"to_json({cell})", Kind.JSON
    return cell, Kind.INTERVAL if column.id == "interval" else Kind.TEXT
