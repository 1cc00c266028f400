"""Answers, arguments and computed attributes arrive as they were sent, or the call fails."""

import gc
import weakref
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import InitVar, dataclass, field, make_dataclass, replace
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, Any, ClassVar, NamedTuple, NotRequired, TypedDict
from uuid import UUID, uuid4

import attrs
import msgspec
import pydantic
import pytest

from pyraft_fast import Machine, Table, Timers, read, write
from pyraft_fast._calling.methods import Calls
from pyraft_fast._commands.machine_call import REMOTE, machine_call
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._values.records.by_identity import SWEEP_COUNT_MIN, ByIdentity
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.values.ways import answered, form_of, replaying, sent, stored
from tests.unit.machines.values.zones import BERLIN, Seasonal, at


def typed(function: Callable[..., Any], **hints: Any) -> Any:
    function.__annotations__ = hints
    return function


def client_of(cluster: Cluster, kind: Any) -> Any:
    """Calls from a process that has the class `kind`, and shares no objects with the node."""
    return Calls(kind, lambda words: cluster._call(machine_call([*words], REMOTE, None)))


# Answers


@dataclass
class Seat:
    row: int
    notes: dict[str, Any] = field(default_factory=dict)


@dataclass
class PrivateSeat(Seat):
    password: str = "secret"


class Line(TypedDict):
    item: str


class Stay(NamedTuple):
    start: datetime


def labelled(seat: Any) -> Any:
    seat.label = "aisle"
    return seat


def returning(kind: Any, value: Any) -> Any:
    def get(self: Any) -> Any:
        return value

    def take(self: Any) -> Any:
        self.count += 1
        return value

    commands = {
        "get": read(typed(get, **{"return": kind})),
        "take": write(typed(take, **{"return": kind})),
        "taken": read(lambda self: self.count),
    }
    return machine({"count": int}, {"count": 0, **commands})


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Any, Decimal("9.50")), (Any, {1, 2}), (Any, Seat(1)), (Any, BERLIN), (Any, Stay(BERLIN)),
        (dict[str, Any], {"a": [1] * 200 + [uuid4()]}), (Seat, Seat(1, {"vat": Decimal(2)})),
        (float, 2**60 + 1), (list[float], [10**30 + 1]), (Decimal, 9.99), (int, "7"),
        (str, UUID(int=1)), (datetime, at(Seasonal())), (Stay, Stay(at(Seasonal()))),
        (Seat, PrivateSeat(1)), (Seat, {"row": 1, "deck": 2}), (list[Seat], [labelled(Seat(1))]),
        (Seat, {"row": 1, "notes": {"vat": Decimal(2)}}), (Line, {"item": "pen", "paid": True}),
    ],
)  # fmt: skip
def test_an_answer_that_would_change_fails_its_command(kind: Any, value: Any, caplog) -> None:
    made = returning(kind, value)
    with Cluster(made, nodes=1) as cluster:
        remote = client_of(cluster, made)
        for call in (cluster[made].get, cluster[made].take, lambda: remote.get().get()):
            with pytest.raises(CommandError, match="its answer cannot be sent as"):
                call()
        assert cluster[made].taken() == 0
    assert not caplog.messages


@pytest.mark.parametrize(
    ("kind", "value", "arrived"),
    [
        (Any, (1, [True, None], {2: b"x"}), None), (Any, {"a": [1.5, True]}, None),
        (Any, Counter(a=1), {"a": 1}), (Any, 10**30, None), (float, 3, 3.0), (bool, 1, True),
        (Decimal, 0, Decimal(0)), (list[int], (1, 2), [1, 2]), (Stay, Stay(BERLIN), None),
        (Seat, {"row": 1}, Seat(1)), (UUID, str(UUID(int=1)), UUID(int=1)),
        (Seat, Seat(1, {"paid": True}), None), (Counter[str], Counter(a=1), None),
    ],
)  # fmt: skip
def test_an_answer_may_become_its_declared_type(
    kind: Any, value: Any, arrived: Any, caplog
) -> None:
    made = returning(kind, value)
    with Cluster(made, nodes=1) as cluster:
        answers = cluster[made].get(), cluster[made].take(), client_of(cluster, made).get().get()
    assert {*map(repr, answers)} == {repr(value if arrived is None else arrived)}
    assert not caplog.messages


