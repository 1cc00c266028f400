"""Generated types and values go through commands, answers, snapshots, restarts and a migration."""

import dataclasses
import datetime as dt
import enum
from collections.abc import ItemsView
from decimal import Decimal
from typing import Any, Literal, NamedTuple, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo, available_timezones

import attrs
import msgspec
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from pyraft_fast import Machine, converts, read, write
from pyraft_fast._native._resp import ReplyParser, encode
from pyraft_fast.client._typed import written
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._shape import shape_of
from pyraft_fast.testing import Cluster
from tests.support.samples import examples
from tests.unit.machines.bench import Bench, machine

Colour = enum.Enum("Colour", {"RED": "red", "BLUE": "blue"})
OFFSETS = [None, dt.timezone.utc, dt.timezone(dt.timedelta(hours=5, minutes=30))]
SCALARS = {
    int: st.integers(-(2**63), 2**63 - 1),
    float: st.floats(allow_nan=False, allow_infinity=False),
    bool: st.booleans(),
    str: st.text(max_size=4),
    bytes: st.binary(max_size=4),
    Decimal: st.decimals(allow_nan=False),
    UUID: st.uuids(),
    dt.date: st.dates(),
    dt.time: st.times().map(lambda value: value.replace(fold=0)),
    dt.timedelta: st.timedeltas(dt.timedelta(-9999), dt.timedelta(9999)),
    dt.datetime: st.datetimes(
        dt.datetime(1900, 1, 1), dt.datetime(2200, 1, 1), timezones=st.sampled_from(OFFSETS)
    ).map(lambda value: value.replace(fold=0)),
    Colour: st.sampled_from(Colour),
    Literal["on", "off"]: st.sampled_from(["on", "off"]),
}
Typed = tuple[Any, st.SearchStrategy[Any]]  # a type, and its values


def count_up(self: Any) -> None:
    self.runs += 1


def record(style: str, a: Typed, b: Typed) -> Typed:
    fields = [("a", a[0]), ("b", b[0])]
    cls = {
        "plain": lambda: dataclasses.make_dataclass("Plain", fields),
        "frozen": lambda: dataclasses.make_dataclass("Frozen", fields, frozen=True, slots=True),
        "hooked": lambda: dataclasses.make_dataclass(
            "Hooked", [*fields, ("runs", int, 0)], namespace={"__post_init__": count_up}
        ),
        "struct": lambda: msgspec.defstruct("Struct", fields, rename="upper"),
        "attrs": lambda: attrs.define(type("Attrs", (), {"__annotations__": dict(fields)})),
        "tuple": lambda: NamedTuple("Named", fields),
        "dict": lambda: TypedDict("Keyed", dict(fields)),
    }[style]()
    return cls, st.tuples(a[1], b[1]).map(lambda pair: cls(a=pair[0], b=pair[1]))


def pair(a: Typed, b: Typed) -> Typed:
    return tuple[a[0], b[0]], st.tuples(a[1], b[1])


def union(a: Typed, b: Typed) -> Typed:
    one, other = record("plain", a, b), record("frozen", b, a)
    return one[0] | other[0], one[1] | other[1]


def several(cls: Any, item: Typed) -> Typed:
    kind = tuple[item[0], ...] if cls is tuple else cls[item[0]]
    return kind, st.lists(item[1], max_size=3).map(cls)


def mapping(key: Typed, item: Typed) -> Typed:
    return dict[key[0], item[0]], st.dictionaries(key[1], item[1], max_size=3)


LEAVES = st.sampled_from([*SCALARS.items()])
KEYS = st.one_of(
    LEAVES,
    st.builds(pair, LEAVES, LEAVES),
    st.builds(record, st.just("frozen"), LEAVES, LEAVES),
    st.builds(several, st.just(frozenset), LEAVES),
)
STYLES = st.sampled_from(["plain", "frozen", "hooked", "struct", "attrs", "tuple", "dict"])
TYPES = st.recursive(
    LEAVES,
    lambda inner: st.one_of(
        st.builds(several, st.sampled_from([list, tuple]), inner),
        st.builds(several, st.sampled_from([set, frozenset]), KEYS),
        st.builds(mapping, KEYS, inner),
        st.builds(pair, inner, inner),
        st.builds(record, STYLES, inner, inner),
        st.builds(union, inner, inner),
        inner.map(lambda one: (one[0] | None, one[1] | st.none())),
    ),
    max_leaves=5,
)


def exactly(value: Any) -> Any:
    """Compares equal only if types, order, zones and digits are the same."""
    value = [*value] if isinstance(value, ItemsView) else value
    if isinstance(value, set | frozenset):
        return type(value), sorted(repr(exactly(one)) for one in value)
    if isinstance(value, list | tuple | dict):
        return type(value), [*map(exactly, value.items() if isinstance(value, dict) else value)]
    if hasattr(value, "a"):
        return type(value), exactly(value.a), exactly(value.b), getattr(value, "runs", 0)
    return repr(value)


