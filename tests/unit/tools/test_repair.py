"""`pyraft-fast repair` changes items as a write would, and only those that it has shown."""

import io
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Final, NamedTuple
from uuid import UUID, uuid4

import pytest
from msgspec import Meta
from pydantic import BaseModel, Field, SecretStr

from pyraft_fast import Index, Machine, Stored, Table, Timers, raft, read, write
from pyraft_fast._tools import repair as repair_tool
from pyraft_fast._tools.data.stored_machines import machines_in
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.tools.copies import Terminal, repair, stored


@dataclass
class Order:
    code: str
    price: Annotated[Decimal, Stored(name="cost")] = Decimal(1)
    count: Annotated[int, Meta(ge=0)] = 1


class User(BaseModel):
    pin: SecretStr
    age: int = Field(default=0, ge=0)
    id: UUID = Field(default_factory=uuid4)


class Spot(NamedTuple):
    x: int
    y: int


@dataclass
class Cat:
    lives: int
    toys: list[str] = field(default_factory=list)


class Shop(Machine):
    orders: dict[int, Order]
    by_code: Index[Order] = Index("orders", "code", unique=True)
    users: dict[str, User]
    spots: dict[tuple[str, int], Spot]
    things: dict[str, Order | Cat]
    sessions: Table[str, bytes]
    last_id: int = 0
    lead: str | None = "ann"
    timers: Timers

    @write
    def add(self, id: int, code: str) -> None:
        self.orders[id] = Order(code)

    @write
    def fill(self) -> None:
        self.orders.update({id: Order(f"c{id}") for id in range(1, 4)})
        self.users["ann"] = User(pin=SecretStr("hidden-pin"))
        self.spots["a", 1] = Spot(1, 2)
        self.things["a"] = Cat(9, ["ball"])
        for name, seconds in ("short", 10), ("long", 100):
            self.sessions[name] = b"\xff"
            self.sessions.expire(name, seconds)

    @write
    def lose(self) -> None:
        self.orders.clear()
        self.sessions.clear()

    @read
    def codes(self) -> dict[int, str]:
        return {id: order.code for id, order in self.by_code.items()}

    @read
    def shown(self, name: str) -> str:
        return repr(getattr(self, name))

    @read
    def user(self) -> User:
        return self.users["ann"]

    @read
    def left(self) -> dict[str, float | None]:
        return {name: self.sessions.seconds_left(name) for name in self.sessions}


@raft.write_handler
def sneak(node: Any) -> None:
    words = ["shop.repair-items", "delete", "orders", "1", "", ""]
    node.worker.handler[words[0]][0](node, words)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(Shop, nodes=2, handlers=[sneak]) as made:
        made[Shop].fill()
        made.upgrade()
        yield made


class Slow(Terminal):
    """A terminal whose user says yes only after something else has happened."""

    def __init__(self, meanwhile: Callable[[], object]) -> None:
        super().__init__("yes\n")
        self._meanwhile = meanwhile

    def readline(self, size: int = -1, /) -> str:  # type: ignore[override]
        self._meanwhile()
        return super().readline(size)


def test_some_fields_are_set_and_shown(cluster: Cluster) -> None:
    status, said = repair(cluster, "set", "shop", "orders", "1", '{"code": "x", "price": 19.90}')
    assert (status, said.splitlines()) == (0, [
        "shop.orders: 1 item to change",
        '  - 1: {"code": "c1", "price": "1"}',
        '  + 1: {"code": "x", "price": "19.90"}',
        "changed 1 item",
    ])  # fmt: skip
    assert cluster[Shop].codes() == {2: "c2", 3: "c3", 1: "x"}
    assert "0 items" in repair(cluster, "set", "shop", "orders", "1", '{"code": "x"}')[1]


