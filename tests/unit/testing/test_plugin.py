"""The plugin as pytest finds it in an environment that has the package."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT

FINE = """
from tests.unit.machines.orders import Orders

def test_orders(cluster):
    assert cluster[Orders].add("a", "pen", 3)
"""
UNRELATED = """
import sys

def test_nothing_is_imported_for_it():
    ours = {name for name in sys.modules if name.partition(".")[0] == "pyraft_fast"}
    names = "pyraft_fast _version testing testing.plugin".split()
    assert ours == {names[0], *(f"pyraft_fast.{name}" for name in names[1:])}
    assert not {"uvloop", "lupa", "hypothesis", "msgspec"} & {*sys.modules}
"""
FAILING = """
from tests.unit.testing.mistakes import HANDLERS

def test_both(cluster):
    cluster.handlers.update(HANDLERS)
    cluster.command("counter")
    assert cluster.command("counter") == "many"
"""


@pytest.fixture
def installed(tmp_path: Path) -> Path:
    """Create the entry points from pyproject.toml, as `pip install` would."""
    section = re.search(
        r"\[project.entry-points.pytest11\]\n(.*?)\n\n",
        text := (ROOT / "pyproject.toml").read_text(),
        re.DOTALL,
    )
    assert section is not None, text
    folder = tmp_path / "site" / "pyraft_fast_tried-1.dist-info"
    folder.mkdir(parents=True)
    (folder / "METADATA").write_text("Metadata-Version: 2.1\nName: pyraft-fast-tried\nVersion: 1\n")
    (folder / "entry_points.txt").write_text("[pytest11]\n" + section[1].replace('"', "") + "\n")
    return folder.parent


def run(site: Path, text: str) -> subprocess.CompletedProcess[str]:
    tests = site.parent / "tests_of_a_user"
    tests.mkdir()
    (tests / "test_it.py").write_text(text)
    paths = os.pathsep.join([str(site), str(ROOT)])
    options = [
        "-q",
        "-p",
        "no:hypothesispytest",
        "-p",
        "no:cacheprovider",
        "-W",
        "error",
        "--rootdir",
    ]
    return subprocess.run(
        [sys.executable, "-m", "pytest", *options, tests, tests], cwd=tests,
        env={**os.environ, "PYTHONPATH": paths}, capture_output=True, text=True, timeout=120,
    )  # fmt: skip


@pytest.mark.parametrize("text", [FINE, UNRELATED])
def test_the_fixture_is_there_and_costs_nothing(installed: Path, text: str) -> None:
    done = run(installed, text)
    assert "1 passed" in done.stdout, done.stdout + done.stderr


@pytest.mark.long
def test_a_test_that_fails_is_told_of_nodes_that_differ_too(installed: Path) -> None:
    done = run(installed, FAILING)
    assert "assert 4 == 'many'" in done.stdout, done.stdout + done.stderr
    assert "nodes that differ" in done.stdout
    assert "counter answered" in done.stdout
