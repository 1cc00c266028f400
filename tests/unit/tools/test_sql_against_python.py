"""Sums, products, comparisons and times in SQL agree with plain Python, for every stored type."""

import operator
from collections import Counter, deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal, localcontext
from enum import Enum, IntEnum
from ipaddress import IPv4Address
from pathlib import Path
from random import Random
from typing import Any, Literal, NamedTuple, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import attrs
import duckdb
import msgspec
import pytest
from pydantic import create_model

from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._tools.data.stored_machines import machines_in
from pyraft_fast._tools.sql.database import Database, literal
from pyraft_fast._tools.sql.export import export
from pyraft_fast._tools.sql.tables import tables_of
from pyraft_fast.machines._values.annotations.known_types import SCALARS
from tests.support.samples import sample
from tests.unit.machines.bench import Bench, machine
from tests.unit.tools.copies import answer, database_of

ROWS = 40
ZONES = [UTC, ZoneInfo("Europe/Paris"), ZoneInfo("Asia/Kathmandu"), timezone(timedelta(hours=-5))]
COMPARISONS = {"<": operator.lt, "=": operator.eq, ">=": operator.ge, "<>": operator.ne}
State = Enum("State", {"NEW": "new", "PAID": "paid", "ODD": "it's"})
Size = IntEnum("Size", {"SMALL": -1, "MEDIUM": 9, "LARGE": 10})


def number(dice: Random, digits: int) -> int:
    limit = 10 ** dice.randint(1, digits)
    return dice.randrange(-limit, limit)


def decimal(dice: Random, digits: int, places: int) -> Decimal:
    return Decimal(f"{number(dice, digits)}E{dice.randint(-places, 2)}")


def span(dice: Random) -> timedelta:
    return timedelta(microseconds=number(dice, 15))


def moment(dice: Random) -> datetime:
    return datetime(2026, 10, 25, 1, tzinfo=UTC) + span(dice)  # Paris repeats this hour


def interval(value: timedelta) -> str:
    return f"to_microseconds({value // timedelta.resolution})"


def iso(value: Any) -> str:
    return literal(value.isoformat())


def in_utc(value: Any) -> Any:
    """Python finds no time in a repeated hour equal to one in another zone."""
    return value.astimezone(UTC) if type(value) is datetime and value.tzinfo else value


class Scalar(NamedTuple):
    """A stored type, how to draw a value and to write it in SQL, and what SQL has in its place."""

    kind: Any
    draw: Callable[[Random], Any]
    spell: Callable[[Any], str] = str
    plain: Callable[[Any], Any] = in_utc


def blob(kind: type) -> Scalar:
    return Scalar(kind, lambda d: kind(d.randbytes(3)), lambda b: f"unhex('{b.hex()}')", bytes)


CASES = {
    "int": Scalar(int, lambda d: number(d, 9)),
    "huge int": Scalar(int, lambda d: d.randrange(-(2**63), 2**64)),
    "float": Scalar(float, lambda d: number(d, 9) / 1024, "{:.17e}".format),
    "price": Scalar(Decimal, lambda d: decimal(d, 4, 2), "{:f}".format),
    "long decimal": Scalar(Decimal, lambda d: decimal(d, 11, 9), "{:f}".format),
    "int enum": Scalar(Size, lambda d: d.choice([*Size]), plain=int),
    "bool": Scalar(bool, lambda d: d.random() < 0.5),
    "str": Scalar(str, lambda d: "".join(d.choices("aB1 '\"\\\né猫😀", k=3)), literal),
    "enum": Scalar(State, lambda d: d.choice([*State]), literal, lambda state: state.value),
    "literal": Scalar(Literal["a", "b"], lambda d: d.choice("ab"), literal),
    "bytes": blob(bytes),
    "bytearray": blob(bytearray),
    "memoryview": blob(memoryview),
    "uuid": Scalar(UUID, lambda d: UUID(int=d.getrandbits(128)), "'{}'".format),
    "instant": Scalar(datetime, moment, iso),
    "zoned": Scalar(
        datetime,
        lambda d: moment(d).astimezone(d.choice(ZONES)),
        lambda value: iso(value.astimezone(ZONES[-1])),
    ),
    "naive": Scalar(datetime, lambda d: moment(d).replace(tzinfo=None), iso),
    "date": Scalar(date, lambda d: date.fromordinal(d.randint(1, date.max.toordinal())), iso),
    "time": Scalar(time, lambda d: moment(d).time(), iso),
    "timedelta": Scalar(timedelta, span, interval),
    "path": Scalar(Path, lambda d: Path(f"/{number(d, 3)}"), literal, str),
    "address": Scalar(IPv4Address, lambda d: IPv4Address(d.getrandbits(32)), literal, str),
}
NUMBERS = ("int", "huge int", "float", "price", "long decimal", "int enum")


