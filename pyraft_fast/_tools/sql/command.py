"""`pyraft-fast sql`: its flags, and the choice between a query, the shell and a file."""

import os
import sqlite3
import sys
from collections.abc import Sequence
from contextlib import closing
from typing import Final, TextIO

from pyraft_fast._config.flags import FlagParser, tool_parser
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._storage.inputs import read_top
from pyraft_fast._tools.data.connection_flags import DEFAULT_HELP, add_client_flags
from pyraft_fast._tools.data.download import replacing
from pyraft_fast._tools.data.stored_machines import SOURCE_HELP, add_source_flags, load_machines
from pyraft_fast._tools.sql.database import Database
from pyraft_fast._tools.sql.output import print_csv, print_json, print_table
from pyraft_fast._tools.sql.shell import Shell
from pyraft_fast._tools.sql.tables import Table, tables_of
from pyraft_fast.errors import ConfigError, RaftException

SQLITE_FILE: Final = b"SQLite format 3\0"
DESCRIPTION: Final = """\
Query the typed machines with SQLite, on a copy in this process. A cluster pays what a backup costs,
and the user needs the same permission. Without a query, this opens a shell, or reads a script.
"""
EPILOG: Final = """\
  pyraft-fast sql 5010 "SELECT tenant, sum(cents) FROM events GROUP BY 1"
  pyraft-fast sql today.backup .schema
  pyraft-fast sql today.backup --output today.db

Each dict is a table with the column `key`, and either its records' fields or `value`. If several
machines have its name, it is called like `shop_orders`. The other fields are in `shop_fields`.

Nested values are JSON, as in address->>'city'. A time is text, in UTC if it has a zone, and
compares with datetime('now', '-7 days'). A timedelta is seconds, NaN is NULL, and bytes are printed
as base64. A SecretStr is masked, but not a password in a plain str.

Decimals and large integers compare exactly, and sum() is exact. Arithmetic that could round them is
refused: use decimal_add, decimal_sub, decimal_mul and decimal_sum, which return exact text, or
accept floats with CAST(price AS REAL). A column is such text too if its decimals add up to more
than 15 digits, or its integers exceed 64 bits, and so are all decimals in --output. In JSON,
the operator -> gives such text. An integer result past 64 bits is refused.

In CSV, text that a spreadsheet would run as a formula gets an apostrophe in front.

exit status: 0 done; 1 the data cannot be read, or a statement failed; 2 invalid flags.
"""


def run(argv: Sequence[str], out: TextIO, terminal: TextIO | None) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    source, query = args.source, args.query
    if query is None and source is not None and _is_query(source):
        source, query = None, source
    if args.output is not None:
        _check_output(args.output, query)

    tables = tables_of(load_machines(source, args).values(), args.show_secrets)
    if not tables:
        raise RaftException("the data have no typed machines, and Redis keys cannot be queried")
    if args.output is not None:
        _export(tables, args.output)
        out.write(f"{args.output} has the tables {', '.join(table.name for table in tables)}\n")
        return 0

    with closing(sqlite3.connect(":memory:", autocommit=True)) as connection:
        database = Database(connection, tables, ProgressLine(sys.stderr))
        shell = Shell(database, args.print_rows, out)
        if query is not None:
            shell.run_script([query])
        elif terminal is not None and terminal.isatty():
            shell.interact()
        else:
            shell.run_script(terminal or ())
    return 0


def _is_query(word: str) -> bool:
    is_statement = len(word.split()) > 1 or word in (".tables", ".schema")
    return is_statement and not os.path.exists(word)


def _check_output(path: str, query: str | None) -> None:
    if query is not None:
        raise ConfigError("--output writes all tables; for a query's rows, use --csv or --json")
    if os.path.exists(path) and not (
        os.path.isfile(path) and read_top(path).startswith(SQLITE_FILE)
    ):
        raise ConfigError(f"{path} exists, and is no SQLite database: name another file")


def _export(tables: list[Table], path: str) -> None:
    with (
        replacing(path, ()) as temporary,
        closing(sqlite3.connect(os.path.abspath(temporary), autocommit=True)) as connection,
    ):
        connection.execute("PRAGMA journal_mode = MEMORY")  # a failure removes the file anyway
        Database(connection, tables, ProgressLine(sys.stderr), is_export=True).fill()


def _parser() -> FlagParser:
    parser = tool_parser("sql", DESCRIPTION, EPILOG)
    add = parser.add_argument
    add("source", nargs="?", metavar="SOURCE", help=f"{SOURCE_HELP} {DEFAULT_HELP}")
    add("query", nargs="?", metavar="QUERY", help="SQL, .tables or .schema")
    add("--show-secrets", action="store_true", help="do not mask secrets")
    add_source_flags(parser)
    add = parser.add_mutually_exclusive_group().add_argument
    add("--csv", dest="print_rows", action="store_const", const=print_csv, help="print CSV")
    add("--json", dest="print_rows", action="store_const", const=print_json, help="print JSON")
    add("--output", metavar="FILE", help="write all tables to a SQLite database")
    parser.set_defaults(print_rows=print_table)
    add_client_flags(parser)
    return parser
