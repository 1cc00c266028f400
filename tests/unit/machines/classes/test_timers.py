"""A timer runs its write once, at its time."""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import PositiveInt

from pyraft_fast import Machine, Timers, read, write
from pyraft_fast._commands.admin import timers as admin
from pyraft_fast._server.machine_writes.timers import BATCH_TIMERS_MAX
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._classes import timer_table
from pyraft_fast.machines._classes.timers import Timer
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench


@dataclass
class Note:
    text: str
    at: datetime


class Desk(Machine, name="desk"):
    timers: Timers[Desk]
    rung: list[tuple[str, datetime]]
    is_broken: bool = False

    @write
    def plan(self, name: str, seconds: float, key: str | None = None) -> None:
        self.timers.after(seconds, key=key).ring(name)

    @write
    def plan_many(self, count: int) -> None:
        for number in range(count):
            self.timers.after(60).count(number)

    @write
    def ring(self, name: str) -> None:
        self.rung.append((name, self.now))
        if self.is_broken and name != "fine":
            raise TryAgain("busy") if name == "busy" else ValueError("no bell")

    @write
    def count(self, number: int) -> None:
        self.rung = (
            [(str(number), self.now)] if self.names()[-1:] in ([], [str(number - 1)]) else []
        )

    @write
    def repeat(self, times: PositiveInt, *, note: Note | None = None) -> None:
        self.ring(repr(note))
        if times > 1:
            self.timers.after(timedelta(minutes=1), key=7).repeat(times - 1, note=note)

    @write
    def cancel(self, key: str) -> bool:
        return self.timers.cancel(key)

    @write
    def postpone(self, key: str, due: datetime, clock: str = "") -> None:
        self.timers[key].due, self.timers[key].clock = due, clock

    @write
    def set_broken(self, is_broken: bool) -> None:
        self.is_broken = is_broken

    @read
    def names(self) -> list[str]:
        return [name for name, _ in self.rung]

    @read
    def times(self) -> list[datetime]:
        return [time for _, time in self.rung]

    @read
    def waiting(self) -> dict[str, Timer]:
        return dict(self.timers)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(Desk) as made:
        yield made


def test_timers_run_once_in_the_order_of_their_times(cluster: Cluster) -> None:
    desk, began = cluster[Desk], cluster.now
    desk.plan("late", 900)
    desk.plan("early", 60)
    cluster.pass_time(59)
    assert desk.names() == []
    cluster.pass_time(5000)
    assert (desk.names(), desk.waiting()) == (["early", "late"], {})
    for time, seconds in zip(desk.times(), (60, 900), strict=True):
        assert 0 <= (time - began).total_seconds() - seconds < 0.05


def test_a_timer_runs_when_exactly_its_time_has_passed(cluster: Cluster) -> None:
    cluster[Desk].plan("a", 900)
    cluster.pass_time(900)
    assert cluster[Desk].names() == ["a"]


def test_a_key_replaces_or_cancels_a_timer(cluster: Cluster) -> None:
    desk = cluster[Desk]
    for name, key in (("old", "a"), ("new", "a"), ("never", "b")):
        desk.plan(name, 60, key)
    assert [desk.cancel("b"), desk.cancel("b")] == [True, False]
    cluster.pass_time(61)
    assert desk.names() == ["new"]


def test_a_timer_can_set_itself_again_with_exact_arguments(cluster: Cluster) -> None:
    note = Note("a", datetime(2027, 1, 1, tzinfo=ZoneInfo("Europe/Berlin")))
    cluster[Desk].repeat(3, note=note)
    assert [*cluster[Desk].waiting()] == ["7"]
    cluster.pass_time(1000)
    assert cluster[Desk].names() == [repr(note)] * 3


