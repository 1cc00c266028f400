"""A reader of a selection gets what a filter in plain Python gives, and pays for nothing else."""

import asyncio
import random
import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from dataclasses import replace
from datetime import date
from functools import partial
from itertools import islice
from typing import Any

import pytest

from pyraft_fast import DictChange, Node, RaftException
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._feed import feed as feeds
from pyraft_fast.testing import Cluster
from tests.support.samples import sample
from tests.support.work import lines_run
from tests.unit.machines.feed.shop import Dearer, Key, Order, Shop, State, hand_over_twice

ANN, BOB, DAY = "ann", "b\N{EURO SIGN}b", date(2027, 1, 1)
# Each selection, and the same in plain Python.
SELECTIONS: list[tuple[Callable[[Any], Any], Callable[[Key, Order], object]]] = [
    (lambda shop: shop.orders, lambda key, order: True),
    (lambda shop: shop.by_customer[ANN], lambda key, order: order.customer == ANN),
    (lambda shop: shop.by_customer[BOB], lambda key, order: order.customer == BOB),
    (lambda shop: shop.by_customer[None], lambda key, order: order.customer is None),
    (
        lambda shop: shop.by_customer[ANN][State.PAID],
        lambda key, order: (order.customer, order.state) == (ANN, State.PAID),
    ),
    (
        lambda shop: shop.by_customer[ANN, State.OPEN, DAY],
        lambda key, order: (order.customer, order.state, order.due) == (ANN, State.OPEN, DAY),
    ),
    (lambda shop: shop.by_tag, lambda key, order: order.tags),
    (lambda shop: shop.by_tag["x"], lambda key, order: "x" in order.tags),
    (lambda shop: shop.tagged[ANN], lambda key, order: order.customer == ANN and order.tags),
    (lambda shop: shop.by_size[True], lambda key, order: order.cents >= 50),
    (lambda shop: shop.by_key[1], lambda key, order: key[0] == 1),
    (lambda shop: shop.by_key[2, "a"], lambda key, order: key == (2, "a")),
]


def available(node: Node, changes: Iterator[DictChange]) -> list[DictChange]:
    node.machines.feed.has_ended = True  # so the loop ends instead of waiting
    found = list(changes)
    node.machines.feed.has_ended = False
    return found


class Reader:
    """Keeps a copy of one selection, and moves between nodes as a browser does."""

    def __init__(self, select: Any, belongs: Any, pace: float) -> None:
        self.select, self.belongs, self.pace = select, belongs, pace
        self.items: dict[Key, Order] = {}
        self.position: str | None = None
        self.wholes = 0

    def connect(self, node: Node, kind: type[Shop]) -> None:
        self.node, self.changes = node, node.changes(kind, self.position).of(self.select)

    def check(self, orders: dict[Key, Order]) -> None:
        for change in available(self.node, self.changes):
            assert all(self.belongs(*item) for item in change.items.items())
            if change.is_whole:
                self.items = {}
                self.wholes += 1
            self.items.update(change.items)
            for key in change.gone:
                del self.items[key]  # it must not hear of other customers' keys
            self.position = str(change.position)
        assert self.items == {key: one for key, one in orders.items() if self.belongs(key, one)}


class Run:
    """Does the same to a cluster and to a plain dict."""

    def __init__(self, cluster: Cluster, seed: int) -> None:
        self.cluster, self.rng, self.kind = cluster, random.Random(seed), Shop
        self.orders: dict[Key, Order] = {}
        self.expiring: set[Key] = set()
        self.readers = [Reader(*pair, pace) for pair in SELECTIONS for pace in (1, 0.05)]
        self.connect_all()

    def connect(self, reader: Reader) -> None:
        reader.connect(self.rng.choice(self.cluster._replicas).node, self.kind)

    def connect_all(self) -> None:
        for reader in self.readers:
            self.connect(reader)

    def some_orders(self) -> dict[Key, Order]:
        choice = self.rng.choice
        return {
            (choice([1, 2, 10]), choice("abc")): Order(
                choice([ANN, ANN, "anna", BOB, None]),
                choice([*State]),
                choice([DAY, None]),
                self.rng.choices("xyz", k=choice([0, 1, 3])),
                self.rng.randrange(100),
            )
            for _ in range(choice([1, 1, 4]))
        }

    def write(self) -> None:
        shop, rng, new = self.cluster[self.kind], self.rng, self.some_orders()
        key = rng.choice([*self.orders]) if self.orders else None
        match rng.randrange(12) if key else -1:
            case 0:
                shop.replace([*new.items()])
                self.orders, self.expiring = new, set()
            case 1:
                with pytest.raises(ValueError, match="undone"):
                    shop.put([*new.items()], fails=True)
            case 2:
                shop.remove(key)
                del self.orders[key]
                self.expiring.discard(key)
            case 3 | 4:
                customer = rng.choice([ANN, BOB, None])
                shop.hand_over(key, customer)
                self.orders[key].customer = customer
            case 5:
                customers = rng.sample([ANN, BOB], 2)
                with suppress(RaftException):
                    self.cluster.send("hand_over_twice", *key, *customers, rng.randrange(2))
                    self.orders[key].customer = customers[1]
            case 6:
                shop.expire(key, 1000)
                self.expiring.add(key)
            case 7:
                self.cluster.pass_time(1001)
                self.orders = {k: v for k, v in self.orders.items() if k not in self.expiring}
                self.expiring = set()
            case _:
                shop.put([*new.items()])
                self.orders |= new
                self.expiring -= new.keys()

    def step(self) -> None:
        match self.rng.randrange(12):
            case 0:
                self.cluster.change_leader()
            case 1:
                with self.cluster.cut(self.rng.randint(1, 3)):
                    self.write()
            case 2 | 3:
                self.connect(self.rng.choice(self.readers))
            case _:
                self.write()
        for reader in self.readers:
            if self.rng.random() < reader.pace:
                reader.check(self.orders)

    def migrate(self) -> None:
        self.cluster.upgrade(Dearer)
        self.kind = Dearer
        self.orders = {key: replace(one, cents=2 * one.cents) for key, one in self.orders.items()}
        self.connect_all()


