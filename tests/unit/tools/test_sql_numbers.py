"""`pyraft-fast sql` is right about decimals and large integers, or refuses the statement."""

import random
import sqlite3
from contextlib import closing
from dataclasses import dataclass
from decimal import Decimal
from typing import Any

import pytest

from pyraft_fast._tools.sql.numbers import ExactFunctions
from pyraft_fast._tools.sql.terms import as_written, joined, parse
from pyraft_fast.errors import RaftException
from tests.unit.machines.bench import Bench, machine
from tests.unit.tools.copies import ask, holding

LONG = Decimal("0.10000000000000000001")


def test_decimals_compare_and_add_up_exactly_however_wide() -> None:
    for last in "0.1", "1234567890123456789.1":
        amounts = [*map(Decimal, ("9", "10.10", "-0.2", "10.1", last))]
        bench = holding(dict[int, Decimal], dict(enumerate(amounts)))
        found = ask(bench, "SELECT value FROM t WHERE value > 9.5 ORDER BY value DESC")
        assert [Decimal(str(one)) for (one,) in found] == sorted(
            (amount for amount in amounts if amount > 9), reverse=True
        )
        query = (
            "SELECT count(DISTINCT value), decimal_sum(value), decimal_mul(max(value), 3) FROM t"
        )
        ((count, *totals),) = ask(bench, query)
        assert (count, *map(Decimal, totals)) == (4, sum(amounts), 3 * max(amounts))
        query = "SELECT sum(value) OVER (ROWS 1 PRECEDING) FROM t WHERE key < 4"
        assert ask(bench, query) == [(9,), (19.1,), (9.9,), (9.9,)]


@pytest.mark.parametrize(
    ("query", "problem"),
    [
        ("SELECT sum(value) FROM t", "too many digits: use decimal_sum"),
        ("SELECT sum(key) FROM t", "'a' is not a number"),
        ("SELECT decimal_add('1E+5000', 1)", "more than 1000 digits"),
        ('SELECT "valu" FROM t', "no such column"),
        ("SELECT * FROM u", "no such table: u; there are t"),
        ("UPDATE t SET value = 0", "use `pyraft-fast repair`"),
        ("CREATE TABLE u AS SELECT decimal_sum(value) FROM t", "use CREATE VIEW"),
        ("DELETE FROM t", "use `pyraft-fast repair`"),
    ],
)
def test_a_query_that_would_mislead_is_refused(query: str, problem: str) -> None:
    with pytest.raises(RaftException, match=problem):
        ask(holding(dict[str, int], {"a": 2**63 - 1, "b": 1}), query)


def test_a_sum_that_a_join_makes_too_long_is_refused() -> None:
    bench = holding(dict[int, Decimal], {0: Decimal("9999999999999.99")})
    many = "WITH u(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM u LIMIT 1001)"
    with pytest.raises(RaftException, match="use decimal_sum"):
        ask(bench, f"{many} SELECT sum(value) FROM t, u")
    assert ask(bench, f"{many} SELECT decimal_sum(value) FROM t, u") == [("10009999999999989.99",)]


@dataclass
class Line:
    price: Decimal
    rate: Decimal


@dataclass
class Event:
    amount: Decimal
    wide: int
    large: int
    count: int
    line: Line


@pytest.fixture(scope="module")
def events() -> Bench:
    line = Line(Decimal("0.1"), Decimal("1.00000000000000000001"))
    items = [
        Event(Decimal("0.1"), 9, 2**62, 3, line),
        Event(Decimal("0.2"), 10**19 + 1, 1, 1, line),
    ]
    return holding(dict[int, Event], dict(enumerate(items)))