def test_timers_that_repeat_at_a_past_time_do_not_starve_the_others() -> None:
    class Loop(Machine):
        timers: Timers
        rounds: int = 0
        is_over: bool = False

        @write
        def start(self) -> None:
            past = self.now - timedelta(days=1)
            for _ in range(BATCH_TIMERS_MAX):
                self.timers.at(past).again(past)
            self.timers.after(0).end()

        @write
        def again(self, due: datetime) -> None:
            self.rounds += 1
            if not self.is_over and self.rounds < 10 * BATCH_TIMERS_MAX:
                self.timers.at(due).again(due)

        @write
        def end(self) -> None:
            self.is_over = True

        @read
        def count(self) -> int:
            return self.rounds

    with Cluster(Loop, nodes=1) as cluster:
        cluster[Loop].start()
        cluster.pass_time(1)
        assert cluster[Loop].count() == 2 * BATCH_TIMERS_MAX


def test_timers_outlast_failovers_restarts_and_outages(cluster: Cluster) -> None:
    for at, name in enumerate("abc"):
        cluster[Desk].plan(name, 100 * (at + 1))
    cluster.change_leader()
    cluster.pass_time(101)
    cluster.restart()
    cluster.pass_time(100)
    assert cluster[Desk].names() == ["a", "b"]
    with cluster.cut(1, 2):
        cluster.pass_time(200)
    cluster.pass_time(1)
    assert cluster[Desk].names() == ["a", "b", "c"]


