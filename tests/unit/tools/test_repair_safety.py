"""A repair changes only what it names, and leaves a machine that its program can go on with."""

import json
import re
from collections import Counter, deque
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any, NamedTuple, NotRequired, TypedDict
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import msgspec
import pytest
from pydantic import BaseModel, Field, RootModel, SecretStr

from pyraft_fast import Machine, Stored, Timers, read, write
from pyraft_fast._server.tasks.lease import TaskLock
from pyraft_fast._server.zookeeper.tree import Tree
from pyraft_fast._store import rules
from pyraft_fast._store.words import text
from pyraft_fast.errors import RaftException
from pyraft_fast.machines._classes.repairs import Action
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._repair_preview import RepairPlan
from pyraft_fast.ready import Config, Limits, Locks, Queue, Schedule, TypedQueue
from pyraft_fast.testing import Cluster
from pyraft_fast.testing._consensus import InMemoryConsensus
from tests.support.manual import DOCS
from tests.unit.tools.copies import holding, repair, stored


@dataclass
class Plain:
    city: str
    street: Annotated[str, Stored(name="road")] = ""


class Model(BaseModel):
    city: str = Field(max_length=6)
    street: str = ""


class Struct(msgspec.Struct, array_like=True, tag=True):
    city: str
    street: str = ""


class Named(NamedTuple):
    city: str
    street: str = ""


class Typed(TypedDict):
    city: str
    street: NotRequired[str]


class Aliased(BaseModel):
    zip_code: str = Field("", alias="zipCode")


class Renamed(msgspec.Struct, rename="camel"):
    zip_code: str = ""


@dataclass
class Ticket:
    id: UUID = field(default_factory=uuid4)


class Item:
    """The item "a" of a dict of records whose field `part` has a type."""

    def __init__(self, kind: Any, *values: Any) -> None:
        record: Any = msgspec.defstruct("Record", [("part", kind), ("note", str, "")])

        class Shop(Machine):
            items: dict[str, record]

            @write
            def fill(self) -> None:
                for name, value in zip("abc", values, strict=False):
                    self.items[name] = record(value)

            @read
            def shown(self, name: str) -> str:
                return repr(self.items[name].part)

        self.cluster = Cluster(Shop, nodes=1)
        self._shop = self.cluster[Shop]
        self._shop.fill()

    def set(self, given: Any, name: str = "a") -> str:
        repair(self.cluster, "set", "shop", "items", name, json.dumps({"part": given}))
        return str(self._shop.shown(name))

    def refusal(self, given: Any, name: str = "a") -> str:
        with pytest.raises(RaftException, match="nothing was changed") as refusal:
            self.set(given, name)
        return str(refusal.value)


@pytest.fixture
def item() -> Any:
    made: list[Item] = []
    yield lambda *arguments: made.append(Item(*arguments)) or made[-1]
    for one in made:
        one.cluster.close()


# Each has a type around a record, a value around one, the JSON around its fields, and their path.
PLACES: Any = {
    "field": (lambda t: t, lambda v: v, lambda j: j, ".part"),
    "optional": (lambda t: t | None, lambda v: v, lambda j: j, ".part"),
    "union": (lambda t: t | Ticket, lambda v: v, lambda j: j, ".part"),
    "dict": (lambda t: dict[int, t], lambda v: {7: v}, lambda j: {"7": j}, ".part['7']"),
    "list": (lambda t: list[t], lambda v: [v], lambda j: {"0": j}, ".part[0]"),
    "tuple": (lambda t: tuple[int, t], lambda v: (1, v), lambda j: {"1": j}, ".part[1]"),
    "deque": (lambda t: deque[t], lambda v: deque([v], 3), lambda j: {"0": j}, ".part[0]"),
}


@pytest.mark.parametrize("kind", [Plain, Model, Struct, Named, Typed])
@pytest.mark.parametrize("place", PLACES)
def test_inner_fields_stay_and_misspelt_ones_are_refused(item: Any, kind: Any, place: str) -> None:
    hint, around, given, path = PLACES[place]
    shop = item(hint(kind), around(kind(city="Rome", street="Main")))
    assert shop.set(given({"city": "Bern"})) == repr(around(kind(city="Bern", street="Main")))
    assert f"{kind.__name__} in {path} has no field 'stret'" in shop.refusal(given({"stret": "x"}))
    assert f"{path}.city" in shop.refusal(given({"city": 5}))


@pytest.mark.parametrize("kind", [Plain, Model, Typed])
def test_new_records_are_checked_at_any_depth(item: Any, kind: Any) -> None:
    shop = item(dict[str, list[kind]], {"x": [kind(city="Rome", street="Main")]})
    for name in "a", "new":
        refusal = shop.refusal({"y": [{"city": "Bern", "stret": ""}]}, name)
        assert ".part['y'][0] has no field 'stret'" in refusal
    assert "Main" in shop.set({"y": [{"city": "Bern"}]})


