"""A canary is a release on only some nodes. It is never recorded, but its data stay."""

import pytest

from pyraft_fast import converts
from pyraft_fast.errors import CommandError
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.releases import account, holding, release

Short, Long = account(), account(("phone", str, ""))


def after_canary(old, fields, function):
    """The old release again, after a class with `fields` has run one write."""
    canary = Bench(machine(fields), before=old)
    canary(function)
    return Bench(old.lineage.newest.shape.kind, before=canary).migrate()


def converter(kind, field, source=None):
    def unchanged(old: kind) -> kind:
        return old

    return {"step": converts(field, source=source)(unchanged)}


def test_a_converter_must_take_or_drop_a_canarys_field():
    def migrated(kind, **options):
        new = release(old, {"t": dict[str, kind]}, converter(kind, "t"), **options)
        return new.migrate()(lambda m: m.t["a"])

    old = after_canary(
        holding(Short, Short(1)), {"t": dict[str, Long]}, lambda m: m.t.update(a=Long(1, "555"))
    )
    with pytest.raises(CommandError, match=r"stored 'phone'.*drops=\['t\[\].phone'\]"):
        migrated(Short)
    assert migrated(Long) == Long(1, "555")
    assert migrated(Short, drops=["t[].phone"]) == Short(1)


@pytest.mark.parametrize(("kind", "value"), [(dict[str, int], {"a": 1}), (int, 1)])
def test_a_converter_does_not_overwrite_a_field_that_a_canary_has_filled(kind, value):
    def migrated(filled):
        old = Bench(machine({"t": kind})).migrate()
        old = after_canary(old, {"t": kind, "u": kind}, lambda m: setattr(m, filled, value))
        return release(old, {"u": kind}, converter(int, "u", "t")).migrate()

    with pytest.raises(CommandError, match="would overwrite the data in u"):
        migrated(filled="u")
    assert migrated(filled="t")(lambda m: m.u == value)
