"""Finds every sync in the source, and checks that a test fails without it."""

import ast
import inspect
import re
import textwrap
from collections.abc import Callable
from functools import cache, partial

import pytest

from pyraft_fast.errors import RaftException
from tests.sim.edits import Edit, find, made
from tests.support.sources import PACKAGE, PYTHON

HINT = re.compile("fdatasync|fsync_dir|_sync_")  # far quicker to search for
SYNC = re.compile(
    r"(?<![\w.])[\w.]*(disk|DISK)\.(fdatasync|fsync_dir)\(|self\._sync_(file|folder)\("
)
RENAMING = "_consensus.log.wal:Wal.rename_segments"  # tested with the power cuts of other files


def seeds(test: Callable[[int], None], count: int) -> list[Callable[[], None]]:
    return [partial(test, seed) for seed in range(count)]


@cache
def functions_that_sync() -> list[str]:
    found = []
    for path in PYTHON:
        text = path.read_text()
        module = ".".join(path.relative_to(PACKAGE).with_suffix("").parts)
        for top in ast.parse(text).body if HINT.search(text) else ():
            is_class = isinstance(top, ast.ClassDef)
            for node in top.body if is_class else [top]:
                if SYNC.search(ast.unparse(node)):
                    found.append(f"{module}:{top.name + '.' if is_class else ''}{node.name}")
    return found


def removals(function: str) -> list[Edit]:
    """For each sync, an edit that calls `slice` with its arguments instead."""
    source = textwrap.dedent(inspect.getsource(find(function)))
    return [
        Edit(function, source[: call.end()], f"{source[: call.start()]}slice(None, ")
        for call in SYNC.finditer(source)
    ]


def syncing(*prefixes: str) -> list[str]:
    """The functions that sync, in the modules whose names begin like this."""
    return [name for name in functions_that_sync() if name.startswith(prefixes)]


def check_needed(function: str, tests: list[Callable[[], None]]) -> None:
    """One of the tests must fail without any one of a function's syncs."""
    for edit in removals(function):
        with made(edit), pytest.raises((AssertionError, RaftException)):
            for test in tests:
                test()
            pytest.fail(f"no test misses {edit.old.splitlines()[-1].strip()}...)")