def test_each_kind_of_value_is_set(cluster: Cluster) -> None:
    for *words, shown in (
        ("last_id", "5100", "5100"),
        ("lead", "null", "None"),
        ("spots", '["a", 1]', '{"y": 5}', "{('a', 1): Spot(x=1, y=5)}"),
        ("things", "a", '{"lives": 8}', "{'a': Cat(lives=8, toys=['ball'])}"),
        ("things", "a", '{"@type": "Order", "code": "z"}', f"{ {'a': Order('z')} }"),
        ("sessions", "long", "é\udcfe", r"{'short': b'\xff', 'long': b'\xc3\xa9\xfe'}"),
    ):
        assert repair(cluster, "set", "shop", *words)[0] == 0
        assert cluster[Shop].shown(words[0]) == shown
    assert cluster[Shop].left() == pytest.approx({"short": 10, "long": 100}, abs=0.5)


def test_a_named_tuple_in_a_key_may_be_spelled_as_sql_prints_it() -> None:
    class Plan(Machine):
        rooms: dict[Spot, int]
        desks: dict[tuple[str, Spot | None], int]

        @read
        def both(self) -> tuple[dict[Spot, int], dict[tuple[str, Spot | None], int]]:
            return self.rooms, self.desks

    with Cluster(Plan, nodes=1) as cluster:
        assert repair(cluster, "set", "plan", "rooms", '{"y": 2, "x": 1}', "5")[0] == 0
        assert repair(cluster, "set", "plan", "desks", '["a", {"x": 3, "y": 4}]', "6")[0] == 0
        assert cluster[Plan].both() == ({Spot(1, 2): 5}, {("a", Spot(3, 4)): 6})
        assert "5" in str(cluster.send("raft.state", "plan", "rooms", "item", '{"x": 1, "y": 2}'))
        with pytest.raises(CommandError, match="the keys of"):
            repair(cluster, "set", "plan", "rooms", '{"x": 1, "z": 2}', "5")


def test_a_copy_shows_that_it_replaces_a_secret(cluster: Cluster) -> None:
    source = stored(cluster, "shop")
    _, said = repair(cluster, "set", "shop", "users", "ann", '{"age": 7}')
    assert "pin" not in said
    _, said = repair(cluster, "copy", "shop", "users", "ann", source=source)
    assert '+ "ann": {"pin": "**********", "age": 0}' in said


def test_a_secret_stays_as_it_is_and_is_not_shown(cluster: Cluster) -> None:
    before = cluster[Shop].user()
    _, said = repair(cluster, "set", "shop", "users", "ann", '{"age": 7}')
    assert cluster[Shop].user() == before.model_copy(update={"age": 7})
    assert "age" in cluster[Shop].user().model_fields_set
    said += repair(cluster, "set", "shop", "users", "ann", '{"pin": "hidden-too"}')[1]
    assert cluster[Shop].user().pin.get_secret_value() == "hidden-too"
    assert "hidden" not in said + repair(cluster, "delete", "shop", "users", "ann")[1]


def test_mistakes_are_refused_and_change_nothing(cluster: Cluster) -> None:
    source = stored(cluster, "shop")
    before = [cluster[Shop].shown(name) for name in ("orders", "users", "last_id")]
    for *words, problem in (
        ("set", "orders", "1", '{"count": -1}', ">= 0"),
        ("set", "orders", "1", '{"count": "many"}', "expected int"),
        ("set", "orders", "1", '{"cuont": 2}', "has no field 'cuont'"),
        ("set", "orders", "9", '{"code": "a", "cuont": 2}', "has no field 'cuont'"),
        ("set", "orders", "9", '{"count": 2}', "code"),
        ("set", "orders", "1", '{"code": "c2"}', "by_code"),
        ("set", "orders", "1", "{", "takes Order"),
        ("set", "orders", "one", "{}", "keys of shop.orders are int"),
        ("set", "orders", "{}", "takes a key and a value"),
        ("set", "users", "ann", '{"age": -1}', "0"),
        ("set", "users", "ann", '{"pin": "**********"}', "stands for a secret"),
        ("set", "users", "bob", '{"pin": "1"}', r"give \.id too"),
        ("set", "last_id", "1.5", "takes int"),
        ("set", "timers", "a", "{}", "RAFT.TIMER"),
        ("set", "@version", "2", "has no field"),
        ("delete", "orders", "1", "9", "9: there is no such item"),
        ("delete", "orders", "name the keys"),
        ("delete", "orders", *map(str, range(501)), "at most 500"),
        ("delete", "last_id", "not a dict"),
        ("copy", "orders", "1", "9", "the source has no item 9"),
    ):
        with pytest.raises(RaftException, match=problem):
            repair(
                cluster, words[0], "shop", *words[1:], source=source if "copy" in words else None
            )
    assert [cluster[Shop].shown(name) for name in ("orders", "users", "last_id")] == before


