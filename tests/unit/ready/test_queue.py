"""The leases, delays and batches of a queue."""

from collections.abc import Iterator
from datetime import date

import pytest

from pyraft_fast.errors import CommandError
from pyraft_fast.ready import Locks, Queue, Schedule, TypedQueue
from pyraft_fast.ready.queue import JOBS_MAX, OLDEST_LEASES
from pyraft_fast.testing import Cluster
from tests.support.work import lines_run


class Days(TypedQueue[date]): ...


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(Queue, Days, Locks, Schedule) as cluster:
        yield cluster


def test_an_abandoned_job_counts_as_waiting_or_as_failed(cluster: Cluster) -> None:
    queue = cluster[Queue]
    queue.put("a", attempts=2)
    for counts in ((1, 0), (0, 1)):
        queue.take(lease=5)
        assert queue.waiting() == 0
        cluster.pass_time(6)
        assert (queue.waiting(), len(queue.failures())) == counts


@pytest.mark.parametrize("older", [1, 2 * OLDEST_LEASES])
def test_jobs_come_again_in_order_wherever_their_leases_were(cluster: Cluster, older: int) -> None:
    queue = cluster[Queue]
    queue.put_many(["a"] * older + [*"abcdef"])
    queue.take_many(older, lease=50)
    for lease in (50, 5, 50, 5, 50, 5):
        queue.take(lease)
    queue.give_back(older + 1, 1)
    queue.take(lease=5)
    cluster.pass_time(6)
    assert queue.waiting() == 4
    assert [job.body for job in queue.take_many(9)] == [*"abdf"]


def test_finding_an_ended_lease_does_not_visit_the_later_ones() -> None:
    def work(later_count: int) -> int:
        with Cluster(Queue, nodes=1) as cluster:
            queue = cluster[Queue]
            queue.put_many(["a"] * (1 + later_count))
            queue.take(lease=5)
            queue.take_many(later_count, lease=50)
            cluster.pass_time(6)
            assert queue.waiting() == 1
            return lines_run(queue.waiting)

    assert work(2000) < 2 * work(2 * OLDEST_LEASES)


def test_a_stuck_worker_cannot_touch_a_lease_after_a_retry(cluster: Cluster) -> None:
    queue = cluster[Queue]
    id = queue.put("a", attempts=1)
    job = queue.take(lease=5)
    for attempt in (2, 3):
        cluster.pass_time(6)
        assert queue.retry(id) and not queue.done(id, job.attempt)
        stuck, job = job, queue.take(lease=5)
        assert job.attempt == job.attempts == attempt
        assert not any(
            late(id, stuck.attempt) for late in (queue.done, queue.renew, queue.give_back)
        )
    assert queue.give_back(id, job.attempt) and queue.retry(id)
    assert queue.done(id, 0) and queue.waiting() == 0


def test_jobs_come_again_when_their_delays_end(cluster: Cluster) -> None:
    queue = cluster[Queue]
    queue.put_many([*"abcd"], attempts=2)
    for job, delay in zip(queue.take_many(4), (30, 20, 10, 40), strict=True):
        assert queue.give_back(job.id, job.attempt, delay)
        assert not queue.renew(job.id, job.attempt)
    assert queue.take(wait=9) is None
    assert queue.take(wait=2).body == "c"
    cluster.pass_time(21)
    assert (queue.waiting(), queue.in_delay()) == (2, 1)
    assert [job.body for job in queue.take_many(9)] == ["b", "a"]
    assert queue.give_back(1, 2, delay=50) and [job.id for job in queue.failures()] == [1]
    assert queue.done(4, 1) and queue.take(wait=20) is None


def test_one_call_handles_many_jobs(cluster: Cluster) -> None:
    queue, days = cluster[Days], [date(2027, 1, day) for day in (1, 2, 3)]
    waiting = cluster.later[Days].take_many(2, wait=60)
    assert queue.put_many(days) == [1, 2, 3]
    assert [job.body for job in (*waiting.get(), *queue.take_many(2))] == days
    assert queue.take_many(2) == []
    assert queue.done_many([(1, 1), (2, 7), (3, 1)]) == [True, False, True]
    assert cluster.command("queue.put_many", '["a", "b"]') == [1, 2]
    for count in (0, JOBS_MAX + 1):
        with pytest.raises(CommandError, match=f"not {count}"):
            queue.take_many(count)


def test_no_machine_gives_a_lease_that_ends_at_once(cluster: Cluster) -> None:
    for line in (
        "queue.take", "days.take_many 2", "queue.renew 1 1", "locks.take a ann",
        "locks.renew a ann", "schedule.claim", "schedule.renew a 2027-01-01T00:00:00Z ann",
    ):  # fmt: skip
        for lease in ("0", "-1"):
            with pytest.raises(CommandError, match="longer than 0 seconds"):
                cluster.command(*line.split(), lease)