def places_of(kind: Any) -> dict[str, tuple[Any, Callable[[Any], Any], str]]:
    """Each place for a value: the field's type, its contents, and the SQL that finds the value."""
    records = {
        "in_dataclass": make_dataclass("Data", [("v", kind)]),
        "in_model": create_model(
            "Model", v=(kind, ...), __config__={"arbitrary_types_allowed": True}
        ),
        "in_attrs": attrs.make_class("Attrs", {"v": attrs.field(type=kind)}),
        "in_struct": msgspec.defstruct("Struct", [("v", kind)]),
        "in_named_tuple": NamedTuple("Named", [("v", kind)]),
        "in_typed_dict": TypedDict("Typed", {"v": kind}),
    }
    return {
        "bare": (kind, lambda v: v, "bare"),
        "in_list": (list[kind], lambda v: [v, v], "in_list[2]"),
        "in_deque": (deque[kind], lambda v: deque([v], maxlen=2), "in_deque[1]"),
        "in_tuple": (tuple[str, kind], lambda v: ("a", v), "in_tuple[2]"),
        "in_dict": (dict[int, list[kind]], lambda v: {7: [v]}, "in_dict[7][1]"),
        "in_frozendict": (frozendict[str, kind], lambda v: frozendict(a=v), "in_frozendict['a']"),
        **{name: (cls, lambda v, cls=cls: cls(v=v), f"{name}.v") for name, cls in records.items()},
    }


@dataclass
class Drawn:
    """The table `t` has each value in every place, and a `count` and a `rate` to multiply it by."""

    name: str
    dice: Random
    bench: Bench
    database: Database
    paths: list[str]
    rows: list[tuple[Any, int, Decimal]]

    @property
    def present(self) -> dict[int, Any]:
        return {key: row[0] for key, row in enumerate(self.rows) if row[0] is not None}

    def column(self, query: str) -> list[Any]:
        return [value for (value,) in answer(self.database, query)]


@pytest.fixture(params=sample(1, range(5)))
def dice(request: pytest.FixtureRequest, name: str) -> Random:
    return Random(f"{name} {request.param}")


