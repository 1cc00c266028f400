"""The times and the claims of a `Schedule`."""

import random
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from pyraft_fast.errors import CommandError
from pyraft_fast.ready import Schedule, schedule
from pyraft_fast.testing import Cluster
from tests.support.work import lines_run
from tests.unit.machines.bench import Bench


def test_a_recurring_job_may_begin_at_a_time_without_a_zone() -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, first = cluster[Schedule], cluster.now
        jobs.every("bill", 86_400, first=first.astimezone().replace(tzinfo=None))
        cluster.pass_time(1)
        run = jobs.claim()
        assert jobs.done(run.name, run.due)
        assert [job.due for job in jobs.all()] == [first + timedelta(days=1)]


@pytest.mark.parametrize("eve", [(3, 28), (10, 24)], ids=["skipped", "repeated"])
def test_a_daily_job_keeps_its_local_time_after_the_hour_of_the_change(eve) -> None:
    first = datetime(2026, *eve, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))
    with Cluster(Schedule, nodes=1) as cluster:
        jobs = cluster[Schedule]
        jobs.every("backup", 86_400, first=first)
        for day in range(4):
            due = (first + timedelta(days=day)).astimezone(UTC)
            cluster.pass_time(due - cluster.now)
            run = jobs.claim(wait=1, owner="a")
            assert run.due.timestamp() == due.timestamp()
            assert not jobs.every("backup", 86_400, first=first, move=True)
            assert jobs.renew("backup", run.due, "a") and jobs.renew("backup", due, "a")
            as_text = cluster.command("schedule.all")[0]["due"]
            assert cluster.command("schedule.done", "backup", as_text, "a")


def test_level_9_moves_a_job_in_the_skipped_hour_to_utc() -> None:
    write = Bench(Schedule, level=9)
    first = datetime(2026, 3, 29, 2, 30, tzinfo=ZoneInfo("Europe/Berlin"))
    write(lambda jobs: jobs.every("backup", 86_400, first=first))
    assert write(lambda jobs: jobs.runs["backup"].due.tzinfo) == UTC


def test_finishing_a_replaced_run_leaves_its_replacement() -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, time, claimed = cluster[Schedule], cluster.now, []
        for body in ("first", "second", "third"):
            jobs.at("mail", time, body)
            cluster.pass_time(1)
            claimed.append(jobs.claim())
        assert [run.body for run in claimed] == ["first", "second", "third"]
        assert [jobs.done(run.name, run.due) for run in claimed] == [False, False, True]


@pytest.mark.parametrize("is_claimed", [False, True])
@pytest.mark.parametrize("detour", ["cancel", "postpone"])
def test_finishing_a_withdrawn_run_leaves_its_replacement(detour: str, is_claimed: bool) -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, time = cluster[Schedule], cluster.now
        jobs.at("mail", time, "old")
        old = jobs.claim(wait=1)
        if detour == "cancel":
            jobs.cancel("mail")
        else:
            jobs.at("mail", time + timedelta(hours=1), "old")
        cluster.pass_time(600)
        jobs.at("mail", time, "new")
        jobs.at("mail", time, "new")
        new = jobs.claim(wait=1) if is_claimed else jobs.all()[0]
        assert [jobs.done(run.name, run.due) for run in (old, new)] == [False, True]

        cluster.pass_time(86_000)
        assert not cluster.node.store.databases.enter("schedule.withdrawn_runs").data


def test_level_9_reuses_the_time_of_a_cancelled_run() -> None:
    write = Bench(Schedule, level=9)
    write.store.begin(1_000_000)
    write(lambda jobs: jobs.at("mail", jobs.now))
    due = write(lambda jobs: jobs.claim().due)
    write(lambda jobs: (jobs.cancel("mail"), jobs.at("mail", due)))
    assert write(lambda jobs: (jobs.runs["mail"].due, len(jobs.withdrawn_runs))) == (due, 0)


def test_a_stuck_worker_cannot_touch_the_next_claim() -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, due = cluster[Schedule], cluster.now
        jobs.at("mail", due)
        for owner in ("stuck", "next"):
            cluster.pass_time(6)
            assert jobs.claim(5, owner=owner).due == due
        for late in (jobs.done, jobs.renew, jobs.give_back):
            assert not late("mail", due, "stuck")
        assert not jobs.done("mail", due)
        assert jobs.renew("mail", due, "next", lease=30)
        jobs.at("mail", due)  # as a program may repeat at its start
        cluster.pass_time(29)
        assert jobs.claim() is None
        assert jobs.give_back("mail", due, "next", delay=10)
        assert not jobs.renew("mail", due, "next")
        assert jobs.claim(wait=9) is None
        assert jobs.claim(wait=2, owner="last") and jobs.done("mail", due, "last")


