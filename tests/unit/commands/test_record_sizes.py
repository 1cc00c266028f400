"""A handler's data do not depend on the size of its records, or on the number of keys."""

import datetime
import enum
import json
import tracemalloc
from contextlib import nullcontext

import pytest

from pyraft_fast._commands.data.lists import do_rpush
from pyraft_fast._store import rules
from pyraft_fast._store.types import LongList, RedisList
from pyraft_fast._store.value_check import writing
from tests.unit.commands.fake_node import at_level, in_entry, reloaded

REVISITS_MAX = 1 << 17  # as in _keyspace_writing.pxi
SIZES = [3, 8, 9, 64, 65, 1000, 1024]
SHAPES = [list, tuple, RedisList, LongList, lambda parts: dict(enumerate(parts))]


class State(str, enum.Enum):
    PAID = "paid"


@pytest.fixture
def node():
    return at_level(rules.SEPARATE_PARTS)


def run(node, body):
    with in_entry(node.store):
        writing(lambda node, words: body(node.data), node.store, "edit")(node, ["edit"])


def fill(node, make, size):
    node.data["key"] = make({"tags": []} for _ in range(size))
    return size // 2


def share(node, at):
    run(node, lambda data: data["key"][at].update(data["key"][at + 1]))


def is_shared(value, at):
    return value[at]["tags"] is value[at + 1]["tags"]


@pytest.mark.parametrize("size", SIZES)
@pytest.mark.parametrize("make", SHAPES)
def test_a_record_is_checked_in_full_at_once(node, make, size):
    at = fill(node, make, size)
    share(node, at)
    assert not is_shared(node.data["key"], at)
    run(node, lambda data: data["key"][at].update(tags=State.PAID))
    assert type(node.data["key"][at]["tags"]) is str
    with pytest.raises(TypeError, match="type date"):
        run(node, lambda data: data["key"][at].update(tags=datetime.date.min))
    assert reloaded(node).data == node.data


@pytest.mark.parametrize("make", SHAPES)
@pytest.mark.parametrize(
    ("words", "database", "key"),
    [
        ("exists key", 0, "key"),
        ("rename key new", 0, "new"),
        ("move key 1", 1, "key"),
        ("swapdb 0 1", 1, "key"),
    ],
)
def test_the_full_check_separates_a_large_container(node, make, words, database, key):
    at = fill(node, make, 1025)
    share(node, at)
    node.run(*words.split())
    store = node.store.databases.enter(database)
    store.databases.full_checks.run(store, [key])
    assert not is_shared(store.data[key], at)


@pytest.mark.parametrize("count", [4096, 4097])
def test_a_loop_over_all_keys_shares_nothing(node, count):
    def add_tags(data):
        tags = []
        for record in data.values():
            record["tags"] = tags

    node.data.update({number: {} for number in range(count)})
    run(node, add_tags)
    assert not is_shared(node.data, 7)


def test_a_refused_value_does_not_end_the_check_of_other_keys(node):
    def edit(data):
        data[0]["tags"] = data[1]["tags"]
        data[2]["tags"] = {"a set"}

    node.data.update({number: {"tags": []} for number in range(3)})
    with pytest.raises(TypeError):
        run(node, edit)
    assert not is_shared(node.data, 0)


def test_an_older_log_replays_with_its_shared_parts():
    node = at_level(rules.SEPARATE_PARTS - 1)
    at = fill(node, list, 9)
    share(node, at)
    node.store.databases.full_checks.run(node.store, ["key"])
    assert is_shared(node.data["key"], at)


@pytest.mark.parametrize("make", [RedisList, LongList])
@pytest.mark.parametrize("at", [0, 1, -2, -1])
def test_the_ends_of_a_long_list_are_checked_at_once(node, make, at):
    fill(node, make, 10_001)
    run(node, lambda data: data["key"][at].update(data["key"][5000]))
    assert node.data["key"][at]["tags"] is not node.data["key"][5000]["tags"]
    run(node, lambda data: data["key"][at].update(tags=State.PAID))
    assert type(node.data["key"][at]["tags"]) is str
    with pytest.raises(TypeError, match="type date"):
        run(node, lambda data: data["key"][at].update(tags=datetime.date.min))


@pytest.mark.parametrize("make", [RedisList, LongList])
def test_a_change_at_the_end_of_a_long_list_does_not_copy_it(node, make):
    length = 60_000
    node.data["jobs"] = make(["job"] * length)
    tracemalloc.start()
    try:
        run(node, lambda data: data["jobs"].pop(0))
        run(node, lambda data: data["jobs"].append(State.PAID))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 2 * length  # a copy takes eight bytes per element


@pytest.mark.parametrize("make", [list, LongList])
def test_very_many_records_can_go_into_a_new_list(node, make):
    def drop_first(data):
        old = data.pop("key")
        data["key"] = make(old[1:])

    node.data["key"] = [{} for _ in range(REVISITS_MAX + 3)]
    run(node, drop_first)
    assert len(node.data["key"]) == REVISITS_MAX + 2


def test_a_refused_value_does_not_cost_the_many_records_beside_it(node):
    node.data["key"] = {"points": [(0, 0)] * (REVISITS_MAX + 1), **dict.fromkeys(range(70))}
    with pytest.raises(TypeError, match="type set"):
        run(node, lambda data: data["key"].update(tags={"a set"}))
    assert len(node.data["key"]["points"]) == REVISITS_MAX + 1


@pytest.mark.parametrize(("level", "is_stored"), [(8, False), (9, True)])
def test_a_value_whose_copy_would_be_endless_does_not_block_the_next(level, is_stored):
    node = at_level(level)
    doubled = []
    for _ in range(18):
        doubled = [doubled, doubled]
    with pytest.raises(TypeError):
        run(node, lambda data: data.update(key=doubled))
    with nullcontext() if is_stored else pytest.raises(TypeError):
        run(node, lambda data: data.update(key={"a": 1}))
    assert ("key" in node.data) == is_stored


@pytest.mark.parametrize(("level", "last"), [(8, "old"), (9, "new")])
def test_a_list_that_becomes_short_is_still_the_stored_one(level, last):
    def replace_first(data):
        jobs = data["jobs"]
        jobs.pop(0)
        if data["jobs"]:
            jobs.append("new")

    node = at_level(level)
    node.data["jobs"] = LongList(["old"] * 10_001)
    run(node, replace_first)
    assert node.run("rpop", "jobs") == last
    run(node, lambda data: json.dumps(data["jobs"]))


@pytest.mark.parametrize("fetches_again", [False, True])
def test_a_change_to_a_list_that_a_function_has_replaced_is_reported(node, fetches_again, caplog):
    def push_twice(data):
        jobs = data["jobs"]
        do_rpush(node, ["rpush", "jobs", "b"])
        if fetches_again:
            jobs = data["jobs"]
        jobs.append("c")

    node.data["jobs"] = ["a"]
    run(node, push_twice)
    assert ("c" in node.data["jobs"]) == fetches_again
    assert ("that change was not stored" in caplog.text) != fetches_again
