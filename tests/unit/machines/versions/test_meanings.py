"""A stored value or a waiting timer keeps its meaning in a later release, or that is refused."""

import re
from contextlib import suppress
from dataclasses import dataclass, make_dataclass, replace
from datetime import UTC, date, datetime, time
from decimal import Decimal, getcontext, localcontext
from enum import Enum, Flag, IntEnum
from typing import Annotated, Any, NamedTuple
from zoneinfo import ZoneInfo

import pytest
from pydantic import AfterValidator, create_model
from pydantic.dataclasses import dataclass as validated

from pyraft_fast import Index, Machine, Stored, Table, Timer, Timers, converts, read, write
from pyraft_fast.errors import CommandError, ConfigError, TryAgain
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._values.data.plain import encode
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import account, holding, release, renting

FIRST = Enum("FIRST", "BOOKED")
OLD = Enum("OLD", "BOOKED CANCELLED")
NEW = Enum("NEW", "BOOKED PAID CANCELLED")
LOAN = NamedTuple("LOAN", [("copy", int), ("member", int)])  # noqa: UP014
SWAPPED = NamedTuple("SWAPPED", [("member", int), ("copy", int)])  # noqa: UP014


def typed(function, **annotations):
    function.__annotations__ = annotations
    return function


def converting(before: Bench, old, new, function, **options) -> Bench:
    body = {"step": converts("t")(typed(function, value=old))}
    return release(before, {"t": dict[str, new]}, body, **options).migrate()


def test_a_member_of_an_earlier_enum_is_stored_by_its_name() -> None:
    old, new = account(("state", OLD)), account(("state", NEW))
    before = holding(list[old], [old(1, OLD.CANCELLED)])
    after = converting(before, list[old], list[new], lambda value: value)
    assert after(lambda m: m.t["a"]) == [new(1, NEW.CANCELLED)]


@dataclass(frozen=True)
class Booking:
    state: NEW


@pytest.mark.parametrize(
    ("kind", "key"),
    [(NEW, lambda it: it), (tuple[NEW, int], lambda it: (it, 1)), (Booking, Booking)],
)
def test_a_member_of_an_earlier_enum_is_a_key_by_its_name(kind: Any, key: Any) -> None:
    bench = Bench(machine({"t": dict[kind, int]})).migrate()
    bench(lambda m: m.t.__setitem__(key(OLD.CANCELLED), 7))
    assert bench(lambda m: m.t.copy()) == {key(NEW.CANCELLED): 7}
    assert bench(lambda m: (m.t.get(key(OLD.CANCELLED)), None in m.t)) == (7, False)


def test_a_converter_must_not_translate_a_member_by_its_number() -> None:
    before, after = IntEnum("State", "BOOKED CANCELLED"), IntEnum("State", "HELD BOOKED CANCELLED")
    old, new = (create_model("Visit", states=(list[kind], ...)) for kind in (before, after))
    stored = holding(old, old(states=[*before]))
    with pytest.raises(CommandError, match=r"CANCELLED: 2> has become .*write State\[member.name]"):
        converting(stored, old, new, lambda value: new(states=value.states))
    advised = converting(
        stored, old, new, lambda value: new(states=[after[m.name] for m in value.states])
    )
    assert [m.name for m in advised(lambda m: m.t["a"]).states] == ["BOOKED", "CANCELLED"]


def test_a_member_that_another_enum_lacks_is_refused_unless_it_was_renamed() -> None:
    with pytest.raises(CommandError, match=r"PAID.* would come back as .*CANCELLED"):
        holding(OLD, NEW.PAID)
    with pytest.raises(CommandError, match=r"LOST.* would come back as .*CANCELLED"):
        holding(OLD, Enum("Shipping", "NEW LOST").LOST)
    renamed = Enum("Renamed", "BOOKED CANCELED")
    assert holding(renamed, OLD.CANCELLED)(lambda m: m.t["a"]) is renamed.CANCELED


def test_flags_of_an_earlier_enum_are_stored_by_their_names() -> None:
    old, new = Flag("Needs", "RAMP HELPER"), Flag("Needs", "ROOM RAMP HELPER")
    assert holding(new, old.RAMP | old.HELPER)(lambda m: m.t["a"]) == new.RAMP | new.HELPER
    assert holding(new, old(0))(lambda m: m.t["a"]) == new(0)


