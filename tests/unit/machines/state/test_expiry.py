"""The author says whether an item keeps its expiry, and is asked to if the code does not."""

import operator
from collections import Counter
from collections.abc import Callable
from datetime import date
from decimal import Decimal
from typing import Any

import pytest

from pyraft_fast import Table
from pyraft_fast._store.agreement import LEVEL
from tests.unit.machines.bench import Bench, machine


def expiring(value: Any, field: Any = None, level: int = LEVEL) -> Bench:
    run = Bench(machine({"t": field or Table[str, type(value)]}), level=level)
    run(lambda m: (m.t.update(a=value), m.t.expire("a", 60)))
    return run


def expires(run: Bench) -> bool:
    return run(lambda m: m.t.seconds_left("a")) is not None


@pytest.mark.parametrize("keep", [True, False])
@pytest.mark.parametrize("value", [1, "pro", [1]])
def test_set_does_what_it_says_without_a_warning(value, keep, caplog):
    run = expiring(value)
    run(lambda m: m.t.set("a", m.t["a"] * 2, keep_expiry=keep))
    assert (run(lambda m: m.t["a"]), expires(run), caplog.text) == (value * 2, keep, "")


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
def test_a_plain_assignment_goes_by_the_type_and_warns_once(old, new, is_kept, caplog):
    run = expiring(old)
    for _ in range(2):
        run(lambda m: (m.t.expire("a", 60), m.t["a"], m.t.update(a=new)))
        assert expires(run) == is_kept
    (warning,) = caplog.messages
    assert f"write self.t.set(key, value, keep_expiry={is_kept})" in warning


def test_an_assignment_without_a_read_removes_the_expiry_and_warns(caplog):
    run = expiring(1)
    run(lambda m: m.t.update(a=2))
    assert not expires(run) and "will never expire" in caplog.text


@pytest.mark.parametrize("is_stated", [False, True])
def test_a_filtered_copy_that_replaces_the_table_warns_of_lost_expiries(is_stated, caplog):
    def drop_guests(m):
        m.t = {key: user for key, user in m.t.items() if user != "guest"}
        if is_stated:
            m.t.set("a", "ann", keep_expiry=False)

    run = expiring("ann")
    run(drop_guests)
    assert not expires(run)
    assert ("will never expire" in caplog.text) != is_stated


def test_a_write_that_settles_the_expiry_itself_gets_no_warning(caplog):
    run = expiring(1)
    run(lambda m: (m.t.update(a=2, b=2), m.t.expire("a", 60)))
    run(lambda m: (m.t.update(a=3), m.t.pop("a")))
    run = expiring(1, Counter[str])
    run(lambda m: (m.t.update("aa"), m.t.subtract("a")))
    assert expires(run) and not caplog.text


@pytest.mark.parametrize(("level", "is_kept"), [(4, True), (6, True), (7, False)])
def test_a_write_that_every_node_runs_keeps_the_meaning_of_its_level(level, is_kept):
    run = expiring("pro", level=level)
    run.store.tracker.is_applying = True
    run.directly(lambda m: m.t.update(a=m.t["a"] + "-yearly"))
    assert expires(run) == is_kept


def refill_and_add_again(m: Any, remove: Callable[[Any], object]) -> None:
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
@pytest.mark.parametrize(("key", "is_kept"), [("a", False), ("b", True)])
def test_an_assigned_dict_forgets_the_expiry_of_a_replaced_item(replace, key, is_kept):
    run = expiring(0)
    run(lambda m: refill_and_add_again(m, lambda table: replace(table, {key: 7})))
    assert expires(run) == is_kept


@pytest.mark.parametrize(("level", "is_kept"), [(9, True), (10, False)])
def test_a_write_that_every_node_runs_forgets_that_expiry_from_level_10_on(level, is_kept):
    run = expiring(0, level=level)
    run.store.tracker.is_applying = True
    run.directly(lambda m: refill_and_add_again(m, lambda table: table.pop("a")))
    assert expires(run) == is_kept
