"""A call through `self.other` behaves like a call from outside."""

import contextlib
from dataclasses import dataclass, field
from typing import Annotated, Any

import pytest
from msgspec import Meta

from pyraft_fast import Index, Machine, Table, read, write
from pyraft_fast.errors import CommandError
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench


@dataclass(slots=True)
class Article:
    left: int
    buyers: list[str] = field(default_factory=list)


class Stock(Machine):
    articles: Table[str, Article]
    by_left: Index[Article] = Index("articles", "left")
    sold: int = 0

    @write
    def take(self, name: str, count: Annotated[int, Meta(gt=0)] = 1) -> Article:
        article = self.articles[name]
        article.left -= count
        article.buyers.append("ann")
        self.sold += count
        self.articles.expire(name, 60)
        if article.left < 0:
            raise LookupError(name)
        return article

    @write
    def take_all(self, names: list[str]) -> None:
        for name in names:
            self.other(Stock).take(name)

    @write
    def sell_out(self, name: str) -> None:
        del self.articles[name]
        raise LookupError

    @write
    def wreck(self) -> None:
        self.articles.clear()
        self.articles["new"] = Article(9)
        raise LookupError

    @read
    def state(self) -> list[Any]:
        items = [(name, one.left, len(one.buyers)) for name, one in self.articles.items()]
        return [
            items,
            self.sold,
            self.by_left.keys(),
            [*map(self.articles.seconds_left, self.articles)],
        ]


UNTOUCHED = [[("pen", 2, 0), ("ink", 0, 0)], 0, ["ink", "pen"], [None, None]]
ONE_SOLD = [[("pen", 1, 1), ("ink", 0, 0)], 1, ["ink", "pen"], [60, None]]


@pytest.fixture
def bench() -> Bench:
    made = Bench(Stock)
    made(lambda stock: stock.articles.update(pen=Article(2), ink=Article(0)))
    return made


@pytest.mark.parametrize("call", [("take", "ink"), ("take_all", ["pen", "ink"]), ("wreck",)])
def test_a_call_that_raises_is_undone_although_it_is_caught(bench: Bench, call: Any) -> None:
    def outer(stock: Stock) -> list[Any]:
        with pytest.raises(LookupError):
            getattr(stock.other(Stock), call[0])(*call[1:])
        return stock.state()

    assert bench(outer) == bench(lambda stock: stock.state()) == UNTOUCHED


def test_the_caller_keeps_its_own_changes_and_objects(bench: Bench) -> None:
    def outer(stock: Stock) -> None:
        pen = stock.other(Stock).take("pen")
        with contextlib.suppress(LookupError):
            stock.other(Stock).take("pen", 5)
        assert pen == Article(1, ["ann"]) and pen is stock.articles["pen"]

    bench(outer)
    assert bench(lambda stock: stock.state()) == ONE_SOLD


@pytest.mark.parametrize("count", [0, "many", None])
def test_arguments_are_checked(bench: Bench, count: Any) -> None:
    with pytest.raises(CommandError, match="count"):
        bench(lambda stock: stock.other(Stock).take("pen", count=count))


def test_a_read_of_another_machine_stores_nothing() -> None:
    class Bids(Machine):
        prices: list[int] = [3, 9, 5]  # noqa: RUF012

        @read
        def sorted(self) -> list[int]:
            self.prices.sort()
            return self.prices

    class Report(Machine):
        @write
        def update(self, looks_first: bool) -> list[int]:
            prices = self.other(Bids).prices if looks_first else None
            assert self.other(Bids).sorted().pop() == 9
            return prices or self.other(Bids).prices

    with Cluster(Bids, Report, nodes=1) as cluster:
        assert cluster[Report].update(False) == cluster[Report].update(True) == [3, 9, 5]


def test_items_that_a_failed_call_has_removed_return_to_their_positions() -> None:
    def add_and_fail(stock: Stock) -> None:
        stock.articles.update({name: Article(1) for name in ("ann", "bob", "cy")})
        with contextlib.suppress(LookupError):
            stock.other(Stock).sell_out("ann")

    bench = Bench(Stock)
    bench(add_and_fail)
    assert bench(lambda stock: [*stock.articles]) == ["ann", "bob", "cy"]


class Shelf(Machine):
    left: int = 0

    @write(waits=True)
    def take(self) -> str:
        self.left -= 1
        with contextlib.suppress(BaseException):
            self.wait(0, otherwise="empty")
        return "taken"

    @write(waits=True)
    def order(self, goes_on: bool) -> str:
        self.left += 10
        try:
            return self.other(Shelf).take()
        except BaseException:
            if goes_on:
                return "ordered"
            raise

    @read
    def count(self) -> int:
        return self.left


@pytest.mark.parametrize(("goes_on", "expected"), [(False, ("empty", 0)), (True, ("ordered", 10))])
def test_a_called_write_that_swallows_its_wait_is_still_undone(goes_on, expected) -> None:
    with Cluster(Shelf) as cluster:
        assert (cluster[Shelf].order(goes_on), cluster[Shelf].count()) == expected


@pytest.mark.parametrize(("level", "left"), [(9, 8), (10, 10)])
def test_a_write_that_every_node_runs_can_swallow_a_wait_only_below_level_10(level, left) -> None:
    run = Bench(Shelf, level=level)
    run.command("shelf.take")
    run.command("shelf.order", True)
    assert run(lambda shelf: shelf.left) == left
