"""`pyraft-fast sql` shows each kind of stored value rightly, without the program."""

import csv
import io
import math
import re
import signal
import socket
import sys
import threading
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, IntEnum
from pathlib import Path
from typing import Annotated, Any, Final, NamedTuple, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import duckdb
import msgspec
import pytest
from pydantic import BaseModel, ConfigDict, SecretStr

from pyraft_fast import Machine, Stored, Timers, write
from pyraft_fast._output.redaction import MASK
from pyraft_fast._tools.sql import columns
from pyraft_fast.errors import ConfigError, RaftException
from pyraft_fast.testing import Cluster
from tests.support.manual import DOCS
from tests.unit.machines.bench import Bench, machine
from tests.unit.tools.copies import (
    Terminal,
    answer,
    ask,
    backup,
    database_of,
    holding,
    objects,
    printed,
    rows,
)

NOON = datetime(2026, 7, 1, 12, tzinfo=UTC)
PIN = SecretStr("hidden-pin")


class Color(Enum):
    RED = "red"


class Size(IntEnum):
    LARGE = 3


class Rate(Enum):
    LOW = 0.5


class Point(NamedTuple):
    x: int
    price: Decimal


@dataclass
class Cat:
    name: str
    lives: int = 9


@dataclass
class Dog:
    name: str
    pin: SecretStr | None = None


@dataclass
class Tree:
    label: Annotated[str, Stored(name="title")]
    pin: SecretStr
    children: list[Tree] = field(default_factory=list)


class Packed(msgspec.Struct, array_like=True, tag=True):
    pin: SecretStr
    count: int


class Circle(msgspec.Struct, tag_field="shape", tag="round"):
    radius: int


class Square(msgspec.Struct, tag_field="shape", tag="flat"):
    side: int


class Open(BaseModel):
    model_config = ConfigDict(extra="allow")
    count: int = 1


Wide = NamedTuple("Wide", [(name, int) for name in "zyxwvutsrqpo"])  # type: ignore[misc]
type Nested = int | list[Nested]


AT_NOON = "2026-07-01 12:00:00+00:00"
TIMESTAMPTZ = "TIMESTAMP WITH TIME ZONE"
LONG = Decimal("0." + "3" * 40)


