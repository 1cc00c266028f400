"""Runs a few lines of Python as a handler on a test cluster."""

from contextlib import contextmanager

import pytest

from pyraft_fast._commands.call_context import CallContext
from pyraft_fast._native._keyspace import ReadHandler
from pyraft_fast._store.copies import detach_other
from pyraft_fast.testing import Cluster
from tests.support.level_11 import write_level_11

# These handlers cannot be imported by the process that would replay them.
NOT_COMPARED = pytest.mark.filterwarnings("ignore::pyraft_fast.testing.NotCompared")
IMPORTS = """
from datetime import date, datetime, timedelta, timezone, tzinfo
from decimal import Decimal
from fractions import Fraction
from uuid import UUID
from zoneinfo import ZoneInfo
"""


@contextmanager
def running_at_11(**constants):
    """Like `running`, for a cluster that writes a log of level 11."""
    with pytest.MonkeyPatch.context() as patch:
        write_level_11(patch)
        with running(**constants) as cluster:
            assert cluster.node.store.level == 11
            yield cluster


@contextmanager
def running(**constants):
    """A cluster whose WRITE and READ run statements on `data`, and reply with their `answer`."""
    names = dict(constants)
    exec(IMPORTS, names)

    def run(node, words):
        variables = {**names, "node": node, "data": node.data, "words": words}
        exec(words[1], variables)
        return variables.get("answer")

    with Cluster(handlers={"write": [run, "we", 1, 0], "read": [run, "r", 1, 1]}) as cluster:
        cluster.write = lambda *words: cluster.command("write", *words)
        cluster.get = lambda expression: cluster.command("read", f"answer = {expression}")
        yield cluster


def read(node, handler, words=("read",)):
    """Run a function of `(node, words)` as a read handler."""
    guarded = ReadHandler(handler, node.store.tracker, detach_other, CallContext, "read")
    return guarded.call(node, words)