@pytest.mark.parametrize(
    "query",
    [
        "SELECT sum(amount * count) FROM t",
        'SELECT count * t."Amount" FROM t',
        "SELECT large * 4 FROM t",
        "SELECT count * 2000000000 * 2000000000 / 7 FROM t",
        "SELECT max(large) + max(large) FROM t",
        "SELECT mod(large, 10) FROM t",
        "SELECT -wide FROM t",
        "SELECT abs(wide) FROM t",
        "SELECT CAST(wide AS INTEGER) FROM t",
        "SELECT total(amount) FROM t",
        "SELECT avg(wide) FROM t",
        "SELECT sum(amount) OVER (ORDER BY key) - 1 FROM t",
        "SELECT CASE WHEN key THEN amount END * 3 FROM t",
        "SELECT a * 3 FROM (SELECT max(amount) a FROM t)",
        "SELECT (SELECT amount AS a FROM t) * 3",
        "WITH u(a) AS (SELECT amount FROM t) SELECT a * 3 FROM u",
        "SELECT decimal_add(1, 2) * 3",
        "SELECT key FROM t WHERE wide = 10000000000000000001",
        "SELECT line->>'price' * 3 FROM t",
        "SELECT json_extract(line, '$.rate') FROM t",
    ],
)
def test_a_query_that_could_round_is_refused(events: Bench, query: str) -> None:
    with pytest.raises(RaftException, match=r"be rounded|too many digits"):
        ask(events, query)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("SELECT avg(amount) FROM t", [0.15]),
        ("SELECT round(2.675, 2)", [2.68]),
        ("SELECT large - count * 2 FROM t", [2**62 - 6, -1]),
        ("SELECT CAST(large AS REAL) * 4 FROM t LIMIT 2 OFFSET -1", [2.0**64, 4]),
        (
            "SELECT sum(count) OVER (ROWS BETWEEN 2 * 1 PRECEDING AND CURRENT ROW) FROM t",
            [3, 4],
        ),
        ("SELECT(wide)FROM t UNION ALL SELECT NULL", ["9", str(10**19 + 1), None]),
        ("SELECT key FROM t WHERE wide = '10000000000000000001'", [1]),
        ("SELECT key FROM t GROUP BY 1 HAVING max(wide) > 10", [1]),
        ("SELECT key FROM t WHERE (SELECT min(wide) FROM t) < 10", [0, 1]),
        ("SELECT key FROM t WHERE decimal_mul(amount, count) = 0.30", [0]),
        ("SELECT decimal_sum(wide) FROM t GROUP BY key ORDER BY 1", ["9", str(10**19 + 1)]),
        ("SELECT decimal_sum(count) FILTER (WHERE key) OVER () FROM t", ["1", "1"]),
        ("SELECT decimal_sum(line->'rate') FROM t", ["2.00000000000000000002"]),
        ("SELECT CAST(amount AS REAL) * 2 FROM t", [0.2, 0.4]),
        ("SELECT -amount FROM t WHERE count * 2 > 3 -- amount * 2", [-0.1]),
        ("SELECT count(amount) * 2 FROM (SELECT * FROM t) WHERE amount > -1", [4]),
        ("SELECT CASE WHEN wide > 9 THEN 1 ELSE 0 END + 1 FROM t", [1, 2]),
        ("SELECT key FROM t WHERE wide IN (SELECT wide FROM t)", [0, 1]),
        ("SELECT 'amount * 2' FROM t AS u LIMIT 1", ["amount * 2"]),
    ],
)
def test_a_query_on_exact_numbers_is_right(events: Bench, query: str, expected: Any) -> None:
    assert [value for (value,) in ask(events, query)] == expected


@dataclass
class Basket:
    prices: list[Decimal]
    by_currency: dict[str, Decimal]
    counts: list[int]
    lines: list[Line]
    mixed: Decimal | str
    anything: Any


def baskets(price: Decimal, number: int) -> Bench:
    lines = [Line(Decimal("0.1"), price)]
    basket = Basket([price], {"EUR": price}, [3], lines, price, {"id": number, "n": 2})
    return holding(dict[int, Basket], {0: basket})


@pytest.mark.parametrize(
    "value",
    [
        "(prices->>0)",
        "prices->>'$[0]'",
        "prices->>key",
        "json_extract(prices, '$[' || key || ']')",
        "by_currency->>'EUR'",
        """by_currency->>'$."EUR"'""",
        "lines->0->>'rate'",
        "t.lines->>'$[0].rate'",
        "(SELECT value FROM json_each(prices))",
        "(SELECT e.atom FROM json_each(t.by_currency) e)",
        "(SELECT max(atom) FROM json_tree(lines))",
        "(SELECT value->>'rate' FROM json_each(lines))",
    ],
)
def test_a_decimal_is_never_rounded_wherever_json_has_it(value: str) -> None:
    short, long = baskets(Decimal("0.1"), 1), baskets(LONG, 1)
    assert ask(short, f"SELECT decimal_mul({value}, 3) FROM t") == [("0.3",)]
    for bench, query in (short, f"SELECT {value} * 3 FROM t"), (long, f"SELECT {value} FROM t"):
        with pytest.raises(RaftException, match="could be rounded"):
            ask(bench, query)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("SELECT prices->0 FROM t", str(LONG)),
        ("SELECT decimal_sum(prices->e.fullkey) FROM t, json_each(prices) e", str(LONG)),
        ("SELECT decimal_sum(value->'rate') FROM t, json_each(lines)", str(LONG)),
        ("SELECT sum(value * 2) FROM t, json_each(counts)", 6),
        ("SELECT anything->'id' FROM t", str(2**64 - 1)),
        ("SELECT anything->>'n' * 2 FROM t", 4),
        ("SELECT mixed FROM t WHERE mixed < 1", str(LONG)),
    ],
)
def test_long_numbers_in_json_and_unions_can_be_read(query: str, expected: Any) -> None:
    assert ask(baskets(LONG, 2**64 - 1), query) == [(expected,)]


@pytest.mark.parametrize(
    "query",
    [
        "SELECT anything->>'id' FROM t",
        "SELECT mixed * 3 FROM t",
        "SELECT e.* FROM t, json_each(anything) e",
    ],
)
def test_exact_numbers_are_found_where_the_type_does_not_promise_them(query: str) -> None:
    with pytest.raises(RaftException, match="could be rounded"):
        ask(baskets(Decimal("0.1"), 2**64 - 1), query)


