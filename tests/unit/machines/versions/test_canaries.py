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
