"""CPython's private structures are used only if they pass a test, and are never required."""

import ctypes
import os
import shutil
import subprocess
import sys
import sysconfig
from collections import deque
from pathlib import Path

import pytest

from pyraft_fast._native import _elements, _keyspace
from tests import ROOT

IS_KNOWN = sys.version_info < (3, 16) and not sysconfig.get_config_var("Py_GIL_DISABLED")
CHECKS = """
#include "arenas.h"
#include "deque_layout.h"
#include "dict_growth.h"
int passed(PyObject *empty) { return dict_growth_check() + deque_matches(empty) + pools_match(); }
"""
# Each case edits our headers so that they no longer describe this interpreter.
MISTAKES = {
    "none": [],
    "added fields": [
        ("dict_layout.h", "Py_ssize_t usable;", "void *lock; Py_ssize_t usable;"),
        ("deque_layout.h", "PyObject_VAR_HEAD", "PyObject_VAR_HEAD void *lock;"),
        ("arenas.h", "void *free_block,", "void *lock, *free_block,"),
    ],
    "other constants": [
        ("dict_layout.h", "rest >>= 5", "rest >>= 4"),
        ("deque_layout.h", "DEQUE_BLOCK 64", "DEQUE_BLOCK 128"),
        ("arenas.h", "1 << 14", "1 << 15"),
    ],
}
PLAIN_PROGRAM = """
from pyraft_fast._native import _ahead, _keyspace, _elements, _memory
from pyraft_fast._store.agreement import Agreement
from tests.unit.commands.fake_node import FakeNode

assert not (_ahead.layout_holds or _keyspace.layout_holds or _elements.layouts_hold)
assert not _memory.knows_allocators and _memory.release(1)
node, words = FakeNode(), [str(at) for at in range(700)]
node.store.agree(Agreement(level=3))
for word in words:
    node.run("set", word, "v", "px", "5")
node.run("del", "3")
cursor, keys = node.run("scan", "0", "count", "400")
assert set(keys + node.run("scan", cursor, "count", "400")[1]) == set(words) - {"3"}
assert node.run("randomkey") in node.data
node.run("rpush", "list", *words)
assert node.run("lpos", "list", "600") == 600
node.run("sadd", "set", "a")  # packs the middle of the list
for size in (0, 701):
    node.run("swapdb", "0", "1")
    assert node.run("dbsize") == size
assert node.run("lrange", "list", "1", "-2") == words[1:-1]
node.clock_ms += 5
assert node.run("dbsize") == 2
"""
HUGE_ARENAS_PROGRAM = """
import sysconfig
sysconfig.get_config_vars()["PYMALLOC_USE_HUGEPAGES"] = 1
from pyraft_fast._native import _memory

assert not _memory.knows_allocators
"""
SCAN_PROGRAM = """
import time, timeit
from pyraft_fast._native._elements import HashOrder
from pyraft_fast._native._memory import Rng, sample

for gaps in range(70):  # the last key is found behind any number of gaps
    keys = dict.fromkeys(map(str, range(100)))
    for number in range(gaps):
        del keys[str(number)]
    assert set(sample(keys, 5000, Rng(1))) == set(keys)

def seconds_per_page(size):
    keys, order = dict.fromkeys(map(str, range(size))), HashOrder()
    del keys["1"]
    order.read(keys, size)
    return min(timeit.repeat(lambda: order.read(keys, 1), timer=time.thread_time, number=100))

assert seconds_per_page(200_000) < 20 * seconds_per_page(1000)
"""


def test_known_interpreters_take_the_fast_way() -> None:
    assert _keyspace.layout_holds == _elements.layouts_hold == IS_KNOWN


@pytest.mark.skipif(not IS_KNOWN or "PYTHONMALLOC" in os.environ, reason="other layouts")
@pytest.mark.parametrize("case", MISTAKES)
def test_a_different_layout_is_noticed(tmp_path: Path, case: str) -> None:
    for header in (ROOT / "ext").glob("*/*.h"):
        shutil.copy(header, tmp_path)
    for name, old, new in MISTAKES[case]:
        (tmp_path / name).write_text((tmp_path / name).read_text().replace(old, new))
    (tmp_path / "checks.c").write_text(CHECKS)
    line = ["cc", "-shared", "-fPIC", f"-I{sysconfig.get_path('include')}", "checks.c", "-oc.so"]
    subprocess.run(line, cwd=tmp_path, check=True)
    passed = ctypes.PyDLL(str(tmp_path / "c.so")).passed(ctypes.py_object(deque()))
    assert passed == 3 - len(MISTAKES[case])


def test_a_python_that_was_built_for_huge_pages_has_its_allocations_sampled() -> None:
    """Its pools look as usual, but we would overlook its arenas, and so all small objects."""
    subprocess.run([sys.executable, "-c", HUGE_ARENAS_PROGRAM], cwd=ROOT, check=True)


def test_commands_work_through_the_public_api_alone() -> None:
    env = {**os.environ, "PYRAFT_FAST_PLAIN": "1"}
    subprocess.run([sys.executable, "-c", PLAIN_PROGRAM], cwd=ROOT, env=env, check=True)


def test_a_page_of_a_scan_does_not_walk_the_whole_table() -> None:
    env = {**os.environ, "PYRAFT_FAST_PLAIN": "1"}
    subprocess.run([sys.executable, "-c", SCAN_PROGRAM], cwd=ROOT, env=env, check=True)
