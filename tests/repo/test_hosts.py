"""The tests themselves cope with whatever a host has installed, and CI skips none for that."""

import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests import ROOT
from tests.support.peers import STRICT, require_program, require_version

SURROGATES = r"""
def test_that_fails():
    raise ValueError("key " + chr(0xDCFF))

def test_that_follows():
    pass
"""


@pytest.mark.parametrize(("strict", "outcome"), [("", pytest.skip), ("1", pytest.fail)])
def test_a_missing_peer_skips_a_test_but_fails_it_in_ci(strict, outcome, tmp_path, monkeypatch):
    monkeypatch.setenv(STRICT, strict)
    monkeypatch.setenv("PATH", str(tmp_path))
    valkey = SimpleNamespace(info=lambda _: {"redis_version": "7.2.4", "valkey_version": "9.1.0"})
    either = (pytest.skip.Exception, pytest.fail.Exception)
    with pytest.raises(either, match="redis-cli is not installed") as program:
        require_program("redis-cli")
    with pytest.raises(either, match=r"needs Redis 7\.2, not Valkey 9\.1: it differs") as version:
        require_version(valkey, "Redis 7.2", because="it differs")
    assert program.type is version.type is outcome.Exception


def test_valkey_stands_in_for_redis(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(STRICT, "1")
    monkeypatch.setenv("PATH", str(tmp_path))
    (tmp_path / "valkey-cli").touch(0o755)
    assert require_program("redis-cli") == str(tmp_path / "valkey-cli")


def test_a_failure_with_surrogates_does_not_end_a_parallel_run(tmp_path: Path) -> None:
    (tmp_path / "test_keys.py").write_text(SURROGATES)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "xdist.plugin", "-p", "tests.conftest", "-n", "1"],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
    )
    assert "1 failed, 1 passed" in done.stdout
    assert r"ValueError: key \udcff" in done.stdout
