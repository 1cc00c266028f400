"""Each step of a migration runs exactly once, and commands are compared as fields are."""

from dataclasses import make_dataclass, replace
from datetime import timedelta
from enum import Enum
from typing import Annotated, Any

import pytest

from pyraft_fast import Stored, Timer, Timers, converts, read, write
from pyraft_fast._store.agreement import Agreement
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._versions.jobs.driver import MigrationDriver
from pyraft_fast.machines._versions.jobs.local import LocalContext, LocalHost
from tests.unit.machines.bench import Base, Bench, machine
from tests.unit.machines.releases import account, holding, release, renamed

TWO = {"t": dict[str, int], "u": dict[str, int]}


def to_cents(old: int) -> int:
    return old * 100


def bonus(self, version):
    self.t["a"] += 10


def converting(*fields: str) -> dict[str, Any]:
    return {f"convert_{field}": converts(field)(to_cents) for field in fields}


def class_of(bench: Bench) -> Any:
    return bench.lineage.newest.shape.kind


def filled(level: int = 12) -> Bench:
    bench = Bench(machine(TWO), level=level).migrate()
    bench(lambda m: (m.t.update(a=9), m.u.update(a=5)))
    return bench


# Steps that would never run


@pytest.mark.parametrize(
    ("body", "drops", "step"),
    [
        (converting("t", "u"), [], "converter to_cents"),
        (converting("t") | {"migrate": bonus}, [], "`migrate`"),
        (converting("t"), ["u"], r"drops=\['u'\]"),
    ],
)
def test_a_step_that_is_added_after_the_switch_is_refused(body, drops, step):
    first = filled()
    second = release(first, TWO, converting("t")).migrate()
    late = machine(TWO, body, version=2, earlier=[class_of(first)], drops=drops)
    with pytest.raises(CommandError, match=f"{step} would never run.*version=3"):
        Bench(late, before=second).migrate()
    with pytest.raises(CommandError, match=f"{step} would never run"):
        Bench(machine(TWO, version=3, earlier=[late]), before=second).migrate()


def test_a_whole_field_is_dropped_only_by_a_new_version():
    first, kept = filled(), {"t": dict[str, int]}
    with pytest.raises(CommandError, match="version=2, since=1"):
        Bench(machine(kept, drops=["u"]), before=first).migrate()
    assert (
        not release(first, kept, since=1, drops=["u"]).migrate().store.databases.enter("m.u").data
    )


def test_a_late_converter_for_an_empty_field_counts_as_run():
    first = filled()
    first(lambda m: m.u.clear())
    second = release(first, TWO, converting("t")).migrate()
    late = machine(TWO, converting("t", "u"), version=2, earlier=[class_of(first)])
    bench = Bench(late, before=second).migrate()
    bench(lambda m: m.u.update(a=500))
    assert Bench(late, before=bench).migrate()(lambda m: m.u["a"]) == 500


@pytest.mark.parametrize("level", [11, 12])
@pytest.mark.parametrize("is_tidied", [False, True])
def test_a_program_may_delete_its_migration_and_go_back_to_it(level, is_tidied):
    """At level 11 the catalog has no history, and gets one with whichever class is running then."""
    first, tidy = filled(level), machine(TWO, version=2)
    whole = machine(TWO, converting("t"), version=2, earlier=[class_of(first)])
    bench = Bench(whole, before=first, level=level).migrate()
    bench = Bench(tidy if is_tidied else whole, before=bench, level=level).migrate()
    assert (b"history" in bench.lineage.entry.encode()) == (level == 12)
    bench.store.agree(Agreement(12))
    assert bench.migrate().lineage.entry.history is not None
    for kind in tidy, whole, tidy:
        bench = Bench(kind, before=bench, level=12).migrate()
    assert bench(lambda m: m.t["a"]) == 900


def test_the_running_release_of_an_old_catalog_goes_on_despite_its_idle_drops():
    running = machine({"t": dict[str, int]}, drops=["u"])
    bench = Bench(running, before=filled(11), level=11).migrate()
    assert Bench(running, before=Bench(running, before=bench).migrate()).migrate()


# Steps that would run twice


@pytest.mark.parametrize("is_tidied", [False, True])
@pytest.mark.parametrize(
    ("body", "drops", "advised"),
    [
        (converting("t"), [], {"step": converts("t")(renamed(to_cents, "again"))}),
        ({"migrate": bonus}, [], {"migrate": lambda m, version: version == 2 and bonus(m, 2)}),
        ({}, ["t"], {"migrate": lambda m, version: m.t.clear()}),
    ],
)
def test_a_step_that_is_copied_into_the_next_version_is_refused(body, drops, advised, is_tidied):
    second = release(filled(), TWO, body, drops=drops).migrate()
    second(lambda m: m.t.setdefault("a", 1))
    if is_tidied:
        second = Bench(machine(TWO, version=2), before=second).migrate()
    with pytest.raises(CommandError, match=r"has run for version 2.*a second time"):
        release(second, TWO, body, drops=drops).migrate()
    assert release(second, TWO, advised).migrate().lineage.version == 3