def test_nothing_changes_without_a_yes(cluster: Cluster) -> None:
    words = "delete", "shop", "orders", "1", "2", "1"
    for terminal, problem in (Terminal("y\n"), "not confirmed"), (io.StringIO("yes"), "--yes"):
        with pytest.raises(RaftException, match=problem):
            repair(cluster, *words, terminal=terminal)
    assert "2 items to change" in repair(cluster, *words, "--dry-run")[1]
    assert len(cluster[Shop].codes()) == 3
    repair(cluster, *words, terminal=Terminal("yes\n"))
    assert cluster[Shop].codes() == {3: "c3"}


@pytest.mark.parametrize("words", [("delete", "1", "2"), ("set", "2", '{"count": 5}')])
def test_an_item_that_has_changed_since_it_was_shown_stays(cluster: Cluster, words: Any) -> None:
    terminal = Slow(lambda: (cluster[Shop].add(2, "new"), cluster.change_leader()))
    with pytest.raises(RaftException, match=r"nothing was changed: .*has changed since"):
        repair(cluster, words[0], "shop", "orders", *words[1:], terminal=terminal)
    assert cluster[Shop].codes() == {1: "c1", 3: "c3", 2: "new"}


def test_missing_items_are_copied_except_those_that_are_refused(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repair_tool, "ITEMS_MAX", 3)
    for id in range(4, 9):
        cluster[Shop].add(id, f"c{id}")
    source = stored(cluster, "shop")
    cluster[Shop].lose()
    cluster[Shop].add(1, "kept")
    cluster[Shop].add(9, "c3")
    terminal = Slow(lambda: cluster[Shop].add(6, "late"))
    status, said = repair(cluster, "copy", "shop", "orders", source=source, terminal=terminal)
    assert status == 1 and "changed 5 items" in said
    assert "left out 3: " in said and "left out 6: " in said
    copied = {id: f"c{id}" for id in (2, 4, 5, 7, 8)}
    assert cluster[Shop].codes() == copied | {1: "kept", 9: "c3", 6: "late"}


def test_named_items_are_copied_together_over_those_that_exist(cluster: Cluster) -> None:
    source = stored(cluster, "shop")
    for id, code in (1, "x"), (2, "c1"), (1, "c2"), (3, "later"):
        cluster[Shop].add(id, code)
    repair(cluster, "set", "shop", "last_id", "9")
    repair(cluster, "copy", "shop", "orders", "1", "2", source=source)
    repair(cluster, "copy", "shop", "last_id", source=source)
    assert cluster[Shop].codes() == {1: "c1", 2: "c2", 3: "later"}
    assert cluster[Shop].shown("last_id") == "0"


def test_a_copied_item_ends_when_it_would_have(cluster: Cluster) -> None:
    source = stored(cluster, "shop")
    cluster[Shop].lose()
    cluster.pass_time(20)
    assert repair(cluster, "copy", "shop", "sessions", source=source)[0] == 0
    assert cluster[Shop].left() == pytest.approx({"long": 80}, abs=0.5)
    with pytest.raises(RaftException, match="expired since"):
        repair(cluster, "copy", "shop", "sessions", "short", source=source)


