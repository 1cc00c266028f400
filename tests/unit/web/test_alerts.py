"""An outage raises a critical alert, even if it leaves no node to report it. Needs promtool."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests import ROOT

RULES = ROOT / "examples" / "monitoring" / "alerts.yml"
WELL, FALLS = "1x20", "1x4 0x15"
# The series of one node, and the critical alert that they raise.
CASES = {
    "all is well": ({"up": WELL, "pyraft_group_up": WELL, "pyraft_group_slots": WELL}, None),
    "all nodes are dead": ({"up": FALLS}, "PyraftAllNodesDown"),
    "all targets are gone": ({"up": "1x4 stale"}, "PyraftAllNodesDown"),
    "a group is down": (
        {"up": WELL, "pyraft_group_up": FALLS, "pyraft_group_slots": WELL}, "PyraftGroupDown",
    ),
    "a spare is down": ({"up": WELL, "pyraft_group_up": FALLS, "pyraft_group_slots": "0x20"}, None),
    "a node differed and left": (
        {"up": WELL, "pyraft_differing_nodes": "0x9 1 stale"}, "PyraftDataDiffer",
    ),
    "an archive is current": ({"up": WELL, "pyraft_archive_lag_seconds": WELL}, None),
    "an archive stalls": ({"pyraft_archive_lag_seconds": "0+60x20"}, "PyraftArchiveBehind"),
    "the archiver is dead": ({"up": FALLS}, "PyraftArchiveBehind"),
    "data were repaired": ({"up": WELL, "pyraft_repairs_uncleared": "1x20"}, "PyraftDataRepaired"),
}  # fmt: skip


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed")
@pytest.mark.parametrize("case", CASES)
def test_critical_alerts_fire_only_in_their_cases(tmp_path: Path, case: str) -> None:
    check(tmp_path, "critical", *CASES[case], job="archive" if "archive" in case else "pyraft")


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed")
@pytest.mark.parametrize(("values", "alert"), [("1x20", "PyraftTimerFailing"), ("0x13 1x6", None)])
def test_a_timer_that_keeps_failing_raises_a_warning(
    tmp_path: Path, values: str, alert: str | None
) -> None:
    check(tmp_path, "warning", {"up": WELL, "pyraft_timers_failing": values}, alert)


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed")
def test_a_node_that_has_a_leader_but_is_not_ready_raises_a_warning(tmp_path: Path) -> None:
    series = {"pyraft_ready": FALLS, "pyraft_leader_known": WELL, "pyraft_replaying": "0x20"}
    check(tmp_path, "warning", {"up": WELL, **series}, "PyraftNodeNotReady")


@pytest.mark.skipif(not shutil.which("promtool"), reason="promtool is not installed")
@pytest.mark.parametrize(("voters", "alert"), [("2x20", "PyraftTwoVoters"), ("3x20", None)])
def test_two_voters_raise_a_warning(tmp_path: Path, voters: str, alert: str | None) -> None:
    check(tmp_path, "warning", {"up": WELL, "pyraft_voters": voters}, alert)


def check(
    tmp_path: Path, severity: str, series: dict[str, str], alert: str | None, job: str = "pyraft"
) -> None:
    expected = [{"labels": f'{{alertname="{alert}"}}', "value": 1}] if alert else []
    query = f'count by (alertname) (ALERTS{{severity="{severity}",alertstate="firing"}})'
    test = {
        "interval": "1m",
        "input_series": [
            {"series": f'{name}{{job="{job}",group="1"}}', "values": values}
            for name, values in series.items()
        ],
        "promql_expr_test": [{"expr": query, "eval_time": "15m", "exp_samples": expected}],
    }
    file = tmp_path / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(RULES)], "tests": [test]}))
    done = subprocess.run(["promtool", "test", "rules", file], capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