def test_a_migrate_that_changes_nothing_may_be_repeated():
    body = {"migrate": lambda m, version: None}
    assert release(release(filled(), TWO, body).migrate(), TWO, body).migrate()


def test_a_renamed_copy_of_a_converter_is_known_by_the_class_that_it_takes():
    euros, cents = account(), account()

    def convert(old: euros) -> cents:
        return cents(old.cents * 100)

    fields = {"t": dict[str, cents]}
    second = release(holding(euros, euros(9)), fields, {"step": converts("t")(convert)}).migrate()
    with pytest.raises(CommandError, match="let it take the class of version 2"):
        release(second, fields, {"step": converts("t")(renamed(convert, "other"))}).migrate()


# Going back


def floats_to_cents(old: float) -> int:
    return round(old * 100)


def to_euros(old: int) -> float:
    return old / 100


@pytest.mark.parametrize("inherits", [False, True])
@pytest.mark.parametrize("body", [{}, {"migrate": lambda m, version: m.t.__delitem__("bad")}])
def test_a_field_that_gets_back_its_former_type_needs_a_converter(inherits, body):
    first = holding(float, 9.5)
    first(lambda m: m.t.update(bad=1.0))
    cents, euros = {"t": dict[str, int]}, {"t": dict[str, float]}
    second = release(first, cents, {"step": converts("t")(floats_to_cents)}).migrate()
    tidy = Bench(machine(cents, version=2), before=second).migrate()

    def back(body):
        if not inherits:
            return release(tidy, euros, body)
        options = {"name": "m", "version": 3, "earlier": [class_of(tidy)]}
        return Bench(type("M", (class_of(first),), body, **options), before=tidy)

    with pytest.raises(CommandError, match=r"@converts\('t'\)"):
        back(body).migrate()
    assert back({"step": converts("t")(to_euros)}).migrate()(lambda m: m.t["a"]) == 9.5


def test_a_class_that_is_converted_must_be_so_in_every_machine():
    old, new = account(), account()

    def convert(value: old) -> new:
        return new(value.cents * 100)

    def queue(kind, body=(), **options):
        return type(
            "Q", (Base,), {"__annotations__": {"jobs": list[kind]}, **dict(body)}, **options
        )

    def all_jobs(jobs: list[old]) -> list[new]:
        return [*map(convert, jobs)]

    first, waiting = machine({"t": dict[str, old]}), queue(old)
    before = Bench(waiting, first, before=Bench(first).migrate()).migrate()
    before(lambda q: q.jobs.append(old(9)))
    second = machine(
        {"t": dict[str, new]}, {"step": converts("t")(convert)}, version=2, earlier=[first]
    )
    with pytest.raises(CommandError, match=r"q\.jobs has no converter.*a new version of q"):
        Bench(second, queue(new), before=before).migrate()
    advised = queue(new, {"step": converts("jobs")(all_jobs)}, version=2, earlier=[waiting])
    assert Bench(second, advised, before=before).migrate().lineage.version == 2


# Commands


def till(parameters: str, answer: str = "None", **options: Any) -> Any:
    names = {**globals(), "State": options.pop("state", None)}
    exec(f"def pay(self, {parameters}) -> {answer}: ...", names)
    body = {"pay": write(internal=options.pop("internal", False))(names["pay"])}
    return machine({"timers": Timers}, body, **options)


Euros = make_dataclass("Sum", [("euros", float, 0.0)])
Cents = make_dataclass("Sum", [("cents", int, 0)])
MISREAD = [
    (
        "cents: int, tip: int = 0",
        "cents: int, fee: int = 0, tip: int = 0",
        "tip at another position",
    ),
    ("euros: int", "cents: int", "cents in place of euros"),
    ("delay: int", f"delay: {timedelta.__name__}", "a number as seconds"),
    ("sum: Euros", "sum: Cents", "sum.cents in place of sum.euros"),
]


@pytest.mark.parametrize(("old", "new", "message"), MISREAD)
def test_a_parameter_cannot_take_the_argument_of_another(old, new, message):
    before = Bench(first := till(old)).migrate()
    for options in {}, {"version": 2, "since": 1, "earlier": [first]}:
        with pytest.raises(CommandError, match=message):
            Bench(till(new, **options), before=before).migrate()
    assert Bench(till(new, version=2, earlier=[first]), before=before).migrate()


def test_an_internal_write_may_change_once_its_timers_have_run():
    before = Bench(till("euros: float", internal=True)).migrate()
    after = till("cents: int", internal=True)
    assert Bench(after, before=before).migrate()
    before(lambda m: m.timers.after(5).pay(20.0))
    with pytest.raises(CommandError, match="has a timer for 'pay', but pay takes cents in place"):
        Bench(after, before=before).migrate()


