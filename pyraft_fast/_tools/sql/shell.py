"""Reads statements one by one, from a terminal or from a script."""

import re
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from importlib import import_module
from typing import Final, TextIO

import duckdb

from pyraft_fast._tools.sql.database import Database
from pyraft_fast._tools.sql.output import Print
from pyraft_fast.errors import RaftException, printable

HELP: Final = "End each statement with a semicolon. There are also .tables, .schema and .quit."
QUIT: Final = (".quit", ".exit")


class Shell:
    """Runs statements and prints their rows."""

    def __init__(self, database: Database, print_rows: Print, out: TextIO) -> None:
        self._database, self._print_rows, self._out = database, print_rows, out

    def run_script(self, lines: Iterable[str]) -> None:
        """Run statements until one fails. Raises RaftException."""
        for statement in _statements(lines):
            if statement in QUIT:
                return
            self._run(statement)

    def interact(self) -> None:
        """Prompt for statements until the user quits."""
        with suppress(ImportError):
            import_module("readline")  # which gives `input` line editing and a history
        self._out.write(f"DuckDB {duckdb.__version__}, on a read-only copy. {HELP}\n")
        while True:
            try:
                self.run_script(_typed_lines())
                return
            except KeyboardInterrupt:
                self._out.write("\n")
            except RaftException as error:
                sys.stderr.write(f"error: {error}\n")

    def _run(self, statement: str) -> None:
        if not statement.startswith("."):
            with self._database.rows_of(statement) as rows:
                if rows is not None:
                    self._print_rows(rows, self._out)
            return

        command, *names = statement.rstrip(";").split()
        if command == ".tables":
            self._out.writelines(f"{name}\n" for name in self._database.names)
        elif command == ".schema":
            for name in names or self._database.names:
                self._out.write(f"{self._database.schema_of(name)}\n")
        elif command == ".help":
            self._out.write(f"{HELP}\n")
        else:
            raise RaftException(f"unknown command {printable(command)}. {HELP}")


def _typed_lines() -> Iterator[str]:
    pending = ""
    with suppress(EOFError):
        while True:
            line = input("   ...> " if pending else "    sql> ") + "\n"
            yield line
            pending += line
            if _is_complete(pending):
                pending = ""


def _is_complete(text: str) -> bool:
    """Whether text ends with a semicolon outside of quotes and comments, or needs none."""
    if text.lstrip()[:1] in ("", "."):
        return True
    data = text.encode(errors="replace")  # the places of tokens are counted in bytes
    tokens = duckdb.tokenize(data.decode())
    starts = [at for at, kind in tokens if kind != duckdb.token_type.comment]
    return bool(starts) and data.startswith(b";", starts[-1])


def _statements(lines: Iterable[str]) -> Iterator[str]:
    """Split lines into statements. A line may have several, and the last needs no semicolon."""
    pending = ""
    for line in lines:
        for piece in re.split("(?<=;)", line):
            pending += piece
            if _is_complete(pending):
                yield from filter(None, [pending.strip()])
                pending = ""
    yield from filter(None, [pending.strip()])
