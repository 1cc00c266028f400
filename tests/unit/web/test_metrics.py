"""The metrics are one table: a node exports it, and the page, the alerts and the dashboard use it.

`python -m tests.unit.web.test_metrics` prints the table for docs/monitoring.md.
"""

import json
import re
import shutil
import subprocess
from typing import Any

import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from pyraft_fast._server.dispatch.command_stats import CommandStats, Times
from pyraft_fast._server.web.metrics import HISTOGRAM, MEASURES, expose
from pyraft_fast._server.web.processes import Usage
from pyraft_fast._tools.data.archive_metrics import LAG, LOSS
from tests import ROOT

EXAMPLES = ROOT / "examples" / "monitoring"
PAGE = ROOT / "docs" / "monitoring.md"
WORDS = re.compile(r"\b(pyraft_\w+|up)\b")
MS = 1_000_000


def info(**others: Any) -> dict[str, Any]:
    """The figures of a leader of three nodes, one of which it has never heard from."""
    stats, other, times = CommandStats(), CommandStats(), Times()
    stats.calls = 5
    stats.times.add(2000, 32)
    for took_ms in (1, 1, 1, 40):
        times.add(took_ms * MS, 1)
    members = [
        {"nid": "1", "addr": "a:1", "role": "voter"},
        {"nid": '2"\n', "addr": "a:2", "role": "voter", "contact_ms": 1500, "lag": 7},
        {"nid": "3", "addr": "a:3", "role": "voter", "contact_ms": -1, "lag": 0},
    ]
    return {
        "nid": "1", "addr": "a:1", "age": 0.0, "time": 1000.0, "start_seconds": 990, "unready": "",
        "role": "leader", "serving": True, "term": 2, "voters": ["1", '2"\n', "3"],
        "voters_reached": 2, "members": members, "commit_index": 9, "index": 8, "clock_off_ms": -20,
        "digests_differing": [], "digests_late": [],
        "repairs_uncleared": 0, "commands_suspended": [],
        "scripts_stopped": [],
        "commands_isolated": [],
        "timers": [{"field": "shop.timers", "waiting": 3, "failing": 1, "held": 0}],
        "connected_clients": 1, "clients_max": 100, "waiting_clients": 0,
        "connections_total": 4, "connections_rejected": 0, "input_bytes": 10, "output_bytes": 20,
        "command_stats": {"get": stats, "set": other}, "other_stats": (), "reads_local": 3,
        "written_total": 6, "commits": times, "rounds": Times(), "syncs": [0] * 10 + [4] + [0] * 15,
        "wal": {"fsync_us_mean": 600}, "disk_bytes": 100, "disk_free_bytes": 40,
        "snapshot_index": 0, "snapshot_bytes": 0, "snapshot_failures": 0,
        "databases": {"0": (12, 1)}, "processes": {"serving": Usage(1.5, 4096)},
        "consensus_restarts": 0, "handlers_failed": 0, "credentials": [],
        **others,
    }  # fmt: skip


def exported(**others: Any) -> dict[tuple[str, str], float]:
    body, _ = expose(info(**others), "")
    return {
        (sample.name, ",".join(sample.labels.values())): sample.value
        for family in text_string_to_metric_families(body.decode())
        for sample in family.samples
    }


def test_info_fields_come_out_as_numbers_in_base_units() -> None:
    found = exported()
    assert found["pyraft_clock_offset_seconds", ""] == -0.02
    assert found["pyraft_commands_total", "get"] == 5
    assert ("pyraft_commands_total", "set") not in found  # never called
    assert found["pyraft_handler_seconds_total", "get"] == pytest.approx(32 * 2e-6)
    assert found["pyraft_member_lag_entries", '2"\n'] == 7
    assert found["pyraft_member_silence_seconds", '2"\n'] == 1.5
    assert ("pyraft_member_silence_seconds", "3") not in found  # never heard from
    assert found["pyraft_start_time_seconds", ""] == 990
    assert found["pyraft_timers_failing", "shop.timers"] == 1


def test_histograms_are_cumulative_and_end_with_all() -> None:
    found = exported()
    assert found["pyraft_write_seconds_bucket", "0.000524288"] == 0
    assert found["pyraft_write_seconds_bucket", "0.002097152"] == 3
    assert found["pyraft_write_seconds_bucket", "+Inf"] == found["pyraft_write_seconds_count", ""]
    assert found["pyraft_write_seconds_sum", ""] == pytest.approx(0.043)
    assert found["pyraft_log_sync_seconds_bucket", "0.000512"] == 0
    assert found["pyraft_log_sync_seconds_bucket", "0.001024"] == 4
    assert found["pyraft_log_sync_seconds_sum", ""] == pytest.approx(0.0024)


def test_metrics_that_a_follower_does_not_know_are_left_out() -> None:
    known = info(role="follower")
    del known["voters_reached"]
    body, _ = expose(known, "")
    assert b"pyraft_voters_reached" not in body
    assert b"\npyraft_leader 0.0" in body


def test_names_say_their_units_and_counters_are_totals() -> None:
    for measure in MEASURES:
        assert measure.name.startswith("pyraft_")
        assert measure.name.endswith("_total") == (measure.kind == "counter"), measure.name
        assert measure.help.endswith("."), measure.name


def series() -> set[str]:
    """Every name that a query may use."""
    names = {"up"}
    for measure in MEASURES:
        ends = ("_bucket", "_count", "_sum") if measure.kind == HISTOGRAM else ("",)
        names |= {measure.name + end for end in ends}
    return names


def test_alerts_parse_and_use_what_is_exported() -> None:
    (group,) = yaml.safe_load((EXAMPLES / "alerts.yml").read_text())["groups"]
    names = [rule["alert"] for rule in group["rules"]]
    assert len(set(names)) == len(names) > 5
    for rule in group["rules"]:
        assert rule["labels"]["severity"] in ("warning", "critical")
        assert rule["annotations"]["summary"] and rule["annotations"]["description"]
        used = set(WORDS.findall(rule["expr"]))
        assert used and used <= {*series(), LAG, LOSS}, rule["alert"]
    promtool = shutil.which("promtool")
    if promtool is not None:
        done = subprocess.run(
            [promtool, "check", "config", "prometheus.yml"],
            cwd=EXAMPLES,
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert done.returncode == 0, done.stdout + done.stderr


def test_the_dashboard_shows_what_is_exported() -> None:
    board = json.loads((EXAMPLES / "grafana.json").read_text())
    queries = [target["expr"] for panel in board["panels"] for target in panel.get("targets", ())]
    assert len(queries) > 20
    for query in queries:
        used = set(WORDS.findall(query))
        assert used and used <= series(), query
    assert len({panel["id"] for panel in board["panels"]}) == len(board["panels"])


def table() -> list[str]:
    """The metrics as the docs list them."""
    lines = ["| metric | labels | meaning |", "| --- | --- | --- |"]
    for measure in MEASURES:
        labels = ", ".join(f"`{label}`" for label in measure.labels)
        lines.append(f"| `{measure.name}` | {labels} | {measure.help} |")
    return lines


def test_the_docs_list_all_metrics() -> None:
    """If this fails, paste the table that `python -m tests.unit.web.test_metrics` prints."""
    text = PAGE.read_text()
    assert "\n".join(table()) in text


if __name__ == "__main__":
    print("\n".join(table()))
