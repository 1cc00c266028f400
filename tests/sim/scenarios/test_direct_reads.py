"""A read in its caller's thread, with what else happens in that thread."""

import decimal
from collections.abc import Callable, Iterator

import pytest

from pyraft_fast import Index, Machine, read, write
from pyraft_fast.errors import TryAgain
from tests.sim.cluster import Cluster

SIGNALS: list[Callable[[], object]] = []  # handlers that interrupt the next `Stock.twice`


class Stock(Machine):
    items: dict[str, int]
    by_count: Index[int] = Index("items")

    @write
    def set(self, item: str, count: int) -> None:
        self.items[item] = count

    @write
    def fill(self, count: int) -> None:
        for number in range(count):
            self.items[str(number)] = number

    @read
    def get(self, item: str) -> int:
        return self.items[item]

    @read
    def twice(self, item: str) -> int:
        first = self.items[item]
        while SIGNALS:
            SIGNALS.pop()()
        return first + self.items[item]

    @read
    def between(self, low: int, high: int) -> int:
        return self.by_count.count(low=low, high=high)

    @read
    def third(self, item: str) -> decimal.Decimal:
        return decimal.Decimal(self.items[item]) / 3


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(machines=[Stock]) as cluster:
        cluster.run(0.2)
        host = cluster.follower().host
        cluster.wait(host[Stock].set("pen", 1000))
        local = host.reading("local")[Stock]
        for _ in range(3):  # the first calls of a command run in the serving thread
            for call in (local.get, local.twice, local.third):
                cluster.wait(call("pen"))
            cluster.wait(local.between(0, 1))
            cluster.run(0.5)
        yield cluster


def interrupt() -> None:
    raise KeyboardInterrupt


def test_a_read_in_a_signal_handler_leaves_the_interrupted_read_intact(cluster: Cluster) -> None:
    stock, seen = cluster.follower().host.reading("local")[Stock], []
    SIGNALS.append(lambda: seen.append(stock.get("pen").get(0)))
    assert (stock.twice("pen").get(0), seen) == (2000, [1000])


def test_ordered_calls_go_on_after_ctrl_c_in_a_read() -> None:
    with Cluster(machines=[Stock], reads="local") as cluster:
        cluster.run(0.2)
        stock = cluster.follower().host.ordered()[Stock]
        cluster.wait(stock.set("pen", 1))
        for _ in range(3):
            cluster.wait(stock.twice("pen"))
            cluster.run(0.5)
        SIGNALS.append(interrupt)
        with pytest.raises(KeyboardInterrupt):
            stock.twice("pen")
        cluster.wait(stock.set("pen", 2), 3)


def test_a_read_in_a_signal_handler_keeps_its_level(cluster: Cluster) -> None:
    node, answers = cluster.follower(), []
    cluster.cut(node)
    cluster.wait(cluster.leader().host[Stock].set("pen", 2))
    SIGNALS.append(lambda: answers.append(node.host[Stock].get("pen").future))
    node.host.reading("local")[Stock].twice("pen").cancel()
    assert isinstance(answers[0].value, TryAgain)


def test_a_read_does_not_use_its_callers_decimal_context(cluster: Cluster) -> None:
    host = cluster.follower().host
    usual = cluster.wait(host[Stock].third("pen"))
    with decimal.localcontext(decimal.Context(prec=2)):
        answer = host.reading("local")[Stock].third("pen")
    assert cluster.wait(answer) == usual
