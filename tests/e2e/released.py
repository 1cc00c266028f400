"""Earlier releases, taken from the Git history and built once.

For tests, only the modules of `ext` are built, and the rest runs from source.
"""

import fcntl
import os
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path
from typing import Final

import pytest

from tests.e2e.cluster import ROOT

# By level
PREVIOUS: Final = {
    1: "02851c3",
    2: "147e794",
    3: "ea84eec",
    4: "48f8801",
    5: "24f33f1",
    6: "834722e",
    7: "005cfcc",
    8: "9a0efaf",
    9: "fa109ef",
    10: "5e8a682",
}
PARTS: Final = ("pyraft_fast", "ext")
BUILD: Final = """
import glob, os
from Cython.Build import cythonize
from setuptools import Extension, setup

# Since 0.4.0, the sources are in folders and the binaries have a package of their own.
package = "pyraft_fast._native" if os.path.isdir("pyraft_fast/_native") else "pyraft_fast"
folders = glob.glob("ext/**/", recursive=True)
flags = ["-O0", "-g0", "-w"]
for header in glob.glob("ext/**/cold_paths.h", recursive=True):
    flags += ["-include", header]
directives = {"language_level": 3, "boundscheck": False, "wraparound": False}
jobs = os.cpu_count()
setup(
    name="released",
    packages=[],
    ext_modules=cythonize(
        [
            Extension(f"{package}.{os.path.basename(path)[:-4]}", [path], include_dirs=folders,
                      extra_compile_args=flags)
            for path in glob.glob("ext/**/*.pyx", recursive=True)
        ],
        compiler_directives=directives, include_path=[".", *folders], build_dir="build",
        nthreads=jobs,
    ),
    options={"build_ext": {"parallel": jobs}},
    script_args=["-q", "build_ext", "--inplace"],
)
"""


def released(commit: str) -> dict[str, str]:
    """The environment in which nodes run that release. Skips the test if it is unavailable."""
    if not hasattr(os, "memfd_create"):
        pytest.skip("earlier releases do not run on this build of Python")
    return {"PYTHONPATH": str(_built(commit, commit, PARTS, ["-c", BUILD]))}


def optimized(revision: str) -> Path:
    """A checkout of a commit or tag that is built as users build it, for benchmarks."""
    command = ["git", "rev-parse", "--verify", "--short=12", revision]
    commit = subprocess.check_output(command, cwd=ROOT, text=True).strip()
    return _built(f"{commit}-optimized", commit, (), ["setup.py", "-q", "build_ext", "--inplace"])


def _built(name: str, commit: str, parts: tuple[str, ...], arguments: list[str]) -> Path:
    place = Path(sys.prefix) / "released"
    place.mkdir(exist_ok=True)
    folder = place / f"{name}-{sysconfig.get_config_var('SOABI')}"
    with (place / "lock").open("w") as lock:  # tests run in parallel
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            _build(folder, commit, parts, arguments)
    return folder


def _build(folder: Path, commit: str, parts: tuple[str, ...], arguments: list[str]) -> None:
    found = subprocess.run(
        ["git", "archive", commit, *parts], cwd=ROOT, capture_output=True, check=False
    )
    if found.returncode:
        pytest.skip(f"the history with {commit} is not here: {found.stderr.decode()[:200]}")
    making = folder.with_suffix(".new")
    shutil.rmtree(making, ignore_errors=True)
    making.mkdir()
    subprocess.run(["tar", "-x"], cwd=making, input=found.stdout, check=True)
    subprocess.run([sys.executable, *arguments], cwd=making, check=True, env=_environment())
    making.rename(folder)


def _environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
