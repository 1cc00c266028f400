"""Large values are freed in steps, and stored records cost the garbage collector nothing."""

import gc
import sys

import pytest

from pyraft_fast._native._entry import packb
from pyraft_fast._native._keyspace import layout_holds
from pyraft_fast._storage.parts import PartJoiner
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast._store.types import LongList, RedisList, RedisSet, SortedSet
from pyraft_fast._store.value_check import writing
from tests.unit.commands.fake_node import at_level

COUNT = 50_000
SHAPES = [
    list,
    RedisList,
    RedisSet,
    dict.fromkeys,
    lambda names: LongList([name] for name in names),
    lambda names: SortedSet((name, 1.0) for name in names),
    lambda names: {"users": {name: [] for name in names}},
]


@pytest.fixture
def node():
    node = at_level(LEVEL)
    node.store.background_jobs.wake = lambda: None
    return node


def finish_jobs(node):
    steps = 1
    while node.store.background_jobs.do_some():
        steps += 1
    return steps


@pytest.mark.parametrize("make", SHAPES)
@pytest.mark.parametrize("line", ["unlink key", "flushall async", "pexpire key 1"])
def test_a_large_value_goes_at_once_and_is_freed_in_steps(node, make, line):
    if line == "flushall async" and not layout_holds:
        pytest.skip("the public API cannot move a dict's table, so the plain way clears it at once")
    names = [f"name {number}" for number in range(COUNT)]
    references = sum(map(sys.getrefcount, names))
    node.data["key"] = make(names)
    node.run(*line.split())
    node.store.begin(node.clock_ms + 1)
    assert not node.data and sum(map(sys.getrefcount, names)) >= references + COUNT
    assert finish_jobs(node) > 2
    assert sum(map(sys.getrefcount, names)) == references


def test_what_a_program_still_holds_is_not_emptied(node):
    whole, part = list(range(COUNT)), list(range(COUNT))
    node.data.update(whole=whole, outer={"part": part})
    node.run("unlink", "whole", "outer")
    finish_jobs(node)
    assert whole == part == list(range(COUNT))


def test_the_collector_skips_stored_records_but_not_the_programs_objects(node):
    own = []

    def join(node, words):
        node.data.setdefault("users", {})[words[1]] = {"tags": [], "cart": own}

    for number in range(100):
        writing(join, node.store)(node, ["join", str(number)])
    assert gc.is_tracked(own)
    assert not any(gc.is_tracked(user["tags"]) for user in node.data["users"].values())


@pytest.mark.parametrize("count", [10, 20_000])
def test_loaded_records_share_their_texts(count):
    orders = [{"state": "new", "tags": []} for _ in range(count)]
    *_, item = PartJoiner().items([["orders", 1, packb(orders), None]])
    texts = {id(text) for order in item.value for text in (*order, order["state"])}
    assert item.value == orders and not any(map(gc.is_tracked, item.value))
    assert len(texts) == 3
