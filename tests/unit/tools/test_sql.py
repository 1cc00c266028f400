"""`pyraft-fast sql` shows each kind of stored value rightly, without the program."""

import csv
import io
import json
import math
import sqlite3
from collections import Counter, deque
from collections.abc import Iterable, Iterator
from contextlib import closing
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum, IntEnum
from pathlib import Path
from typing import Annotated, Any, Final, NamedTuple, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

import msgspec
import pytest
from pydantic import BaseModel, ConfigDict, SecretStr

from pyraft_fast import Machine, Stored, Timers, write
from pyraft_fast._output.redaction import MASK
from pyraft_fast.errors import ConfigError, RaftException
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.tools.copies import Terminal, ask, backup, holding, objects, printed, rows

NOON = datetime(2026, 7, 1, 12, tzinfo=UTC)
PIN = SecretStr("hidden-pin")


class Color(Enum):
    RED = "red"


class Size(IntEnum):
    LARGE = 3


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


@pytest.mark.parametrize(
    ("kind", "value", "shown"),
    [
        (str, "007", "007"),
        (str, "a\udcff", b"a\xff"),
        (int, -(2**63), -(2**63)),
        (int, 2**64 - 1, str(2**64 - 1)),
        (int | None, None, None),
        (int | str, 2**64 - 1, str(2**64 - 1)),
        (bool, True, 1),
        (float, 0.1, 0.1),
        (float, math.inf, math.inf),
        (bytes, b"\x01", b"\x01"),
        (bytes | None, b"\x01", b"\x01"),
        (Decimal, Decimal("19.90"), 19.9),
        (Decimal, Decimal("1.0000000000000000001"), "1.0000000000000000001"),
        (Decimal, Decimal("1E-400"), "1E-400"),
        (Decimal | str, "1.50", "1.50"),
        (Decimal | str, Decimal("1.50"), 1.5),
        (datetime, NOON, "2026-07-01 12:00:00"),
        (datetime, NOON.replace(microsecond=10, tzinfo=None), "2026-07-01 12:00:00.000010"),
        (datetime, NOON.replace(microsecond=10), "2026-07-01 12:00:00.000010"),
        (datetime, NOON.astimezone(timezone(timedelta(hours=-5))), "2026-07-01 12:00:00"),
        (datetime, NOON.astimezone(ZoneInfo("Asia/Tokyo")), "2026-07-01 12:00:00"),
        (date, date(2026, 7, 1), "2026-07-01"),
        (timedelta, timedelta(days=1, seconds=0.5), 86400.5),
        (UUID, UUID(int=1), str(UUID(int=1))),
        (Color, Color.RED, "red"),
        (Size, Size.LARGE, 3),
        (Path, Path("/srv"), "/srv"),
        (Any, {"a": [1, {2: None}]}, '{"a":[1,{"2":null}]}'),
        (Nested, [1, [2]], "[1,[2]]"),
        (list[Decimal], [Decimal("1.50")], "[1.50]"),
        (set[datetime], {NOON}, '["2026-07-01 12:00:00"]'),
        (deque[int], deque([1], maxlen=3), "[1]"),
        (Counter[str], Counter("aa"), '{"a":2}'),
        (tuple[int, timedelta], (1, timedelta(seconds=2)), "[1,2.0]"),
        (dict[tuple[int, int], bytes], {(1, 2): b"\xff"}, '{"[1,2]":"/w=="}'),
        (list[Point], [Point(1, Decimal("2.0"))], '[{"x":1,"price":2.0}]'),
        (list[Open], [Open(more=2)], '[{"count":1,"more":2}]'),  # type: ignore[call-arg]
        (list[Circle | Square], [Square(2)], '[{"@type":"flat","side":2}]'),
        (list[UUID] | list[str], ["a"], '["a"]'),
        (Iterable[Cat], [Cat("tom")], '[{"name":"tom","lives":9}]'),
    ],
)
def test_a_value_is_shown_by_its_type(kind: Any, value: Any, shown: Any) -> None:
    ((found,),) = ask(holding(dict[str, kind], {"a": value}), "SELECT value FROM t")
    assert (found, type(found)) == (shown, type(shown))