@pytest.mark.parametrize(
    ("kind", "value", "sql_type", "shown"),
    [
        (str, "007", "VARCHAR", "007"),
        (str, "é\0\udcff", "VARCHAR", "é\0\\xff"),
        (int, -(2**63), "BIGINT", -(2**63)),
        (int, 2**63, "HUGEINT", 2**63),
        (int | None, None, "BIGINT", None),
        (bool, True, "BOOLEAN", True),
        (float, 0.1, "DOUBLE", Decimal("0.1")),
        (float, -math.inf, "DOUBLE", Decimal("-1e999")),
        (float, math.nan, "DOUBLE", None),
        (bytes, b"a\x01", "BLOB", "a\\x01"),
        (bytearray | None, bytearray(b"\x01"), "BLOB", "\\x01"),
        (Decimal, Decimal("19.90"), "DECIMAL(4,2)", Decimal("19.90")),
        (Decimal, Decimal("1E+3"), "DECIMAL(4,0)", 1000),
        (Decimal, LONG, f"ENUM('{LONG}')", str(LONG)),
        (Decimal, Decimal("1E-4000"), "ENUM('1E-4000')", "1E-4000"),
        (Decimal | str, "1.50", "VARCHAR", "1.50"),
        (Decimal | str, Decimal("1.50"), "DECIMAL(3,2)", Decimal("1.50")),
        (datetime, NOON, TIMESTAMPTZ, AT_NOON),
        (datetime, NOON.replace(tzinfo=None, fold=1), "TIMESTAMP", "2026-07-01 12:00:00"),
        (datetime, NOON.astimezone(timezone(timedelta(hours=-5))), TIMESTAMPTZ, AT_NOON),
        (datetime, NOON.astimezone(ZoneInfo("Asia/Tokyo")), TIMESTAMPTZ, AT_NOON),
        (date, date(2026, 7, 1), "DATE", "2026-07-01"),
        (time, time(9, 30), "TIME", "09:30:00"),
        (time, time(9, tzinfo=UTC), "TIME WITH TIME ZONE", "09:00:00+00:00"),
        (timedelta, timedelta(days=1, seconds=0.5), "INTERVAL", "1 day 00:00:00.5"),
        (timedelta, timedelta(hours=-1), "INTERVAL", "-01:00:00"),
        (UUID, UUID(int=1), "UUID", str(UUID(int=1))),
        (Color, Color.RED, "VARCHAR", "red"),
        (Color | None, None, "VARCHAR", None),
        (Size, Size.LARGE, "BIGINT", 3),
        (Rate, Rate.LOW, "DOUBLE", Decimal("0.5")),
        (Path, Path("/srv"), "VARCHAR", "/srv"),
        (Any, {"a": [math.inf, {2: None}]}, "JSON", {"a": [Decimal("1e999"), {"2": None}]}),
        (Nested, [1, [2]], "JSON", [1, [2]]),
        (list[int | str], [1, "NaN"], "JSON[]", [1, "NaN"]),
        (list[Decimal | str], [LONG, "a"], "JSON[]", [str(LONG), "a"]),
        (list[int | float], [1, 0.5], "DOUBLE[]", [Decimal("1.0"), Decimal("0.5")]),
        (list[int | float], [2**53 + 1, 0.5], "DECIMAL(19,1)[]", [2**53 + 1, Decimal("0.5")]),
        (list[Decimal | None], [None, Decimal("1.5")], "DECIMAL(2,1)[]", [None, Decimal("1.5")]),
        (list[date], [], "DATE[]", []),
        (set[datetime], {NOON}, f"{TIMESTAMPTZ}[]", [AT_NOON.removesuffix(":00")]),
        (deque[int], deque([1], maxlen=3), "BIGINT[]", [1]),
        (Counter[str], Counter("aa"), "MAP(VARCHAR, BIGINT)", {"a": 2}),
        (dict[date, bool], {NOON.date(): True}, "MAP(DATE, BOOLEAN)", {"2026-07-01": True}),
        (dict[int | None, int], {None: 1, 2: 3}, "MAP(VARCHAR, BIGINT)", {"null": 1, "2": 3}),
        (dict[tuple[int, int], int], {(1, 2): 3}, "MAP(VARCHAR, BIGINT)", {"[1,2]": 3}),
        (tuple[int, timedelta], (1, timedelta(0)), "TUPLE(BIGINT, INTERVAL)", [1, "00:00:00"]),
        (tuple[int], (1,), "TUPLE(BIGINT)", [1]),
        (tuple[()], (), "JSON[]", []),
        (
            list[Point], [Point(1, Decimal(2))],
            "STRUCT(x BIGINT, price DECIMAL(1,0))[]", [{"x": 1, "price": 2}],
        ),
        (
            list[Open], [Open(more=2)],  # type: ignore[call-arg]
            "STRUCT(extras JSON, count BIGINT)[]", [{"extras": {"more": 2}, "count": 1}],
        ),
        (
            list[Circle | Square], [Square(2)],
            'STRUCT("type" VARCHAR, side BIGINT, radius BIGINT)[]',
            [{"type": "flat", "radius": None, "side": 2}],
        ),
        (list[UUID] | list[str], ["a"], "JSON", ["a"]),
        (
            Iterable[Cat], [Cat("tom")],
            'STRUCT("name" VARCHAR, lives BIGINT)[]', [{"name": "tom", "lives": 9}],
        ),
    ],
)  # fmt: skip
def test_a_value_has_the_type_of_its_field(
    kind: Any, value: Any, sql_type: str, shown: Any
) -> None:
    bench = holding(dict[str, kind], {"a": value})
    assert ask(bench, "SELECT typeof(value), value FROM t") == [(sql_type, shown)]


