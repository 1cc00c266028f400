"""A canary is a release on only some nodes. It is never recorded, but its data stay."""

from dataclasses import make_dataclass, replace
from enum import Enum
from typing import NamedTuple, TypedDict

import pytest

from pyraft_fast import Timers, converts, write
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import EPOCH
from pyraft_fast.machines._classes.timers import Timer
from pyraft_fast.machines._versions.comparing.compatibility import timer_losses
from pyraft_fast.machines._versions.jobs.recording import with_new_members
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


@pytest.mark.parametrize("count", [1, 2500])
def test_a_converter_takes_a_dict_that_only_a_canary_has_had(count):
    def to_cents(old: int) -> int:
        return old * 100

    fields = {"t": dict[str, int], "u": dict[int, int]}
    old = after_canary(
        holding(int, 1), fields, lambda m: m.u.update(dict.fromkeys(range(count), 2))
    )
    new = release(old, fields, {"step": converts("u")(to_cents)}).migrate()
    assert new(lambda m: list(m.u.values())) == [200] * count


def test_a_canary_reserves_the_enum_numbers_of_its_timers():
    def mailer(members):
        return machine({"t": Timers}, reminding(Enum("Channel", members)))

    def losses(members):
        return timer_losses(Bench(mailer(members), before=old).lineage.newest, "remind", entry)

    old = Bench(mailer("MAIL")).migrate()
    canary = Bench(mailer("MAIL PUSH"), before=old).lineage.newest
    entry = old.lineage.entry.but(withdrawn=with_new_members(canary, old.lineage.entry))
    assert "may hold PUSH as 2" in losses("MAIL LETTER")[0].problem
    assert not losses("MAIL PUSH LETTER")


def reminding(kind):
    def remind(self, who: kind) -> None: ...

    return {"remind": write(remind)}


@pytest.mark.parametrize("make", [make_dataclass, NamedTuple, lambda n, f: TypedDict(n, dict(f))])
def test_a_converted_timer_keeps_the_unknown_fields_of_its_arguments(make):
    short, long = make("Who", [("id", int)]), make("Who", [("id", int), ("phone", str)])
    old = Bench(machine({"t": Timers}, reminding(list[long]))).migrate()
    old(lambda m: m.t.after(5, key="a").remind([long(id=1, phone="555")]))

    def copied(old: Timer) -> Timer:
        return replace(old)

    body = reminding(list[short]) | {"step": converts("t")(copied)}
    new = release(old, {"t": Timers}, body).migrate()
    assert new(lambda m: m.t["a"].arguments) == old(lambda m: m.t["a"].arguments)


def test_a_converter_that_makes_timers_from_records_must_take_or_drop_a_canarys_field():
    def migrated(kind, **options):
        def to_timer(job: kind) -> Timer:
            return Timer(job.command, [getattr(job, "phone", "")], EPOCH, 0, "")

        body = reminding(str) | {"step": converts("u", source="t")(to_timer)}
        return release(old, {"u": Timers}, body, **options).migrate()(lambda m: m.u["a"].arguments)

    command = ("command", str, "remind")
    short, long = account(command), account(command, ("phone", str, ""))
    old = after_canary(
        holding(short, short(1)), {"t": dict[str, long]}, lambda m: setattr(m.t["a"], "phone", "5")
    )
    with pytest.raises(CommandError, match=r"stored 'phone'.*drops=\['u\[\].phone'\]"):
        migrated(short)
    assert migrated(long) == ["5"]
    assert migrated(short, drops=["u[].phone"]) == [""]
