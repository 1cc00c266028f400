"""Random sequences of commands, with restarts and leader changes."""

from datetime import UTC, datetime, timedelta

import pytest
from hypothesis import strategies as st

from pyraft_fast import write
from pyraft_fast.ready import Config, Limits, Locks, Queue, Schedule
from pyraft_fast.testing import Cluster, fuzz
from tests.support.samples import examples

NAMES = st.sampled_from(["a", "b", "c"])
SECONDS = st.sampled_from([0.5, 1.0, 5.0, 100.0])
NOW = datetime(2026, 1, 1, tzinfo=UTC)
TIMES = st.sampled_from([NOW + timedelta(seconds=1), NOW + timedelta(days=1)])
VALUES = {
    "name": NAMES, "owner": NAMES, "body": NAMES, "value": NAMES, "lease": SECONDS,
    "seconds": SECONDS, "every": SECONDS, "wait": st.just(0.0), "id": st.integers(1, 2),
    "attempt": st.just(1), "attempts": st.integers(1, 2), "limit": st.just(3),
    "amount": st.integers(1, 3), "time": TIMES, "due": TIMES, "first": TIMES,
    "version": st.integers(0, 5), "after": st.integers(0, 3),
    "delay": st.just(0.0) | SECONDS, "count": st.integers(1, 3), "bodies": st.lists(NAMES),
    "jobs": st.lists(st.tuples(st.integers(1, 3), st.integers(0, 2))),
    "expected": st.none() | st.integers(0, 3), "move": st.booleans(),
}  # fmt: skip


@pytest.mark.long
def test_machines_do_the_same_on_all_nodes() -> None:
    fuzz(Locks, Limits, Config, values=VALUES, examples=30)


def test_a_queue_loses_no_job() -> None:
    def holds(cluster: Cluster) -> bool:
        queue = cluster.node.store.databases.enter
        parts = {name: set(queue(f"queue.{name}").live_keys()) for name in Queue.__annotations__}
        left = parts["jobs"] | parts["failed"]
        in_line = parts["again"] | parts["taken"] | parts["delay_ends"]
        begun = {id for id in parts["jobs"] if int(id) <= (queue("queue").data.get("begun") or 0)}
        return begun <= in_line <= left and not parts["jobs"] & parts["failed"]

    fuzz(Queue, values=VALUES, invariant=holds, examples=examples(100))


class Owned(Schedule, name="schedule"):
    """The fuzzer must not leave out the owner, which these two refuse."""

    @write
    def renew(self, name: str, due: datetime, owner: str, lease: float = 60) -> bool:
        return super().renew(name, due, owner, lease)

    @write
    def give_back(self, name: str, due: datetime, owner: str, delay: float = 0) -> bool:
        return super().give_back(name, due, owner, delay)


def test_a_schedule_forgets_no_job() -> None:
    def holds(cluster: Cluster) -> bool:
        schedule = cluster.node.store.databases.enter
        runs, asleep, awake = (
            set(schedule(f"schedule.{name}").live_keys()) for name in ("runs", "asleep", "awake")
        )
        claimed = set(schedule("schedule.claim_owners").live_keys())
        claimed |= set(schedule("schedule.next_starts").live_keys())
        return asleep | awake == runs and not asleep & awake and claimed <= runs

    fuzz(Owned, values=VALUES, invariant=holds, examples=examples(100))
