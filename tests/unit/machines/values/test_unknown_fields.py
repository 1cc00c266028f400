"""Fields that no node knows stay with their object, their key, or an equal copy."""

from collections.abc import Callable
from copy import deepcopy
from dataclasses import make_dataclass, replace
from typing import Any, NamedTuple

import pytest

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._values.class_changes import unknown_fields
from pyraft_fast.machines._values.class_changes.unknown_fields import FROM_EQUAL, FROM_KEY, LOST
from tests.unit.machines.bench import Bench, machine

Old = make_dataclass("Plan", [("name", str)])
New = make_dataclass("Plan", [("name", str), ("owner", str, "")])


def release(kind: Any, before: Bench | None = None) -> Bench:
    return Bench(machine({"t": dict[str, kind], "log": list[kind]}), before=before)


def rolled_back() -> Bench:
    first = release(New).migrate()
    first(lambda m: m.t.update(a=New("free", "ann"), b=New("pro", "bob")))
    first(lambda m: m.log.extend([New("twin", "cy"), New("twin", "di"), New("max", "ed")]))
    return release(Old, first)


def from_a_handler(bench: Bench, change: Callable[[Any], Any]) -> None:
    bench.store.tracker.is_applying = True
    bench.directly(change)


def copy_and_change(m: Any) -> None:
    m.t["b"].name, m.t["x"] = "changed", deepcopy(m.t["b"])


def change_and_copy(m: Any) -> None:
    m.t["b"].name = "changed"
    m.t["x"] = deepcopy(m.t["b"])


@pytest.mark.parametrize(
    ("change", "key", "owner", "logged"),
    [
        (lambda m: setattr(m.t["a"], "name", "pro"), "a", "ann", None),
        (lambda m: m.t.update(a=m.t.pop("b")), "a", "bob", None),
        (lambda m: m.t.update(x=m.log[1]), "x", "di", None),
        (lambda m: m.t.update(x=Old("free")), "x", "", None),  # it has met no such field
        (lambda m: m.t.update(a=Old("new")), "a", "ann", FROM_KEY),
        (lambda m: m.t.update(a={"name": "new"}), "a", "ann", FROM_KEY),
        (lambda m: m.t.update(a=deepcopy(m.t["b"])), "a", "ann", FROM_KEY),
        (lambda m: m.t.update(x=deepcopy(m.log[2])), "x", "ed", FROM_EQUAL),
        (lambda m: m.t["a"] and m.t.update(x=Old("FREE".lower())), "x", "ann", FROM_EQUAL),
        (copy_and_change, "x", "bob", FROM_EQUAL),
        (change_and_copy, "x", "bob", FROM_EQUAL),
        (lambda m: m.t.update(x=deepcopy(m.log[1])), "x", "", LOST),
        (lambda m: m.t.update(x=replace(m.t["a"], name="new")), "x", "", LOST),
        (lambda m: m.t.update(a=replace(m.t.pop("a"), name="new")), "a", "", LOST),
    ],
)
@pytest.mark.parametrize("run", [Bench.__call__, from_a_handler])
def test_a_record_gets_unknown_fields_by_the_rule_and_a_new_one_is_logged(
    caplog: pytest.LogCaptureFixture, run, change: Callable[[Any], Any], key, owner, logged
) -> None:
    old = rolled_back()
    run(old, change)
    assert release(New, old)(lambda m: m.t[key].owner) == owner
    line = f"in m.t[{key!r}]. The field 'owner', which this release does not know, {logged}"
    assert [line in message for message in caplog.messages] == ([True] if logged else [])


@pytest.mark.parametrize(("level", "owner"), [(9, ""), (10, "ann")])
def test_a_write_that_a_handler_calls_keeps_unknown_fields_from_level_10(level, owner) -> None:
    old = Bench(machine({"t": dict[str, Old]}), before=rolled_back(), level=level)
    from_a_handler(old, lambda m: m.t["a"].name)
    assert release(New, old)(lambda m: m.t["a"].owner) == owner


def test_repeated_losses_are_logged_ever_less_often_and_failed_writes_never(caplog) -> None:
    old = rolled_back()
    with pytest.raises(CommandError):
        old(lambda m: m.log.extend([Old("new"), 5]))
    assert not caplog.messages
    for _ in range(7):
        old(lambda m: m.log.append(Old("new")))
    assert len(caplog.messages) == 3 and "(4 so far)" in caplog.messages[-1]


def test_a_change_in_place_compares_and_walks_no_records(monkeypatch) -> None:
    old = rolled_back()
    monkeypatch.delattr(unknown_fields.UnknownFields, "_contents")
    monkeypatch.delattr(unknown_fields, "records_in")
    old(lambda m: m.log.reverse())
    assert release(New, old)(lambda m: [plan.owner for plan in m.log]) == ["ed", "di", "cy"]


def test_a_named_tuple_keeps_its_unknown_positions() -> None:
    class Short(NamedTuple):
        name: str

    class Long(NamedTuple):
        name: str
        owner: str = ""

    first = release(Long).migrate()
    first(lambda m: m.t.update(a=Long("free", "ann")))
    old = release(Short, first)
    old(lambda m: m.t.update(b=m.t["a"], a=Short("pro")))
    assert release(Long, old)(lambda m: m.t.copy()) == {"a": ("pro", "ann"), "b": ("free", "ann")}


def test_a_dict_that_is_stored_inside_an_item_takes_its_unknown_fields_along() -> None:
    def archive(kind: Any, before: Bench) -> Bench:
        fields = {"t": dict[str, kind], "years": dict[int, dict[str, kind]]}
        return Bench(machine(fields), before=before)

    old = archive(Old, rolled_back())
    old(lambda m: m.years.update({2026: m.t}))
    assert archive(New, old)(lambda m: m.years[2026]["b"].owner) == "bob"
