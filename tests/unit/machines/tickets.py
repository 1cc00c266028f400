"""A machine with attributes that have no annotation, and with caches."""

import re
from functools import cache, cached_property
from typing import Any

from pyraft_fast import Machine, read, write


class Tickets(Machine):
    sold: dict[str, int]
    issued = 0
    last = None
    _pattern = None
    FEE = 3

    @write
    def next(self, name: str) -> Any:
        before, self.last = self.last, name
        self.issued += 1
        self.sold[name] = self.FEE
        return [self.issued, before]

    @write
    def fail(self) -> None:
        self.issued += 1
        raise ValueError

    @write
    def stamp(self) -> None:
        self.last = self.now

    @write
    def matches(self, text: str) -> bool:
        if self._pattern is None:
            self._pattern = re.compile("a+")
        return bool(self._pattern.match(text))

    @cached_property
    def total(self) -> int:
        return sum(self.sold.values())

    @cache  # noqa: B019
    def count(self) -> int:
        return len(self.sold)

    @read
    def sums(self) -> list[int]:
        return [self.total, self.count()]
