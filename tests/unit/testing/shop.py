"""A program with bugs that only some orders of commands expose."""

from dataclasses import dataclass, field
from enum import Enum
from typing import Annotated

import msgspec

from pyraft_fast import Machine, RaftException, read, write


class Kind(Enum):
    PEN = "pen"
    INK = "ink"


@dataclass
class Line:
    kind: Kind
    amount: Annotated[int, msgspec.Meta(ge=1, le=5)] = 1


@dataclass
class Basket:
    lines: list[Line] = field(default_factory=list)
    note: str | None = None


class Empty(RaftException):
    code = "EMPTY"


class Shop(Machine):
    baskets: dict[str, Basket]
    sold: int = 0

    @write
    def put(self, owner: str, line: Line) -> int:
        basket = self.baskets.setdefault(owner, Basket())
        basket.lines.append(line)
        return len(basket.lines)

    @write
    def buy(self, owner: str) -> int:
        basket = self.baskets.pop(owner)
        if not basket.lines:
            raise Empty(f"{owner} has nothing")
        self.sold += sum(line.amount for line in basket.lines)
        return self.sold

    @read
    def count(self) -> int:
        return self.sold


class Broken(Shop):
    """Forgets that a basket may hold much."""

    @write
    def average(self, owner: str) -> float:
        lines = self.baskets[owner].lines
        return self.sold / (2 - len(lines))


class Leaking(Shop):
    """A refund that may come twice."""

    @write
    def refund(self, amount: Annotated[int, msgspec.Meta(gt=0)]) -> None:
        self.sold -= amount


class Queue(Machine):
    """Counts who waits, and forgets that nobody may."""

    items: list[str] = []  # noqa: RUF012 - the state of a machine
    taken: int = 0

    @write
    def put(self, item: str) -> None:
        self.items.append(item)

    @write(waits=True)
    def take(self, share: int) -> str:
        if not self.items:
            self.wait(60)
        self.taken += 10 // share
        return self.items.pop(0)

    @read
    def count(self) -> int:
        return self.taken
