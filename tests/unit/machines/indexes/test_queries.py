"""A query means what it seems to, or says that it does not."""

from dataclasses import dataclass, make_dataclass
from ipaddress import IPv4Address
from pathlib import PurePosixPath
from typing import Any, Literal

import numpy
import pytest

from pyraft_fast import Index
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.errors import TryAgain
from tests.unit.machines.bench import Bench, machine


@dataclass
class User:
    tenant: str
    token: str | None


@dataclass
class Host:
    address: IPv4Address

    @property
    def number(self) -> int:
        return int(self.address)


def filled(values: list[Any], level: int = LEVEL, **indexes: Index[Any]) -> Bench:
    run = Bench(machine({"t": dict[int, type(values[0])]}, indexes), level=level)
    run(lambda m: m.t.update(enumerate(values)))
    return run


def users(level: int = LEVEL) -> Bench:
    rows = [User("shop", "abc"), User("shop", None), User("zoo", "x")]
    return filled(rows, level, by=Index("t", "tenant", "token"))


@pytest.mark.parametrize("value", [("shop", None), (None, "abc"), (), ("shop", "abc", "more")])
def test_get_never_returns_an_item_with_another_value(value):
    run = users()
    assert run(lambda m: m.by.get(value)) is None
    assert run(lambda m: m.by.get(("shop", "abc"))) == User("shop", "abc")


def test_an_old_entry_finds_what_it_found_then():
    assert users(level=4)(lambda m: m.by.get(("shop", None))) == User("shop", "abc")


@pytest.mark.parametrize("method", ["values", "keys", "items", "count", "page", "page_items"])
@pytest.mark.parametrize("side", ["low", "high"])
def test_a_bound_that_cannot_narrow_the_range_is_refused(method, side):
    def ask(subscript, bound):
        return run(lambda m: getattr(m.by[subscript], method)(**{side: bound}))

    run = users()
    for subscript, bound in [(("zoo", "x"), 0), ("zoo", ("x", 0)), ((), ("zoo", "x", None, 0))]:
        with pytest.raises(TypeError, match=r"only by tenant and token, .* to compare with 0"):
            ask(subscript, bound)
    with pytest.raises(TypeError, match="cannot have 'x' after None"):
        ask((), (None, "x"))
    assert ask((), ("zoo", None, None)) == ask((), "zoo")


def test_a_write_that_a_handler_calls_drops_such_bounds_below_level_8():
    def ask(m):
        return m.by["zoo", "x"].keys(high=0), m.by.keys(high=(None, "a"))

    old, new = users(level=7), users(level=8)
    with pytest.raises(TypeError):
        old(ask)  # only the leader runs this one
    old.store.tracker.is_applying = new.store.tracker.is_applying = True
    assert old.directly(ask) == ([2], [0, 2])
    with pytest.raises(TypeError):
        new.directly(ask)


def test_get_refuses_a_value_if_the_subscript_leaves_no_field():
    rows = [User("shop", "abc"), User("shop", "x")]
    run = filled(rows, by=Index("t", "tenant"), advised=Index("t", "tenant", "token"))
    with pytest.raises(TypeError, match="Add that field to the index"):
        run(lambda m: m.by["shop"].get("x"))
    assert run(lambda m: m.advised["shop"].get("x")) == rows[1]


def test_a_bound_of_another_type_is_refused_in_the_write_that_adds_the_first_items():
    def add_and_ask(m):
        m.t[1] = 2026
        return m.by.keys(high="2022")

    run = Bench(machine({"t": dict[int, int]}, {"by": Index("t")}), level=LEVEL)
    with pytest.raises(TypeError, match="type str for its values, which it sorts as number"):
        run(add_and_ask)


@pytest.mark.parametrize("reverse", [False, True])
@pytest.mark.parametrize("limit", [None, 0, 3])
@pytest.mark.parametrize("offset", [0, 2, 299, 300, 2**70])
def test_an_offset_skips_the_first_items(offset, limit, reverse):
    def ask(m):
        pairs = sorted(m.t.items(), key=lambda pair: pair[1], reverse=reverse)[offset:][:limit]
        options = {"limit": limit, "offset": offset, "reverse": reverse}
        assert m.by.items(**options) == pairs
        assert [*zip(m.by.keys(**options), m.by.values(**options), strict=True)] == pairs

    def change_and_ask(m):
        del m.t[1], m.t[298]
        m.t.update({300: -1, 301: 1000})
        ask(m)

    run = filled([*range(300)], by=Index("t"))
    run(ask)
    run(change_and_ask)