@pytest.mark.parametrize(
    ("kind", "key", "shown"),
    [
        (str, "7", "7"),
        (str | None, None, None),
        (str | None, "null", "null"),
        (int, 7, 7),
        (int, 10**30, str(10**30)),
        (int | None, 7, 7),
        (bool, True, 1),
        (float, -math.inf, -math.inf),
        (bytes, b"\xff", b"\xff"),
        (Decimal, Decimal("1.5"), 1.5),
        (Size, Size.LARGE, 3),
        (Color, Color.RED, "red"),
        (datetime, NOON, "2026-07-01 12:00:00"),
        (tuple[str, int], ("a", 7), '["a",7]'),
        (Point, Point(1, Decimal("2.5")), '{"x":1,"price":2.5}'),
        (SecretStr, PIN, MASK),
    ],
)
def test_a_key_is_shown_by_its_type(kind: Any, key: Any, shown: Any) -> None:
    ((found,),) = ask(holding(dict[kind, int], {key: 1}), "SELECT key FROM t")
    assert (found, type(found)) == (shown, type(shown))


@pytest.mark.parametrize(
    ("kind", "items", "expected"),
    [
        (Point, [Point(1, Decimal(2))], [(0, 1, 2.0)]),
        (Cat | None, [None, Cat("tom")], [(0, None, None), (1, "tom", 9)]),
        (Cat | Dog, [Dog("a"), Cat("b")], [(0, "Dog", "a", None, None), (1, "Cat", "b", 9, None)]),
        (Wide, [Wide(*range(1, 13))], [(*range(13),)]),
        (Open, [Open(more=2)], [(0, '{"more":2}', 1)]),  # type: ignore[call-arg]
        (Packed, [Packed(PIN, 2)], [(0, MASK, 2)]),
    ],
)  # fmt: skip
def test_the_fields_of_records_are_columns(kind: Any, items: list[Any], expected: Any) -> None:
    assert ask(holding(dict[int, kind], dict(enumerate(items))), "SELECT * FROM t") == expected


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
    assert children.count(MASK) == 300


def test_a_removed_secret_is_not_shown() -> None:
    @dataclass
    class Pet:
        name: str

    before = holding(dict[str, list[Dog]], {"a": [Dog("rex", PIN)]})
    after = Bench(machine({"t": dict[str, list[Pet]]}), before=before).migrate()
    assert ask(after, "SELECT value FROM t") == [('[{"name":"rex"}]',)]


def test_data_of_level_11_are_refused_only_if_they_may_hide_secrets() -> None:
    assert ask(holding(dict[str, Cat], {"a": Cat("tom")}, level=11), "SELECT name FROM t")
    bench = holding(dict[str, Dog], {"a": Dog("rex", PIN)}, level=11)
    with pytest.raises(RaftException, match="--show-secrets"):
        ask(bench, "SELECT * FROM t")
    assert ask(bench, "SELECT pin FROM t", shows_secrets=True) == [("hidden-pin",)]


Odd = TypedDict("Odd", {"key": int, "KEY": int, 'a"); DROP TABLE t; --': int, "=1": int})


class Shop(Machine):
    orders: Annotated[dict[str, str], Stored(name="carts")]
    odd: dict[str, Odd]
    prices: dict[str, Decimal]
    timers: Timers[Shop]
    total: Annotated[int, Stored(name="sum")] = 5
    owner: str
    LIMIT: Final[int] = 3

    @write
    def fill(self, texts: list[str]) -> None:
        self.orders.update({str(at): text for at, text in enumerate(texts)})
        self.odd["a"] = {"key": 1, "KEY": 2, 'a"); DROP TABLE t; --': 3, "=1": -4}
        self.prices["a"] = Decimal("-19.90")
        self.timers.after(9, key="secret").log_in(PIN)
        self.timers.after(9, key="plain").fill([])

    @write
    def log_in(self, pin: SecretStr) -> None: ...


class Bank(Machine):
    orders: dict[int, int]

    @write
    def pay(self) -> None: ...


TEXTS = ["=1+1", " @a", "+49", "-x", "\tb", "\x1b[2J\x9b", "", 'a,"b"\nc']


