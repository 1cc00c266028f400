"""What is stored comes back as it was."""

from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from functools import reduce
from typing import Any, Generic, TypeVar

import attrs
import msgspec
import pytest

from pyraft_fast import Machine, Table, read, write
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine

T = TypeVar("T")
NOON = datetime(2026, 6, 1, 12, tzinfo=timezone(timedelta(hours=2)))


@dataclass
class Animal:
    weight: float


@dataclass
class Dog(Animal):
    tricks: int = 0


@dataclass
class Quota:
    total: int
    left: int = field(init=False)

    def __post_init__(self) -> None:
        if self.total < 0:
            raise ValueError("negative")
        self.left = self.total
        self.label = f"{self.total} in all"


@dataclass(frozen=True)
class User:
    id: int
    name: str = field(compare=False)


@dataclass
class Revision:
    before: Revision | None = None


@attrs.define
class Point:
    x: int
    tags: list[str] = attrs.Factory(list)


class Shelf(Machine, Generic[T]):
    items: dict[str, T]

    @write
    def put(self, key: str, value: T) -> None:
        self.items[key] = value

    @read
    def get(self, key: str) -> T:
        return self.items[key]

    @write
    def fail(self) -> None:
        raise RaftException("sold out")

    @read
    def count(self) -> int:
        return None


def shelf(kind: Any) -> Any:
    class Filled(Shelf[kind], name="m"): ...

    return Filled


def test_post_init_runs_once_and_still_checks_arguments() -> None:
    run = Bench(shelf(Quota))
    run.command("m.put", "a", '{"total": 3, "left": 0}')
    run(lambda m: setattr(m.items["a"], "left", m.items["a"].left - 1))
    assert run(lambda m: vars(m.items["a"])) == {"total": 3, "left": 2, "label": "3 in all"}
    for name in ("m.put", "m.put@1"):
        with pytest.raises(CommandError, match="negative"):
            run.command(name, "a", '{"total": -1, "left": 0}')


def test_an_int_in_a_float_field_is_no_change() -> None:
    run = Bench(shelf(Animal))
    run(lambda m: m.items.update(a=Animal(5)))
    assert [run.command("m.get", "a") for _ in range(32)] == [{"weight": 5}] * 32


@pytest.mark.parametrize(
    ("kind", "value", "message"),
    [
        (Animal, Dog(1), r"Dog would come back as Animal: declare `Animal \| Dog`"),
        (list[Animal | None], [Dog(1)], "Dog would come back as Animal"),
        (Dog | Quota, Animal(1), "Animal is not a member"),
        (Decimal, Decimal("NaN"), "NaN"),
        (list[Decimal], [Decimal("sNaN")], "NaN"),
        (Point, Point(None), r"m.items\['a'\] as Point: expected int, got None in .x"),
    ],
)
def test_a_value_that_would_not_survive_storage_is_refused(
    kind: Any, value: Any, message: str
) -> None:
    run = Bench(shelf(kind))
    with pytest.raises(CommandError, match=message):
        run(lambda m: m.items.update(a=value))
    assert run(lambda m: len(m.items)) == 0


def test_a_redis_client_names_the_class_in_a_union() -> None:
    run = Bench(shelf(Animal | Dog))
    run.command("m.put", "a", '{"@type": "Dog", "weight": 2}')
    assert run.command("m.get", "a") == {"@type": "Dog", "weight": 2, "tricks": 0}
    with pytest.raises(CommandError, match='"@type":"Animal" or "@type":"Dog"'):
        run.command("m.put", "a", '{"weight": 2}')


@pytest.mark.parametrize("level", [2, 3])
@pytest.mark.parametrize("kind", [int, Decimal])
def test_a_generic_base_class_has_the_type_of_its_subclass(kind: Any, level: int) -> None:
    old = Bench(shelf(kind), level=level)
    old.command("m.put", "a", "3")
    assert old(lambda m: m.items["a"]) == ("3" if level == 2 else 3)
    assert type(Bench(shelf(kind), before=old)(lambda m: m.items["a"])) is kind


@pytest.mark.parametrize(
    ("kind", "one", "other"),
    [
        (Decimal, Decimal("10.50"), Decimal("10.5")),
        (Decimal, Decimal("100"), 100),
        (float, -0.0, 0.0),
        (datetime, NOON, NOON.astimezone(UTC)),
        (tuple[str, Decimal], ("a", Decimal("1.0")), ("a", Decimal("1.00"))),
        (User, User(1, "ann"), User(1, "Ann")),
    ],
)
def test_equal_keys_are_one_key(kind: Any, one: Any, other: Any) -> None:
    made = machine({"t": dict[kind, int]})
    old = Bench(made, level=2)
    old(lambda m: m.t.update({one: 1}))
    later, at_once = Bench(made, before=old), Bench(made)
    later(lambda m: m.t.update({other: 2}))
    at_once(lambda m: (m.t.update({one: 1}), m.t.update({other: 2})))
    for run in (later, at_once):
        assert run(lambda m: repr(m.t)) == repr({one: 2})


def test_counting_keeps_an_expiry_and_replacing_removes_it() -> None:
    def count(m: Any) -> None:
        m.hits["a"] += 1
        m.hits["b"] = m.hits.get("b", 0) + 1
        m.hits["c"] = 2

    for level, left in ((3, [9, 9, None]), (2, [None] * 3)):
        run = Bench(machine({"hits": Table[str, int]}), level=level)
        run(lambda m: [(m.hits.update({key: 1}), m.hits.expire(key, 9)) for key in "abc"])
        run(count)
        assert run(lambda m: [*map(m.hits.seconds_left, "abc")]) == left


def by_loop(table: Any) -> Any:
    return dict(table.items())["a"]