@pytest.mark.parametrize(
    ("kind", "key", "shown"),
    [
        (str, "7", "7"),
        (str | None, None, None),
        (str | None, "null", "null"),
        (int, 7, 7),
        (int, 10**30, 10**30),
        (int, 2**127, str(2**127)),
        (int | None, 7, 7),
        (bool, True, True),
        (float, -math.inf, Decimal("-1e999")),
        (bytes, b"\xff", "\\xFF"),
        (Decimal, Decimal("1.5"), Decimal("1.5")),
        (Size, Size.LARGE, 3),
        (Rate, Rate.LOW, Decimal("0.5")),
        (Color, Color.RED, "red"),
        (datetime, NOON, AT_NOON),
        (tuple[str, int], ("a", 7), ["a", 7]),
        (Point, Point(1, Decimal("2.5")), {"x": 1, "price": Decimal("2.5")}),
        (SecretStr, PIN, MASK),
    ],
)
def test_a_key_is_shown_by_its_type(kind: Any, key: Any, shown: Any) -> None:
    ((found,),) = ask(holding(dict[kind, int], {key: 1}), "SELECT key FROM t")
    assert (found, type(found)) == (shown, type(shown))


@pytest.mark.parametrize(
    ("kind", "items", "expected"),
    [
        (Point, [Point(1, Decimal(2))], [(0, 1, 2)]),
        (Cat | None, [None, Cat("tom")], [(0, None, None), (1, "tom", 9)]),
        (Cat | Dog, [Dog("a"), Cat("b")], [(0, "Dog", "a", None, None), (1, "Cat", "b", 9, None)]),
        (Wide, [Wide(*range(1, 13))], [(*range(13),)]),
        (Open, [Open(more=2)], [(0, {"more": 2}, 1)]),  # type: ignore[call-arg]
        (Packed, [Packed(PIN, 2)], [(0, MASK, 2)]),
    ],
)  # fmt: skip
def test_the_fields_of_records_are_columns(kind: Any, items: list[Any], expected: Any) -> None:
    assert ask(holding(dict[int, kind], dict(enumerate(items))), "SELECT * FROM t") == expected


def test_an_empty_table_has_the_declared_types() -> None:
    query = "SELECT sum(price * x), count(*) FROM t WHERE key > now() - INTERVAL 1 DAY"
    assert ask(holding(dict[datetime, Point], {}), query) == [(None, 0)]


def test_numbers_that_are_text_sort_by_value_and_refuse_arithmetic() -> None:
    numbers = [*map(Decimal, ("10", "Infinity", "9.0", "-Infinity", "9", "-2")), LONG]
    with database_of(holding(dict[int, Decimal], dict(enumerate(numbers)))) as database:
        found = answer(database, "SELECT DISTINCT value FROM t ORDER BY 1")
        assert found == [*zip(["-Infinity", "-2", str(LONG), "9.0", "10", "Infinity"])]
        assert "number_as_text" in database.schema_of("t")
        for query in "SELECT sum(value) FROM t", "FROM t WHERE value > 9", "SELECT -value FROM t":
            with pytest.raises(RaftException, match="number_as_text"):
                answer(database, query)
        assert answer(database, "SELECT sum(value::DECIMAL(38, 1)) FROM t WHERE key > 3") == [
            (Decimal("7.3"),)
        ]


@pytest.mark.parametrize("digits", [9, 10, 18, 19])
def test_the_product_of_two_decimals_may_have_38_digits(digits: int) -> None:
    largest = 10**digits - 1
    bench = holding(dict[int, Decimal], {0: Decimal(largest)})
    assert ask(bench, "SELECT value * value FROM t") == [(largest**2,)]


def test_a_machine_takes_a_time_as_it_is_shown() -> None:
    ((shown,),) = ask(holding(dict[int, datetime], {0: NOON}), "SELECT value FROM t")
    assert msgspec.convert(shown, datetime) == NOON