class State(Enum):
    OPEN, PAID = 1, 2


class Swapped(Enum):
    PAID, OPEN = 1, 2


class Desk(Machine):
    states: dict[int, State]

    @write
    def put(self, id: int) -> None:
        self.states[id] = State.PAID


class SwappedDesk(Desk, name="desk"):
    states: dict[int, Swapped]  # type: ignore[assignment]


class NextDesk(Desk, name="desk", version=2, earlier=[Desk]):
    pass


@pytest.mark.parametrize(("later", "problem"), [(SwappedDesk, "not fit"), (NextDesk, "version 1")])
def test_items_that_would_be_misread_are_not_copied(later: Any, problem: str) -> None:
    with Cluster(Desk, nodes=1) as cluster:
        cluster[Desk].put(1)
        cluster.upgrade()
        source = stored(cluster, "desk")
    with Cluster(later, nodes=1) as cluster, pytest.raises(RaftException, match=problem):
        repair(cluster, "copy", "desk", "states", source=source)


type Cats = dict[tuple[str, int], Cat]
type Spots = dict[tuple[str, int], Spot]


class Venue[T = Decimal](Machine):
    """Release 0.11 stores the first two as single values, and takes `T` for `Any`."""

    cats: Cats
    posters: Final[dict[int, bytes]] = {}
    prices: dict[str, T]

    @read
    def shown(self) -> str:
        return repr((self.cats, self.posters, self.prices))


def fill_venue(venue: Any) -> None:
    venue.cats.update({("a", 1): Cat(9), ("b", 2): Cat(3, ["ball"])})
    venue.posters[7] = b"\xff"
    venue.prices["a"] = Decimal("9.50")


def test_items_are_copied_from_before_the_upgrade() -> None:
    old = Bench(Venue, level=11).migrate()
    old(fill_venue)
    source = machines_in(old.store)["venue"]
    with Cluster(Venue, nodes=1) as cluster:
        cluster.upgrade()
        for words in ["cats", '["a", 1]'], ["cats"], ["posters"], ["prices"]:
            status, said = repair(cluster, "copy", "venue", *words, source=source)
            assert (status, said.splitlines()[-1]) == (0, "changed 1 item")
        expected = {("a", 1): Cat(9), ("b", 2): Cat(3, ["ball"])}, {7: b"\xff"}
        assert cluster[Venue].shown() == repr((*expected, {"a": Decimal("9.50")}))


@pytest.mark.parametrize("kind", [Spots, int])
def test_a_single_value_of_another_type_is_not_taken_for_an_empty_dict(kind: Any) -> None:
    source = machines_in(Bench(machine({"t": kind}), level=11).migrate().store)["m"]
    with Cluster(machine({"t": Cats}), nodes=1) as cluster:
        cluster.upgrade()
        with pytest.raises(RaftException, match="do not fit"):
            repair(cluster, "copy", "m", "t", source=source)


def test_a_migration_between_showing_and_writing_stops_a_repair() -> None:
    with Cluster(Desk, nodes=1) as cluster, pytest.raises(RaftException, match="has changed"):
        repair(
            cluster,
            "set",
            "desk",
            "states",
            "1",
            "2",
            terminal=Slow(lambda: cluster.upgrade(NextDesk)),
        )


def test_a_handler_cannot_repair(cluster: Cluster) -> None:
    with pytest.raises(CommandError, match="a handler cannot repair"):
        cluster.send("sneak")


def test_a_repair_is_refused_below_level_12() -> None:
    plan = b"\x82\xa6action\xa6delete\xa5items\x90".decode(errors="surrogateescape")
    with pytest.raises(CommandError, match="upgrade is not finished"):
        Bench(Desk, level=11).node.machines.report_state(
            ["raft.state", "desk", "states", "REPAIR", plan]
        )