def test_a_text_in_place_of_bytes_is_not_read_as_base64() -> None:
    with pytest.raises(CommandError, match=r"call .encode\(\)"):
        holding(bytes, "password")
    record = account(("secret", bytes))
    form = ValueType(record, "argument")
    assert form.read(form.plain(record(1, "password")), True) == record(1, b"password")


@pytest.mark.parametrize("kind", [bytes, bytes | None, Any])
@pytest.mark.parametrize("buffer", [bytearray, memoryview])
def test_a_buffer_in_place_of_bytes_is_not_sent_as_base64(kind: Any, buffer: Any) -> None:
    form = ValueType(kind, "argument")
    assert form.read(form.plain(buffer(b"hello")), True) == b"hello"
    assert form.take(form.reply(buffer(b"hello"), True)) == b"hello"


def test_a_member_of_a_str_enum_finds_its_equal_key() -> None:
    member = Enum("Role", {"ADMIN": "a"}, type=str).ADMIN
    assert holding(int, 7)(lambda m: (member in m.t, m.t.get(member))) == (True, 7)


def test_an_attribute_that_an_argument_would_lose_is_refused() -> None:
    class Airport(account()):  # without @dataclass
        terminal: str = "none"

    ride = Airport(1)
    ValueType(Airport, "an argument").plain(ride)
    ride.terminal = "T2"
    with pytest.raises(TypeError, match=r"Airport\.terminal is not a field"):
        ValueType(Airport, "an argument").plain(ride)


def test_whatever_would_not_be_stored_as_it_was_given_is_refused() -> None:
    with pytest.raises(CommandError, match="Account does not declare 'rights'"):
        holding(account(), {"cents": 1, "rights": 7})
    record = account()
    with pytest.raises(CommandError, match=r"Account\.is_closed is not a field"):
        holding(record, record(1))(lambda m: setattr(m.t["a"], "is_closed", True))


def test_a_snapshot_keeps_no_change_to_a_field_that_was_never_set() -> None:
    bench = Bench(machine({"fees": list[int]}))
    bench.lineage.transaction.is_snapshot = True

    def append_and_read(m: Any) -> Any:
        m.fees.append(5)
        return m.fees

    assert bench.directly(append_and_read) == []


def test_a_record_of_another_class_must_not_lose_a_renamed_field() -> None:
    phone, mobile = account(("phone", str, "")), account(("mobile", str, ""))
    with pytest.raises(CommandError, match=r"has 'phone', where the declared Account has 'mobile'"):
        holding(mobile, phone(1, "555"))
    assert holding(mobile, account()(1))(lambda m: m.t["a"]) == mobile(1)


def test_a_named_tuple_cannot_pass_for_one_with_its_fields_in_another_order() -> None:
    with pytest.raises(CommandError, match="has 'copy', where the declared SWAPPED has 'member'"):
        converting(holding(LOAN, LOAN(1, 2)), LOAN, SWAPPED, lambda value: value)
    with pytest.raises(TypeError, match="make one of the declared class"):
        ValueType(SWAPPED, "an argument").plain(LOAN(1, 2))
    before = holding(LOAN, LOAN(1, 2))
    after = converting(before, LOAN, SWAPPED, lambda value: SWAPPED(**value._asdict()))
    assert after(lambda m: m.t["a"]) == SWAPPED(member=2, copy=1)


def test_an_earlier_enum_in_a_tuple_of_another_class_counts_by_its_name() -> None:
    old, new = (NamedTuple("Row", [("state", kind)]) for kind in (OLD, NEW))
    assert holding(new, old(OLD.CANCELLED))(lambda m: m.t["a"]) == new(NEW.CANCELLED)


def test_a_converter_that_hides_another_of_the_same_name_stops_the_migration() -> None:
    class Euros(Machine, name="m"):
        a: dict[str, int]
        b: dict[str, int]

        @read
        def get(self) -> None: ...

    class Twice(Euros, name="m", version=2, earlier=[Euros]):
        @converts("a")
        @staticmethod
        def to_cents(old: int) -> int: ...

        @converts("b")
        @staticmethod
        def to_cents(old: int) -> int: ...  # noqa: F811

    before = Bench(Euros).migrate()
    before(lambda m: m.a.update(key=50))
    with pytest.raises(CommandError, match=r"converter for a would not run.*no other converter"):
        Bench(Twice, before=before).migrate()