def test_a_decimal_nan_of_an_earlier_release_sorts_last() -> None:
    typer = columns.Typer(" < ".join, is_for_parquet=False)
    assert typer.typed([], [Decimal("NaN"), None, Decimal(1)]) == ("1 < NaN", ["NaN", None, "1"])


def test_records_beyond_the_limit_of_structs_are_json(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(columns, "STRUCTS_MAX", 1)
    bench = holding(dict[int, tuple[Cat, Dog]], {0: (Cat("tom"), Dog("rex", PIN))})
    found = ask(bench, "SELECT typeof(value[2]), value[2] FROM t")
    assert found == [("JSON", {"name": "rex", "pin": MASK})]


def test_a_time_without_a_zone_is_not_taken_for_utc_beside_others() -> None:
    bench = holding(dict[int, datetime], {0: NOON, 1: NOON.replace(tzinfo=None)})
    with pytest.raises(RaftException, match="STRUCT"):
        ask(bench, "SELECT key FROM t WHERE value > '2026-01-01'")
    found = ask(bench, "SELECT value.aware, value.naive FROM t")
    assert found == [(AT_NOON, None), (None, "2026-07-01 12:00:00")]


@dataclass
class Parcel:
    price: Decimal
    extra: dict[str, Any]


@pytest.fixture(scope="module")
def parcels() -> Bench:
    return holding(dict[int, Parcel], {1: Parcel(Decimal("1.55"), {"weight": 1.1, "to": "Köln"})})


@pytest.mark.parametrize(
    ("query", "advised", "expected"),
    [
        (
            "SELECT key FROM t WHERE {} > 1",
            ("extra['weight']", "(extra->>'weight')::DOUBLE"),
            ["1"],
        ),
        ("SELECT key FROM t WHERE {} IN (1, 2)", ("(extra->'weight')", "extra.weight::DOUBLE"), []),
        ("SELECT key FROM t WHERE {} = 1", ("(extra->>'weight')", "extra.weight::DOUBLE"), []),
        ("SELECT key FROM t WHERE price = {}", ("'1.554'", "1.554"), []),
        ("SELECT key FROM t WHERE price < {}", ("'100'", "100"), ["1"]),
        ("SELECT key FROM t WHERE price IN (2, {})", ("'1.554'", "1.554"), []),
        ("SELECT key FROM t WHERE key = {}", ("'1.4'", "1.4"), []),
        ("SELECT key FROM t WHERE price::VARCHAR = {}", ("2", "'2'"), []),
        (
            "SELECT {} FROM t UNION ALL SELECT sum(price * price) FROM t",
            ("sum(price)", "sum(price)::DECIMAL(38, 4)"),
            ["1.55", "2.4025"],
        ),
        (
            "SELECT coalesce({}, 0.001::DECIMAL(38, 3)) FROM t WHERE false",
            ("sum(price)", "CAST(sum(price) AS DECIMAL(38, 3))"),
            ["0.001"],
        ),
    ],
)
def test_a_query_that_duckdb_would_round_is_refused_with_advice(
    parcels: Bench, query: str, advised: tuple[str, str], expected: list[str]
) -> None:
    with pytest.raises(RaftException, match="would round"):
        ask(parcels, query.format(advised[0]))
    assert ask(parcels, query.format(advised[1])) == [(Decimal(one),) for one in expected]


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("'é' = extra.to::VARCHAR OR price::DECIMAL(9, 1) = 1.6", True),
        ("TRY_CAST(extra.weight AS INTEGER)", 1),
        ("(price * price)::DECIMAL(9, 2)", Decimal("2.40")),
        ("round(price, 1)", Decimal("1.6")),
        ("round_even(price, 1)", Decimal("1.6")),
        ("coalesce(sum(price), 0.000)", Decimal("1.55")),
        ("sum(price) < sum(price * price)", True),
        ("sum(price) + sum(price * price)", Decimal("3.9525")),
        ("sum(price) BETWEEN 1.549 AND 1.551", True),
        ("median(price)", Decimal("1.55")),
        ("key = '1'", True),
        ("price = DECIMAL '1.554' OR price = DECIMAL(9, 3) '1.554'", False),
        ("price = '1.55'::DECIMAL(9, 2)", True),
    ],
)
def test_written_and_harmless_casts_are_allowed_in_views_too(
    parcels: Bench, expression: str, expected: Any
) -> None:
    with database_of(parcels) as database:
        with database.rows_of(f"CREATE VIEW v AS SELECT {expression} FROM t"):
            pass
        for query in f"SELECT {expression} FROM t", "FROM v":
            assert answer(database, query) == [(expected,)]


