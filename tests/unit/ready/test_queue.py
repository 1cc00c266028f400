"""The leases, delays, batches and cancelled jobs of a queue."""

import random
from collections.abc import Iterator
from datetime import date
from typing import Any

import pytest

from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.rules import CANCELLED_RANGES
from pyraft_fast.errors import CommandError
from pyraft_fast.ready import Locks, Queue, Schedule, TypedQueue
from pyraft_fast.ready.queue import JOBS_MAX, OLDEST_LEASES
from pyraft_fast.testing import Cluster
from tests.support.work import lines_run
from tests.unit.machines.bench import Bench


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


class PlainQueue:
    """A model that lists its waiting ids. Its jobs never run out of attempts."""

    def __init__(self) -> None:
        self.keeps_new_jobs = False  # as from the level CANCELLED_RANGES
        self.last = 0
        self.new: list[int] = []
        self.again: list[int] = []
        self.attempts: dict[int, int] = {}

    def put_many(self, bodies: list[Any], attempts: int) -> list[int]:
        ids = [*range(self.last + 1, self.last + 1 + len(bodies))]
        self.last = ids[-1]
        self.new += ids
        self.attempts |= dict.fromkeys(ids, 0)
        return ids

    def take_many(self, count: int) -> list[tuple[int, int]]:
        ids = [(self.again or self.new).pop(0) for _ in range(min(count, self.waiting()))]
        for id in ids:
            self.attempts[id] += 1
        return [(id, self.attempts[id]) for id in ids]

    def give_back(self, id: int, attempt: int) -> bool:
        if self.attempts.get(id) != attempt or id in self.again + self.new:
            return False
        self.again.append(id)
        return True

    def done(self, id: int, attempt: int) -> bool:
        if self.attempts.get(id) != attempt:
            return False
        del self.attempts[id]
        while not self.keeps_new_jobs and id in self.new:
            self.again.append(self.new.pop(0))
        for ids in (self.again, self.new):
            if id in ids:
                ids.remove(id)
        return True

    def done_many(self, jobs: list[tuple[int, int]]) -> list[bool]:
        return [self.done(*job) for job in jobs]

    def waiting(self) -> int:
        return len(self.again) + len(self.new)


@pytest.mark.parametrize("seed", range(6))
def test_cancelling_matches_a_model_while_the_level_rises(seed: int) -> None:
    rng, model = random.Random(seed), PlainQueue()
    kind, body = (Days, date.min) if seed % 2 else (Queue, "a")
    run = Bench(kind, level=CANCELLED_RANGES - 1).migrate()

    def compare(name: str, *args: Any) -> None:
        assert run(lambda queue: getattr(queue, name)(*args)) == getattr(model, name)(*args)

    def take(count: int) -> None:
        jobs = run(lambda queue: queue.take_many(count)) if model.waiting() else []
        assert [(job.id, job.attempt) for job in jobs] == model.take_many(count)

    def has_gaps() -> bool:
        return run(lambda queue: bool(queue.gap_ends or queue.ids_in_gaps))

    def draw_job() -> tuple[int, int]:
        id = rng.choice([rng.randint(0, model.last + 1), *model.new[-12:]])
        return id, model.attempts.get(id, 0) if rng.random() < 0.9 else 1

    for level in (CANCELLED_RANGES - 1, CANCELLED_RANGES):
        run.store.agree(Agreement(level))
        model.keeps_new_jobs, had_gaps = level == CANCELLED_RANGES, False
        for _ in range(300):
            match rng.randrange(6):
                case 0:
                    compare("put_many", [body] * rng.randint(1, 14), 1000)
                case 1:
                    take(rng.randint(1, 6))
                case 2:
                    compare("give_back", rng.randint(0, model.last), 1)
                case 3:
                    compare("done_many", [draw_job() for _ in range(4)])
                case _:
                    compare("done", *draw_job())
            compare("waiting")
            had_gaps |= has_gaps()
        assert had_gaps == model.keeps_new_jobs, "a leader of release 0.12 cannot pass a gap"
    take(JOBS_MAX)
    compare("waiting")
    assert not has_gaps()


@pytest.mark.parametrize("order", ["rising", "falling", "shuffled"])
def test_cancelled_jobs_add_no_work_to_later_calls(order: str) -> None:
    def work(count: int) -> list[int]:
        """Cancel all jobs but the first and the last, and count the lines of three calls."""
        run, ids = Bench(Queue).migrate(), [*range(2, count)]
        if order == "falling":
            ids.reverse()
        elif order == "shuffled":
            random.Random(1).shuffle(ids)
        run(lambda queue: queue.put_many(["a"] * count))
        run(lambda queue: queue.done_many([(id, 0) for id in ids[:-1]]))
        answers: list[Any] = []
        lines = [
            lines_run(lambda call=call: answers.append(run(call)))
            for call in (
                lambda queue: queue.done(ids[-1], 0),
                lambda queue: (queue.waiting(), len(queue.again), len(queue.gap_ends)),
                lambda queue: [queue.take().id, queue.take().id],
            )
        ]
        assert answers == [True, (2, 0, 2), [1, count]]
        return lines

    assert all(large < 2 * small for small, large in zip(work(10), work(2000), strict=True))
