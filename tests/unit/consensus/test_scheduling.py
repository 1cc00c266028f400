"""When the consensus process changes its scheduling policy."""

import pytest

from pyraft_fast._consensus import scheduler
from pyraft_fast._consensus.publisher import CROWD_MIN
from pyraft_fast._native._entry import KIND_COMMANDS
from tests.unit.raft.single import led_alone

pytestmark = pytest.mark.from_source


def test_the_policy_is_batch_from_a_crowded_entry_until_a_calm_spell_has_passed() -> None:
    raft, changes = led_alone(), list[bool]()
    scheduling = scheduler.Scheduler(raft.log, changes.append)

    def tick_after(commands: int) -> list[bool]:
        raft.propose(KIND_COMMANDS, b"", commands, 0, 0, 0, 1000)
        scheduling.tick(1)
        return changes

    assert tick_after(CROWD_MIN - 1) == []
    assert tick_after(CROWD_MIN) == [True]
    for _ in range(scheduler.CALM_TICKS - 1):
        assert tick_after(1) == [True]
    assert tick_after(CROWD_MIN) == [True]
    scheduling.tick(scheduler.CALM_TICKS - 1)
    assert changes == [True]
    scheduling.tick(1)
    assert changes == [True, False]