def test_a_pivot_does_not_round_a_quoted_number(parcels: Bench) -> None:
    query = "PIVOT (SELECT key FROM t WHERE price <> {}) ON key {} USING count(*)"
    for columns_, problem in ("", "may round '1.554'"), ("IN (1)", "would round"):
        with pytest.raises(RaftException, match=problem):
            ask(parcels, query.format("'1.554'", columns_))
        assert ask(parcels, query.format("1.554", columns_)) == [(1,)]


def test_a_table_is_summarized(parcels: Bench) -> None:
    assert [row[0] for row in ask(parcels, "SUMMARIZE t")] == ["key", "price", "extra"]


def test_the_manuals_average_has_the_places_that_it_asks_for() -> None:
    (advised,) = re.findall(r"`(decimal_average\(.*?)`", (DOCS / "sql.md").read_text())
    bench = holding(dict[int, Point], {at: Point(0, Decimal(at)) for at in (1, 2)})
    assert ask(bench, f"SELECT decimal_average(price), {advised} FROM t") == [(2, Decimal("1.5"))]


def test_the_examples_beside_the_manuals_types_are_right() -> None:
    fields = {
        "quantity": (int, 3),
        "price": (Decimal, Decimal("19.99")),
        "note": (str, "A Gift"),
        "state": (Enum("State", {"PAID": "paid"}), "paid"),
        "created": (datetime, NOON),
        "due": (date, date(2000, 1, 1)),
        "duration": (timedelta, timedelta(minutes=1)),
        "address": (TypedDict("Address", {"city": str}), {"city": "Köln"}),
        "tags": (set[str], {"gift"}),
        "lines": (list[Point], [Point(1, Decimal(2))]),
        "stock": (dict[str, int], {"pen": 7}),
        "extra": (Any, {"weight": 1.1}),
    }
    order = TypedDict("Order", {name: kind for name, (kind, _) in fields.items()})
    bench = holding(dict[int, order], {1: {name: value for name, (_, value) in fields.items()}})
    table = (DOCS / "sql.md").read_text().partition("| example |")[2].partition("\n\n")[0]
    examples = [one for row in table.splitlines()[2:] for one in row.split("|")[3].split("`")[1::2]]
    with database_of(bench) as database:
        found = [answer(database, f"SELECT {example} FROM t")[0][0] for example in examples]
    assert found == [3, Decimal("59.97"), *[True] * 4, 60, "Köln", "gift", True, 2, 7, True]


def test_a_row_may_be_larger_than_duckdb_expects() -> None:
    fields = {f"f{at}": str for at in range(8)}
    bench = Bench(machine(fields)).migrate()
    for name in fields:
        bench(lambda m, name=name: setattr(m, name, "\x01" * 900_000))
    assert ask(bench, "SELECT length(f7) FROM m_fields") == [(900_000,)]