def test_a_read_returns_a_time_that_was_stored_in_any() -> None:
    seat = stored(Seat, Seat(1, {"sold": datetime(2026, 1, 1, tzinfo=UTC)}))
    made = returning(Seat, seat)
    with Cluster(made, nodes=1) as cluster:
        assert cluster[made].get() == client_of(cluster, made).get().get() == seat


def test_the_items_of_a_returned_table_are_checked() -> None:
    class Shop(Machine):
        prices: dict[str, Decimal]

        @write
        def offer(self) -> dict[str, Any]:
            self.prices["pen"] = Decimal("9.50")
            return self.prices

    with Cluster(Shop, nodes=1) as cluster, pytest.raises(CommandError, match="Decimal would"):
        cluster[Shop].offer()


def test_an_old_entry_sends_an_answer_that_changes() -> None:
    with replaying(12):
        assert answered(Any, Decimal("9.50")) == "9.50"


def test_a_caller_generates_no_default_for_an_answer() -> None:
    form = form_of(make_dataclass("Order", [("id", UUID, field(default_factory=uuid4))]))
    with pytest.raises(msgspec.ValidationError, match="`id`"):
        form.take({})


# Computed attributes


@dataclass
class Bill:
    lines: list[int]

    def __post_init__(self) -> None:
        self.total = sum(self.lines)


@dataclass
class IndexedBill(Bill):
    def __post_init__(self) -> None:
        self.total, self.positions = sum(self.lines), dict(enumerate(self.lines))


class Offer(pydantic.BaseModel):
    lines: list[int]
    _total: int = 0

    def model_post_init(self, _: Any) -> None:
        self._total = sum(self.lines)


def total_of(kind: Any) -> str:
    return "_total" if kind is Offer else "total"


@pytest.mark.parametrize("way", [stored, sent, answered])
@pytest.mark.parametrize("kind", [Bill, IndexedBill, Offer])
@pytest.mark.parametrize("is_loaded", [False, True])
def test_an_overridden_attribute_is_refused(way, kind: Any, is_loaded: bool) -> None:
    bill = stored(kind, kind(lines=[30])) if is_loaded else kind(lines=[30])
    setattr(bill, total_of(kind), 25)
    with pytest.raises((TypeError, CommandError), match="total is not a field"):
        way(kind, bill)


@pytest.mark.parametrize("way", [stored, sent, answered])
@pytest.mark.parametrize("came", [stored, sent, answered])
@pytest.mark.parametrize("kind", [Bill, IndexedBill, Offer])
def test_a_stale_attribute_of_a_loaded_record_is_computed_again(way, came, kind: Any) -> None:
    bill = came(kind, kind(lines=[30]))
    bill.lines.append(5)
    assert getattr(way(kind, bill), total_of(kind)) == 35


def test_a_record_cannot_take_the_attribute_of_its_neighbour() -> None:
    run = Bench(machine({"t": dict[int, list[Bill]]}))
    run(lambda m: m.t.update({1: [Bill([1]), Bill([2])]}))
    with pytest.raises(CommandError, match="total is not a field"):
        run(lambda m: setattr(m.t[1][0], "total", 2))


def test_an_old_entry_trusts_the_hook_of_a_new_record() -> None:
    bill = Bill([30])
    bill.total -= 5
    with replaying(12):
        assert stored(Bill, bill).total == 30