def test_a_list_is_replaced_only_by_complete_records(item: Any) -> None:
    shop = item(list[Plain], [Plain("Rome", "Main")])
    assert "give .part[0].street too" in shop.refusal([{"city": "Bern"}])
    assert "there is no .part[1]" in shop.refusal({"1": {"city": "Bern"}})
    assert shop.set([{"city": "Bern", "street": "Lake"}]) == repr([Plain("Bern", "Lake")])
    assert shop.set([]) == "[]"


@pytest.mark.parametrize(
    ("kind", "before", "given", "after"),
    [
        (dict[str, int], {"a": 1, "b": 2}, {"a": None, "c": 3}, {"b": 2, "c": 3}),
        (dict[str, int | None], {"a": 1, "b": 2}, {"a": None}, {"a": None, "b": 2}),
        (dict[tuple[int, int], int], {(1, 2): 3}, {"[1,2]": 4}, {(1, 2): 4}),
        (dict[Decimal, int], {Decimal("1.5"): 3}, {"1.5": 4}, {Decimal("1.5"): 4}),
        (Counter[str], Counter("ab"), {"a": 5}, Counter(a=5, b=1)),
        (Any, {"a": {"b": 1, "c": 2}}, {"a": {"b": 3}}, {"a": {"b": 3, "c": 2}}),
        (Plain | None, None, {"city": "Bern"}, Plain("Bern")),
        (Plain | None, Plain("Rome"), None, None),
        (Plain | Ticket, Plain("a", "b"), {"@type": "Plain", "city": "c"}, Plain("c", "b")),
        (Plain | Model, Plain("a", "b"), {"@type": "Model", "city": "c"}, Model(city="c")),
        (list[Plain] | list[int], [Plain("a", "b")], {"0": {"city": "c"}}, [Plain("c", "b")]),
        (set[int], {1}, [2], {2}),
        (Renamed, Renamed("1"), {"zipCode": "2"}, Renamed("2")),
        (Aliased | None, None, {"zipCode": "2"}, Aliased(zipCode="2")),
        (RootModel[dict[str, int]], RootModel[dict[str, int]]({"a": 1}), {"b": 2},
         RootModel[dict[str, int]]({"a": 1, "b": 2})),
        (RootModel[list[int]], RootModel[list[int]]([1]), [2, 3], RootModel[list[int]]([2, 3])),
    ],
)  # fmt: skip
def test_any_kind_of_part_is_set(item: Any, kind: Any, before: Any, given: Any, after: Any) -> None:
    assert item(kind, before).set(given) == repr(after)


@pytest.mark.parametrize(
    ("kind", "before", "given", "problem"),
    [
        (Model, Model(city="Rome"), {"city": "Amsterdam"}, "6"),
        (dict[str, int], {"a": 1}, {"b": None}, "there is no .part['b']"),
        (Ticket | None, None, {}, "give .part.id too"),
        (Aliased | None, None, {"zip_code": "2"}, "it has zipCode"),
        (Renamed | None, None, {"zip_code": "2"}, "it has zipCode"),
    ],
)
def test_a_part_that_would_not_be_stored_as_given_is_refused(
    item: Any, kind: Any, before: Any, given: Any, problem: str
) -> None:
    assert problem in item(kind, before).refusal(given)


@pytest.mark.parametrize("level", [12, rules.DEEP_REPAIRS])
def test_only_a_repair_that_release_0_12_would_read_otherwise_needs_level_13(level: int) -> None:
    kind = msgspec.defstruct("Record", [("part", Plain), ("note", str, "")])
    bench = holding(dict[str, kind], {"a": kind(Plain("Rome"))}, level=level)

    def problem(given: bytes) -> str:
        plan = text(msgspec.msgpack.encode(RepairPlan(Action.SET, [(b"a", given)])))
        reply = bench.node.machines.report_state(["raft.state", "m", "t", "REPAIR", plan])
        return str(json.loads(reply)["items"][0].get("problem", ""))

    assert problem(b'{"note": "x"}') == ""
    assert ("upgrade is not finished" in problem(b'{"part": {"city": "Bern"}}')) == (level == 12)


NAIVE = datetime(2027, 1, 31, 9)
AWARE, PARIS = NAIVE.replace(tzinfo=UTC), NAIVE.replace(tzinfo=ZoneInfo("Europe/Paris"))


