"""When the consensus process changes its scheduling policy."""

from __future__ import annotations

from pyraft_fast._consensus.publisher import CROWD_MIN
from pyraft_fast._consensus.scheduler import CALM_TICKS, Scheduler
from pyraft_fast._native._entry import KIND_COMMANDS
from tests.unit.raft.single import led_alone


def test_the_policy_is_batch_from_a_crowded_entry_until_a_calm_spell_has_passed() -> None:
    raft, changes = led_alone(), list[bool]()
    scheduling = Scheduler(raft.log, changes.append)

    def tick_after(commands: int) -> list[bool]:
        raft.propose(KIND_COMMANDS, b"", commands, 0, 0, 0, 1000)
        scheduling.tick(1)
        return changes

    assert tick_after(CROWD_MIN - 1) == []
    assert tick_after(CROWD_MIN) == [True]
    for _ in range(CALM_TICKS - 1):
        assert tick_after(1) == [True]
    assert tick_after(CROWD_MIN) == [True]
    scheduling.tick(CALM_TICKS - 1)
    assert changes == [True]
    scheduling.tick(1)
    assert changes == [True, False]