def expiring_records(today: list[int]) -> Iterator[tuple[Any, str]]:
    def check(record: Any) -> None:
        if record.day < today[0]:
            raise ValueError("in the past")

    class Model(pydantic.BaseModel):
        day: int
        _total: int = 0

        def model_post_init(self, _: Any) -> None:
            check(self)
            self._total = 30

    @dataclass
    class WithDefault:
        day: int
        total = 0
        rate: ClassVar[int] = 2

        def __post_init__(self) -> None:
            check(self)
            self.total = 30

    @dataclass
    class HalfDone:
        day: int

        def __post_init__(self) -> None:
            self.total = 10
            check(self)
            self.total += 20

    yield from [(Model, "_total"), (WithDefault, "total"), (HalfDone, "total")]


@pytest.mark.parametrize("number", range(3))
def test_a_record_that_its_hook_refuses_has_only_its_fields(number: int, caplog) -> None:
    today = [1]
    kind, name = [*expiring_records(today)][number]
    run = Bench(machine({"t": dict[int, kind]}))
    run(lambda m: m.t.update({1: kind(day=1)}))
    today[0] = 3

    for use in (bool, str, lambda total: 1 + total, lambda total: total == 0):
        with pytest.raises(CommandError, match=f"{name} is unknown.*in the past"):
            run(lambda m, use=use: use(getattr(m.t[1], name)))
    with pytest.raises(CommandError, match=f"{name} is unknown"):
        run(lambda m: answered(int, getattr(m.t[1], name)))
    assert run(lambda m: (answered(kind, m.t[1]).day, getattr(m.t[1], "rate", 2))) == (1, 2)
    run(lambda m: setattr(m.t[1], "day", 2))
    run(lambda m: setattr(m.t[1], "day", 3))
    assert run(lambda m: getattr(m.t[1], name)) == 30
    assert not caplog.messages


# Fields that only one side knows


def dataclass_of(fields: dict[str, Any], **options: Any) -> Any:
    return make_dataclass("Booking", [(name, *spec) for name, spec in fields.items()], **options)


def named_tuple_of(fields: dict[str, Any]) -> Any:
    cls: Any = NamedTuple("Booking", [(name, spec[0]) for name, spec in fields.items()])
    cls._field_defaults.update({name: spec[1] for name, spec in fields.items()})
    cls.__new__.__defaults__ = (*cls._field_defaults.values(),)
    return cls


LIBRARIES: dict[str, Callable[[dict[str, Any]], Any]] = {
    "dataclass": dataclass_of,
    "slots": lambda fields: dataclass_of(fields, slots=True),
    "hook": lambda fields: dataclass_of(fields, namespace={"__post_init__": lambda self: None}),
    "attrs": lambda fields: attrs.make_class(
        "Booking", {name: attrs.field(type=kind, default=it) for name, (kind, it) in fields.items()}
    ),
    "struct": lambda fields: msgspec.defstruct(
        "Booking", [(name, *spec) for name, spec in fields.items()]
    ),
    "tuple": named_tuple_of,
    "model": lambda fields: pydantic.create_model(
        "Booking", __config__={"extra": "forbid"}, **fields
    ),
}
OLD: dict[str, Any] = {"name": (str, "")}
NEW: dict[str, Any] = OLD | {
    "phone": (str, ""),
    "due": (datetime | None, None),
    "paid": (bool, False),
}


def seats(kind: Any, is_stored: bool = True) -> Any:
    def put(self: Any, seat: str, bookings: Any) -> None:
        if is_stored:
            self.bookings[seat] = bookings

    def add(self: Any, seat: str, booking: Any) -> None:
        self.bookings[seat].append(booking)

    def get(self: Any, seat: str) -> Any:
        return self.bookings[seat]

    def echo(self: Any, booking: Any) -> str:
        return str(booking.name)

    answer = {"return": list[kind]}
    commands = {
        "put": write(typed(put, seat=str, bookings=list[kind])),
        "add": write(typed(add, seat=str, booking=kind)),
        "get": read(typed(get, seat=str, **answer)),
        "take": write(typed(lambda self, seat: get(self, seat), seat=str, **answer)),
        "echo": read(typed(echo, booking=kind)),
    }
    return machine({"bookings": dict[str, list[kind if is_stored else str]]}, commands)