def test_a_converter_that_a_decorator_hides_stops_the_migration() -> None:
    def logged(function):
        return lambda *given: function(*given)

    class Euros(Machine, name="m"):
        t: dict[str, int]

        @read
        def get(self) -> None: ...

    class Hidden(Euros, name="m", version=2, earlier=[Euros]):
        @logged
        @converts("t")
        def to_cents(old: int) -> int:
            return old * 100

    before = Bench(Euros).migrate()
    before(lambda m: m.t.update(a=50))
    with pytest.raises(CommandError, match="no decorator above @converts"):
        Bench(Hidden, before=before).migrate()


def test_an_async_method_under_a_decorator_does_not_count_as_done() -> None:
    async def hidden(self) -> None: ...

    def migrate(self, version: int) -> None:
        return hidden(self)

    def ring(self) -> None:
        return hidden(self)

    with pytest.raises(CommandError, match="hidden must finish before it returns"):
        release(holding(int, 1), {"t": dict[str, int]}, {"migrate": migrate}).migrate()
    bench = Bench(machine({"timers": Timers}, {"ring": write(ring)})).migrate()
    bench(lambda m: m.timers.after(-1, key="k").ring())
    with pytest.raises(TypeError, match="hidden must finish before it returns"):
        bench(lambda m: m.timers.fire(m, *m.timers.earliest(bench.store.wall_ms, 1)[0]))


def test_a_value_that_would_become_text_is_refused() -> None:
    with pytest.raises(CommandError, match="a Decimal would come back as str"):
        holding(int | str, Decimal(5))


def test_a_converter_must_take_or_drop_the_data_of_a_removed_field() -> None:
    short, long = account(), account(("allergy", str, ""))
    before = Bench(machine({"t": dict[str, short]}), before=holding(long, long(1, "latex")))
    with pytest.raises(CommandError, match="declare it there") as refusal:
        converting(before.migrate(), short, short, lambda value: value)
    assert (
        converting(before, long, long, lambda value: value)(lambda m: m.t["a"].allergy) == "latex"
    )
    drops = re.findall(r"drops=\['(.*?)'\]", str(refusal.value))
    after = converting(before, short, short, lambda value: value, drops=drops)
    assert after(lambda m: m.t["a"]) == short(1)


def test_the_number_of_a_member_that_was_rolled_back_is_not_reused() -> None:
    def deployed(kind, before):
        return Bench(machine({"t": dict[str, kind]}), before=before).migrate()

    first = deployed(FIRST, deployed(OLD, holding(FIRST, FIRST.BOOKED)))
    first.store.databases.enter("m.t").data["a"] = encode(2)  # a late write of the last new node
    with pytest.raises(CommandError, match=r"may hold CANCELLED as 2.*declare that member again"):
        deployed(NEW, first)
    advised = Enum("Advised", "BOOKED CANCELLED PAID")
    assert deployed(advised, first)(lambda m: m.t["a"]) is advised.CANCELLED


def test_a_member_that_waits_in_a_timer_cannot_be_rolled_back() -> None:
    with Cluster(timed(FIRST), nodes=1) as cluster:
        cluster.upgrade(second := timed(OLD))
        cluster[second].plan(OLD.CANCELLED)
        with pytest.raises(CommandError, match="has a timer for 'fire'"):
            cluster.upgrade(timed(FIRST))
        cluster.upgrade(third := timed(Enum("Advised", "BOOKED CANCELLED PAID")))
        cluster.pass_time(101)
        assert cluster[third].get() == ["<Advised.CANCELLED: 2>"]


def test_an_enum_that_is_only_an_argument_keeps_its_numbers() -> None:
    before = Bench(renting("VIOLIN CELLO")).migrate()
    with pytest.raises(CommandError, match=r"has CELLO sent as 2, but declared as 3.*a new name"):
        Bench(renting("VIOLIN VIOLA CELLO"), before=before).migrate()
    assert not Bench(renting("VIOLIN CELLO VIOLA"), before=before).migrate().lineage.conflict