def test_a_negative_offset_is_an_error():
    with pytest.raises(ValueError, match="offset cannot be negative"):
        users()(lambda m: m.by.keys(offset=-1))


def test_assigning_to_a_selection_is_an_error():
    run = users()
    with pytest.raises(AttributeError, match=r"set token on by\[...\].get\(\)"):
        run(lambda m: setattr(m.by["zoo"], "token", "y"))
    run(lambda m: setattr(m.by["zoo"].get(), "token", "y"))
    assert run(lambda m: m.t[2].token) == "y"


def test_a_range_of_addresses_is_refused_and_its_advice_works():
    hosts = [Host(IPv4Address(f"192.0.2.{last}")) for last in range(12)]
    run = filled(hosts, by=Index("t", "address"), by_number=Index("t", "number"))
    low, high = hosts[2].address, hosts[11].address
    for bounds in ({"low": low}, {"high": high}, {"low": low, "high": high}):
        with pytest.raises(TypeError, match="Index a property"):
            run(lambda m, bounds=bounds: m.by.count(**bounds))
    assert run(lambda m: (m.by[low].keys(), m.by.get(low), m.by.count())) == ([2], hosts[2], 12)
    assert run(lambda m: m.by_number.count(low=int(low), high=int(high))) == 10


def test_a_range_of_paths_needs_a_bound_that_is_text():
    run = filled([*map(PurePosixPath, "abc")], by=Index("t"))
    with pytest.raises(TypeError, match="pass the bound as a str"):
        run(lambda m: m.by.keys(low=PurePosixPath("b")))
    assert run(lambda m: m.by.keys(low="b")) == [1, 2]


def with_unreadable(kind: Any, good: Any, bad: Any, index: Index[Any]) -> tuple[Bench, Any]:
    """A table in which Bob's `slot` does not fit the class, and that class."""
    wide, narrow = (make_dataclass("Row", [("owner", str), ("slot", of)]) for of in (Any, kind))
    before = filled([wide("ann", good), wide("bob", bad), wide("cy", good)])
    return Bench(machine({"t": dict[int, narrow]}, {"by": index}), before=before), narrow


def test_an_unreadable_item_fails_only_the_queries_that_might_include_it():
    run, row = with_unreadable(int, 9, "noon", Index("t", "owner", "slot", unique=True))
    assert run(lambda m: [m.by["ann"].keys(), m.by.keys(low="c")]) == [[0], [2]]
    run(lambda m: m.t.update({3: row("ann", 10)}))
    for command in (
        lambda m: m.by["bob"].count(),
        lambda m: m.by.keys(high="c"),
        lambda m: m.t.update({4: row("bob", 12)}),
    ):
        with pytest.raises(TryAgain, match=r"m.t\['1'\]"):
            run(command)
    run(lambda m: m.t.update({1: row("bob", 12)}))
    assert run(lambda m: m.by.count()) == 4


def test_an_item_with_an_unknown_label_is_not_among_those_with_a_known_one():
    run, _ = with_unreadable(Literal["am", "pm"], "am", "night", Index("t", "slot", "owner"))
    assert run(lambda m: (m.by["am"].keys(), m.by.get("pm"))) == ([0, 2], None)
    with pytest.raises(TryAgain):
        run(lambda m: m.by.keys(low="am"))


@pytest.mark.parametrize("number", [numpy.int64, numpy.uint8, numpy.float32, numpy.bool_])
def test_a_number_of_numpy_finds_what_the_plain_number_finds(number):
    row = make_dataclass("Row", [("size", type(number(1).item()))])
    run = filled([row(number(0)), row(number(1))], by=Index("t", "size"))
    assert run(lambda m: m.by[number(1)].keys()) == [1]
    assert run(lambda m: m.by.count(low=number(0), high=number(1))) == 2

    def add_and_ask(m):
        m.t[2] = row(number(1))
        return m.by[number(1)].keys()

    assert run(add_and_ask) == [1, 2]


def test_an_older_log_still_refuses_a_number_of_numpy_as_a_bound():
    run = Bench(machine({"t": dict[int, int]}, {"by": Index("t")}), level=4)
    with pytest.raises(TypeError, match="no place in an index"):
        run(lambda m: m.by.count(low=numpy.int64(1)))
