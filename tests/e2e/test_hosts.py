"""A node in a Python that is patched, embedded, optimized or frozen."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, WAIT_SECONDS

ENVIRONMENT = {**os.environ, "PYTHONPATH": str(ROOT)}
HOSTED = """
import os, sys
{prelude}
from pyraft_fast import Machine, Node, write

class Counter(Machine):
    count: int = 0

    @write
    def up(self) -> int:
        self.count += 1
        return self.count

with Node("1", "127.0.0.1:0", machines=[Counter]) as node:
    node.sync[Counter].up()
    node.checkpoint("copy")
    node.checkpoint("copy")
    print(node.until(Counter, lambda counter: counter.count).get())
"""


def run_hosted(folder: Path, prelude: str, *flags: str) -> subprocess.CompletedProcess[str]:
    (folder / "hosted.py").write_text(HOSTED.format(prelude=prelude))
    return subprocess.run(
        [sys.executable, *flags, "hosted.py"], cwd=folder, env=ENVIRONMENT, capture_output=True,
        text=True, timeout=WAIT_SECONDS,
    )  # fmt: skip


@pytest.mark.parametrize(
    ("prelude", "flags"),
    [
        ("import gevent.monkey; gevent.monkey.patch_all()", ()),
        ("import pyraft_fast.node, gevent.monkey; gevent.monkey.patch_all()", ()),
        ("sys.executable = '/bin/false'", ()),
        pytest.param("", ("-OO",), marks=pytest.mark.long),
    ],
    ids=["gevent", "gevent after the import", "embedded", "optimized"],
)
def test_a_node_runs_in_other_hosts(tmp_path: Path, prelude: str, flags: tuple[str, ...]) -> None:
    done = run_hosted(tmp_path, prelude, *flags)
    assert (done.returncode, done.stdout, done.stderr) == (0, "1\n", "")


@pytest.mark.parametrize("stop", ["node.request('shutdown')", "signal.alarm(1)"])
def test_a_node_under_gevent_stops_for_a_command_or_a_signal(tmp_path: Path, stop: str) -> None:
    program = f"""
import gevent.monkey, signal; gevent.monkey.patch_all()
from pyraft_fast import Node
node = Node("1", "127.0.0.1:0")
signal.signal(signal.SIGALRM, lambda *_: node.shutdown())
node.start(); node.wait_ready(); {stop}
sys.exit(not node.join({WAIT_SECONDS / 2}))
"""
    done = run_hosted(tmp_path, program)
    assert (done.returncode, done.stderr) == (0, "")


def test_a_node_under_gevent_stops_when_its_program_ends(tmp_path: Path) -> None:
    program = """
import gevent.monkey; gevent.monkey.patch_all()
from pyraft_fast import Node
node = Node("1", "127.0.0.1:0")
node.start(); node.wait_ready(); sys.exit(0)
"""
    done = run_hosted(tmp_path, program)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize(
    ("prelude", "said"),
    [
        ("sys.frozen = True", "a frozen program has none"),
        ("sys.modules['uwsgi'] = type('uwsgi', (), {'worker_id': int})", "add --lazy-apps"),
    ],
    ids=["frozen", "uwsgi before its fork"],
)
def test_a_host_that_cannot_run_a_node_is_told_why(tmp_path: Path, prelude: str, said: str) -> None:
    done = run_hosted(tmp_path, prelude)
    assert done.returncode == 1 and said in done.stderr.splitlines()[-1]
    assert [path.name for path in tmp_path.iterdir()] == ["hosted.py"]