def test_since_does_not_cover_a_version_with_other_numbers(caplog) -> None:
    first = renting("VIOLIN CELLO")
    second = renting("VIOLIN VIOLA CELLO", 1, version=2, earlier=[first])
    third = renting("VIOLIN VIOLA CELLO BASS", 1, version=3, earlier=[second])
    with Cluster(first, nodes=1) as cluster:
        assert cluster.command("m.rent@1", 2) == "CELLO"
        cluster.upgrade(third)
        assert "does not serve callers of version 1" in caplog.text
        assert shape_of(third).methods["rent"].pinned == "m.rent@2"
        assert cluster.command("m.rent@2", 3) == "CELLO"
        with pytest.raises(CommandError, match="upgrade the caller"):
            cluster.command("m.rent@1", 2)


def test_the_advice_for_other_keys_keeps_the_data() -> None:
    def migrate(self, version):
        self.by_name.update({str(key): value for key, value in self.t.items()})

    before = Bench(machine({"t": dict[int, int]})).migrate()
    before(lambda m: m.t.update({1: 2}))
    with pytest.raises(CommandError, match=r"fill a field with another name .* drops=\['t'\]"):
        release(before, {"t": dict[str, int]}).migrate()
    fields = {"t": dict[int, int], "by_name": dict[str, int]}
    after = release(before, fields, {"migrate": migrate}, drops=["t"]).migrate()
    assert after(lambda m: (dict(m.t), dict(m.by_name))) == ({}, {"1": 2})


KEYS = {
    str: ["null", "1"], int: [1], bool: [True], float: [1.5], Decimal: [Decimal(1)],
    int | None: [None, 1], str | None: [None, "null"], date: [date(2020, 1, 1)],
}  # fmt: skip


@pytest.mark.parametrize("old", KEYS, ids=str)
def test_widened_keys_are_refused_or_keep_their_meaning(old) -> None:
    accepted = 0
    for new in {old | more for more in (None, int, str, bool, tuple[int, int])}:
        before = Bench(machine({"t": dict[old, int]})).migrate()
        before(lambda m: m.t.update(dict.fromkeys(KEYS[old], 1)))
        with suppress(CommandError, ConfigError):
            after = Bench(machine({"t": dict[new, int]}), before=before).migrate()
            assert repr(after(lambda m: [*m.t])) == repr(KEYS[old]), new
            accepted += 1
    assert accepted


def test_a_key_that_an_older_release_cannot_read_is_no_value_error() -> None:
    def next_number(m):
        try:
            return max(m.t) + 1
        except ValueError:  # meant for an empty dict
            return 1

    first = Bench(machine({"t": dict[int, int]})).migrate()
    second = Bench(machine({"t": dict[int | None, int]}), before=first).migrate()
    second(lambda m: m.t.update({41: 0, None: 0}))
    with pytest.raises(TryAgain, match="a key of"):
        Bench(machine({"t": dict[int, int]}), before=second)(next_number)


def test_the_advice_for_other_keys_keeps_the_expiry() -> None:
    def migrate(self, version):
        for key, value in self.t.items():
            self.by_name[str(key)] = value
            self.by_name.expire(str(key), self.t.seconds_left(key))

    before = Bench(machine({"t": Table[int, int]})).migrate()
    before(lambda m: (m.t.update({1: 2, 3: 4}), m.t.expire(1, 900)))
    with pytest.raises(CommandError, match="with `seconds_left` and `expire`"):
        release(before, {"t": Table[str, int]}).migrate()
    fields = {"t": Table[int, int], "by_name": Table[str, int]}
    after = release(before, fields, {"migrate": migrate}, drops=["t"]).migrate()
    assert after(lambda m: [*map(m.by_name.seconds_left, "13")]) == [900, None]


def test_the_advice_for_a_list_that_becomes_a_dict_keeps_the_data() -> None:
    def migrate(self, version):
        self.by_id.update(enumerate(self.t))

    before = Bench(machine({"t": list[str]})).migrate()
    before(lambda m: m.t.append("a"))
    with pytest.raises(CommandError, match=r"fill a field with another name .* drops=\['t'\]"):
        release(before, {"t": dict[int, str]}).migrate()
    fields = {"t": list[str], "by_id": dict[int, str]}
    after = release(before, fields, {"migrate": migrate}, drops=["t"]).migrate()
    assert after(lambda m: (m.t, dict(m.by_id))) == ([], {0: "a"})