@pytest.mark.parametrize(
    "history",
    [["euros: float", "cents: int"], ["a: int, tip: int = 0", "a: int", "a: int, fee: int = 0"]],
)
def test_a_rollback_does_not_misread_the_timers_of_a_changed_write(history):
    bench = None
    for parameters in history:
        bench = Bench(till(parameters, internal=True), before=bench).migrate()
    bench(lambda m: m.timers.after(5).pay(*[2000] * (len(history) - 1)))
    with pytest.raises(CommandError, match="in place of"):
        Bench(till(history[0], internal=True), before=bench).migrate()


def test_the_running_release_of_an_old_catalog_keeps_timers_that_have_lost_their_write():
    before = Bench(till("a: int"), level=11).migrate()
    before(lambda m: m.timers.after(5).pay(1))
    running = machine({"timers": Timers})
    bench = Bench(running, before=Bench(running, before=before, level=11).migrate()).migrate()
    assert not bench.migrate().lineage.conflict
    (warning,) = bench.versions.orphaned_timers().values()
    assert "has 1 waiting for 'pay', which is no write of this program" in warning


def test_a_report_needs_neither_the_writes_nor_the_parameters_of_the_recorded_class():
    before = Bench(till("euros: int")).migrate()
    before(lambda m: m.timers.after(5).pay(1))
    for kind in till("cents: int"), machine({"timers": Timers}):
        report = Bench(kind, before=before)
        report.versions.read_only()
        assert report.migrate()(lambda m: len(m.timers)) == 1


def test_a_declared_rename_serves_timers_and_can_be_tidied_and_rolled_back():
    bench = Bench(till("id: str")).migrate()
    bench(lambda m: m.timers.after(5).pay("a"))
    for parameters in "seat: Annotated[str, Stored(name='id')]", "seat: str", "id: str":
        bench = Bench(till(parameters), before=bench).migrate()


@pytest.mark.parametrize("new", ["a: int, b: str", "a: str", ""])
def test_a_change_that_old_callers_notice_passes_unless_a_timer_waits(new):
    before = Bench(till("a: int")).migrate()
    assert Bench(till(new), before=before).migrate()
    before(lambda m: m.timers.after(5).pay(1))
    with pytest.raises(CommandError, match="has a timer for 'pay'"):
        Bench(till(new), before=before).migrate()
    assert Bench(till("a: int | None, b: str = ''"), before=before).migrate()


def test_the_enum_of_an_answer_keeps_its_numbers():
    before = Bench(till("", "State", state=Enum("State", "NEW PAID"))).migrate()
    with pytest.raises(CommandError, match="its answer has PAID sent as 2"):
        Bench(till("", "State", state=Enum("State", "NEW HELD PAID")), before=before).migrate()


def test_a_converter_cannot_leave_a_timer_without_its_write():
    def copied(old: Timer) -> Timer:
        return replace(old)

    before = Bench(till("a: int")).migrate()
    before(lambda m: m.timers.after(5).pay(1))
    with pytest.raises(CommandError, match="no write called 'pay'"):
        release(before, {"timers": Timers}, {"step": converts("timers")(copied)}).migrate()


def test_new_commands_are_recorded_only_once_all_nodes_have_them():
    old = Bench(till("a: int")).migrate()
    new, host = Bench(till("a: int, b: int = 0"), before=old), LocalHost()
    driver = MigrationDriver(LocalContext(new.lineage, host, new.versions.executor), list, list)
    ours = new.versions.examine()
    for theirs, is_due in (old.versions.examine(), False), (ours, True):
        host.machine_offers = lambda theirs=theirs: {"1": ours, "2": theirs}
        assert (driver._due() is not None) == is_due


# Fields without an annotation


def counting(name: str, value: Any, hint: Any = None) -> Any:
    body = {name: value, "get": read(lambda self: getattr(self, name))}
    return machine({name: hint} if hint else {}, body)


def test_a_field_without_an_annotation_is_compared_like_any_other():
    before = Bench(counting("counter", 0)).migrate()
    assert Bench(counting("last_id", 0, int), before=before).migrate()
    before(lambda m: setattr(m, "counter", 7))
    for renaming in counting("last_id", 0, int), counting("last_id", 0):
        with pytest.raises(CommandError, match="counter is stored, but no longer declared"):
            Bench(renaming, before=before).migrate()
    with pytest.raises(CommandError, match="stored as int, but declared as str"):
        Bench(counting("counter", ""), before=before).migrate()

    bench = before
    advised = counting("last_id", 0, Annotated[int, Stored(name="counter")])
    for kind in advised, counting("counter", 0), counting("counter", 0, int):
        bench = Bench(kind, before=bench).migrate()
        assert bench.command("m.get") == 7
