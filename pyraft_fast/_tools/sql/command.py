"""`pyraft-fast sql`: its flags, and the choice between a query, the shell and a file."""

import os
import sys
from collections.abc import Sequence
from importlib.util import find_spec
from typing import Final, TextIO

from pyraft_fast._config.flags import FlagParser, tool_parser
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._tools.data.connection_flags import DEFAULT_HELP, add_client_flags
from pyraft_fast._tools.data.stored_machines import SOURCE_HELP, add_source_flags, load_machines
from pyraft_fast._tools.sql.output import print_csv, print_json, print_table
from pyraft_fast._tools.sql.tables import tables_of
from pyraft_fast.errors import ConfigError, RaftException

# These need DuckDB, and --help works without it.
lazy from pyraft_fast._tools.sql.database import opened
lazy from pyraft_fast._tools.sql.export import check_target, export
lazy from pyraft_fast._tools.sql.shell import Shell

DESCRIPTION: Final = """\
Query the typed machines with DuckDB, on a copy in this process. A cluster pays what a backup costs,
and the user needs the same permission. Without a query, this opens a shell, or reads a script.
"""
EPILOG: Final = """\
  pyraft-fast sql 5010 "SELECT tenant, sum(cents) FROM events GROUP BY 1"
  pyraft-fast sql today.backup .schema
  pyraft-fast sql today.backup --output today.duckdb
  pyraft-fast sql today.backup --output today/          a Parquet file for each table

Each dict is a table with the column `key`, and either its records' fields or `value`. If several
machines have its name, it is called like `shop_orders`. The other fields are in `shop_fields`.

Columns have the types of their fields, so you can write address.city, unnest(lines), or
created > now() - INTERVAL 7 DAYS. Times are in UTC, unless you SET TimeZone. A SecretStr is masked,
but not a password in a plain str.

Sums and products of decimals and integers are exact, and an overflow is an error. Division and
avg() give floats. A column that needs more than 38 digits is text, which .schema shows.

In CSV, text that a spreadsheet would run as a formula gets an apostrophe in front.

exit status: 0 done; 1 the data cannot be read, or a statement failed; 2 invalid flags.
"""


def run(argv: Sequence[str], out: TextIO, terminal: TextIO | None) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    source, query = args.source, args.query
    if query is None and source is not None and _is_query(source):
        source, query = None, source
    if find_spec("duckdb") is None:
        raise RaftException("`sql` needs DuckDB: run `pip install 'pyraft-fast[sql]'`")
    if args.output is not None:
        if query is not None:
            raise ConfigError("--output writes all tables; for a query's rows, use --csv or --json")
        check_target(args.output)

    tables = tables_of(load_machines(source, args).values(), args.show_secrets)
    if not tables:
        raise RaftException("the data have no typed machines, and Redis keys cannot be queried")
    if args.output is not None:
        export(tables, args.output, ProgressLine(sys.stderr))
        out.write(f"{args.output} has the tables {', '.join(table.name for table in tables)}\n")
        return 0

    with opened(tables, ProgressLine(sys.stderr)) as database:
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
    add(
        "--output",
        metavar="PATH",
        help="write all tables to a DuckDB file, or as Parquet to FOLDER/",
    )
    parser.set_defaults(print_rows=print_table)
    add_client_flags(parser)
    return parser
