"""What setup.py says without building anything, also on systems that it cannot build for."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests import ROOT

# setuptools cannot be fooled, so a stand-in prints the description.
SCRIPT = """
import os, sys, sysconfig, concurrent.futures, multiprocessing, setuptools.command.build_ext
import importlib.metadata, runpy, shutil, zipfile
setuptools.setup = lambda **given: print(given["long_description"])
del os.sched_getaffinity
sys.platform = sys.argv[1]
if sys.platform == "win32":
    sysconfig.get_config_vars().pop("CC")
    shutil.which = lambda name: None  # the real one would call into Windows
runpy.run_path("setup.py")
"""
README = "[a](docs/a.md#b) ![c](d.png) `node[Orders](x)` [e](https://example.org/f)"


def run_setup(folder: Path, system: str, command: str, settings: str = "") -> tuple[str, str]:
    shutil.copy(ROOT / "setup.py", folder)
    (folder / "README.md").write_text(README)
    (folder / "pyproject.toml").write_text(f"[project.urls]\n{settings}")
    words = [sys.executable, "-c", SCRIPT, system, command]
    done = subprocess.run(words, cwd=folder, capture_output=True, text=True)
    return done.stdout.strip(), done.stderr


@pytest.mark.parametrize("system", ["darwin", "win32"])
def test_metadata_can_be_read_on_other_systems(tmp_path: Path, system: str) -> None:
    plain = "a  `node[Orders](x)` [e](https://example.org/f)"
    assert run_setup(tmp_path, system, "dist_info") == (plain, "")


def test_a_build_on_windows_ends_with_one_sentence(tmp_path: Path) -> None:
    (line,) = run_setup(tmp_path, "win32", "bdist_wheel")[1].splitlines()
    assert "WSL" in line


def test_the_description_links_into_the_repository(tmp_path: Path) -> None:
    text, _ = run_setup(tmp_path, "darwin", "sdist", 'Repository = "https://example.org/r/"')
    assert text.split()[:2] == [
        "[a](https://example.org/r/blob/HEAD/docs/a.md#b)",
        "![c](https://example.org/r/raw/HEAD/d.png)",
    ]