def test_a_converter_that_forgets_to_return_its_record_is_refused() -> None:
    kind = account()
    step = converts("t")(typed(lambda value: None, value=kind | None, **{"return": kind}))
    after = release(holding(kind | None, kind(1)), {"t": dict[str, kind | None]}, {"step": step})
    with pytest.raises(CommandError, match="it has returned None"):
        after.migrate()


def test_a_default_that_does_not_fit_its_field_is_never_stored() -> None:
    def version(*fields):
        get = read(typed(lambda self: self.t["a"].cents, **{"return": int}))
        put = write(lambda self: self.t.update(a={"cents": 7}))
        return machine({"t": dict[str, account(*fields)]}, {"get": get, "put": put})

    with Cluster(first := version(), nodes=1) as cluster:
        cluster[first].put()
        for default in (None, ""):
            cluster.upgrade(kind := version(("phone", str, default)))
            assert cluster[kind].get() == 7


@dataclass
class Fee:
    amount: Decimal | float | int


@pytest.mark.parametrize("amount", [Decimal("19.90"), Decimal("1E+3"), Decimal(2**70), 19.9, 3])
def test_a_decimal_in_a_union_with_numbers_stays_a_decimal(amount: Any) -> None:
    assert repr(holding(Fee, Fee(amount))(lambda m: m.t["a"].amount)) == repr(amount)


def test_a_time_of_day_keeps_an_offset_and_is_refused_with_a_named_zone() -> None:
    fixed = time(9, tzinfo=UTC)
    assert holding(time, fixed)(lambda m: m.t["a"]) == fixed
    with pytest.raises(CommandError, match="would come back without its zone"):
        holding(time, time(9, tzinfo=ZoneInfo("Europe/Berlin")))


