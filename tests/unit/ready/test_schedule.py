"""Times that a caller may give to `Schedule`."""

from datetime import timedelta

from pyraft_fast.ready import Schedule
from pyraft_fast.testing import Cluster


def test_a_recurring_job_may_begin_at_a_time_without_a_zone() -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, first = cluster[Schedule], cluster.now
        jobs.every("bill", 86_400, first=first.astimezone().replace(tzinfo=None))
        cluster.pass_time(1)
        run = jobs.claim()
        assert jobs.done(run.name, run.due)
        assert [job.due for job in jobs.all()] == [first + timedelta(days=1)]


def test_finishing_a_replaced_run_leaves_its_replacement() -> None:
    with Cluster(Schedule, nodes=1) as cluster:
        jobs, time, claimed = cluster[Schedule], cluster.now, []
        for body in ("first", "second", "third"):
            jobs.at("mail", time, body)
            cluster.pass_time(1)
            claimed.append(jobs.claim())
        assert [run.body for run in claimed] == ["first", "second", "third"]
        assert [jobs.done(run.name, run.due) for run in claimed] == [False, False, True]
