"""The simulator notices a repair that overwrites too much, and a removal that a watcher misses."""

import pytest

from pyraft_fast.machines._classes.repairs import RepairedField
from tests.sim import Options, Violation, simulate
from tests.sim.bug import bug

pytestmark = pytest.mark.long


def test_a_repair_without_stamps_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RepairedField, "stamp", lambda *_: "")
    with pytest.raises(Violation, match="a repair replaces only what it has shown"):
        for seed in range(1, 11):
            try:
                simulate(seed, Options(features=("repairs",)))
            except Violation as error:
                if "a deep repair" not in str(error):  # which also needs the stamps
                    raise


@pytest.mark.from_source
@pytest.mark.parametrize(
    ("edit", "rule"),
    [
        (
            (
                "machines._classes.repair_values:Merger.merge",
                "if not isinstance(given, dict) or",
                "if path or not isinstance(given, dict) or",
            ),
            "a deep repair changes only the label that it names",
        ),
        (
            ("ready.config:Config.forget_removed.method", "max(self.last_forgotten, version)", "0"),
            "a watcher of a Config misses no change",
        ),
    ],
    ids=["inner dict is replaced", "watcher is not told"],
)
def test_a_bug_in_an_operators_write_is_caught(edit: tuple[str, str, str], rule: str) -> None:
    with bug(rule, rule, edit).apply(), pytest.raises(Violation, match=rule):
        for seed in range(1, 11):
            simulate(seed, Options(features=("repairs",)))