def test_going_forward_again_after_a_step_back_needs_its_own_converter() -> None:
    class Euros(Machine, name="till"):
        total: int = 0

        @write
        def add(self, amount: int) -> int:
            self.total += amount
            return self.total

    class Cents(Euros, name="till", version=2, earlier=[Euros]):
        forward = converts("total")(typed(lambda old: old * 100, old=int))

    class Back(Euros, name="till", version=3, earlier=[Cents]):
        back = converts("total")(typed(lambda old: old // 100, old=int))

    class Again(Cents, name="till", version=4, earlier=[Back]):
        pass

    class Advised(Cents, name="till", version=4, earlier=[Back]):
        again = converts("total")(typed(lambda old: old * 100, old=int))

    with Cluster(Euros, nodes=1) as cluster:
        cluster[Euros].add(5)
        with pytest.raises(CommandError, match=r"give this class its own @converts\('total'\)"):
            cluster.upgrade(Again)
        cluster.upgrade(Advised)
        assert cluster[Advised].add(0) == 500


def test_a_converter_keeps_its_decimal_context_to_itself() -> None:
    def careless(value):
        result = value * 100
        getcontext().prec = 4
        return result

    before = holding(Decimal, Decimal("12345.67"))
    before(lambda m: m.t.update(b=Decimal("12345.67")))
    with localcontext():
        after = converting(before, Decimal, Decimal, careless)
    assert after(lambda m: [*map(str, m.t.values())]) == ["1234567.00"] * 2


@dataclass
class Reading:
    kwh: Decimal

    @property
    def cost(self) -> Decimal:
        return self.kwh * 2


def test_an_indexed_property_ignores_the_decimal_context_of_its_thread() -> None:
    run = Bench(machine({"t": dict[str, Reading]}, {"by_cost": Index("t", "cost")}))
    run(lambda m: m.by_cost.count())
    with localcontext() as context:
        context.prec = 2
        run(lambda m: m.t.update(a=Reading(Decimal("49.8"))))
    assert run(lambda m: m.by_cost.count(low=Decimal(100))) == 0


def timed(kind, body=(), since=0, **options):
    """A machine whose timer takes one argument of this type, and notes what arrives."""

    def plan(self, value):
        self.timers.after(100).fire(value)

    def fire(self, value):
        self.seen.append(repr(value))

    methods = {
        "plan": write(typed(plan, value=kind)),
        "fire": (write(since=since) if since else write)(typed(fire, value=kind)),
        "get": read(typed(lambda self: self.seen, **{"return": list[str]})),
    }
    return machine({"seen": list[str], "timers": Timers}, methods | dict(body), **options)


@pytest.mark.parametrize("is_migration", [False, True])
@pytest.mark.parametrize(
    ("old", "value", "new", "message"),
    [
        (OLD, OLD.CANCELLED, NEW, "CANCELLED stored as 2"),
        (int, 24, datetime, "stored as a number"),
        (list[int], [24], list[datetime], r"argument 1\[\] has its value stored as a number"),
        (LOAN, LOAN(7, 42), SWAPPED, "the field copy stored as number 1, but declared as number 2"),
    ],
)
def test_a_waiting_timer_is_never_misread(old, value, new, message, is_migration) -> None:
    if is_migration and old is not OLD:  # the callers' verdict comes before the timers' there
        message = "callers would be misread.*since=2"
    with Cluster(first := timed(old), nodes=1) as cluster:
        cluster[first].plan(value)
        options = {"since": 1, "version": 2, "earlier": [first]} if is_migration else {}
        with pytest.raises(CommandError, match=message):
            cluster.upgrade(timed(new, **options))


def test_a_migration_is_refused_if_a_record_in_a_timer_has_one_field_in_place_of_another() -> None:
    old, new = account(("euros", float)), account(("price", int, 0))
    with Cluster(first := timed(old), nodes=1) as cluster:
        cluster[first].plan(old(1, 19.99))
        with pytest.raises(CommandError, match=r"value.price in place of value.euros"):
            cluster.upgrade(timed(new, since=1, version=2, earlier=[first]))


def test_timers_that_stand_in_the_way_of_a_release_can_be_converted() -> None:
    def step(old: Timer) -> Timer:
        return replace(old, arguments=[{"cents": 1, "weight": old.arguments[0]["kg"]}])

    old, new = account(("kg", int, 0)), account(("weight", int, 0))
    with Cluster(first := timed(old), nodes=1) as cluster:
        cluster[first].plan(old(1, 7))
        with pytest.raises(CommandError, match=r"value\.weight in place of value\.kg"):
            cluster.upgrade(timed(new))
        third = timed(new, {"step": converts("timers")(step)}, version=2, earlier=[first])
        cluster.upgrade(third)
        cluster.pass_time(101)
        assert cluster[third].get() == ["Account(cents=1, weight=7)"]


def test_a_converter_of_timers_cannot_pass_text_for_a_number() -> None:
    def converted(times_100):
        def step(old: Timer) -> Timer:
            return replace(old, arguments=[times_100(old.arguments[0])])

        return timed(int, {"step": converts("timers")(step)}, version=2, earlier=[first])

    with Cluster(first := timed(Decimal), nodes=1) as cluster:
        cluster[first].plan(Decimal(20))
        with pytest.raises(CommandError, match="a Decimal is text"):
            cluster.upgrade(converted(lambda price: price * 100))
        cluster.upgrade(second := converted(lambda price: int(Decimal(price) * 100)))
        cluster.pass_time(101)
        assert cluster[second].get() == ["2000"]


def test_a_converter_of_timers_passes_on_an_earlier_member_by_its_name() -> None:
    def step(old: Timer) -> Timer:
        return replace(old, arguments=[OLD(old.arguments[0])])

    with Cluster(first := timed(OLD), nodes=1) as cluster:
        cluster[first].plan(OLD.CANCELLED)
        second = timed(NEW, {"step": converts("timers")(step)}, version=2, earlier=[first])
        cluster.upgrade(second)
        cluster.pass_time(101)
        assert cluster[second].get() == [repr(NEW.CANCELLED)]


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (date | datetime, date(2027, 3, 1)),
        (str | date, date(2027, 3, 1)),
        (Decimal | str, "20"),
        (dict[str, Decimal | str], {"fee": Decimal(20)}),
        (list[str] | date | str, date(2027, 3, 1)),
    ],
)
def test_a_converter_of_timers_passes_on_a_union_whose_members_look_alike(kind, value):
    def step(old: Timer) -> Timer:
        return replace(old)

    with Cluster(first := timed(kind), nodes=1) as cluster:
        cluster[first].plan(value)
        second = timed(kind, {"step": converts("timers")(step)}, version=2, earlier=[first])
        cluster.upgrade(second)
        cluster.pass_time(101)
        assert cluster[second].get() == [repr(value)]


