"""A script that gives the compiled modules values which could overflow the C stack."""

import contextlib
import sys
from dataclasses import dataclass
from datetime import UTC, date, datetime
from typing import Any
from zoneinfo import ZoneInfo

import numpy
import pydantic
from freezegun import freeze_time

from pyraft_fast import Index, Machine, RaftException, Timers, read, write
from pyraft_fast.testing import Cluster

DEPTH = 200_000


@dataclass
class Tree:
    children: list[Tree]


class Visit(pydantic.BaseModel):
    at: datetime


@dataclass
class Order:
    placed: datetime
    day: date | None
    visit: Visit


class Shop(Machine):
    orders: dict[datetime, Order]
    by_time: Index[Order] = Index("orders", "placed")
    timers: Timers

    @write
    def place(self, at: datetime) -> Order:
        self.orders[at] = Order(at, date.today(), Visit(at=datetime.now()))
        self.timers.at(datetime.now(UTC)).remind(at)
        return self.orders[at]

    @write
    def remind(self, at: datetime) -> None: ...

    @read
    def since(self, at: datetime) -> list[Order]:
        return self.by_time.values(low=at)


def frozen_time():
    with Cluster() as cluster:
        with freeze_time("2024-05-05 12:00"):
            times = datetime.now(ZoneInfo("Europe/Paris")), datetime.now().replace(hour=13, fold=1)
            orders = [cluster[Shop].place(at) for at in times]
            assert cluster[Shop].since(times[0]) == orders
        cluster.restart()
        assert cluster[Shop].since(times[0]) == orders
        assert (orders[0].placed.tzinfo.key, orders[1].placed.fold) == ("Europe/Paris", 1)
        assert (orders[0].day, type(orders[0].placed)) == (date(2024, 5, 5), datetime)


def nested(wrap):
    value = []
    for _ in range(DEPTH):
        value = wrap(value)
    return value


def cyclic(value, inside):
    inside(value).append(value)
    return value


MAKERS = [
    lambda: nested(lambda value: [value]),
    lambda: nested(lambda value: (value,)),
    lambda: nested(lambda value: {"children": [value]}),
    lambda: nested(lambda value: Tree([value])),
    lambda: cyclic([], lambda value: value),
    lambda: cyclic({"children": []}, lambda value: value["children"]),
    lambda: cyclic(Tree([]), lambda value: value.children),
    lambda: numpy.longdouble(1),  # its `item` is another longdouble
]
VALUES = []


class Forest(Machine):
    trees: dict[str, Tree]
    anything: dict[str, Any]
    numbers: dict[int, float]
    by_key: Index[float] = Index.by_key("numbers")

    @write
    def store(self, field: str) -> None:
        getattr(self, field)[1 if field == "numbers" else "a"] = VALUES[0]

    @read
    def query(self) -> int:
        return self.by_key.count(low=(VALUES[0],))

    @read
    def tree(self, tree: Tree | None = None) -> Tree:
        return VALUES[0]

    @read
    def any(self, value: Any = None) -> Any:
        return VALUES[0]


def keep(node, words):
    node.data["list"] = []
    node.data["list"].append(VALUES[0])
    return node.call("lrange", "list", 0, -1)


def endless_values():
    cluster = Cluster(Forest, nodes=1, handlers={"keep": [keep, "we", 0, 0]})
    forest = cluster[Forest]
    for at, make in enumerate(MAKERS):
        VALUES[:] = [make()]
        for function, *arguments in [
            *((forest.store, field) for field in ("trees", "anything", "numbers")),
            [forest.query],
            [forest.tree],
            [forest.any],
            [forest.tree, *VALUES],
            [forest.any, *VALUES],
            [cluster.command, "forest.tree", *VALUES],
            [cluster.command, "keep"],
        ]:
            print("value", at, function.__name__, flush=True)
            with contextlib.suppress(RaftException, RecursionError, TypeError):
                function(*arguments)
    assert cluster.send("incr", "alive") == 1


if __name__ == "__main__":
    globals()[sys.argv[1]]()
