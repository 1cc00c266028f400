"""Notes where a column's JSON has exact numbers, since SQLite reads them as floats."""

import re
from collections import defaultdict
from decimal import Decimal
from itertools import chain
from typing import Any, Final

from pyraft_fast._tools.sql.numbers import Exact, FloatBudget, exactness_of

CONTAINERS: Final = frozenset({dict, list, tuple})
# A path as a statement spells it, such as 0, 'price', '$.lines[0]' or '$."a b"'.
TO_POSITION: Final = re.compile(r"\d+|'[^']*]'")
TO_KEY: Final = re.compile(r"""'(?:\$.*\."([^"'\\]*)"|\$.*\.([^."'\\]*)|([^$"'\\][^"'\\]*))'""")

type Step = str | None  # the key under which a number lies, or None in an array


class NestedNumbers:
    """The exact numbers inside the values of one column, by the last step of their paths."""

    def __init__(self, column: str) -> None:
        self.column = column
        self.outermost = Exact.NO  # of the values' own elements
        self._exact: dict[Step, Exact] = {}
        self._budgets: dict[Step, FloatBudget] = defaultdict(FloatBudget)
        self._anywhere = Exact.NO

    def note(self, values: list[Any]) -> None:
        """Look through more values of the column."""
        is_outermost = True
        while values:
            steps, values = _by_step(values), []
            for step, elements in steps.items():
                classes = {*map(type, elements)}
                if not CONTAINERS.isdisjoint(classes):
                    values += elements
                if int in classes or Decimal in classes:
                    self._add(step, elements, is_outermost)
            is_outermost = False

    def _add(self, step: Step, elements: list[Any], is_outermost: bool) -> None:
        if exact := exactness_of(elements, lambda: self._budgets[step]):
            self._exact[step] = max(exact, self._exact.get(step, exact))
            self._anywhere = max(exact, self._anywhere)
            if is_outermost:
                self.outermost = max(exact, self.outermost)

    def at(self, path: str) -> Exact:
        """How exact the numbers at a path are. A computed path may lead anywhere."""
        if TO_POSITION.fullmatch(path):
            return self._exact.get(None, Exact.NO)
        if found := TO_KEY.fullmatch(path):
            return self._exact.get("".join(filter(None, found.groups())), Exact.NO)
        return self._anywhere


def _by_step(values: list[Any]) -> dict[Step, list[Any]]:
    steps: dict[Step, list[Any]] = defaultdict(list)
    for key, element in chain.from_iterable(one.items() for one in values if type(one) is dict):
        steps[key].append(element)
    steps[None] = [*chain.from_iterable(one for one in values if type(one) in (list, tuple))]
    return steps