@pytest.mark.parametrize(
    ("step", "why"),
    [(lambda old: replace(old, due=datetime.max), "time zone"), (lambda old: None, "not NoneType")],
)
def test_a_converter_of_timers_must_return_one_that_can_run(step, why) -> None:
    with Cluster(first := timed(int), nodes=1) as cluster:
        cluster[first].plan(1)
        body = {"step": converts("timers")(typed(step, old=Timer))}
        with pytest.raises(CommandError, match=why):
            cluster.upgrade(timed(int, body, version=2, earlier=[first]))


def test_a_converter_cannot_overlook_a_timer_that_would_be_misread() -> None:
    def converted(step):
        step = converts("timers")(typed(step, old=Timer))
        return timed(NEW, {"step": step}, version=2, earlier=[first])

    with Cluster(first := timed(OLD), nodes=1) as cluster:
        cluster[first].plan(OLD.BOOKED)
        with pytest.raises(CommandError, match="return a copy if they are right"):
            cluster.upgrade(converted(lambda old: old))
        cluster.upgrade(second := converted(lambda old: replace(old)))
        cluster.pass_time(101)
        assert cluster[second].get() == [repr(NEW.BOOKED)]


@pytest.mark.parametrize("is_marked", [False, True])
def test_a_passed_timer_is_refused_if_its_write_has_a_new_since(is_marked) -> None:
    def converted(step):
        step = converts("timers")(typed(step, old=Timer))
        return timed(int, {"step": step}, 2 if is_marked else 0, version=2, earlier=[first])

    with Cluster(first := timed(int), nodes=1) as cluster:
        cluster[first].plan(25)
        with pytest.raises(CommandError, match=r"has since=2.*return a copy"):
            cluster.upgrade(converted(lambda old: old))
        cluster.upgrade(second := converted(lambda old: replace(old)))
        cluster.pass_time(101)
        assert cluster[second].get() == ["25"]


def test_a_refusal_names_every_write_that_old_timers_wait_for() -> None:
    def pay(self, amount: int) -> None: ...

    body = {"charge": write(pay), "refund": write(pay)}
    old = Bench(machine({"t": Timers}, body)).migrate()
    old(lambda m: [m.t.after(5).charge(25), m.t.after(5).refund(25)])
    with pytest.raises(CommandError, match=r"wait for 'charge'.*same goes for 'refund'"):
        release(old, {"t": Timers}, body).migrate()


def test_a_held_timer_does_not_run_because_its_field_is_moved() -> None:
    class Base(Machine):
        count: int = 0

        @write
        def remind(self) -> int:
            self.count += 1
            return self.count

    class First(Base, name="desk"):
        timers: Timers

        @write
        def plan(self) -> None:
            self.timers.after(5, key="a").remind()

    class Second(Base, name="desk", version=2, since=1, earlier=[First]):
        reminders: Timers
        move = converts("reminders", source="timers")(typed(lambda old: old, old=Timer))

    with Cluster(First, nodes=1) as cluster:
        cluster[First].plan()
        cluster.command("RAFT.TIMER", "HOLD", "desk.timers", "a")
        with pytest.raises(CommandError, match="Hold all timers"):
            cluster.upgrade(Second)

        cluster.command("RAFT.TIMER", "HOLD")
        cluster.command("RAFT.TIMER", "RELEASE", "desk.timers", "a")
        cluster.upgrade(Second)
        cluster.command("RAFT.TIMER", "HOLD", "desk.reminders", "a")
        cluster.command("RAFT.TIMER", "RELEASE")
        cluster.pass_time(10)
        assert cluster[Second].remind() == 1


def test_a_record_in_a_timer_keeps_the_first_default_of_a_new_field() -> None:
    with Cluster(first := timed(old := account(("note", str))), nodes=1) as cluster:
        cluster[first].plan(old(1, "kept"))
        cluster.upgrade(timed(account(("fee", Annotated[int, Stored(name="fee")], 1))))
        cluster.upgrade(third := timed(account(("note", str, ""), ("fee", int, 5))))
        cluster.pass_time(101)
        assert cluster[third].get() == ["Account(cents=1, note='kept', fee=1)"]


def doubling(*fields: Any) -> Any:
    """A pydantic dataclass whose validator doubles its `cents`."""
    cents = Annotated[int, AfterValidator(lambda cents: 2 * cents)]
    return validated(make_dataclass("Fee", [("cents", cents), *fields]))


