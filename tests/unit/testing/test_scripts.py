"""Scripts without a main guard: the twin process imports them, but must not run them again."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e.cluster import ROOT, free_port

HEAD = """
import os
from pyraft_fast import Machine, Node, write
from pyraft_fast.testing import Cluster

with open("imports", "a") as file:
    file.write("x")
if os.path.getsize("imports") > 3:  # keeps a failing test from filling the machine with processes
    os._exit(1)
"""
MACHINE = """
STEP = 1
def add(node, words):
    node.data["n"] = node.data.get("n", 0) + STEP
class Counter(Machine):
    @write
    def rest(self) -> None: ...
"""
USE = """
with Cluster(Counter, handlers={"add": [add, "we", 0, 0]}) as cluster:
    cluster.command("add")
"""


def run(folder: Path, script: str, module: str = "") -> str:
    """Run a script and return its standard error."""
    (folder / "script.py").write_text(script)
    (folder / "module.py").write_text(module)
    done = subprocess.run(
        [sys.executable, "script.py"],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert (folder / "imports").read_text() == "xx", done.stderr
    return done.stderr


def test_a_script_is_compared_and_runs_once(tmp_path: Path) -> None:
    said = run(tmp_path, HEAD + MACHINE + USE + "os.mkdir('once')\nSTEP = 2" + USE)
    assert "in another process: 1 instead of 2" in said
    assert "NotCompared" not in said


@pytest.mark.long
def test_a_module_may_use_a_cluster_on_import(tmp_path: Path) -> None:
    assert run(tmp_path, "import module", HEAD + MACHINE + USE) == ""


@pytest.mark.long
def test_a_machine_defined_too_late_is_named(tmp_path: Path) -> None:
    said = run(tmp_path, HEAD + "Cluster()" + MACHINE + USE)
    assert "does not define Counter" in said and '__name__ == "__main__"' in said


@pytest.mark.long
def test_the_twin_starts_no_real_node(tmp_path: Path) -> None:
    start = f"with Node('1', '127.0.0.1:{free_port()}', folder=f'data{{os.getpid()}}'): pass"
    said = run(tmp_path, "from module import *" + USE, HEAD + MACHINE + start)
    assert "module.py starts a node when it is imported" in said
    assert len(list(tmp_path.glob("data*"))) == 1
