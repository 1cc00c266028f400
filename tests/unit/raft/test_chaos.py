"""Chaos: every seed is a different history, and all invariants hold in each."""

import pytest

from tests.support.samples import sample
from tests.unit.raft.chaos import Chaos


@pytest.mark.parametrize("first", sample(1, range(1, 101, 10)))
def test_invariants_hold_whatever_happens(first: int) -> None:
    """The oracles are the rules in `invariants`. The cluster must also recover once the faults are
    healed."""
    for seed in range(first, first + 10):
        try:
            Chaos(seed).run()
        except Exception as error:
            raise AssertionError(
                f"replay: python -m tests.unit.raft.chaos --first {seed}"
            ) from error


def test_a_seed_decides_everything() -> None:
    runs = [Chaos(7).run() for _ in range(2)]
    first, second = ([e.record for e in run.invariants.committed.values()] for run in runs)
    assert first == second
    assert runs[0].sent == runs[1].sent
    assert first
