"""C code that reads a container's memory does the same for a large one as for a small one."""

import copy
import functools
import gc
import itertools
import operator
import sys
from typing import Any

import msgpack
import msgspec
import pydantic
import pytest

from tests.support.thresholds import using
from tests.unit.handlers.journaled import Node
from tests.unit.handlers.outside import SIZES, in_read, in_thread


class Job(pydantic.BaseModel):
    log: Any


class Shop(pydantic.BaseModel):
    jobs: list[Job]


VALUES = {
    "users": {name: {"log": [name]} for name in "abcd"},
    "jobs": [{"log": [number]} for number in range(4)],
    "teams": [[{"log": [number]} for number in range(4)]],
}
NAMES = {
    **{module.__name__: module for module in (functools, itertools, msgpack, msgspec, operator)},
    "Adapter": pydantic.TypeAdapter,
    "Any": Any,
    "Shop": Shop,
}
# Each gives some records.
READS = """
[dict.get(users, "b"), dict.__getitem__(users, "c")]
dict.values(users)
dict(itertools.chain.from_iterable(map(dict.items, [users]))).values()
[list.__getitem__(jobs, -1), *list.copy(jobs)[:2]]
list.__reversed__(jobs)
functools.reduce(operator.concat, teams, [])
msgpack.unpackb(msgpack.packb(jobs))
msgspec.convert(jobs, list[dict])
msgspec.convert({"all": users}, dict[str, dict[str, Any]])["all"].values()
map(vars, Shop(jobs=jobs).jobs)
Adapter(list[list]).validate_python(teams)[0]
Adapter(dict).dump_python(users).values()
""".strip().splitlines()
CHANGES = """
[dict.pop(users, "b"), dict.popitem(users)[1], dict.setdefault(users, "a")]
[list.pop(jobs, 1), *map(list.pop, teams)]
list.reverse(jobs) or list.sort(teams[0], key=repr, reverse=True) or jobs
[list.append(items, {"log": []}) or items[-1] for items in [[], jobs] * 40]
[dict.get(entries, "b") for entries in [{"b": jobs[0]}] * 200 + [users]]
""".strip().splitlines()


def find(source, data):
    return list(eval(source, {**NAMES, **data}))


def change(source, data):
    records = find(source, data)
    for record in records:
        record["log"].append("new")
    return repr([records, dict(data)])


def new_node():
    node = Node()
    node.data.update(copy.deepcopy(VALUES))
    return node


def outcome_of(source):
    return change(source, copy.deepcopy(VALUES))


@pytest.mark.parametrize("source", READS + CHANGES)
def test_a_write_is_undone_or_kept_whole(source):
    node = new_node()
    with using({"lent_whole_max": 2}):
        with pytest.raises(ZeroDivisionError):
            node.write(lambda node, words: change(source, node.data) and 1 / 0)
        assert node.data == VALUES
        assert node.write(lambda node, words: change(source, node.data)) == outcome_of(source)


@pytest.mark.parametrize("sizes", ["shallow", "unfilled"])
def test_a_read_handler_changes_only_its_copy(sizes):
    with using(SIZES[sizes]):
        node = new_node()
        for source in READS + CHANGES:
            found = in_read(node, lambda source=source: change(source, node.data))
            assert (found, node.data) == (outcome_of(source), VALUES), source


@pytest.mark.parametrize("sizes", ["shallow", "unfilled"])
def test_a_thread_reads_all_parts(sizes):
    with using(SIZES[sizes]):
        node = new_node()
        for source in READS:
            found = in_thread(node, functools.partial(find, source, node.data))
            assert found == find(source, VALUES), source


def test_a_tracked_container_holds_the_reference_that_the_collector_counts():
    def references(node, words):
        kind = type(node.data["jobs"])
        before = sys.getrefcount(kind), count_referrers(kind)
        assert type(node.data["teams"][0]) is kind
        return sys.getrefcount(kind) - before[0], count_referrers(kind) - before[1]

    def count_referrers(kind):
        return sum(gc.get_referents(holder).count(kind) for holder in gc.get_referrers(kind))

    with using({"lent_whole_max": 2}):
        counted, found = new_node().write(references)
    assert counted == found
