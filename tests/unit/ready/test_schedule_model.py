"""Random jobs in named zones, around changes of the clock, run when a plain model says so."""

import random
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from pyraft_fast.ready import Schedule
from pyraft_fast.testing import Cluster
from tests.support.samples import sample

DAY = 86_400
ZONES = ["Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Asia/Kolkata"]


@dataclass
class Job:
    """Whole days follow the wall clock."""

    due: datetime
    every: int | None

    def advance(self, now: datetime) -> None:
        assert self.every is not None
        if self.every % DAY:
            self.due = self.due.astimezone(UTC)
        missed = (now.timestamp() - self.due.timestamp()) // self.every
        self.due += timedelta(seconds=self.every * (missed + 1))


def clock_changes(zone: ZoneInfo) -> list[datetime]:
    """Midnight UTC before each change in 2026."""
    days = [datetime(2026, 1, 5, tzinfo=UTC) + timedelta(day) for day in range(360)]
    offsets = [day.astimezone(zone).utcoffset() for day in days]
    return [day for day, old, new in zip(days, offsets, offsets[1:], strict=False) if old != new]


@pytest.mark.parametrize("seed", sample(4, range(200)))
def test_jobs_come_due_as_in_a_plain_model(seed: int) -> None:
    """The oracle is `Job`, which computes each next time with `datetime`. After every step, the
    jobs that are due and all next times must match."""
    rng, jobs = random.Random(seed), dict[str, Job]()
    zone = ZoneInfo(ZONES[seed % len(ZONES)])
    start = rng.choice(clock_changes(zone) or [datetime(2026, 6, 1, tzinfo=UTC)])
    with Cluster(Schedule, nodes=1) as cluster:
        schedule = cluster[Schedule]
        cluster.pass_time(start - cluster.now - timedelta(hours=6, minutes=-1))
        for step in range(30):
            name, now = rng.choice("abc"), cluster.now
            # Jobs are due on multiples of ten minutes, and this test looks a minute after those.
            due = now.replace(second=0, microsecond=0) + timedelta(
                minutes=rng.randrange(9, 300, 10)
            )
            job = Job(due.astimezone(zone), rng.choice([None, 1200, 3600, 5 * 3600, DAY]))
            if name not in jobs or rng.random() < 0.1:
                jobs[name] = job
                if job.every is None:
                    schedule.at(name, job.due)
                else:
                    assert schedule.every(name, job.every, f"step {step}", job.due)
            cluster.pass_time(600 * rng.randint(1, 16))
            claimed = {run.name: run.due for run in iter(schedule.claim, None)}
            wanted = {name: job.due.timestamp() for name, job in jobs.items()}
            limit = cluster.now.timestamp()
            assert {name: due.timestamp() for name, due in claimed.items()} == {
                name: due for name, due in wanted.items() if due <= limit
            }
            for name, due in claimed.items():
                assert schedule.done(name, due.astimezone(rng.choice([due.tzinfo, UTC])))
                if jobs[name].every is None:
                    del jobs[name]
                else:
                    jobs[name].advance(cluster.now)
            found = {run.name: run.due.timestamp() for run in schedule.all()}
            assert found == {name: job.due.timestamp() for name, job in jobs.items()}
