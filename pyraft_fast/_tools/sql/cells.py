"""Turns the values of a column into those that SQLite stores, and notes how exact they are."""

from decimal import Decimal
from typing import Any, Final

from pyraft_fast._store.words import raw
from pyraft_fast._tools.sql.nested import NestedNumbers
from pyraft_fast._tools.sql.numbers import Exact, FloatBudget, exactness_of
from pyraft_fast._tools.sql.readers import to_json
from pyraft_fast._tools.sql.tables import Column, Kind

PLAIN: Final = frozenset({int, bool, float, bytes, type(None)})


class TooWide(Exception):
    """A column has a number that SQLite's own cannot hold exactly."""

    def __init__(self, column: Column) -> None:
        self.column = column


class Cells:
    """One column while it is filled. A wide one holds its numbers as text."""

    def __init__(self, column: Column, is_wide: bool, is_export: bool) -> None:
        self._column, self._is_wide = column, is_wide
        self._exact_max = Exact.INTEGER if is_export else Exact.NUMBER
        self._budget = FloatBudget()
        self.name = column.name.lower()
        self.exact = Exact.TEXT if is_wide else Exact.NO
        self.nested = NestedNumbers(self.name) if column.kind in (Kind.JSON, Kind.MIXED) else None

    def made_of(self, values: list[Any]) -> list[Any]:
        """Return values that SQLite can store. Raises TooWide."""
        if self.nested is not None:
            self.nested.note(values)
        if self._is_wide:
            return [str(one) if type(one) in (Decimal, int) else _cell(one) for one in values]
        if self._column.kind is Kind.DECIMAL:  # its integers become floats too
            self.exact = Exact.NUMBER if self._budget.takes(values) else Exact.TEXT
        else:
            self.exact = max(self.exact, exactness_of(values, lambda: self._budget))
        if self.exact > self._exact_max:
            raise TooWide(self._column)

        # Most columns need no work, which these tests show without a loop in Python.
        classes = {*map(type, values)}
        if classes <= PLAIN or (classes <= {str, type(None)} and _is_unicode(values)):
            return values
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
    if type(value) is Decimal:
        return float(value)
    return value if type(value) in PLAIN else to_json(value).decode()