@pytest.fixture
def drawn(name: str, dice: Random) -> Iterator[Drawn]:
    case = CASES[name]
    places = places_of(case.kind | None)
    fields = [(place, kind) for place, (kind, _, _) in places.items()]
    row = make_dataclass("Row", [*fields, ("count", int), ("rate", Decimal)])
    values = dice.choices([None, *(case.draw(dice) for _ in range(ROWS // 2))], k=ROWS)
    values.append(None)
    rows = [(value, number(dice, 3), decimal(dice, 2, 3)) for value in values]
    items = {
        key: row(*(wrap(value) for _, wrap, _ in places.values()), *factors)
        for key, (value, *factors) in enumerate(rows)
    }
    bench = Bench(machine({"t": dict[int, row]})).migrate()
    bench(lambda m: m.t.update(items))
    plain = [(None if value is None else case.plain(value), *rest) for value, *rest in rows]
    with database_of(bench) as database, localcontext(prec=100):
        yield Drawn(name, dice, bench, database, [path for *_, path in places.values()], plain)


def test_every_scalar_type_has_a_case() -> None:
    covered = {type(msgspec.inspect.type_info(case.kind)) for case in CASES.values()}
    assert SCALARS - covered == {msgspec.inspect.NoneType}  # every case has None among its values


@pytest.mark.parametrize("name", CASES)
def test_comparisons_agree(drawn: Drawn) -> None:
    present = drawn.present
    for path in drawn.paths:
        sign, pivot = drawn.dice.choice([*COMPARISONS]), drawn.dice.choice([*present.values()])
        condition = f"{path} {sign} {CASES[drawn.name].spell(pivot)}"
        expected = [key for key, value in present.items() if COMPARISONS[sign](value, pivot)]
        assert drawn.column(f"SELECT key FROM t WHERE {condition}") == expected, condition
        query = f"SELECT key FROM t WHERE {path} IS NOT NULL ORDER BY {path}, key"
        assert drawn.column(query) == sorted(present, key=present.get), path
    counts = drawn.column("SELECT count(*) FROM t GROUP BY bare ORDER BY 1")
    assert counts == sorted(Counter(value for value, *_ in drawn.rows).values())


@pytest.mark.parametrize("name", NUMBERS)
def test_sums_and_products_agree(drawn: Drawn) -> None:
    rows = [row for row in drawn.rows if row[0] is not None]
    formulas = {
        "{}": lambda value, count, rate: value,
        "{} * count": lambda value, count, rate: value * count,
        "{} - count": lambda value, count, rate: value - count,
    }
    if drawn.name != "float":
        formulas["{} * count * rate"] = lambda value, count, rate: value * count * rate
        formulas["CASE WHEN count > 0 THEN {} * rate ELSE rate END"] = lambda value, count, rate: (
            value * rate if count > 0 else rate
        )
    for path in drawn.paths:
        sums = ", ".join(f"sum({formula.format(path)})" for formula in formulas)
        (found,) = answer(drawn.database, f"SELECT {sums} FROM t WHERE {path} IS NOT NULL")
        # These floats are multiples of 1/1024, so their sums are exact in any order.
        found = [*map(float, found)] if drawn.name == "float" else [*found]
        assert found == [sum(formula(*row) for row in rows) for formula in formulas.values()], path


@pytest.mark.parametrize("name", ["instant", "zoned", "naive"])
def test_times_agree(drawn: Drawn) -> None:
    times, shift = [*drawn.present.values()], span(drawn.dice)
    for path in drawn.paths:
        found = answer(
            drawn.database,
            f"SELECT {path} + {interval(shift)}, {path}::DATE, "
            f"epoch_us({path} - min({path}) OVER ()) FROM t WHERE {path} IS NOT NULL ORDER BY key",
        )
        assert [(datetime.fromisoformat(later), *rest) for later, *rest in found] == [
            (one + shift, str(one.date()), (one - min(times)) // timedelta.resolution)
            for one in times
        ]


@pytest.mark.parametrize("name", ["timedelta"])
def test_sums_of_durations_agree(drawn: Drawn) -> None:
    total = sum(drawn.present.values(), timedelta()) // timedelta.resolution
    for path in drawn.paths:
        assert drawn.column(f"SELECT sum(epoch_us({path})) FROM t") == [total]


@pytest.mark.parametrize(
    "name", [name for name in CASES if name not in ("bytearray", "memoryview")]
)
def test_keys_and_sets_agree(name: str, dice: Random) -> None:
    case = CASES[name]
    keys = [*{case.plain(key): key for key in (case.draw(dice) for _ in range(ROWS))}.values()]
    bench = Bench(machine({"t": dict[case.kind, tuple[set[case.kind], Counter[case.kind]]]}))
    items = {key: ({key}, Counter({key: at + 1})) for at, key in enumerate(keys)}
    bench.migrate()(lambda m: m.t.update(items))
    with database_of(bench) as database:
        found = answer(database, "SELECT value[2][key] FROM t WHERE key IN value[1] ORDER BY key")
    assert found == [(keys.index(key) + 1,) for key in sorted(keys, key=case.plain)]


@pytest.mark.parametrize("name", CASES)
def test_exported_files_have_the_same_values(drawn: Drawn, tmp_path: Path) -> None:
    tables = tables_of(machines_in(drawn.bench.store).values(), shows_secrets=False)
    for target in "all.duckdb", "parquet/":
        export(tables, f"{tmp_path}/{target}", ProgressLine(None))
    paths = [path for path in drawn.paths if not path.startswith("in_tuple")]
    with duckdb.connect(tmp_path / "all.duckdb") as connection:
        for source in "t", f"'{tmp_path}/parquet/t.parquet'":
            values = [value for value, *_ in drawn.rows]
            if drawn.name == "timedelta" and source != "t":
                values = [v and Decimal(v // timedelta.resolution) / 10**6 for v in values]
            found = connection.sql(f"SELECT {', '.join(paths)} FROM {source}").fetchall()
            assert [{*map(in_utc, row)} for row in found] == [{value} for value in values]