def test_masked_keys_keep_all_their_values() -> None:
    bench = holding(dict[int, dict[SecretStr, int]], {0: {PIN: 1, SecretStr("other"): 2}})
    assert ask(bench, "SELECT value FROM t") == [({f"{MASK} 1": 1, f"{MASK} 2": 2},)]


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (SecretStr, PIN),
        (SecretStr | None, PIN),
        (SecretStr | int, PIN),
        (list[SecretStr], [PIN]),
        (dict[SecretStr, int], {PIN: 1}),
        (tuple[int, SecretStr], (1, PIN)),
        (Cat | Dog, Dog("rex", PIN)),
        (list[Cat | Dog], [Dog("rex", PIN)]),
        (list[Cat] | list[Dog], [Dog("rex", PIN)]),
        (Iterable[Dog], [Dog("rex", PIN)]),
        (list[Packed], [Packed(PIN, 1)]),
        (Tree, Tree("a", PIN, [Tree("b", PIN, [Tree("c", PIN)])])),
    ],
)
def test_a_secret_is_masked_at_any_depth(kind: Any, value: Any) -> None:
    bench = Bench(machine({"t": dict[str, kind], "one": list[kind]})).migrate()
    bench(lambda m: (m.t.update(a=value), m.one.append(value)))
    for query in "SELECT * FROM t", "SELECT * FROM m_fields":
        masked, shown = str(ask(bench, query)), str(ask(bench, query, shows_secrets=True))
        assert "hidden-pin" in shown and masked == shown.replace("hidden-pin", MASK)


def test_a_deeply_nested_value_is_shown() -> None:
    tree = Tree("leaf", PIN)
    for _ in range(300):
        tree = Tree("branch", PIN, [tree])
    ((children,),) = ask(holding(dict[str, Tree], {"a": tree}), "SELECT children FROM t")
    assert str(children).count(MASK) == 300


def test_a_removed_secret_is_not_shown() -> None:
    @dataclass
    class Pet:
        name: str

    before = holding(dict[str, list[Dog]], {"a": [Dog("rex", PIN)]})
    after = Bench(machine({"t": dict[str, list[Pet]]}), before=before).migrate()
    assert ask(after, "SELECT value FROM t") == [([{"name": "rex"}],)]


def test_data_of_level_11_are_refused_only_if_they_may_hide_secrets() -> None:
    assert ask(holding(dict[str, Cat], {"a": Cat("tom")}, level=11), "SELECT name FROM t")
    bench = holding(dict[str, Dog], {"a": Dog("rex", PIN)}, level=11)
    with pytest.raises(RaftException, match="--show-secrets"):
        ask(bench, "SELECT * FROM t")
    assert ask(bench, "SELECT pin FROM t", shows_secrets=True) == [("hidden-pin",)]


Odd = TypedDict("Odd", {"key": int, "KEY": int, 'a"); DROP TABLE t; --': int, "=1": int, "": int})


class Shop(Machine):
    orders: Annotated[dict[str, str], Stored(name="carts")]
    odd: dict[str, Odd]
    prices: dict[str, Decimal]
    pins: dict[str, Dog]
    timers: Timers[Shop]
    total: Annotated[int, Stored(name="sum")] = 5
    owner: str
    LIMIT: Final[int] = 3

    @write
    def fill(self, texts: list[str]) -> None:
        self.orders.update({str(at): text for at, text in enumerate(texts)})
        self.odd["a"] = {"key": 1, "KEY": 2, 'a"); DROP TABLE t; --': 3, "=1": -4, "": 5}
        self.prices["a"] = Decimal("-19.90")
        self.pins["a"] = Dog("rex", PIN)
        self.timers.after(9, key="secret").log_in(PIN)
        self.timers.after(9, key="plain").fill([])

    @write
    def log_in(self, pin: SecretStr) -> None: ...


class Bank(Machine):
    orders: dict[int, int]

    @write
    def pay(self) -> None: ...


TEXTS = ["=1+1", " @a", "+1+1", "-x", "\tb", "+49 30 1", "-1.5", "\x1b[2J\x9b", "", 'a,"b"\nc']


@pytest.fixture(scope="module")
def path() -> Iterator[str]:
    with Cluster(Shop, Bank, nodes=1) as cluster:
        cluster[Shop].fill(TEXTS)
        cluster.upgrade()
        yield backup(cluster)


