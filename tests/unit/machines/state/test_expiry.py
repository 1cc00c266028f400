"""The author says whether an item keeps its expiry, or the write is refused."""

import operator
from collections import Counter
from collections.abc import Callable
from datetime import date
from decimal import Decimal
from typing import Any

import pytest

from pyraft_fast import Table, write
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast.errors import CommandError
from tests.unit.machines.bench import Bench, machine


def expiring(value: Any, field: Any = None, level: int = LEVEL) -> Bench:
    run = Bench(machine({"t": field or Table[str, type(value)]}), level=level)
    run(lambda m: (m.t.update(a=value), m.t.expire("a", 60)))
    return run


def expires(run: Bench) -> bool:
    return run(lambda m: m.t.seconds_left("a")) is not None


@pytest.mark.parametrize("keep", [True, False])
@pytest.mark.parametrize("value", [1, "pro", [1]])
def test_set_does_what_it_says(value, keep):
    run = expiring(value)
    run(lambda m: m.t.set("a", m.t["a"] * 2, keep_expiry=keep))
    assert (run(lambda m: m.t["a"]), expires(run)) == (value * 2, keep)


def test_a_new_item_does_not_get_the_deadline_of_one_that_has_expired():
    run = expiring(1)
    run.store.now_ms += 61_000
    run(lambda m: m.t.set("a", 2, keep_expiry=True))
    assert not expires(run)


@pytest.mark.parametrize("keep", [True, False])
def test_a_dict_that_was_assigned_to_the_field_has_set_too(keep):
    def refill(m):
        m.t = {"a": 1}
        m.t.expire("a", 5)
        m.t.set("a", 2, keep_expiry=keep)

    run = expiring(0)
    run(refill)
    assert expires(run) == keep


@pytest.mark.parametrize(
    ("old", "new", "is_kept"),
    [
        ("pro", "pro-yearly", False), ("pro", "team", False), (b"a", b"ab", False),
        (False, True, False), ([1], [1, 2], False), (1, 2, True), (Decimal(1), Decimal(2), True),
        (date(2027, 1, 1), date(2027, 1, 2), True),
    ],
)  # fmt: skip
def test_a_plain_assignment_is_refused_but_keeps_its_guess_in_an_old_entry(old, new, is_kept):
    def assign(m):
        m.t["a"]
        m.t["a"] = new

    for level in (11, LEVEL):
        run = expiring(old, level=level)
        with pytest.raises(CommandError, match=r"write self.t.set\(key, value, keep_expiry=True"):
            run(assign)
        assert run(lambda m: m.t["a"]) == old and expires(run)

    run.store.tracker.is_applying = True
    with pytest.raises(CommandError, match="has a deadline"):
        run.directly(assign)
    run = expiring(old, level=11)
    run.store.tracker.is_applying = True
    run.directly(assign)
    assert run(lambda m: m.t["a"]) == new and expires(run) == is_kept


def test_an_assigned_item_seems_to_keep_its_deadline_until_the_write_is_refused():
    def count(m):
        m.t["a"] += 1
        if m.t.seconds_left("a") is None:  # this would begin the window anew in every call
            m.t.expire("a", 60)

    with pytest.raises(CommandError, match="has a deadline"):
        expiring(1)(count)


def test_a_dict_that_replaces_the_table_must_not_drop_deadlines():
    def drop_guests(m, state=lambda table: None, prepare=lambda table: None):
        kept = {key: user for key, user in m.t.items() if user != "guest"}
        prepare(m.t)
        m.t = kept
        state(m.t)

    run = expiring("ann")
    with pytest.raises(CommandError, match=r"Remove items with del self.t\[key\]"):
        run(drop_guests)
    run(lambda m: drop_guests(m, state=lambda table: table.expire("a", 5)))
    assert expires(run)
    run(lambda m: drop_guests(m, prepare=lambda table: table.clear()))
    assert not expires(run)
    expiring("guest")(drop_guests)


def test_a_write_that_settles_the_expiry_itself_is_not_refused():
    run = expiring(1)
    run(lambda m: (m.t.update(a=2, b=2), m.t.expire("a", 60)))
    run(lambda m: (m.t.update(a=3), m.t.pop("a"), m.t.update(a=4)))
    assert not expires(run)
    run = expiring(1, Counter[str])
    run(lambda m: (m.t.update("aa"), m.t.subtract("a")))
    assert expires(run)
    run.store.now_ms += 61_000
    run(lambda m: operator.setitem(m.t, "a", 1))
    assert not expires(run)


def test_an_assignment_in_an_inner_call_that_is_undone_is_not_refused():
    def fail(self) -> None:
        self.t["a"] = 2
        raise ValueError

    def call(m):
        with pytest.raises(ValueError):
            m.other(type(m)).fail()
        m.t["b"] = 3

    run = Bench(machine({"t": Table[str, int]}, {"fail": write(fail)})).migrate()
    run(lambda m: (m.t.update(a=1), m.t.expire("a", 60)))
    run(call)
    assert run(lambda m: m.t.copy()) == {"a": 1, "b": 3}


@pytest.mark.parametrize(("level", "is_kept"), [(4, True), (6, True), (7, False)])
def test_a_write_that_every_node_runs_keeps_the_meaning_of_its_level(level, is_kept):
    run = expiring("pro", level=level)
    run.store.tracker.is_applying = True
    run.directly(lambda m: m.t.update(a=m.t["a"] + "-yearly"))
    assert expires(run) == is_kept


def refill_and_add_again(m: Any, remove: Callable[[Any], object]) -> None:
    m.t.clear()
    m.t = {"a": 1}
    m.t.expire("a", 5)
    remove(m.t)
    m.t.setdefault("a", 2)


@pytest.mark.parametrize(
    "remove",
    [
        lambda table: operator.delitem(table, "a"),
        lambda table: table.pop("a"),
        lambda table: table.popitem(),
        lambda table: table.clear(),
        lambda table: operator.isub(table, Counter(a=1)),
    ],
)
def test_an_assigned_dict_forgets_the_expiry_of_a_removed_key(remove):
    run = expiring(0, Counter[str])
    run(lambda m: refill_and_add_again(m, remove))
    assert not expires(run)


@pytest.mark.parametrize("replace", [operator.ior, lambda table, items: table.update(items)])
def test_an_assigned_dict_refuses_to_replace_an_item_that_expires(replace):
    run = expiring(0)
    run(lambda m: refill_and_add_again(m, lambda table: replace(table, {"b": 7})))
    assert expires(run)
    with pytest.raises(CommandError, match="has a deadline"):
        run(lambda m: refill_and_add_again(m, lambda table: replace(table, {"a": 7})))


@pytest.mark.parametrize(("level", "is_kept"), [(9, True), (10, False)])
def test_a_write_that_every_node_runs_forgets_that_expiry_from_level_10_on(level, is_kept):
    run = expiring(0, level=level)
    run.store.tracker.is_applying = True
    run.directly(lambda m: refill_and_add_again(m, lambda table: table.pop("a")))
    assert expires(run) == is_kept