def test_timers_of_one_instant_run_in_bounded_entries_and_in_order(cluster: Cluster) -> None:
    count = 2 * BATCH_TIMERS_MAX + 1
    cluster[Desk].plan_many(count)
    before = len(cluster.records)
    cluster.pass_time(61)
    assert cluster[Desk].names() == [str(count - 1)]
    calls = [record.count(b"desk.timers") // 2 for record in cluster.records[before:]]
    assert sum(calls) == count and max(calls) <= BATCH_TIMERS_MAX


@pytest.mark.parametrize(("name", "error"), [("a", "ValueError: no bell"), ("busy", "busy")])
def test_a_failing_timer_is_undone_kept_and_retried(
    cluster: Cluster, caplog: pytest.LogCaptureFixture, name: str, error: str
) -> None:
    desk = cluster[Desk]
    desk.set_broken(True)
    desk.plan(name, 10, "k")
    desk.plan("fine", 10, "l")
    cluster.pass_time(10 + 1 + 2 + 4 + 1)
    timer = desk.waiting()["k"]
    assert (desk.names(), timer.failures, timer.error) == (["fine"], 4, error)
    assert f"desk.timers['k'] is kept: {error}" in caplog.text
    desk.set_broken(False)
    cluster.pass_time(8)
    assert (desk.names(), desk.waiting()) == (["fine", name], {})


def test_a_failure_counts_even_if_its_text_does_not_fit_into_the_timer() -> None:
    class Mail(Machine):
        timers: Timers

        @write
        def plan(self) -> None:
            self.timers.after(1, key="k").send("x" * (2**20 - 150))

        @write
        def send(self, body: str) -> None:
            raise ValueError("e" * 300)

        @read
        def failures(self) -> int:
            return self.timers["k"].failures

    with Cluster(Mail, nodes=1) as cluster:
        cluster[Mail].plan()
        cluster.pass_time(1 + 1 + 2 + 1)
        assert cluster[Mail].failures() == 3


def test_a_follower_runs_a_timer_that_the_leader_neglects(cluster: Cluster) -> None:
    cluster.leader.timers.lead(False)
    cluster[Desk].plan("a", 1)
    for wanted in ([], [], ["a"]):
        cluster.pass_time(1.1)
        assert cluster[Desk].names() == wanted


def test_a_call_for_a_timer_that_has_run_or_is_not_due_does_nothing(cluster: Cluster) -> None:
    cluster[Desk].plan("a", 60, "k")
    ((*call,),) = cluster.node.machines.versions.earliest_timers(0, 1)
    assert cluster.command(*call) == 0
    cluster.pass_time(61)
    assert (cluster.command(*call), cluster[Desk].names()) == (0, ["a"])


def keys(cluster: Cluster, *which: str) -> list[str]:
    return [one["key"] for one in cluster.command("raft.timers", "desk.timers", *which)["timers"]]


def test_a_hold_on_all_timers_lasts_until_it_is_released(cluster: Cluster) -> None:
    cluster[Desk].plan("a", 60)
    ((*call,),) = cluster.node.machines.versions.earliest_timers(0, 1)
    cluster.command("raft.timer", "hold")
    cluster[Desk].plan("b", 70)
    cluster.restart()
    cluster.change_leader()
    cluster.pass_time(100)
    assert (cluster.command(*call), cluster[Desk].names()) == (0, [])
    assert cluster.command("raft.timers") == [
        {"field": "desk.timers", "waiting": 2, "failing": 0, "held": 2, "all_held": 1}
    ]
    cluster.command("raft.timer", "release")
    cluster.pass_time(0.01)
    assert cluster[Desk].names() == ["a", "b"]


def test_a_single_hold_stays_with_its_key_and_holds_up_no_other(cluster: Cluster) -> None:
    desk = cluster[Desk]
    for at, name in enumerate("abc", 1):
        desk.plan(name, 10 * at, name)
    for words in (["hold"], ["hold", "desk.timers", "a"], ["release"]):
        cluster.command("raft.timer", *words)
    desk.cancel("a")
    assert keys(cluster, "held") == ["a"]
    desk.plan("again", 1, "a")
    cluster.pass_time(30)
    assert desk.names() == ["b", "c"]
    cluster.command("raft.timer", "release", "desk.timers", "a")
    cluster.pass_time(0.01)
    assert desk.names() == ["b", "c", "again"]


def test_an_operator_finds_a_failing_timer_and_cancels_it(cluster: Cluster) -> None:
    cluster[Desk].set_broken(True)
    cluster[Desk].plan("secret", 1, "k")
    cluster[Desk].plan("fine", 60, "l")
    cluster.pass_time(1.5)
    assert cluster.command("raft.timers")[0]["failing"] == 1
    (shown,) = cluster.command("raft.timers", "desk.timers", "failing")["timers"]
    assert (shown["key"], shown["command"], shown["error"]) == ("k", "ring", "ValueError: no bell")
    assert "secret" not in str(shown)
    cluster.command("raft.timer", "hold", "desk.timers", "k")
    cluster.command("raft.timer", "cancel", "desk.timers", "k")
    assert (keys(cluster), keys(cluster, "failing"), keys(cluster, "held")) == (["l"], [], [])


def test_many_timers_are_listed_and_cancelled_in_parts(monkeypatch: Any, cluster: Cluster) -> None:
    monkeypatch.setattr(admin, "CANCELLED_MAX", 100)
    monkeypatch.setattr(admin, "HOLDS_MAX", 1)
    cluster[Desk].plan_many(150)
    cursor = cluster.command("raft.timers", "desk.timers")["next"]
    first, rest = keys(cluster), keys(cluster, cursor)
    assert len(first) == 100 and first + rest == [*cluster[Desk].waiting()]
    cluster.command("raft.timer", "hold", "desk.timers", first[0])
    with pytest.raises(CommandError, match="held already"):
        cluster.command("raft.timer", "hold", "desk.timers", first[1])
    for done in ({"cancelled": 100, "left": 50}, {"cancelled": 50, "left": 0}):
        assert cluster.command("raft.timer", "cancel", "all", "desk.timers") == done
    cluster.pass_time(61)
    assert (cluster[Desk].names(), keys(cluster), keys(cluster, "held")) == ([], [], [])


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("raft.timer cancel desk.timers", "syntax"),
        ("raft.timer hold desk.timers", "syntax"),
        ("raft.timer hold desk.timers other", "has no timer 'other'"),
        ("raft.timer release desk.timers k", "no hold of its own"),
        ("raft.timer cancel desk is_broken", "has no timer"),
        ("raft.timer cancel all desk", "has no timers"),
        ("raft.timer cancel all @machines", "has no timers"),
        ("raft.timers desk.rung", "not a field of timers"),
        ("raft.timers desk.timers faling", "not a cursor"),
    ],
)
def test_a_mistaken_command_changes_nothing(cluster: Cluster, words: str, message: str) -> None:
    cluster[Desk].set_broken(False)
    cluster[Desk].plan("a", 60, "k")
    with pytest.raises(CommandError, match=message):
        cluster.command(*words.split())
    cluster.pass_time(60)
    assert cluster[Desk].names() == ["a"]