def releases(key: Any, item: Any) -> tuple[Any, Any]:
    class Old(Machine, name="box"):
        items: dict[key, item]
        lists: dict[str, list[item]]

        @write
        def put(self, entry: tuple[key, item]) -> None:
            self.items[entry[0]] = entry[1]
            self.lists.setdefault("all", []).append(entry[1])

        @read
        def get(self) -> tuple[list[tuple[key, item]], list[item]]:
            return self.items.items(), self.lists["all"]

    class New(Old, name="box", version=2, earlier=[Old]):
        @converts("lists")
        @staticmethod
        def backwards(old: list[item]) -> list[item]:
            return old[::-1]

    return Old, New


def over_the_wire(answer: Any, protocol: int) -> Any:
    reader = ReplyParser(text=True)
    reader.feed(encode(answer, protocol))
    return reader.take()[0]


def is_flattened(two: Any, three: Any) -> bool:
    """Whether a RESP2 answer says the same as a RESP3 one."""
    if isinstance(three, dict):
        three = [part for entry in three.items() for part in entry]
    if isinstance(three, list | tuple):
        return len(two) == len(three) and all(map(is_flattened, two, three))
    return (float(two) if isinstance(three, float) else two) == three


PROPERTY = {
    "deadline": None,
    "derandomize": True,
    "suppress_health_check": list(HealthCheck),
}


@settings(max_examples=examples(500), **PROPERTY)
@given(KEYS, TYPES, st.data())
def test_values_survive_commands_and_connections(key: Typed, item: Typed, data: Any) -> None:
    entries = data.draw(st.lists(st.tuples(key[1], item[1]), min_size=2, max_size=3))
    old, _ = releases(key[0], item[0])
    put, get = (shape_of(old).methods[name] for name in ("put", "get"))
    run = Bench(old)
    for at, entry in enumerate(entries):
        words = put.words((entry,), {})
        run.command(put.pinned, written(put, words)[1].decode() if at else words[1])
    wanted = exactly(([*dict(entries).items()], [value for _, value in entries]))
    assert run(lambda box: exactly(box.get())) == wanted
    answer = run.command("box.get")
    assert exactly(get.answer.take(answer)) == wanted
    assert exactly(get.answer.take(get.answer.received(over_the_wire(answer, 3)))) == wanted
    assert is_flattened(over_the_wire(answer, 2), over_the_wire(answer, 3))


@pytest.mark.filterwarnings("ignore::pyraft_fast.testing.NotCompared")
@settings(max_examples=examples(150), **PROPERTY)
@given(KEYS, TYPES, st.data())
def test_values_survive_restarts_and_a_migration(key: Typed, item: Typed, data: Any) -> None:
    entries = data.draw(st.lists(st.tuples(key[1], item[1]), min_size=2, max_size=3))
    items, values = [*dict(entries).items()], [value for _, value in entries]
    old, new = releases(key[0], item[0])
    with Cluster(old, nodes=2) as cluster:
        for entry in entries:
            cluster[old].put(entry)
        cluster.restart()
        assert exactly(cluster[old].get()) == exactly((items, values))
        cluster.upgrade(new)
        assert exactly(cluster[new].get()) == exactly((items, values[::-1]))


def echoed(kind: Any, key: Any) -> str:
    """Send a dict with this key through the log, and return what the write received."""

    class Echo(Machine):
        @write
        def show(self, given: dict[kind, int]) -> str:
            return repr(given)

    with Cluster(Echo, nodes=1) as cluster:
        answer = cluster[Echo].show({key: 1})
    show = shape_of(Echo).methods["show"]
    text = written(show, show.words(({key: 1},), {}))[1].decode()  # as our client sends it
    assert Bench(Echo).command(show.pinned, text) == answer
    return answer


@pytest.mark.filterwarnings("ignore::pyraft_fast.testing.NotCompared")
@pytest.mark.parametrize(
    ("kind", "key"),
    [
        (float, 1.5), (float, float("inf")), (bool, True), (int | None, None),
        (bytes | None, None),
        (tuple[int, str], (1, "a")), (tuple[bytes, float], (b"\xff", 1.5)),
    ],
)  # fmt: skip
def test_an_argument_may_have_keys_that_the_log_lacks(kind: Any, key: Any) -> None:
    assert echoed(kind, key) == repr({key: 1})


@pytest.mark.parametrize(("kind", "key"), [(float | str, 1.5), (Any, True), (Any, (1,))])
def test_a_key_that_would_arrive_changed_is_refused(kind: Any, key: Any) -> None:
    with pytest.raises(CommandError, match="a dict's key must be"):
        echoed(kind, key)


def test_a_stored_time_keeps_its_named_zone() -> None:
    if "Europe/Berlin" not in available_timezones():
        pytest.skip("no time zone database")
    twice = dt.datetime(2026, 10, 25, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    run = Bench(machine({"times": list[dt.datetime]}))
    run(lambda m: setattr(m, "times", [twice]))
    assert run(lambda m: repr(m.times)) == repr([twice])
