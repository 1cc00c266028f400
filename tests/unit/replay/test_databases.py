"""A log with commands in several databases: what is compared, and what is shown of its files."""

from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.data.strings import do_set
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._storage import dump, snapshot
from pyraft_fast._store.selection import within
from pyraft_fast._tools.replay import states
from pyraft_fast._tools.replay.differences import held_by, held_in, keys_apart
from pyraft_fast._tools.replay.tracer import Checksums, Trace
from tests.unit.commands.fake_node import FakeNode
from tests.unit.storage.model import meta


def filled(value: str) -> FakeNode:
    node = FakeNode()
    node.run("SET", "k", "zero")
    for number in (1, 3):
        other = node.store.databases.enter(number)
        other.put("k", f"{value}{number}")
        other.put("same", "value")
    return node


@pytest.fixture
def written(tmp_path: Path) -> str:
    path = str(tmp_path / "x.dat")
    snapshot.write_snapshot(path, meta(), filled("old").store.dump_items())
    return path


def test_keys_of_one_name_are_told_apart(written: str) -> None:
    store = filled("new").store
    found = states.differing(
        states.blocks(states.snapshot_checksums(written)),
        states.blocks(states.store_checksums(store)),
    )
    assert sorted(found) == [(1, "k"), (3, "k")]
    before, after = held_in(written, found), [held_by(store, key) for key in found]
    (change,) = keys_apart(found[0], before[0], after[0])
    assert (change.before, change.after) == ("'old1'", "'new1'")


def test_a_snapshot_shows_where_a_database_begins(written: str) -> None:
    lines = list(dump.lines(written))
    assert [line.split()[0] for line in lines[-8:-1]] == ["k", "1", "k", "same", "3", "k", "same"]


def run(observer: Any, node: FakeNode) -> None:
    row = BoundCommand("set in database 3", within(do_set, 3), {}, target=-3)
    observer.watch(row)(node, ["set", "k", "other"])


def test_a_trace_sees_the_keys_in_the_database_of_each_command() -> None:
    node = filled("old")
    trace = Trace(node.store, [0], [(3, "k"), "k"])
    run(trace, node)
    assert [by[1] for by in trace.writers()] == ["set in database 3"] * 2  # it names both
    sent: list[bytes] = []
    for value in ("one", "two"):
        words = Checksums(node.store, sent.append)
        node.store.databases.enter(3).put("k", value)
        run(words, node)
        words.flush()
    assert sent[0] == sent[1]