@pytest.mark.parametrize(("level", "rest"), [(5, []), (6, ["", "ring"])])
def test_the_call_names_its_command_once_all_nodes_know_that(level: int, rest: list[str]) -> None:
    run = Bench(Desk, level=level)
    run(lambda desk: desk.plan("a", 60, "k"))
    assert run.versions.earliest_timers(0, 1) == [["desk.timers", "k", 60_000, *rest]]


class Smaller(Machine, name="desk"):
    timers: Timers
    rung: list[tuple[str, datetime]]
    is_broken: bool = False

    @read
    def errors(self) -> list[str]:
        return [timer.error for timer in self.timers.values()]


def test_a_release_without_the_command_is_refused_and_keeps_the_timer(cluster: Cluster) -> None:
    cluster[Desk].plan("a", 60)
    with pytest.raises(CommandError, match="has a timer for 'ring'"):
        cluster.upgrade(Smaller)
    cluster.pass_time(60.5)
    cluster.upgrade(Desk)
    cluster.pass_time(5)
    assert cluster[Desk].names() == ["a"]


@pytest.mark.parametrize(
    ("statement", "error", "message"),
    [
        (lambda timers: timers.after(1).rign("a"), AttributeError, "'rign' is none"),
        (lambda timers: timers.after(1).names(), AttributeError, "can only call a @write"),
        (lambda timers: timers.after(1).ring(), TypeError, "missing a required argument"),
        (lambda timers: timers.after(1).ring(5), CommandError, "name must be str"),
        (lambda timers: timers.after(1).repeat(0), CommandError, "a value > 0"),
        (lambda timers: timers.at(datetime(2027, 1, 1)), CommandError, "with a time zone"),
        (lambda timers: timers.after(datetime(2027, 1, 1)), TypeError, "for a time, use at"),
        (lambda timers: timers.after("5"), TypeError, "needs seconds or a timedelta, not str"),
    ],
)
def test_a_mistake_shows_when_the_timer_is_set(statement: Any, error: Any, message: str) -> None:
    with pytest.raises(error, match=message):
        Bench(Desk)(lambda desk: statement(desk.timers))


class Patient(Machine):
    timers: Timers[Patient]

    @write
    def plan(self) -> None:
        self.timers.after(1, key="late").take()

    @write(waits=True)
    def take(self) -> None:
        self.wait(1)

    @read
    def error(self) -> str:
        return self.timers["late"].error


def test_a_timer_whose_write_waits_is_told_that_it_cannot() -> None:
    with Cluster(Patient) as cluster:
        cluster[Patient].plan()
        cluster.pass_time(1.1)
        assert "cannot wait while a timer runs it" in cluster[Patient].error()


def test_a_timer_is_never_tried_on_the_node_that_calls_it() -> None:
    """Followers call overdue timers too, so slow ones would hold up every node."""
    table = Bench(Patient).node.worker.table
    assert table.resolve("patient.timers").no_op.answer is None


def test_an_edited_timer_needs_a_time_zone_and_stops_no_node(monkeypatch) -> None:
    with Cluster(Desk) as cluster:
        cluster[Desk].plan("bell", 100, "k")
        with pytest.raises(CommandError, match="`due` needs a datetime with a time zone"):
            cluster[Desk].postpone("k", datetime(2001, 3, 1))
        monkeypatch.setattr(timer_table, "_check_due", lambda timer: None)  # as an earlier release
        cluster[Desk].postpone("k", datetime(2001, 3, 1), "no number")
        cluster.pass_time(2)
        assert cluster[Desk].names() == ["bell"]
