"""Checks that several ready-made machines share."""

from __future__ import annotations

from pyraft_fast._commands.state import rules
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine


def check_lease(seconds: float) -> None:
    """Refuse a lease that would end at once. Other libraries use 0 or -1 for "no time limit"."""
    if not seconds > 0:
        raise CommandError(
            f"a lease must be longer than 0 seconds, not {seconds:g}; for long work, renew it"
        )


def is_upgraded(machine: Machine) -> bool:
    """Whether all nodes know the fields that release 0.7 has added. Until then they stay empty."""
    return machine._work.store.level >= rules.REVISED_READY_WRITES


def check_upgraded(machine: Machine, feature: str) -> None:
    """Refuse a feature that needs those fields."""
    if not is_upgraded(machine):
        raise CommandError(f"{feature} needs release 0.7 on all nodes, and then RAFT.UPGRADE")
