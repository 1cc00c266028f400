"""The simulator notices a repair that overwrites what it has not shown."""

import pytest

from pyraft_fast.machines._classes.repairs import RepairedField
from tests.sim import Options, Violation, simulate

pytestmark = pytest.mark.long


def test_a_repair_without_stamps_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RepairedField, "stamp", lambda *_: "")
    with pytest.raises(Violation, match="a repair replaces only what it has shown"):
        for seed in range(1, 11):
            simulate(seed, Options(features=("repairs",)))
