"""The figure that eviction goes by falls when scattered values are deleted, with any allocator."""

import os
import subprocess
import sys
from ctypes.util import find_library

import pytest

PROGRAM = """
import sys, tracemalloc
from pyraft_fast._native._memory import allocated_bytes

allocated_bytes()
tracemalloc.stop()
for size in (200, 3000, 100_000):
    values = [None] * (20_000_000 // size)
    empty = allocated_bytes()
    for at in range(len(values)):
        values[at] = bytearray(size // 2)
        values[at] *= 2  # this reallocates
    total = sum(map(sys.getsizeof, values))
    full = allocated_bytes()
    values[::2] = [None] * len(values[::2])
    assert 0.9 < (full - empty) / total < 1.2, (size, full - empty, total)
    assert 0.45 < (full - allocated_bytes()) / (full - empty) < 0.55, size
"""
ENVIRONMENTS = {
    "usual": {},
    "plain": {"PYRAFT_FAST_PLAIN": "1"},
    "no pools": {"PYTHONMALLOC": "malloc"},
    "debug hooks": {"PYRAFT_FAST_PLAIN": "1", "PYTHONMALLOC": "debug"},
    "tracing ends": {"PYRAFT_FAST_PLAIN": "1", "PYTHONTRACEMALLOC": "1"},
    "jemalloc": {},
}


@pytest.mark.parametrize("case", ENVIRONMENTS)
def test_deleting_every_other_value_halves_the_figure(case: str) -> None:
    env = {**os.environ, **ENVIRONMENTS[case]}
    if case == "jemalloc":
        if "LD_PRELOAD" in env or not (library := find_library("jemalloc")):
            pytest.skip("jemalloc is not installed, or a sanitizer has replaced malloc")
        env["LD_PRELOAD"] = library
    subprocess.run([sys.executable, "-c", PROGRAM], env=env, check=True)
