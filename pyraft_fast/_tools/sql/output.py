"""Prints the rows of a query. Stored text must not act on a terminal, or in a spreadsheet."""

import json
import re
import unicodedata
from collections.abc import Callable, Iterator
from enum import Enum, auto
from itertools import chain, islice
from typing import Final, NamedTuple, TextIO

import msgspec

from pyraft_fast._tools.sql.tables import distinct
from pyraft_fast.errors import printable

MEASURED_ROWS: Final = 1000  # which decide the widths of a table's columns
WIDTH_MAX: Final = 60  # to which other cells are padded
# A spreadsheet runs a cell that begins like this, unless it is a number such as -1.5 or +49 30 123.
FORMULA: Final = re.compile(r"(?![-+]\.?\d[\d .]*([eE][-+]?\d+)?\Z)([\t\r]|\s*[-=+@－＝＋＠])")
# JSON lacks these floats, which DuckDB spells in two ways. The pattern steps over strings.
UNBOUNDED: Final = re.compile(r'("(?:[^"\\]|\\.)*+")|(-?nan|NaN)|inf|Infinity')

type Print = Callable[[Rows, TextIO], None]


class Kind(Enum):
    """How the text of a column's cells is to be taken."""

    NUMBER = auto()
    JSON = auto()
    INTERVAL = auto()  # it may begin with a minus, but is no formula
    TEXT = auto()


class Rows(NamedTuple):
    """The result of a query. Each cell is text, or None for NULL."""

    names: list[str]
    kinds: list[Kind]
    cells: Iterator[tuple[str | None, ...]]


def print_table(rows: Rows, out: TextIO) -> None:
    """Print aligned columns, with numbers on the right."""
    first = [*islice(rows.cells, MEASURED_ROWS)]
    widths = [
        max(min(_width(_text(cell)), WIDTH_MAX) for cell in column)
        for column in zip(rows.names, *first, strict=True)
    ]
    for row in chain([rows.names, ["-" * width for width in widths]], first, rows.cells):
        out.write("  ".join(map(_padded, row, widths, rows.kinds)).rstrip() + "\n")


def _text(cell: str | None) -> str:
    return "NULL" if cell is None else printable(cell)


def _width(text: str) -> int:
    if text.isascii():
        return len(text)
    visible = (char for char in text if not unicodedata.combining(char))
    return sum(1 + (unicodedata.east_asian_width(char) in "WF") for char in visible)


def _padded(cell: str | None, width: int, kind: Kind) -> str:
    text = _text(cell)
    padding = " " * (width - _width(text))
    return padding + text if kind is Kind.NUMBER else text + padding


def print_csv(rows: Rows, out: TextIO) -> None:
    """Print a header and the rows. Only text is quoted, so NULL differs from an empty string."""
    clean = printable if out.isatty() else str

    def field(cell: str | None, kind: Kind = Kind.TEXT) -> str:
        if cell is None or kind is Kind.NUMBER:
            return cell or ""
        if kind is not Kind.INTERVAL and FORMULA.match(cell):
            cell = f"'{cell}"
        return '"' + clean(cell).replace('"', '""') + '"'

    out.write(",".join(map(field, rows.names)) + "\n")
    for row in rows.cells:
        # A lone NULL would give an empty line, which readers skip.
        out.write((",".join(map(field, row, rows.kinds)) or '""') + "\n")


def print_json(rows: Rows, out: TextIO) -> None:
    """Print an array with an object for each row."""
    keys, separator = [_json(name, Kind.TEXT) + ":" for name in distinct(rows.names)], "\n"
    out.write("[")
    for row in rows.cells:
        text = "{" + ",".join(map(str.__add__, keys, map(_json, row, rows.kinds))) + "}"
        out.write(separator + (text if text.isprintable() else _escaped_json(text)))
        separator = ",\n"
    out.write("\n]\n")


def _json(cell: str | None, kind: Kind) -> str:
    if cell is None:
        return "null"
    if kind is Kind.NUMBER or kind is Kind.JSON:
        return UNBOUNDED.sub(lambda found: found[1] or ("null" if found[2] else "1e999"), cell)
    return msgspec.json.encode(cell).decode()


def _escaped_json(text: str) -> str:
    return "".join(char if char.isprintable() else json.dumps(char)[1:-1] for char in text)