@pytest.fixture(scope="module")
def path() -> Iterator[str]:
    with Cluster(Shop, Bank, nodes=1) as cluster:
        cluster[Shop].fill(TEXTS)
        cluster.upgrade()
        yield backup(cluster)


def test_tables_and_columns_have_the_names_of_the_program(path: str) -> None:
    tables = ["bank_orders", "odd", "shop_orders", "prices", "timers", "shop_fields"]
    assert sorted(printed(path, ".tables").split()) == sorted(tables)
    assert objects(path, "SELECT * FROM shop_fields") == [{"total": 5, "owner": None}]
    assert objects(path, "SELECT * FROM odd") == [
        {"key__": "a", "key": 1, "KEY_": 2, 'a"); DROP TABLE t; --': 3, "=1": -4}
    ]


def test_the_arguments_of_a_timer_are_masked_if_its_write_takes_a_secret(path: str) -> None:
    assert rows(path, "SELECT key, arguments FROM timers") == [("secret", MASK), ("plain", "[[]]")]


def test_text_stays_text_in_every_format(path: str) -> None:
    query = "SELECT value FROM shop_orders"
    assert [text for (text,) in rows(path, query)] == TEXTS
    assert printed(path, query, "--json").replace("\n", "").isprintable()
    assert len(printed(path, query).splitlines()) == len(TEXTS) + 2
    assert printed(path, query).replace("\n", "").isprintable()

    _, *cells = csv.reader(io.StringIO(printed(path, query, "--csv")))
    assert cells == [["'" * (at < 5) + text] for at, text in enumerate(TEXTS)]
    query = """SELECT "=1", decimal_sum(-1.5) AS b, NULL AS c, x'ff' AS d FROM odd"""
    assert printed(path, query, "--csv") == '"\'=1","b","c","d"\n-4,"-1.5",,"/w=="\n'


def test_a_table_is_aligned(path: str) -> None:
    query = "SELECT '猫' AS name, 1 AS count UNION ALL SELECT 'cat', NULL"
    assert printed(path, query) == "name  count\n----  -----\n猫        1\ncat   NULL\n"


def test_a_script_stops_at_its_first_error(path: str) -> None:
    script = (
        "CREATE VIEW v AS\nSELECT ';' AS a, value FROM prices; SELECT * FROM v;\n.schema prices"
    )
    assert printed(path, "--csv", typed=io.StringIO(script)) == (
        '"a","value"\n";",-19.9\nprices (key str, value Decimal)\n'
    )
    with pytest.raises(RaftException, match="syntax error"):
        printed(path, typed=io.StringIO("SELEKT 1;\nSELECT 2;"))


def test_a_view_is_as_exact_as_its_table(path: str) -> None:
    script = "CREATE VIEW v AS SELECT value AS price FROM prices; SELECT price * 3 FROM v"
    with pytest.raises(RaftException, match="arithmetic on price"):
        printed(path, script)


def test_a_column_is_named_as_it_was_written(path: str) -> None:
    assert objects(path, "SELECT decimal_add(1, 2)") == [{"decimal_add(1, 2)": "3"}]


def test_the_shell_goes_on_after_an_error(
    path: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    typed = Terminal("SELEKT 1;\nSELECT total\nFROM shop_fields;\n.quit\nSELECT 77;\n")
    monkeypatch.setattr("sys.stdin", typed)
    assert printed(path, typed=typed).endswith("total\n-----\n    5\n")
    prompts, errors = capsys.readouterr()
    assert prompts == "sqlite> sqlite>    ...> sqlite> " and "syntax error" in errors


def test_a_database_file_is_exact_private_and_needs_nothing_of_ours(
    path: str, tmp_path: Path
) -> None:
    file = tmp_path / "shop.db"
    for _ in range(2):
        printed(path, "--output", str(file))
    assert [*tmp_path.iterdir()] == [file] and file.stat().st_mode & 0o777 == 0o600
    with closing(sqlite3.connect(file)) as connection:
        assert connection.execute("SELECT * FROM prices").fetchall() == [("a", "-19.90")]
        assert json.dumps([*connection.execute("SELECT arguments FROM timers")]).count(MASK) == 1
    with pytest.raises(ConfigError, match="is no SQLite database"):
        printed(path, "--output", path)
