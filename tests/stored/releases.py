"""Builds earlier releases from the Git history, for the Python that is to run them."""

import shutil
import subprocess
from pathlib import Path
from typing import Final

from tests import ROOT

# By level
COMMITS: Final = {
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
    11: "5e55f0f",
    12: "bcd4141",
}
# What any of them needs to be built and to run our programs
PACKAGES: Final = (
    *("aiohttp<4", "attrs", "Cython<3.4", "lupa<2.9", "msgpack", "msgspec", "prometheus-client"),
    *("pydantic", "setuptools", "sortedcontainers", "tzdata", "uvloop"),
)
# Only the modules of `ext` are compiled, without optimization. The rest runs from source.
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
    ),
    script_args=["-q", "build_ext", "--inplace"],
)
"""


def environment_in(builds: Path, python: str) -> str:
    """The Python of a virtual environment that has the packages. It is created only once."""
    own = builds / "venv/bin/python"
    if not own.exists():
        subprocess.run([python, "-m", "venv", builds / "venv"], check=True)
        subprocess.run([own, "-m", "pip", "install", "--quiet", *PACKAGES], check=True)
    return str(own)


def built(level: int, builds: Path, python: str) -> Path:
    """The folder from which `python` can import a release. It is built only once."""
    folder = builds / COMMITS[level]
    if not folder.exists():
        making = folder.with_suffix(".new")
        shutil.rmtree(making, ignore_errors=True)
        making.mkdir()
        files = git("archive", COMMITS[level], "pyraft_fast", "ext")
        subprocess.run(["tar", "-x"], cwd=making, input=files, check=True)
        subprocess.run([python, "-c", BUILD], cwd=making, check=True)
        making.rename(folder)
    return folder


def git(*words: str) -> bytes:
    return subprocess.check_output(["git", *words], cwd=ROOT)