@pytest.mark.parametrize("zone", [UTC, ZoneInfo("Europe/Paris")])
def test_a_pydantic_dataclass_in_a_timer_can_gain_a_field(zone) -> None:
    old, new = doubling(("due", datetime)), doubling(("due", datetime), ("note", str, ""))
    due = datetime(2026, 7, 1, tzinfo=zone)
    with Cluster(first := timed(old), nodes=1) as cluster:
        cluster[first].plan(old(5, due))
        cluster.upgrade(second := timed(new))
        cluster.pass_time(101)
        assert cluster[second].get() == [repr(new(5, due))]


def test_a_validator_runs_once_on_a_timer_whose_plain_dataclass_gains_a_field() -> None:
    cents = ("cents", Annotated[int, AfterValidator(lambda cents: 2 * cents)])
    old, new = make_dataclass("Fee", [cents]), make_dataclass("Fee", [cents, ("note", str, "")])
    body = {"plan": write(lambda self: self.timers.after(100).fire(old(5)))}
    with Cluster(first := timed(old, body), nodes=1) as cluster:
        cluster[first].plan()
        cluster.upgrade(second := timed(new, body))
        cluster.pass_time(101)
        assert cluster[second].get() == [repr(new(10))]


def test_a_dict_for_a_pydantic_dataclass_in_a_timer_is_validated_once() -> None:
    fee = doubling(("note", str, ""))
    body = {"plan": write(lambda self: self.timers.after(100).fire({"cents": 5}))}
    with Cluster(kind := timed(fee, body), nodes=1) as cluster:
        cluster[kind].plan()
        cluster.pass_time(101)
        assert cluster[kind].get() == [repr(fee(5))]


def test_a_timer_that_keeps_the_old_unit_of_a_converted_class_is_refused() -> None:
    old, new = account(), account()

    def billing(kind, body=(), **options):
        methods = {"fire": write(typed(lambda self, value: None, value=kind))}
        return machine({"t": dict[str, kind], "timers": Timers}, methods | dict(body), **options)

    before = Bench(first := billing(old)).migrate()
    before(lambda m: (m.t.update(a=old(9)), m.timers.after(100).fire(old(9))))
    body = {"step": converts("t")(typed(lambda value: new(value.cents * 100), value=old))}
    options = {"version": 2, "since": 1, "earlier": [first]}
    with pytest.raises(CommandError, match=r"hold Account like m\.t.*@converts\('timers'\)"):
        Bench(billing(new, body, **options), before=before).migrate()
    body["keep"] = converts("timers")(typed(lambda timer: timer, timer=Timer))
    assert Bench(billing(new, body, **options), before=before).migrate().lineage.version == 2


def with_archive(kind, *converted: str) -> Bench:
    """Version 2 of a machine with euros in `t` and `archive`. It converts some of them to cents."""
    old = account()
    before = Bench(machine(dict.fromkeys(("t", "archive"), dict[str, old]))).migrate()
    before(lambda m: (m.t.update(a=old(2)), m.archive.update(a=old(2))))
    convert = typed(lambda value: kind(value.cents * 100), value=old)
    body = {f"to_{name}": converts(name)(convert) for name in converted}
    return release(before, dict.fromkeys(("t", "archive"), dict[str, kind]), body)


def test_a_migration_that_forgets_a_dict_is_told_of_converters_before_renaming() -> None:
    new = make_dataclass("Account", [("mills", int, 0)])
    with pytest.raises(CommandError, match=r"@converts\('archive'\)\. If it was renamed"):
        with_archive(new, "t").migrate()
    assert with_archive(new, "t", "archive").migrate()(lambda m: m.archive["a"].mills) == 200


def test_a_dict_that_keeps_the_old_unit_of_a_converted_class_is_refused() -> None:
    forgetful = with_archive(account(), "t")
    with pytest.raises(
        CommandError, match=r"m\.archive has no converter, but holds Account like m\.t"
    ):
        forgetful.migrate()
    assert with_archive(account(), "t", "archive").migrate().lineage.version == 2


def test_a_migrate_that_waits_and_stacked_converters_are_named() -> None:
    body = {"migrate": lambda self, version: self.wait()}
    with pytest.raises(CommandError, match="`migrate` cannot wait"):
        release(holding(int, 1), {"t": dict[str, int]}, body).migrate()
    with pytest.raises(ConfigError, match="has two @converts"):
        converts("a")(converts("b")(abs))