@pytest.mark.parametrize("library", LIBRARIES)
@pytest.mark.parametrize("command", ["get", "take"])
def test_an_old_client_sends_unknown_fields_back(library: str, command: str, caplog) -> None:
    old, new = LIBRARIES[library](OLD), LIBRARIES[library](NEW)
    bookings = [new(name="ann", phone="555", due=BERLIN, paid=True), new(name="bob", phone="666")]
    with Cluster(made := seats(new), nodes=1) as cluster:
        cluster[made].put("a", bookings)
        client = client_of(cluster, seats(old))
        client.put("a", getattr(client, command)("a").get()[::-1]).get()
        assert repr(cluster[made].get("a")) == repr(bookings[::-1])
    assert not caplog.messages


@pytest.mark.parametrize("library", LIBRARIES)
def test_an_old_clients_own_record_overwrites_no_newer_field(library: str) -> None:
    old, new = LIBRARIES[library](OLD), LIBRARIES[library](NEW)
    with Cluster(made := seats(new), nodes=1) as cluster:
        cluster[made].put("a", [new(name="ann", phone="555")])
        client = client_of(cluster, seats(old))
        with pytest.raises(CommandError, match="Booking lacks the field 'phone'"):
            client.put("a", [old(name="anne")]).get()

        client.add("a", old(name="bob")).get()
        for name in ("cy", "di"):
            client.put("b", [old(name=name)]).get()
        assert cluster[made].get("a") == [new(name="ann", phone="555"), new(name="bob")]
        assert cluster[made].get("b") == [new(name="di")]


def test_an_old_clients_pydantic_dataclass_overwrites_no_newer_field() -> None:
    shout = pydantic.field_validator("name")(lambda name: f"{name}!")
    old, new = (
        pydantic.dataclasses.dataclass(dataclass_of(fields, namespace={"shout": shout}))
        for fields in (OLD, NEW)
    )
    with Cluster(made := seats(new), nodes=1) as cluster:
        cluster[made].put("a", [new(name="ann", phone="555")])
        client = client_of(cluster, seats(old))
        with pytest.raises(CommandError, match="Booking lacks the field 'phone'"):
            client.put("a", [old(name="anne")]).get()

        client.add("a", old(name="bob")).get()
        assert cluster[made].get("a") == [new(name="ann", phone="555"), new(name="bob")]
        cluster[made].put("a", [{"name": "cy"}])
        assert cluster[made].get("a") == [new(name="cy")]


@pytest.mark.parametrize("name", [str, Annotated[str, pydantic.AfterValidator(str.strip)]])
def test_only_a_caller_that_knows_an_optional_key_can_remove_it(name: Any) -> None:
    keys = {"name": name, "note": NotRequired[str]}
    old, new = TypedDict("Booking", keys), TypedDict("Booking", keys | {"phone": NotRequired[str]})
    with Cluster(made := seats(new), nodes=1) as cluster:
        cluster[made].put("a", [{"name": "ann", "note": "vip", "phone": "555"}])
        client = client_of(cluster, seats(old))
        (fetched,) = client.get("a").get()
        with pytest.raises(CommandError, match="Booking lacks the field 'phone'"):
            client.put("a", [fetched | {"name": "anne"}]).get()

        del fetched["note"]
        client.put("a", [fetched]).get()
        client.add("a", {"name": "bob"}).get()
        assert cluster[made].get("a") == [{"name": "ann", "phone": "555"}, {"name": "bob"}]

        for remove in (
            lambda: cluster[made].put("a", [{"name": "ann"}]),
            lambda: cluster.send("m.put", "a", '[{"name": "ann"}]'),
        ):
            cluster[made].put("a", [{"name": "ann", "phone": "555"}])
            remove()
            assert cluster[made].get("a") == [{"name": "ann"}]