@pytest.mark.parametrize("read", [by_loop, lambda t: t.get("a"), lambda t: t.setdefault("a")])
@pytest.mark.parametrize(
    ("kind", "value", "more", "left"),
    [
        (int, 1, 1, 9),
        (date, date.min, timedelta(1), 9),
        (list[int], [1], [2], 9),
        (str, "sent", " and paid", None),
    ],
)
def test_an_old_entry_keeps_the_expiry_however_the_value_was_read(read, kind, value, more, left):
    def update(m: Any) -> None:
        old = read(m.t)
        old += more
        m.t["a"] = old

    run = Bench(machine({"t": Table[str, kind]}), level=11)
    run(lambda m: (m.t.update(a=value), m.t.expire("a", 9)))
    run.store.tracker.is_applying = True
    run.directly(update)
    assert run.directly(lambda m: (m.t["a"], m.t.seconds_left("a"))) == (value + more, left)
    run.directly(lambda m: m.t.update(a=value))
    assert run.directly(lambda m: m.t.seconds_left("a")) is None


@pytest.mark.parametrize("seconds", [2**63 // 1000, 2**63, float("inf")])
def test_an_item_that_is_never_to_expire_can_still_be_removed(seconds: float) -> None:
    run = Bench(machine({"t": Table[str, int]}))
    run(lambda m: (m.t.update(a=1), m.t.expire("a", seconds)))
    assert 1e12 < run(lambda m: m.t.seconds_left("a")) < 2**62 / 1000
    assert run(lambda m: m.t.pop("a")) == 1


def test_only_items_that_are_used_are_decoded() -> None:
    run = Bench(machine({"t": dict[int, Animal]}))
    run(lambda m: m.t.update({key: Animal(1.0) for key in range(2000)}))
    used = run(lambda m: (5 in m.t, m.t.popitem()[0], len(m.t), next(iter(m.t)), len(m.t.held)))
    assert used == (True, 1999, 1999, 0, 0)
    run(lambda m: setattr(m.t.values()[7], "weight", 2.0))
    assert run(lambda m: m.t[7]) == Animal(2)


def test_callers_hear_of_their_mistakes(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("WARNING", "pyraft_fast")
    cluster = Cluster(Shelf, nodes=1)
    for calls in (cluster.node[Shelf], cluster.node.sync[Shelf], cluster[Shelf]):
        assert dir(calls) == ["count", "fail", "get", "put"]
    with pytest.raises(RaftException, match="count ran, but it returned None and is declared to"):
        cluster[Shelf].count()
    with pytest.raises(RaftException):
        cluster[Shelf].fail()
    assert not caplog.text
    cluster.node[Shelf].fail()
    assert "shelf.fail failed, and nobody awaited its answer: sold out" in caplog.text


def test_a_caller_gets_no_object_that_anyone_else_holds() -> None:
    shared, kept = [1], []

    class Shelf(Machine):
        rows: dict[str, list[int]]

        @write
        def put(self) -> None:
            self.rows["a"] = [2]

        @read
        def look(self, way: str) -> list[list[int]]:
            kept.extend([self.rows["a"]] * (way == "kept"))
            return [shared] if way == "shared" else [self.rows["a"]] * (1 + (way == "twice"))

    with Cluster(Shelf, nodes=1) as cluster:
        look = cluster.leader.node.sync[Shelf].look
        cluster[Shelf].put()
        assert look("shared") == [shared] and look("shared")[0] is not shared
        assert look("kept")[0] is not kept[-1]
        first, second = look("twice")
        assert first == second == [2] and first is not second
        look("own")[0].append(3)
        assert look("own") == [[2]]


@pytest.mark.parametrize(
    "answer",
    [reduce(lambda inner, _: [inner], range(40), []), pytest.param(10**5000, id="long")],
)
def test_a_write_whose_answer_cannot_be_sent_is_undone(answer: Any) -> None:
    def put(self: Any) -> Any:
        self.n += 1
        return answer

    kind = machine({"n": int}, {"n": 0, "put": write(put), "get": read(lambda self: self.n)})
    with Cluster(kind, nodes=1) as cluster:
        with pytest.raises(CommandError, match="was undone, because its answer cannot be sent"):
            cluster[kind].put()
        assert cluster[kind].get() == 0


def test_a_value_that_contains_itself_is_refused() -> None:
    run, endless = Bench(machine({"t": dict[str, Any]})), []
    endless.append(endless)
    with pytest.raises((CommandError, RecursionError)):
        run(lambda m: m.t.update(a=endless))
    assert not run(lambda m: len(m.t))


@pytest.mark.long
def test_a_value_that_grows_deeper_is_refused_while_it_can_still_be_read() -> None:
    form = ValueType(Revision, "revisions")
    stored = form.keep(Revision())
    with pytest.raises((TypeError, RecursionError)):
        for _ in range(20_000):
            stored = form.keep(Revision(form.fetch(stored)))

    def read_below(frames: int) -> Any:
        return read_below(frames - 1) if frames else form.fetch(stored).before is not None

    assert read_below(40)


def test_the_converters_of_attrs_take_effect_once_on_a_redis_clients_record() -> None:
    @attrs.define
    class Rental:
        boat: str = attrs.field(converter=str.upper)
        cents: int = attrs.field(default=0, converter=lambda euros: euros * 100)

    form = ValueType(Rental, "rental")
    assert form.read(form.plain(Rental("k1", 2)), True) == Rental("k1", 2)
    assert [form.read(f'{{"boat":"{boat}"}}').boat for boat in ("k1", "K1")] == ["K1", "K1"]
    with pytest.raises(msgspec.ValidationError, match=r"Rental\.cents changes its own result"):
        form.read('{"boat":"k1","cents":2}')