def test_tables_and_columns_have_the_names_of_the_program(path: str) -> None:
    tables = ["bank_orders", "odd", "shop_orders", "prices", "pins", "timers", "shop_fields"]
    assert rows(path, "SHOW TABLES") == [*zip(sorted(tables))]
    assert sorted(printed(path, ".tables").split()) == sorted(tables)
    assert objects(path, "SELECT * FROM shop_fields") == [{"total": 5, "owner": None}]
    assert objects(path, "SELECT * FROM odd") == [
        {"key__": "a", "key": 1, "KEY_": 2, 'a"); DROP TABLE t; --': 3, "=1": -4, "_": 5}
    ]


def test_the_arguments_of_a_timer_are_masked_if_its_write_takes_a_secret(path: str) -> None:
    assert rows(path, "SELECT key, arguments FROM timers") == [("secret", MASK), ("plain", [[]])]


def test_text_stays_text_in_every_format(path: str) -> None:
    query = "SELECT value FROM shop_orders"
    assert [text for (text,) in rows(path, query)] == TEXTS
    assert printed(path, query, "--json").replace("\n", "").isprintable()
    assert len(printed(path, query).splitlines()) == len(TEXTS) + 2
    assert printed(path, query).replace("\n", "").isprintable()

    _, *cells = csv.reader(io.StringIO(printed(path, query, "--csv")))
    assert cells == [["'" * (at < 5) + text] for at, text in enumerate(TEXTS)]
    query = """SELECT "=1", 0.00000150 AS b, NULL AS c, -INTERVAL 1 MONTH AS d, [1] AS e FROM odd"""
    assert printed(path, query, "--csv") == (
        '"\'=1","b","c","d","e"\n-4,0.00000150,,"-1 month","[1]"\n'
    )
    assert printed(path, "SELECT NULL AS a", "--csv") == '"a"\n""\n'


def test_a_table_is_aligned(path: str) -> None:
    query = "SELECT '猫' AS name, 1 AS count UNION ALL SELECT 'cat', NULL"
    assert printed(path, query) == "name  count\n----  -----\n猫        1\ncat    NULL\n"


def test_a_script_stops_at_its_first_error(path: str) -> None:
    script = (
        "CREATE VIEW v AS\nSELECT ';' AS a, value FROM prices; SELECT * FROM v;\n.schema prices"
    )
    assert printed(path, "--csv", typed=io.StringIO(script)) == (
        '"a","value"\n";",-19.90\nCREATE TABLE prices("key" VARCHAR, "value" DECIMAL(4,2));\n'
    )
    with pytest.raises(RaftException, match="syntax error"):
        printed(path, typed=io.StringIO("SELEKT 1;\nSELECT 2;"))


@pytest.mark.parametrize(
    ("query", "problem"),
    [
        ('SELECT "valu" FROM prices', '"valu" not found'),
        ("SELECT * FROM price", "The tables are bank_orders, "),
        (".schema price", "The tables are bank_orders, "),
        ("SELECT * FROM relation", "does not exist"),  # DuckDB could look among Python's variables
        ("SELECT total * 9223372036854775807 FROM shop_fields", "Overflow"),
        ("SELECT '\udcff'", "not UTF-8"),
        ("UPDATE prices SET value = 0", "`pyraft-fast repair`"),
        ("DELETE FROM prices", "`pyraft-fast repair`"),
        ("WITH gone AS (DELETE FROM prices RETURNING key) FROM gone", "read-only"),
        ("DROP TABLE prices", "`pyraft-fast repair`"),
        ("CREATE TABLE prices (a INT)", "already exists"),
    ],
)
def test_a_query_that_would_mislead_is_refused(path: str, query: str, problem: str) -> None:
    with pytest.raises(RaftException, match=problem):
        printed(path, query)