@pytest.fixture(scope="module")
def both() -> Bench:
    """The two tables have nearly the same amounts, as text and as floats."""
    bench = Bench(machine({"w": dict[int, Decimal], "n": dict[int, Decimal]})).migrate()
    bench(lambda m: (m.w.update({0: LONG, 1: -LONG}), m.n.update({0: Decimal("0.1")})))
    return bench


@pytest.mark.parametrize(
    ("condition", "keys"),
    [
        ("w.value > n.value", [0]),
        ("n.value < w.value", [0]),
        ("w.value = n.value", []),
        ("w.value IS NOT n.value", [0, 1]),
        ("w.value IS DISTINCT FROM n.value", [0, 1]),
        ("w.value BETWEEN -1 AND n.value", [1]),
        ("n.value NOT BETWEEN w.value AND 1", [0]),
        ("n.value IN (w.value, 7)", []),
        ("CASE n.value WHEN w.value THEN 1 END", []),
        ("max(w.value, -0.05) = -0.05", [1]),
        ("min(w.value, n.key) = 0", [0]),
        ("nullif(w.value, n.value) IS NOT NULL", [0, 1]),
        ("w.value IS TRUE", [0, 1]),
    ],
)
def test_a_long_number_is_compared_with_any_other_by_value(
    both: Bench, condition: str, keys: list[int]
) -> None:
    found = ask(both, f"SELECT w.key FROM w, n WHERE {condition} ORDER BY 1")
    assert [key for (key,) in found] == keys


@pytest.mark.parametrize(
    ("query", "mended", "expected"),
    [
        (
            "SELECT count(*) FROM w JOIN n USING (value)",
            "SELECT count(*) FROM w JOIN n ON w.value = n.value",
            [0],
        ),
        (
            "SELECT key FROM w WHERE value IN (SELECT value FROM n)",
            "SELECT key FROM w WHERE value IN (SELECT decimal_add(value, 0) FROM n)",
            [],
        ),
        (
            "SELECT value FROM w UNION SELECT key FROM w ORDER BY 1",
            "SELECT value FROM w UNION SELECT decimal_add(key, 0) FROM w ORDER BY 1",
            [str(-LONG), "0", str(LONG), "1"],
        ),
        (
            "SELECT value FROM w UNION SELECT value FROM n ORDER BY 1",
            "SELECT decimal_add(value, 0) FROM w UNION SELECT decimal_add(value, 0) FROM n",
            [str(-LONG), "0.1", str(LONG)],
        ),
    ],
)
def test_the_advice_for_a_mixed_comparison_works(
    both: Bench, query: str, mended: str, expected: list[Any]
) -> None:
    with pytest.raises(RaftException, match=r"with ON|decimal_add"):
        ask(both, query)
    assert [value for (value,) in ask(both, mended)] == expected


ATOMS = (
    "a", "t.b", "c", "NULL", "2", "0.5", "'3x'", "x'31'", "abs(a)", "j->>'k'",
    "a COLLATE nocase", "EXISTS (SELECT 1)", "a IN (7, 1)", "c ISNULL", "(SELECT count(*) FROM t)",
)  # fmt: skip
SIGNS = ("+", "-", "*", "+", "-", "*", "/", "%", "||", "<", "&", "<<", " AND ", " IS NOT ")


def formula(dice: random.Random, depth: int) -> str:
    if depth == 0 or dice.random() < 0.2:
        return dice.choice(ATOMS)
    first, second, space = (
        formula(dice, depth - 1),
        formula(dice, depth - 1),
        dice.choice(("", " ")),
    )
    shapes = (
        *[f"{first}{space}{dice.choice(SIGNS)}{' ' * second.startswith('-')}{second}"] * 6,
        f"({first})",
        f"- {first}",
        f"~{first}",
        f"NOT({first})",
        f"{first} BETWEEN(1)AND {second}",
        f"CASE WHEN({first})THEN {second} ELSE -1 END",
    )
    return dice.choice(shapes)


def test_checked_operators_change_neither_a_result_nor_its_name() -> None:
    dice, changed = random.Random(1), 0
    with closing(sqlite3.connect(":memory:")) as connection:
        ExactFunctions(connection)
        connection.execute("""CREATE TABLE t AS SELECT 7 a, 1.5 b, NULL c, '{"k":3}' j""")
        for _ in range(1500):
            query = f"SELECT {formula(dice, 3)}, * FROM t"
            try:
                plain = connection.execute(query)
                row = plain.fetchone()
            except sqlite3.OperationalError:
                continue
            text = joined(parse(query))
            checked = connection.execute(text)
            assert repr(checked.fetchone()) == repr(row), query
            assert as_written(checked.description[0][0]) == plain.description[0][0], query
            changed += text != query
    assert changed > 400