@pytest.mark.parametrize(
    ("values", "name", "typed", "meant"),
    [
        ([AWARE], "a", "2027-01-31 11:00:00", AWARE),
        ([PARIS], "a", "2027-01-31T11:00:00", PARIS),
        ([PARIS], "a", "2027-01-31T10:00:00Z", PARIS),
        ([None, AWARE], "a", "2027-01-31T11:00:00", AWARE),
        ([AWARE], "new", "2027-01-31T11:00:00", AWARE),
        ([NAIVE, NAIVE], "a", "2027-01-31T11:00:00Z", NAIVE),
    ],
)
def test_a_time_of_another_kind_is_refused_with_its_spelling(
    item: Any, values: list[Any], name: str, typed: str, meant: datetime
) -> None:
    shop = item(datetime | None, *values)
    spelling = shop.refusal(typed, name).rpartition("write ")[2]
    assert shop.set(spelling, name) == repr(meant.replace(hour=11))


def test_the_refusal_of_a_time_names_its_true_cause(item: Any) -> None:
    shop = item(datetime, PARIS)
    assert "lacks the zone name" in shop.refusal("2027-01-31T09:00:00Z")
    assert "tzdata" in shop.refusal("2027-01-31T10:00:00+01:00[Mars/Olympus 0]")
    refusal = shop.refusal("2027-01-31T10:00:00+01:00[Europe/Paris]")
    assert "tzdata" not in refusal
    assert shop.set(re.findall(r"such as (.*?]),", refusal)[0]) == repr(PARIS.replace(hour=10))


def test_the_manuals_spellings_are_read(item: Any) -> None:
    table = (DOCS / "sql.md").read_text().partition("| value | write |")[2].partition("\n\n")[0]
    rows = [row.split("|")[2].split("`")[1::2] for row in table.splitlines()[2:]]
    offsets, zoned, naive, spans, in_json, _ = rows
    ten = datetime.fromisoformat("2027-01-31T10:00+01:00")
    for typed, meant in (
        *zip(offsets, [AWARE, ten], strict=True),
        (zoned[0], PARIS.replace(hour=10)),
        (naive[0], NAIVE),
        *((span, timedelta(days=40, hours=1)) for span in spans),
        (in_json[0], b"test"),
    ):
        assert item(type(meant), meant).set(typed, "new") == repr(meant)


@dataclass
class Scan:
    data: bytes


@pytest.mark.parametrize(
    ("kind", "typed", "shown"),
    [
        (bytes, "test", '"<4 bytes: test>"'),
        (bytes, r"\xFF", '"<4 bytes in hex: 5c784646>"'),
        (bytes, "\udcff", '"<1 byte in hex: ff>"'),
        (Scan, '{"data": "test"}', '{"data": "<3 bytes in hex: b5eb2d>"}'),
        (RootModel[list[bytes]], '["test"]', '{"root": ["<4 bytes: test>"]}'),
        (set[bytes], '["dGVzdA=="]', '["<4 bytes: test>"]'),
        (dict[bytes, bytearray], '{"YQ==": "test"}', '{"<1 byte: a>": "<3 bytes in hex: b5eb2d>"}'),
    ],
)
def test_the_preview_shows_the_bytes_that_are_stored(kind: Any, typed: str, shown: str) -> None:
    class Disk(Machine):
        files: dict[bytes, kind]

        @write
        def touch(self) -> None: ...

    with Cluster(Disk, nodes=1) as cluster:
        for sign, action, *value in ("+", "set", typed), ("-", "delete"):
            _, said = repair(cluster, action, "disk", "files", "key", *value)
            assert f'{sign} "<3 bytes: key>": {shown}\n' in said


def test_a_time_inside_a_list_keeps_its_zone(item: Any) -> None:
    assert ".part[] lacks" in item(list[datetime], [AWARE]).refusal(["2027-01-31T11:00:00"])


@pytest.mark.parametrize("values", [[NAIVE], [NAIVE, AWARE], [None]])
def test_a_time_that_has_lost_its_zone_can_get_it_back(item: Any, values: list[Any]) -> None:
    assert item(datetime | None, *values).set("2027-01-31T09:00:00Z") == repr(AWARE)


class Seats(Machine):
    holders: dict[str, str]
    last_hold: datetime = AWARE
    holds_by_time: dict[datetime, int]
    timers: Timers

    @write
    def hold(self, seat: str, seconds: int) -> None:
        self.holders[seat] = "ann"
        self.holds_by_time[AWARE] = 1
        self.timers.after(seconds, key=seat).release(seat, SecretStr("hidden"))

    @write
    def release(self, seat: str, pin: SecretStr) -> None:
        del self.holders[seat]

    @write
    def lose(self) -> None:
        for seat in [*self.holders]:
            del self.holders[seat]
            self.timers.cancel(seat)

    @read
    def held(self) -> list[str]:
        return sorted(self.holders)