@pytest.mark.parametrize("seed", sample(1, range(1, 41)))
def test_selections_agree_with_plain_python(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    is_small = seed % 2
    if is_small:
        monkeypatch.setattr(feeds, "FEED_CHANGES_MAX", 15)
    with closing(Cluster(Shop, handlers=[hand_over_twice])) as cluster:
        monkeypatch.setattr(cluster, "check", lambda: None)  # it would start another process
        run = Run(cluster, seed)
        for reader in run.readers:
            reader.check({})
        for _ in range(100):
            run.step()
        # Only a reader that has fallen out of the buffer needs the whole selection again.
        assert (max(reader.wholes for reader in run.readers) > 1) == is_small
        for event in run.migrate, cluster.restart:
            event()
            run.connect_all()
            for _ in range(40):
                run.step()
        for reader in run.readers:
            reader.check(run.orders)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with closing(Cluster(Shop, nodes=1)) as made:
        yield made


def put(cluster: Cluster, customer: str, *numbers: int) -> None:
    cluster[Shop].put([((number, "a"), Order(customer)) for number in numbers])


def of_customer(node: Node, customer: str, *since: Any, **options: Any) -> Any:
    return node.changes(Shop, *since, **options).of(lambda shop: shop.by_customer[customer])


def test_a_reader_can_start_from_now(cluster: Cluster) -> None:
    put(cluster, ANN, 1, 2)
    now = cluster.node.position().get()
    put(cluster, BOB, 1)
    put(cluster, ANN, 3)
    found = available(cluster.node, of_customer(cluster.node, ANN, now))
    assert [(one.items, one.gone, one.is_whole) for one in found] == [
        ({}, ((1, "a"),), False),
        ({(3, "a"): Order(ANN)}, (), False),
    ]
    assert next(cluster.node.changes(Shop, now)).value == Order(BOB)


def test_other_changes_neither_wake_a_reader_nor_make_it_fall_behind(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feeds, "FEED_CHANGES_MAX", 10)
    node, feed = cluster.node, cluster.node.machines.feed
    readers = [of_customer(node, ANN), node.changes(Shop).of(lambda shop: shop.nicknames)]
    assert all(next(reader).is_whole for reader in readers)

    async def follow() -> list[DictChange]:
        tasks = [asyncio.ensure_future(anext(reader)) for reader in readers]
        while len(feed._waiting) < 2:
            await asyncio.sleep(0)
        waits = [*feed._waiting]
        put(cluster, BOB, *range(100))
        assert not any(wait.done() for wait in waits)
        put(cluster, ANN, 7)
        cluster[Shop].name(ANN, "annie")
        return await asyncio.gather(*tasks)

    found = [(change.is_whole, [*change.items]) for change in asyncio.run(follow())]
    assert found == [(False, [(7, "a")]), (False, [ANN])]
    (router,) = feed._routers["shop.orders"].values()
    put(cluster, "eve", *range(100, 110))
    assert len(router._topics) == 2  # Ann has a reader, and Eve has changes


@pytest.mark.parametrize("has_selection", [False, True])
def test_a_write_that_overflows_the_buffer_is_skipped_with_the_same_result(
    monkeypatch: pytest.MonkeyPatch, has_selection: bool
) -> None:
    monkeypatch.setattr(feeds, "FEED_CHANGES_MAX", 10)

    def observe() -> tuple[list[Any], int]:
        with closing(Cluster(Shop, nodes=1)) as cluster:
            node, shop = cluster.node, cluster[Shop]
            put(cluster, ANN, *range(50))
            changes = node.changes(Shop)
            readers = [changes.of(lambda shop: shop.orders), changes.of(lambda s: s.nicknames)]
            readers += [of_customer(node, ANN)] * has_selection
            assert all(next(reader).is_whole for reader in readers)
            found, lines = [], 0
            for write in (
                partial(shop.replace, [((1, "b"), Order(ANN))]),
                partial(put, cluster, ANN, 2),
                partial(put, cluster, BOB, *range(100, 150)),
                partial(shop.name, ANN, "annie"),
            ):
                lines += lines_run(write)
                for reader in readers:
                    news = available(node, reader)
                    found.append([(c.items, c.gone, c.is_whole, c.position[1:]) for c in news])
            return found, lines

    found, lines = observe()
    monkeypatch.setattr(feeds.Feed, "overflows", lambda feed, count: False)
    expected, plain_lines = observe()
    assert found == expected
    assert lines < plain_lines - 1000


def test_a_skipped_write_wakes_its_readers(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feeds, "FEED_CHANGES_MAX", 10)
    put(cluster, ANN, *range(50))
    node, feed = cluster.node, cluster.node.machines.feed
    readers = [of_customer(node, ANN), node.changes(Shop).of(lambda shop: shop.orders)]
    assert all(next(reader).is_whole for reader in readers)

    async def follow() -> list[DictChange]:
        tasks = [asyncio.ensure_future(anext(reader)) for reader in readers]
        while len(feed._waiting) < 2:
            await asyncio.sleep(0)
        cluster[Shop].replace([])
        assert not feed._waiting
        return await asyncio.gather(*tasks)

    assert [(one.is_whole, one.items) for one in asyncio.run(follow())] == [(True, {})] * 2


def test_a_backlog_keeps_a_selections_changes(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feeds, "FEED_CHANGES_MAX", 10)
    changes = of_customer(cluster.node, ANN, backlog_bytes=10**6)
    next(changes)
    put(cluster, BOB, *range(50))
    assert len(cluster.node.machines.feed._buffer) == 10
    put(cluster, ANN, *range(50))
    assert [change.is_whole for change in available(cluster.node, changes)] == [False] * 50


@pytest.mark.parametrize(
    "select", [lambda shop: shop.by_nickname[BOB * 99], lambda shop: shop.by_name[BOB]]
)
def test_plain_values_and_names_can_be_selected(cluster: Cluster, select: Any) -> None:
    changes = cluster.node.changes(Shop).of(select)
    cluster[Shop].name(BOB, BOB * 99)
    cluster[Shop].name(BOB + "x", BOB)
    assert next(changes).items == {BOB: BOB * 99}
    cluster.pass_time(2)
    assert [change.gone for change in available(cluster.node, changes)] == [(BOB,)]


def test_an_item_that_is_renewed_at_its_deadline_is_not_lost(cluster: Cluster) -> None:
    """A read's clock is ahead of the log's, so a write in flight may renew what a query hides."""
    put(cluster, ANN, 1)
    cluster[Shop].expire((1, "a"), 5)
    node = cluster.node
    changes = of_customer(node, ANN)
    node.store.now_ms += 6000
    assert node.machines.reading(Shop, lambda shop: shop.by_customer[ANN].count())() == 0
    assert [*changes._changes._read_state().values["orders"]] == [(1, "a")]


def test_an_unreadable_item_makes_readers_ask_the_index_again(cluster: Cluster) -> None:
    changes = of_customer(cluster.node, ANN)
    since = next(changes).position
    table = cluster.node.machines.find(Shop).orders
    cluster.node.store.version += 1
    cluster.node.machines.feed.expired(table, '[1,"a"]', b"\x81\xa8customer\x07")
    assert next(changes).is_whole
    assert next(of_customer(cluster.node, BOB, since)).is_whole


def test_readers_hold_no_decoded_items(cluster: Cluster) -> None:
    orders = [((at, "a"), Order(str(at % 4), tags=["long" * 250])) for at in range(400)]
    cluster[Shop].put(orders)
    next(of_customer(cluster.node, ANN))  # builds the indexes
    tracemalloc.start()
    try:
        wholes = [next(of_customer(cluster.node, str(at))) for at in range(4)]
        used_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert used_bytes < len(orders) * 500
    assert [*islice(wholes[1].items.items(), 2)] == [orders[1], orders[5]]


@pytest.mark.parametrize(
    "select",
    [
        lambda shop: shop.by_customer[ANN].values(),
        lambda shop: shop.orders[1, "a"],
        lambda shop: shop.by_tag["x", "y"],
        lambda shop: shop.missing,
        lambda shop: None,
    ],
)
def test_a_query_or_an_item_cannot_be_followed(cluster: Cluster, select: Any) -> None:
    with pytest.raises(ConfigError, match="or an index with a subscript"):
        cluster.node.changes(Shop).of(select)


def test_a_subscript_must_fit_the_index(cluster: Cluster) -> None:
    for since in None, cluster.node.position().get():
        with pytest.raises(TypeError, match="type int for customer"):
            next(of_customer(cluster.node, 7, since))