def test_an_old_clients_copy_overwrites_no_generated_default() -> None:
    new = dataclass_of(OLD | {"id": (UUID, field(default_factory=uuid4))})
    with Cluster(seats(new), nodes=1) as cluster:
        client = client_of(cluster, seats(old := dataclass_of(OLD)))
        client.put("a", [old("ann")]).get()
        with pytest.raises(CommandError, match="lacks the field 'id'"):
            client.put("a", [replace(client.get("a").get()[0], name="anne")]).get()


@pytest.mark.parametrize("library", ["dataclass", "hook", "model"])
def test_a_dict_or_json_resets_the_fields_that_it_leaves_out(library: str) -> None:
    new = LIBRARIES[library](NEW)
    with Cluster(made := seats(new), nodes=1) as cluster:
        for seat in "ab":
            cluster[made].put(seat, [new(name="ann", phone="555")])
        cluster[made].put("a", [{"name": "bob"}])
        cluster.send("m.put", "b", '[{"name": "bob"}]')
        assert cluster[made].get("a") == cluster[made].get("b") == [new(name="bob")]


@pytest.mark.parametrize("library", LIBRARIES)
def test_a_field_that_no_node_knows_is_refused(library: str) -> None:
    old, new = LIBRARIES[library](OLD), LIBRARIES[library](NEW)
    text = '["ann", 5]' if library == "tuple" else '{"name": "ann", "fone": 5}'
    with Cluster(made := seats(old), nodes=1) as cluster:
        client = client_of(cluster, seats(new))
        for call in (
            lambda: client.put("a", [new(name="ann")]).get(),
            lambda: client.echo(new(name="ann")).get(),
            lambda: cluster.send("m.put", "a", f"[{text}]"),
            lambda: cluster.send("m.echo", text),
            lambda: cluster[made].put("a", [msgspec.json.decode(text)]),
        ):
            with pytest.raises(CommandError, match=r"booking.*(does not declare|not permitted)"):
                call()


@pytest.mark.parametrize(
    "kind",
    [
        pydantic.create_model("Booking", **OLD),
        pydantic.dataclasses.dataclass(dataclass_of(OLD)),
        dataclass_of(OLD, namespace={"__pydantic_config__": {"extra": "ignore"}}),
    ],
)
def test_a_class_may_ignore_extra_keys(kind: Any, caplog) -> None:
    with Cluster(made := seats(kind), nodes=1) as cluster:
        cluster.send("m.put", "a", '[{"name": "ann", "phone": "555"}]')
        cluster[made].add("a", {"name": "bob", "phone": "555"})
        client_of(cluster, seats(new := dataclass_of(NEW))).echo(new("cy")).get()
        assert [one.name for one in cluster[made].get("a")] == ["ann", "bob"]
        assert "555" not in cluster.send("raft.state", "m")
    assert not caplog.messages


def test_an_init_var_is_no_unknown_field() -> None:
    @dataclass
    class Booking:
        name: str
        title: InitVar[str]

        def __post_init__(self, title: str) -> None:
            self.name = f"{title} {self.name}"

    with Cluster(seats(Booking), nodes=1) as cluster:
        assert cluster.send("m.echo", '{"name": "Who", "title": "Dr"}') == "Dr Who"


@pytest.mark.parametrize("is_stored", [True, False])
def test_a_removed_field_is_left_out(is_stored: bool) -> None:
    old, new = dataclass_of(NEW), dataclass_of(OLD)
    with Cluster(seats(old, is_stored), nodes=1) as cluster:
        cluster.upgrade(seats(new, is_stored))
        client = client_of(cluster, seats(old, is_stored))
        client.put("a", [old("ann", "555")]).get()
        cluster.send("m.put", "b", '[{"name": "bob", "phone": "555"}]')
        assert client.echo(old("ann", "555")).get() == "ann"


