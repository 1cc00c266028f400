"""Queue, schedule, limits and configuration, as a Redis client uses them."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from pyraft_fast._commands.declarations import declared
from pyraft_fast.errors import CommandError
from pyraft_fast.ready import Changed, Config, Forgotten, Limits, Locks, Queue, Schedule, TypedQueue
from pyraft_fast.ready.schedule import Run
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench as Writer
from tests.unit.machines.staged import Staged


class Mail(Queue):
    """One queue of a program."""


@pytest.fixture
def run() -> Staged:
    return Staged(Queue, Mail, Schedule, Limits, Config)


def taken(run: Staged, *words: Any) -> tuple[int, int]:
    job = run("mail.take", *words)
    return job["id"], job["attempt"]


def test_jobs_come_in_turn_and_each_queue_is_its_own(run: Staged) -> None:
    assert [run("mail.put", body) for body in "abc"] == [1, 2, 3]
    assert run("queue.take") is None
    assert run("mail.take")["body"] == "a"
    assert run("mail.take")["body"] == "b"
    assert run("mail.done", 1, 1) == 1
    assert run("mail.done", 1, 1) == 0
    assert run("mail.waiting") == 1
    assert taken(run) == (3, 1)
    assert run("mail.take") is None


def test_a_job_whose_lease_ends_comes_again_before_newer_ones(run: Staged) -> None:
    for body in "abc":
        run("mail.put", body)
    assert taken(run, "5") == (1, 1)
    assert taken(run, "60") == (2, 1)
    assert run("mail.renew", 1, 1, "10") == 1
    run.cluster.pass_time(9)
    assert taken(run, "60") == (3, 1)
    assert run("mail.take") is None
    run.cluster.pass_time(1)
    assert run("mail.renew", 1, 1, "10") == 0
    assert taken(run, "60") == (1, 2)
    assert run("mail.done", 1, 1) == 0, "it is somebody else's"
    assert run("mail.done", 1, 2) == 1


def test_a_job_that_is_done_late_is_not_done_again(run: Staged) -> None:
    run("mail.put", "a")
    run("mail.put", "b")
    assert taken(run, "5") == (1, 1)
    run.cluster.pass_time(5)
    assert run("mail.done", 1, 1) == 1
    assert taken(run) == (2, 1)


def test_a_job_that_nobody_has_taken_can_be_removed(run: Staged) -> None:
    for body in "abcde":
        run("mail.put", body)
    assert [run("mail.done", id, 0) for id in (3, 1, 3)] == [1, 1, 0]
    assert run("mail.waiting") == 3
    assert [taken(run) for _ in range(3)] == [(2, 1), (4, 1), (5, 1)]
    assert run("mail.take") is None


def test_a_job_has_as_many_attempts_as_it_was_given(run: Staged) -> None:
    run("mail.put", "a", "2")
    assert taken(run) == (1, 1)
    assert run("mail.give_back", 1, 1) == 1
    assert run("mail.give_back", 1, 1) == 0
    assert taken(run, "5") == (1, 2)
    assert run("mail.failures") == []
    run.cluster.pass_time(5)
    assert run("mail.take") is None
    assert [job["body"] for job in run("mail.failures")] == ["a"]
    assert run("mail.retry", 1) == 1
    assert run("mail.retry", 1) == 0
    assert taken(run) == (1, 3)


def test_a_job_runs_every_so_often_and_missed_runs_are_one(run: Staged) -> None:
    assert run("schedule.every", "report", "10", "x") == 1
    assert run("schedule.every", "report", "10", "x") == 0, "the next start of the program"
    assert run("schedule.claim") is None
    run.cluster.pass_time(10.1)
    first = run("schedule.claim")
    assert (first["name"], first["body"]) == ("report", "x")
    assert run("schedule.claim") is None, "it is claimed"
    run.cluster.pass_time(34.9)
    assert run("schedule.done", "report", first["due"]) == 1
    assert run("schedule.done", "report", first["due"]) == 0
    assert run("schedule.claim") is None
    run.cluster.pass_time(5.1)
    gap = datetime.fromisoformat(run("schedule.claim")["due"].replace("Z", "+00:00"))
    gap -= datetime.fromisoformat(first["due"].replace("Z", "+00:00"))
    assert gap == timedelta(seconds=40)


@pytest.mark.parametrize("is_redis", [False, True])
@pytest.mark.parametrize("change", [(3, 29), (10, 25)])
@pytest.mark.parametrize("seconds", [1200, 86_400])
def test_a_job_keeps_its_period_or_time_of_day_when_summer_time_changes(
    is_redis: bool, change: tuple[int, int], seconds: int
) -> None:
    berlin, is_daily = ZoneInfo("Europe/Berlin"), seconds == 86_400
    first = datetime(2026, *change, 1, 30, tzinfo=berlin) - timedelta(hours=21 if is_daily else 0)
    with Cluster(Schedule) as cluster:
        jobs = cluster[Schedule]
        jobs.every("sync", seconds, first=first)
        for number in range(3 if is_daily else 8):
            start = first if is_daily else first.astimezone(UTC)
            wanted = (start + timedelta(seconds=seconds * number)).timestamp()
            (run,) = jobs.all()
            assert run.due.timestamp() == wanted
            cluster.pass_time(wanted + 1 - cluster.now.timestamp())
            if is_redis:
                due = cluster.command("schedule.claim")["due"]
                assert [cluster.command("schedule.done", "sync", due) for _ in "ab"] == [1, 0]
            else:
                assert jobs.claim() is not None
                assert [jobs.done("sync", run.due) for _ in "ab"] == [True, False]


@pytest.mark.parametrize("every", [None, 600, 86_400])
def test_a_stored_run_in_the_repeated_hour_can_be_completed(every: float | None) -> None:
    write, due = Writer(Schedule), datetime(2026, 10, 25, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))
    write(lambda jobs: (jobs.runs.update(a=Run("a", due, every)), jobs.awake.update(a=True)))
    assert write(lambda jobs: jobs.claim().due.timestamp()) == due.timestamp()
    assert write(lambda jobs: jobs.done("a", due.astimezone(UTC)))


RELEASED_CODES = {  # as 0.5.0 computes them
    Config: {"remove": 1760143941, "set": 3890009236},
    Limits: {"give_back": 421127760, "use": 16919890},
    Locks: {"release": 443367478, "renew": 2886567653, "take": 1064022975},
    Queue: {
        "done": 2463823717, "give_back": 1100894478, "put": 2031506490, "renew": 80822292,
        "retry": 332491460, "take": 3478126580,
    },
    Schedule: {
        "at": 1248837367, "cancel": 3683563491, "claim": 2648480695, "done": 3271040639,
        "every": 737881463,
    },
}  # fmt: skip


@pytest.mark.parametrize("kind", RELEASED_CODES)
def test_the_writes_keep_their_released_code(kind: Any) -> None:
    """A log from below level 5 opens only with that code, which `_legacy.ready` keeps."""
    node = Writer(kind).node
    for name, code in RELEASED_CODES[kind].items():
        assert declared(node.get_handler_func(f"{kind.machine_name}.{name}")).codes()[0] == code


def test_a_run_that_nobody_finishes_comes_again(run: Staged) -> None:
    at = (run.cluster.now + timedelta(seconds=5)).isoformat()
    run("schedule.at", "once", at)
    run.cluster.pass_time(5.1)
    due = run("schedule.claim", "3")["due"]
    run.cluster.pass_time(3.1)
    assert run("schedule.claim", "3")["due"] == due
    assert run("schedule.done", "once", due) == 1
    run.cluster.pass_time(3.1)
    assert run("schedule.claim") is None
    assert run("schedule.all") == []
    with pytest.raises(CommandError, match=r"cannot run every 0.0 s"):
        run("schedule.every", "x", "0")


def test_jobs_of_a_schedule_are_changed_and_cancelled(run: Staged) -> None:
    run("schedule.every", "a", "10")
    assert run("schedule.every", "a", "20") == 1
    run("schedule.every", "b", "10")
    assert run("schedule.cancel", "b") == 1
    assert run("schedule.cancel", "b") == 0
    run.cluster.pass_time(10.1)
    assert run("schedule.claim") is None
    run.cluster.pass_time(10.1)
    assert run("schedule.claim")["name"] == "a"


def test_a_limit_begins_anew_after_its_time(run: Staged) -> None:
    for left in (2, 1, 0):
        use = run("limits.use", "ann", 3, "60")
        assert (use["is_granted"], use["left"]) == (1, left)
    assert 59 < use["seconds"] < 60
    assert run("limits.use", "ann", 3, "60")["is_granted"] == 0
    assert run("limits.use", "bob", 3, "60", 4)["is_granted"] == 0
    assert run("limits.amount", "bob") == 0
    look = declared(run.node.get_handler_func("limits.use")).noop
    assert look(run.node, ["limits.use", "ann", 3, "60"])["left"] == 0, "it needs no entry"
    run.cluster.pass_time(60)
    assert run("limits.use", "ann", 3, "60")["left"] == 2


def test_a_quota_is_given_back(run: Staged) -> None:
    assert run("limits.use", "disk", 10, None, 8)["seconds"] is None
    assert run("limits.use", "disk", 10, None, 3)["is_granted"] == 0
    assert run("limits.give_back", "disk", 5) == 3
    assert run("limits.use", "disk", 10, None, 3)["left"] == 4
    assert run("limits.give_back", "other", 5) == 0


def test_watchers_are_told_what_changed_since_they_looked(run: Staged) -> None:
    assert run("config.newer") == {"version": 0, "values": {}}
    run("config.set", "a", "1")
    run("config.set", "b", "2")
    assert run("config.newer") == {"version": 2, "values": {"a": "1", "b": "2"}}
    before = run.cluster.now
    assert run("config.newer", 2, "5") == {"version": 2, "values": {}}
    assert run.cluster.now - before >= timedelta(seconds=5)
    for value in range(5):
        run("config.set", "a", str(value))
    run("config.remove", "b")
    assert run("config.newer", 2) == {"version": 8, "values": {"a": "4", "b": None}}
    assert run("config.newer", 6) == {"version": 8, "values": {"a": "4", "b": None}}
    assert run("config.newer", 7) == {"version": 8, "values": {"b": None}}


def test_a_watcher_that_has_seen_lost_changes_starts_over(run: Staged) -> None:
    assert run("config.newer", 4) == {"version": 0, "values": {}}
    run("config.set", "a", "1")
    assert run("config.newer", 4) == {"version": 1, "values": {"a": "1"}}


def test_a_value_is_set_only_if_nobody_else_has(run: Staged) -> None:
    assert run("config.set", "a", "1", 0) == 1
    with pytest.raises(Changed, match="'a' is of version 1, not 0"):
        run("config.set", "a", "2", 0)
    assert run("config.set", "a", "2", run("config.get", "a")["version"]) == 2
    assert run("config.get", "a") == {"value": "2", "version": 2}
    assert run("config.get", "b") is None


@dataclass
class Letter:
    to: str
    at: datetime


class Letters(TypedQueue[Letter]): ...


def test_a_typed_queue_delivers_values_of_its_type() -> None:
    letter = Letter("ann", datetime(2027, 1, 1, tzinfo=UTC))
    with Cluster(Letters) as cluster:
        cluster[Letters].put(letter, attempts=1)
        job = cluster[Letters].take()
        assert job.body == letter and cluster[Letters].give_back(job.id, job.attempt)
        assert cluster[Letters].failures() == [job]
        with pytest.raises(CommandError, match="body must be Letter"):
            cluster.command("letters.put", "hello")


@pytest.mark.parametrize(("level", "longest"), [(5, 100), (4, 250)])
def test_many_jobs_of_one_instant_are_stored_apart_and_wake_in_order(
    level: int, longest: int
) -> None:
    write, names = Writer(Schedule, level=level), [f"job {number}" for number in range(250)]
    write.store.begin(1_000_000)
    for name in names:
        write(lambda jobs, name=name: jobs.at(name, jobs.now + timedelta(seconds=9)))
    assert write(lambda jobs: max(map(len, jobs.slots.values()))) == longest
    write.store.begin(1_010_000)
    assert [write(lambda jobs: jobs.claim().name) for _ in names] == names
    assert write(lambda jobs: sum(map(len, jobs.slots.values()))) == 250  # only their leases


def test_a_watcher_that_has_missed_a_forgotten_removal_is_told() -> None:
    with Cluster(Config, nodes=1) as cluster:
        config = cluster[Config]
        config.set("a", "x")
        behind = config.set("b", "y")
        current = config.remove("b")
        assert (config.forget_removed(), config.forget_removed()) == (1, 0)
        config.set("c", "z")
        assert config.newer(current).values == {"c": "z"}
        with pytest.raises(Forgotten, match="version 0"):
            config.newer(behind)
        assert (config.newer(0).values, config.get("b")) == ({"a": "x", "c": "z"}, None)


def test_a_reset_erases_all_counts_of_one_name() -> None:
    with Cluster(Limits, nodes=1) as cluster:
        limits = cluster[Limits]
        for name, seconds in ("ann", None), ("ann", 60), ("bob", None):
            limits.use(name, 1, seconds)
        assert (limits.reset("ann"), limits.reset("ann"), limits.amount("bob")) == (True, False, 1)
        assert "ann" not in cluster.send("raft.state", "limits")
        assert limits.use("ann", 1, 60).is_granted
