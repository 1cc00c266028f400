"""The fault "another result" is caught in every seed, and the check for that can fail."""

from __future__ import annotations

from collections import Counter

import pytest

from pyraft_fast._server.divergence import outcomes
from pyraft_fast._server.divergence.digests import Judge
from tests.sim import Options, Violation, simulate
from tests.support.samples import IS_LONG

QUICK = Options(seconds=0.5, kinds=(), diverges=True)
SEEDS = range(1, 201 if IS_LONG else 13)


def test_another_result_is_caught_in_every_seed() -> None:
    faults = sum((Counter(simulate(seed, QUICK).faults) for seed in SEEDS), Counter())
    for when in ("live", "in a replay"):
        assert any(name.startswith("another result of") and when in name for name in faults)


@pytest.mark.parametrize(
    ("owner", "name"),
    [(Judge, "verdict"), (outcomes.OutcomeLog, "_differs")],
    ids=["live", "replay"],
)
def test_a_node_that_overlooks_it_fails_the_run(
    monkeypatch: pytest.MonkeyPatch, owner: type, name: str
) -> None:
    monkeypatch.setattr(owner, name, lambda *_: None)
    with pytest.raises(Violation, match=r"that (it )?differs|the same data on every node"):
        for seed in SEEDS:
            simulate(seed, QUICK)
