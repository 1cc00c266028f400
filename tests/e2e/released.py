"""Earlier releases, taken from the Git history and built once."""

import fcntl
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

from tests.stored.releases import built, environment_in, git

OLDER_PYTHON: Final = "PYRAFT_FAST_TEST_OLDER_PYTHON"  # set: earlier releases run on that Python
BUILDS: Final = Path(sys.prefix) / "released"


class Release(NamedTuple):
    """The interpreter and the extra variables with which a `Node` runs a release."""

    python: str
    env: dict[str, str]


CURRENT: Final = Release(sys.executable, {})


def released(level: int, python: str = os.environ.get(OLDER_PYTHON, sys.executable)) -> Release:
    """The release that came with this level."""
    with _builds(Path(python).resolve().name) as builds:
        if python != sys.executable:
            python = environment_in(builds, python)
        return Release(python, {"PYTHONPATH": str(built(level, builds, python))})


def optimized(revision: str) -> Path:
    """A checkout of a commit or tag that is built as users build it, for benchmarks."""
    commit = git("rev-parse", "--verify", "--short=12", revision).decode().strip()
    with _builds("optimized") as builds:
        folder = builds / commit
        if not folder.exists():
            making = folder.with_suffix(".new")
            shutil.rmtree(making, ignore_errors=True)
            making.mkdir()
            subprocess.run(["tar", "-x"], cwd=making, input=git("archive", commit), check=True)
            words = [sys.executable, "-E", "setup.py", "-q", "build_ext", "--inplace"]
            subprocess.run(words, cwd=making, check=True)
            making.rename(folder)
    return folder


@contextmanager
def _builds(name: str) -> Iterator[Path]:
    """Lock a folder of builds, since tests run in parallel."""
    folder = BUILDS / name
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield folder