def test_a_statement_reaches_neither_extensions_nor_files(path: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as repository:
        url = f"http://127.0.0.1:{repository.getsockname()[1]}"
        for statement in (
            f"INSTALL spatial FROM '{url}'",
            f"EXPLAIN ANALYZE INSTALL spatial FROM '{url}'",
            f"SELECT * FROM '{url}/a.csv'",
            f"SELECT * FROM read_blob('{path}')",
            "SET autoinstall_known_extensions = true",
            "SET enable_external_access = true",
        ):
            with pytest.raises(RaftException, match=r"read-only|disabled|locked"):
                printed(path, statement)
        repository.setblocking(False)
        with pytest.raises(BlockingIOError):
            repository.accept()


def test_times_are_in_utc_until_a_zone_is_set(path: str) -> None:
    query = "SELECT TIMESTAMPTZ '2026-07-01T12:00:00Z' AS a;"
    script = f"{query} SET TimeZone = 'Asia/Tokyo'; {query} -- done"
    shown = printed(path, script, "--csv").splitlines()
    assert shown == ['"a"', f'"{AT_NOON}"', '"a"', '"2026-07-01 21:00:00+09:00"']


def test_a_pivot_and_a_plan_are_printed(path: str) -> None:
    assert objects(path, "PIVOT prices ON key USING sum(value)") == [{"a": Decimal("-19.90")}]
    assert len(printed(path, "EXPLAIN SELECT * FROM prices").splitlines()) > 4


def test_without_duckdb_the_tool_says_what_to_install(
    path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "duckdb", None)
    with pytest.raises(RaftException, match=r"pip install 'pyraft-fast\[sql]'"):
        printed(path, "SELECT 1")


def test_the_shell_goes_on_after_an_error(
    path: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    typed = Terminal("SELEKT 1;\nSELECT total\nFROM shop_fields;\n.quit\nSELECT 77;\n")
    monkeypatch.setattr("sys.stdin", typed)
    assert printed(path, typed=typed).endswith("total\n-----\n    5\n")
    prompts, errors = capsys.readouterr()
    assert prompts == "    sql>     sql>    ...>     sql> " and "syntax error" in errors


def test_ctrl_c_ends_a_query_and_the_next_one_runs(parcels: Bench) -> None:
    press = threading.Timer(0.2, signal.pthread_kill, (threading.get_ident(), signal.SIGINT))
    with database_of(parcels) as database:
        with pytest.raises(KeyboardInterrupt):
            press.start()
            answer(database, "SELECT max(hash(range)) FROM range(1000000000000)")
        assert answer(database, "SELECT key FROM t") == [(1,)]


def test_a_database_file_is_exact_private_and_masked(path: str, tmp_path: Path) -> None:
    file = tmp_path / "shop.duckdb"
    for _ in range(2):
        (tmp_path / "shop.duckdb.wal").touch()
        printed(path, "--output", str(file))
    assert [*tmp_path.iterdir()] == [file] and file.stat().st_mode & 0o777 == 0o600
    assert b"hidden-pin" not in file.read_bytes()
    with duckdb.connect(file) as connection:
        assert connection.sql("FROM prices").fetchall() == [("a", Decimal("-19.90"))]
        assert connection.sql("SELECT pin FROM pins").fetchall() == [(MASK,)]
        assert str(connection.sql("SELECT arguments FROM timers").fetchall()).count(MASK) == 1


def test_parquet_files_are_private_and_masked(path: str, tmp_path: Path) -> None:
    folder = tmp_path / "it's new"
    for flags, pin in ([], MASK), (["--show-secrets"], "hidden-pin"):
        printed(path, "--output", f"{folder}/", *flags)
        with duckdb.connect() as connection:
            pins = connection.read_parquet(str(folder / "pins.parquet"))
            assert pins.fetchall() == [("a", "rex", pin)]
    assert sorted(file.stem for file in folder.iterdir()) == sorted(
        printed(path, ".tables").split()
    )
    assert {file.stat().st_mode & 0o777 for file in folder.iterdir()} == {0o600}


def test_an_export_overwrites_no_other_file(path: str, tmp_path: Path) -> None:
    (tmp_path / "prices.parquet").write_text("mine")
    for target, problem in (
        (path, "is no DuckDB file"),
        (tmp_path, "is no Parquet file"),
        (tmp_path / "all.parquet", "name a folder"),
    ):
        with pytest.raises(ConfigError, match=problem):
            printed(path, "--output", str(target))
    assert [file.read_text() for file in tmp_path.iterdir()] == ["mine"]