def test_facts_do_not_keep_their_objects_alive() -> None:
    facts: ByIdentity[int] = ByIdentity()
    seat, kept = Seat(1), {"row": 1}
    holder = {"seat": seat}
    for number, key in enumerate((seat, kept, holder)):
        facts.put(key, number)
    reference = weakref.ref(seat)
    del seat, holder, key
    for _ in range(SWEEP_COUNT_MIN):
        facts.put({}, -1)
    gc.collect()
    assert (reference(), facts.get(kept), facts.get({"row": 1})) == (None, 1, None)


# Wrong arguments


class Till(Machine):
    @write
    def sell(self, price: Decimal, seat: Seat | None = None, *tags: Any) -> None: ...


class Clerk(Machine):
    @write
    def sell(self) -> None:
        self.other(Till).sell(9.99)


@pytest.mark.parametrize(
    ("args", "kwargs", "parameter"),
    [
        ((9.99,), {}, "price"), ((), {"price": 9.99}, "price"), ((Decimal("NaN"),), {}, "price"),
        ((object(),), {}, "price"), ((), {}, "price"), ((1,), {"sate": None}, "sate"),
        ((1, PrivateSeat(1)), {}, "seat"), ((1, labelled(Seat(1))), {}, "seat"),
        ((1, None, {2}), {}, "tags"), (([],), {}, "price"), ((1, Seat(2**64)), {}, "seat"),
        ((1, None, 0, -(2**63) - 1), {}, "tags"), ((1, None, "\ud83d"), {}, "tags"),
    ],
)  # fmt: skip
def test_a_wrong_argument_is_a_command_error(args: Any, kwargs: Any, parameter: str) -> None:
    with Cluster(Till, nodes=1) as cluster, pytest.raises(CommandError) as raised:
        cluster[Till].sell(*args, **kwargs)
    assert str(raised.value).startswith("till.sell: ") and parameter in str(raised.value)


def test_a_write_without_parameters_takes_no_arguments() -> None:
    class Bell(Machine):
        timers: Timers

        @write
        def ring(self) -> None: ...

        @write
        def arm(self) -> None:
            self.timers.after(1).ring(3)

    with Cluster(Bell, nodes=1) as cluster:
        for call in (cluster[Bell].arm, lambda: cluster[Bell].ring(3)):
            with pytest.raises(CommandError, match="ring: too many positional arguments"):
                call()


def test_a_huge_int_is_not_rounded_to_a_float_argument() -> None:
    with pytest.raises(CommandError, match="would be rounded"):
        form_of(float).word(10**30 + 1)


def test_a_wrong_argument_of_another_machine_is_a_command_error() -> None:
    with Cluster(Till, Clerk, nodes=1) as cluster, pytest.raises(CommandError, match="sell: price"):
        cluster[Clerk].sell()


# Items that are written back


@pytest.mark.parametrize("is_assigned", [False, True])
def test_an_item_that_is_written_back_keeps_its_deadline(is_assigned: bool) -> None:
    def add(m: Any) -> None:
        if is_assigned:
            m.t.clear()
            m.t = {"a": Bill([1])}
            m.t.expire("a", 60)
        bill = m.t["a"]
        if not is_assigned:
            bill.lines.append(2)
        m.t["a"] = bill
        m.t.update(a=bill)

    run = Bench(machine({"t": Table[str, Bill]}))
    run(lambda m: (m.t.update(a=Bill([1])), m.t.expire("a", 60)))
    run(add)
    assert run(lambda m: (m.t["a"].total, m.t.seconds_left("a"))) == (1 if is_assigned else 3, 60)
    with pytest.raises(CommandError, match="keep_expiry"):
        run(lambda m: m.t.update(a=replace(m.t["a"])))
    with replaying(12), pytest.raises(CommandError, match="keep_expiry"):
        run(add)