def test_a_single_time_and_a_key_keep_their_zones() -> None:
    naive = "2027-02-01T00:00:00"
    with Cluster(Seats, nodes=1) as cluster:
        cluster[Seats].hold("a1", 10)
        for words in ["last_hold", naive], ["holds_by_time", naive, "1"]:
            with pytest.raises(RaftException, match="lacks the time zone"):
                repair(cluster, "set", "seats", *words)


def test_timers_are_copied_back_and_overdue_ones_only_by_name() -> None:
    with Cluster(Seats, nodes=1) as cluster:
        cluster[Seats].hold("a1", 10)
        cluster[Seats].hold("a2", 100)
        cluster.upgrade()
        source = stored(cluster, "seats")
        cluster[Seats].lose()
        cluster.pass_time(50)

        _, said = repair(cluster, "copy", "seats", "holders", source=source)
        assert """seats.timers lacks 2 of the source's timers: "a1", "a2"\n""" in said
        status, said = repair(cluster, "copy", "seats", "timers", source=source)
        assert status == 1 and "changed 1 item" in said and "hidden" not in said
        assert re.search(r'left out "a1": it was due .* name its key', said)
        assert "lacks 1 of" in repair(cluster, "copy", "seats", "holders", source=source)[1]
        cluster.pass_time(45)
        assert cluster[Seats].held() == ["a1", "a2"]

        assert repair(cluster, "copy", "seats", "timers", "a1", source=source)[0] == 0
        cluster.pass_time(1)
        assert cluster[Seats].held() == ["a2"]
        cluster.pass_time(5)
        assert cluster[Seats].held() == []


@pytest.fixture
def set_clock(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Sets the hosts' wall clocks ahead of the log's clock, until a cluster has agreed on that."""
    status_of, shift = InMemoryConsensus._status, {}
    monkeypatch.setattr(InMemoryConsensus, "_status", lambda self: status_of(self) | shift)

    def set_clock(cluster: Cluster, seconds: int) -> None:
        shift["clock_shift_ms"] = seconds * 1000
        cluster.leader.replica.agreement.versions.negotiator.propose_shift(seconds * 1000)
        cluster.settle()
        assert cluster.leader.node.store.shift_ms == seconds * 1000

    return set_clock


@pytest.mark.parametrize(
    ("at_start", "at_backup", "in_target"),
    [(3600, 3600, 3600), (0, 3600, 3600), (0, -3600, -3600), (7200, 3600, 0), (0, 0, -3600)],
)
def test_a_copied_timer_stays_due_at_its_time_under_shifted_clocks(
    set_clock: Any, at_start: int, at_backup: int, in_target: int
) -> None:
    with Cluster(Seats, nodes=1) as cluster:
        set_clock(cluster, at_start)
        cluster[Seats].hold("a1", 100)
        set_clock(cluster, at_backup)
        cluster.upgrade()
        source, backup_ms = stored(cluster, "seats"), cluster.leader.node.store.wall_ms

    with Cluster(Seats, nodes=1) as cluster:
        set_clock(cluster, in_target)
        cluster.pass_time(50 + (backup_ms - cluster.leader.node.store.wall_ms) / 1000)
        for name in "holders", "timers":
            assert repair(cluster, "copy", "seats", name, source=source)[0] == 0
        cluster.pass_time(45)
        assert cluster[Seats].held() == ["a1"]
        cluster.pass_time(10)
        assert cluster[Seats].held() == []


class Mail(TypedQueue[str]):
    sender: str = ""


@pytest.mark.parametrize("kind", [Config, Limits, Locks, Queue, Schedule, Tree, TaskLock])
def test_our_own_machines_refuse_repairs_and_name_commands_that_they_have(kind: Any) -> None:
    shape = shape_of(kind)
    with Cluster(kind, nodes=1) as cluster:
        for name in (name for name in (*shape.fields, *shape.tables) if name[0] != "@"):
            with pytest.raises(RaftException, match="bookkeeping") as refusal:
                repair(cluster, "delete", kind.machine_name, name, "1")
            with pytest.raises(RaftException, match="bookkeeping"):
                cluster.send(f"{kind.machine_name}.repair-items", "delete", name, "1", "", "")
    named = re.findall(rf"{kind.machine_name.upper()}\.(\w+)", str(refusal.value))
    assert all(name.lower() in shape.methods for name in named)
    assert named or kind in (Tree, TaskLock)


def test_only_a_subclass_s_own_fields_can_be_repaired() -> None:
    with Cluster(Mail, nodes=1) as cluster:
        cluster[Mail].put_many(["harmful", "next"])
        assert repair(cluster, "set", "mail", "sender", "ann")[0] == 0
        with pytest.raises(RaftException, match=r"MAIL\.DONE id attempt, where the attempt is 0"):
            repair(cluster, "delete", "mail", "jobs", "1")
        cluster.send("MAIL.DONE", 1, 0)
        assert cluster[Mail].take().body == "next"
