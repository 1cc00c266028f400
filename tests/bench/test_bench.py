"""`pyraft-fast bench` as users run it, with very short runs."""

import json
import os
import signal
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, alive, children_of

pytestmark = pytest.mark.process
TINY = ["--quick", "--seconds", "0.02", "--rounds", "1", "--keys", "50", "--many-keys", "500"]


def bench(folder: Path, *flags: str) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [sys.executable, "-m", "pyraft_fast", "bench", *TINY, *flags],
        cwd=folder,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
    )


@pytest.mark.parametrize(
    "expected",
    [
        {"table": 72, "program": 18, "idle": 8, "million": 8, "failover": 1},
        {"commands": 54, "custom": 12, "latency": 20, "pauses": 6, "waiting": 4, "start": 2},
        {"snapshot": 18},
    ],
    ids=["manual", "others", "snapshot"],
)
def test_suites_give_all_their_figures_and_leave_nothing_behind(
    tmp_path: Path, expected: dict[str, int]
) -> None:
    flags = ["--only", ",".join(expected), "--peers", "redis-always,redis-replicas"]
    with bench(tmp_path, *flags, "--json", "j", "--html", "h") as process:
        output, errors = process.communicate(timeout=280)
    assert process.returncode == 0, errors
    whole, page = json.loads((tmp_path / "j").read_text()), (tmp_path / "h").read_text()
    assert not whole["notes"]
    assert Counter(figure["suite"] for figure in whole["figures"]) == expected
    for figure in whole["figures"]:
        may_be_zero = figure["unit"] in (" bytes", " %") or figure["row"].startswith("added by")
        assert figure["median"] > 0 or may_be_zero, figure
        assert f"| {figure['row']} " in output
    assert page.count('class="bar"') == len(whole["figures"])
    assert sorted(os.listdir(tmp_path)) == ["h", "j"]


def test_the_sweep_compares_the_chosen_commands_at_both_sizes(tmp_path: Path) -> None:
    flags = ["--only", "sweep", "--commands", "smove,restore-asking,tls", "--json", "j"]
    with bench(tmp_path, *flags) as process:
        errors = process.communicate(timeout=120)[1]
    assert process.returncode == 0, errors
    whole = json.loads((tmp_path / "j").read_text())
    servers = Counter(figure["row"] for figure in whole["figures"])
    assert servers["SMOVE K O a (set, small)"] == servers["SMOVE K O a (set, large)"] == 2
    assert servers["TLS /K (tree, large)"] == 1, "only a node has trees"
    assert whole["notes"][0].startswith("sweep: the geometric mean of 6 ratios is ")


def test_waitaof_is_measured_for_writes_or_a_note_asks_for_a_newer_server(tmp_path: Path) -> None:
    with bench(tmp_path, "--only", "peers", "--peers", "redis-waitaof", "--json", "j") as process:
        errors = process.communicate(timeout=120)[1]
    assert process.returncode == 0, errors
    whole = json.loads((tmp_path / "j").read_text())
    rows = [figure["row"] for figure in whole["figures"] if "WAITAOF" in figure["server"]]
    if whole["notes"]:
        (note,) = whole["notes"]
        assert note.startswith(("Redis 6.", "Redis 7.0.")) and "install Valkey" in note and not rows
    else:
        assert len(rows) == 3 and all(row.startswith("SET") for row in rows)


def test_ctrl_c_stops_the_servers_and_prints_a_report(tmp_path: Path) -> None:
    with bench(tmp_path, "--only", "table", "--peers", "", "--rounds", "1000") as process:
        try:
            assert process.stderr.readline().startswith("table: ")
            nodes = [pid for pid in children_of(process.pid) if alive(pid)]
        finally:
            process.send_signal(signal.SIGINT)
        output, errors = process.communicate(timeout=60)
    assert process.returncode == 130, errors
    assert "interrupted" in output
    assert len(nodes) == 4 and not any(map(alive, nodes))
    assert not list(tmp_path.iterdir())


@pytest.mark.long
def test_the_ledger_keeps_its_books_on_every_side() -> None:
    words = [sys.executable, "-m", "tests.bench.ledger", "--rounds", "1", "--seconds", "0.1"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=240, cwd=ROOT)
    assert done.returncode == 0, done.stderr
    assert "| 3 nodes, another worker |" in done.stdout and "statement, 64 tasks" in done.stdout
