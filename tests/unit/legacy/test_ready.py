"""The ready-made machines replay old logs with the old code, and go on with old data."""

from typing import Any

import pytest

from pyraft_fast import write
from pyraft_fast._store.value_check import writing
from pyraft_fast.errors import CommandError
from pyraft_fast.ready import Limits, Queue
from tests.unit.machines.bench import Bench


class Credits(Limits):
    @write
    def refund(self, name: str) -> int:
        return super().use(name, 5, amount=-10).left


@pytest.mark.parametrize("level", [2, 3, 4])
def test_a_replay_runs_the_old_code_through_a_subclass(level: int) -> None:
    assert Bench(Credits, level=level)(lambda credits: credits.refund("ann")) == 15


@pytest.mark.parametrize("level", [5, 7])
def test_a_write_on_one_node_runs_the_new_code(level: int) -> None:
    with pytest.raises(CommandError, match="cannot be negative"):
        Bench(Credits, level=level)(lambda credits: credits.refund("ann"))


@pytest.mark.parametrize(("level", "left"), [(6, 15), (7, 5)])
def test_a_plain_handler_calls_the_code_that_all_nodes_have(level: int, left: int) -> None:
    bench = Bench(Credits, level=level)
    bench.store.tracker.is_applying = True
    handler = writing(lambda *_: bench.command("credits.refund", "ann"), bench.store, "own")
    assert handler(bench.node, ["own"]) == left


@pytest.mark.parametrize("seconds", [3600, None])
def test_a_window_from_before_the_upgrade_goes_on(seconds: int | None) -> None:
    old = Bench(Limits, level=6)
    old(lambda limits: limits.use("ann", 10, seconds, amount=7))
    assert not old(lambda limits: len(limits.window_lengths))
    new = Bench(Limits, before=old)
    assert new(lambda limits: limits.use("ann", 5, 1).left) == 4
    assert new(lambda limits: limits.use("ann", 10, seconds).left) == 2


def test_a_delay_waits_for_the_upgrade_since_older_nodes_would_lose_the_job() -> None:
    def pause(queue: Any) -> bool:
        return queue.give_back(queue.put("a"), queue.take().attempt, delay=5)

    with pytest.raises(CommandError, match=r"RAFT\.UPGRADE"):
        Bench(Queue, level=6)(pause)
    assert Bench(Queue)(pause)
