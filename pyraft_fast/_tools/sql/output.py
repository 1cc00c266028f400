"""Prints the rows of a query. Stored text must not act on a terminal, or in a spreadsheet."""

import base64
import csv
import json
import re
import sqlite3
import unicodedata
from collections.abc import Callable
from itertools import chain
from typing import Any, Final, TextIO

from pyraft_fast._tools.sql.tables import distinct
from pyraft_fast._tools.sql.terms import as_written
from pyraft_fast.errors import printable
from pyraft_fast.machines._values.plain import to_json

MEASURED_ROWS: Final = 1000  # which decide the widths of a table's columns
WIDTH_MAX: Final = 60  # to which other cells are padded
# A spreadsheet runs a cell that begins like this, unless it is just a negative number.
FORMULA: Final = re.compile(r"(?!-\d+(\.\d+)?(E[+-]\d+)?\Z)([\t\r]|\s*[-=+@－＝＋＠])")

type Print = Callable[[sqlite3.Cursor, TextIO], None]


def _names(cursor: sqlite3.Cursor) -> list[str]:
    return [as_written(column[0]) for column in cursor.description]


def _base64(value: Any) -> Any:
    return base64.b64encode(value).decode() if type(value) is bytes else value


def print_table(cursor: sqlite3.Cursor, out: TextIO) -> None:
    """Print aligned columns, with numbers on the right."""
    names, first = _names(cursor), cursor.fetchmany(MEASURED_ROWS)
    widths = [
        max(min(_width(_text(value)), WIDTH_MAX) for value in column)
        for column in zip(names, *first, strict=True)
    ]
    for row in chain([names, ["-" * width for width in widths]], first, cursor):
        out.write("  ".join(map(_padded, row, widths)).rstrip() + "\n")


def _text(value: Any) -> str:
    return "NULL" if value is None else printable(str(_base64(value)))


def _width(text: str) -> int:
    if text.isascii():
        return len(text)
    visible = (char for char in text if not unicodedata.combining(char))
    return sum(1 + (unicodedata.east_asian_width(char) in "WF") for char in visible)


def _padded(value: Any, width: int) -> str:
    text = _text(value)
    padding = " " * (width - _width(text))
    return padding + text if type(value) in (int, float) else text + padding


def print_csv(cursor: sqlite3.Cursor, out: TextIO) -> None:
    """Print a header and the rows. Only text is quoted, so NULL differs from an empty string."""
    clean = printable if out.isatty() else str

    def cell(value: Any) -> Any:
        if type(value := _base64(value)) is not str:
            return value
        return clean(f"'{value}" if FORMULA.match(value) else value)

    writer = csv.writer(out, quoting=csv.QUOTE_STRINGS, lineterminator="\n")
    for row in chain([_names(cursor)], cursor):
        # The module refuses a lone NULL, whose line would be empty.
        writer.writerow([""] if row == (None,) else map(cell, row))


def print_json(cursor: sqlite3.Cursor, out: TextIO) -> None:
    """Print an array with an object for each row."""
    names, separator = distinct(_names(cursor)), "\n"
    out.write("[")
    for row in cursor:
        text = to_json(dict(zip(names, row, strict=True)))
        out.write(separator + (text if text.isprintable() else _escaped_json(text)))
        separator = ",\n"
    out.write("\n]\n")


def _escaped_json(text: str) -> str:
    return "".join(char if char.isprintable() else json.dumps(char)[1:-1] for char in text)