@pytest.mark.parametrize("move", [False, True])
def test_a_job_moves_only_if_it_is_told_to(move: bool) -> None:
    three = datetime(2026, 1, 2, 3, tzinfo=ZoneInfo("Europe/Berlin"))
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, name = cluster[Schedule], f"nightly {move}"
        jobs.every(name, 86_400, first=three)
        cluster.pass_time(three.replace(month=7, hour=12) - cluster.now)
        assert jobs.done(name, jobs.claim().due)
        assert not jobs.every(name, 86_400, first=three)
        with pytest.raises(CommandError, match="Pass move=True"):
            jobs.every(name, 86_400, first=three.replace(hour=5))
        answers = [jobs.every(name, 86_400, first=three.replace(hour=5), move=move) for _ in "ab"]
        assert answers == [bool(move), False]
        assert jobs.all()[0].due == three.replace(month=7, day=3, hour=5 if move else 3)


def test_an_overdue_job_stays_due_when_it_moves() -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, first = cluster[Schedule], cluster.now
        jobs.every("sync", 600, first=first)
        cluster.pass_time(700)
        assert jobs.every("sync", 600, first=first + timedelta(seconds=60), move=True)
        assert jobs.claim(wait=1).due == first + timedelta(seconds=660)


@pytest.mark.parametrize(
    ("seconds", "body", "first_seconds", "next_seconds"),
    [(10, "new", None, 21), (30, "old", None, 41), (10, "new", 0, 70), (10, "old", 5, 65)],
)
def test_a_change_applies_after_the_run_in_progress(
    seconds: int, body: str, first_seconds: int | None, next_seconds: int
) -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, start = cluster[Schedule], cluster.now
        first = None if first_seconds is None else start + timedelta(seconds=first_seconds)
        jobs.every("report", 10, "old", start)
        cluster.pass_time(11)
        run = jobs.claim(owner="a")
        assert [jobs.every("report", seconds, body, first, True) for _ in "ab"] == [True, False]
        assert jobs.renew("report", run.due, "a")
        assert jobs.claim(wait=50 if first else 5, owner="b") is None
        assert jobs.done("report", run.due, "a")
        following = jobs.claim(wait=60, owner="b")
        assert (following.every, following.body) == (seconds, body)
        assert (following.due - start).total_seconds() == pytest.approx(next_seconds, abs=0.5)


def test_a_changed_run_whose_worker_died_comes_again_with_the_new_body() -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs = cluster[Schedule]
        jobs.every("report", 3600, "old", cluster.now)
        lost = jobs.claim(lease=5, wait=1, owner="a")
        jobs.every("report", 3600, "new")
        again = jobs.claim(wait=6, owner="b")
        assert (again.due, again.body) == (lost.due, "new")


def test_moved_and_cancelled_jobs_leave_nothing_behind(monkeypatch) -> None:
    """The oracle is a dict of each job's hour. There must be one alarm for each hour in use, and
    exactly the jobs of the first hour must come due."""
    monkeypatch.setattr(schedule, "PART_NAMES_MAX", 2)
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, rng, hours = cluster[Schedule], random.Random(1), {}
        start, databases = cluster.now, cluster.node.store.databases
        for _ in range(300):
            name, hour = str(rng.randrange(20)), rng.choice([0, 1, 1, 1, rng.randrange(2, 999)])
            hours[name] = hour
            if hour:
                jobs.at(name, start + timedelta(hours=hour))
            else:
                jobs.cancel(name)
            assert len(databases.enter("schedule.slots").data) <= 20
        assert len(databases.enter("schedule.alarms").data) == len({*hours.values()} - {0})
        cluster.pass_time(3601)
        claimed = sorted(run.name for run in iter(jobs.claim, None))
        assert claimed == sorted(name for name in hours if hours[name] == 1)
        for name in hours:
            jobs.cancel(name)
        assert not databases.enter("schedule.slots").data


def test_a_claim_that_finds_nothing_does_not_visit_the_sleeping_jobs() -> None:
    def work(count: int) -> int:
        with Cluster(Schedule, nodes=1) as cluster:
            jobs = cluster[Schedule]
            for number in range(count):
                jobs.every(f"job {number}", 1000 + number)
            assert jobs.claim() is None
            return lines_run(jobs.claim)

    assert work(200) < work(2) + 200


def test_a_late_worker_without_an_owner_cannot_touch_the_next_claim() -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs = cluster[Schedule]
        jobs.at("mail", cluster.now)
        late = jobs.claim(lease=5, wait=1)
        current = jobs.claim(lease=60, wait=10)
        for call in (jobs.renew, jobs.give_back):
            with pytest.raises(CommandError, match="needs an `owner`"):
                call(late.name, late.due)
        assert jobs.claim(wait=1) is None
        assert jobs.done(current.name, current.due)
