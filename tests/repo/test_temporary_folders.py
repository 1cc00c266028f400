"""A test run keeps only the files of tests that have failed."""

import os
import subprocess
import sys

from tests import ROOT

TESTS = """
import pytest

@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    path = tmp_path_factory.mktemp("shared") / f"{__name__}.data"
    path.touch()
    return path

@pytest.fixture
def own(tmp_path, outcome):
    (tmp_path / f"{outcome}.data").touch()
    yield
    assert outcome != "teardown"

@pytest.mark.parametrize("outcome", OUTCOMES)
def test(shared, own, outcome, tmp_path):
    assert shared.exists()
    assert not [*tmp_path.parent.glob("*[0-9]/first.data")] or outcome == "first"
    assert outcome != "call"
"""


def test_only_failures_leave_files(tmp_path):
    (tmp_path / "conftest.py").write_text("from tests.conftest import pytest_configure")
    (tmp_path / "test_a.py").write_text(f"OUTCOMES = ['first', 'second']{TESTS}")
    (tmp_path / "test_b.py").write_text(f"OUTCOMES = ['call', 'teardown', 'last']{TESTS}")
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    words = [sys.executable, "-m", "pytest", "--basetemp", "base"]
    done = subprocess.run(words, cwd=tmp_path, env=environment, capture_output=True, text=True)
    left = {path.stem for path in tmp_path.glob("base/*/*.data")}
    assert left == {"call", "teardown", "test_b"}, done.stdout + done.stderr
