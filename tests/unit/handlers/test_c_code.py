"""Libraries that are written in C see what a handler sees, and Python stays as it is."""

import copy
import functools
import itertools
import operator
import subprocess
import sys
from types import SimpleNamespace
from typing import Any

import msgpack
import msgspec
import pydantic
import pytest

from pyraft_fast import raft
from pyraft_fast.testing import Cluster
from tests import ROOT
from tests.support.thresholds import using
from tests.unit.handlers.journaled import Node
from tests.unit.handlers.outside import SIZES, in_read, in_thread
from tests.unit.handlers.running import NOT_COMPARED


class Job(pydantic.BaseModel):
    log: Any


class Shop(pydantic.BaseModel, from_attributes=True):
    jobs: list[Job]


@pydantic.validate_call
def validated(jobs: list[Any]):
    return jobs


def values_of(count):
    return {
        "users": {name: {"log": [name]} for name in [*"abcd", *range(count)]},
        "jobs": [{"log": [number]} for number in range(count)],
        "teams": [[{"log": [number]} for number in range(count)]],
    }


NAMES = {
    **{module.__name__: module for module in (functools, itertools, msgpack, msgspec, operator)},
    "Adapter": pydantic.TypeAdapter,
    "Any": Any,
    "Shop": Shop,
    "Object": SimpleNamespace,
    "validated": validated,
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
msgspec.convert({"all": users}, dict[str, dict[Any, Any]])["all"].values()
map(vars, Shop(jobs=jobs).jobs)
map(vars, Shop.model_validate(Object(jobs=jobs)).jobs)
validated(jobs)
Adapter(list[list]).validate_python(teams)[0]
Adapter(dict).dump_python(users).values()
""".strip().splitlines()
CHANGES = ['[dict.pop(users, "b"), dict.popitem(users)[1], dict.setdefault(users, "a")]']


def find(source, data):
    return list(eval(source, {**NAMES, **data}))


def change(source, data):
    records = find(source, data)
    for record in records:
        record["log"].append("new")
    return msgspec.json.encode([records, dict(data)])


def node_with(values):
    node = Node()
    node.data.update(copy.deepcopy(values))
    return node


@pytest.mark.parametrize("count", [4, 1500])
@pytest.mark.parametrize("source", READS + CHANGES)
def test_a_change_is_undone_after_a_read_or_a_failure_and_otherwise_kept(source, count):
    node, values, expected = node_with(values_of(count)), values_of(count), values_of(count)
    answer = change(source, expected)
    assert in_read(node, lambda: change(source, node.data)) == answer
    with pytest.raises(ZeroDivisionError):
        node.write(lambda node, words: change(source, node.data) and 1 / 0)
    assert node.data == values
    assert node.write(lambda node, words: change(source, node.data)) == answer
    assert node.data == expected


@pytest.mark.parametrize("count", [4, 10_001])
def test_a_read_can_encode_the_changed_records_of_a_redis_list(count):
    def public():
        for user in node.data["users"]:
            del user["hash"]
        return msgspec.json.encode(node.data["users"])

    node = Node()
    node.run("rpush", "users", *({"id": number, "hash": "x"} for number in range(count)))
    before = node.state()
    assert msgspec.json.decode(in_read(node, public)) == [{"id": id} for id in range(count)]
    assert node.state() == before


@pytest.mark.parametrize("sizes", ["shallow", "unfilled"])
@pytest.mark.parametrize(
    "source",
    [
        "msgspec.json.encode(users)",
        "msgspec.json.encode(jobs)",
        "msgspec.json.encode(msgspec.convert(users, dict))",
        "Shop(jobs=jobs).model_dump()",
    ],
)
def test_c_code_refuses_a_threads_copy_of_a_large_value_and_the_remedy_works(sizes, source):
    def run(prepare):
        data = {key: prepare(node.data[key]) for key in node.data}
        return eval(source, {**NAMES, **data})

    with using(SIZES[sizes]):
        node = node_with(values_of(4))
        with pytest.raises((TypeError, ValueError), match=r"take copy\.deepcopy"):
            in_thread(node, lambda: run(lambda value: value))
        assert in_thread(node, lambda: run(copy.deepcopy)) == eval(source, NAMES | values_of(4))


def bypass(items):
    getattr(list, "app" + "end")(items, 7)


@raft.write_handler
def fill(node):
    node.data["shop"] = {"jobs": [1]}
    node.data["shop"]["jobs"].append(2)


@raft.write_handler
def push(node, follows_advice: bool):
    jobs = node.data["shop"]["jobs"]
    jobs.append(3)
    bypass(mine := list(jobs) if follows_advice else jobs)
    jobs[:] = mine


@raft.read_handler
def peek(node):
    bypass(node.data["shop"]["jobs"])


@NOT_COMPARED
def test_a_test_cluster_reports_a_library_that_bypasses_a_lists_methods():
    with Cluster(handlers=[fill, push, peek]) as cluster:
        cluster.send("fill")
        for words in (["push", 0], ["peek"]):
            with pytest.raises(RuntimeError, match=r"list in 'shop'.*items\[:\] = copy"):
                cluster.send(*words)
            assert cluster.node.data["shop"] == {"jobs": [1, 2]}
        cluster.send("push", 1)
        assert cluster.node.data["shop"] == {"jobs": [1, 2, 3, 7]}


FRESH_PROCESS = """
import collections, ctypes, heapq, operator, sys, types
import msgspec, pydantic, pydantic_core

def functions():
    "The memory of each C function's object, with its pointers, and of the definition behind it."
    found = {}
    owners = [dict, list, collections.deque, heapq, operator, msgspec, pydantic_core]
    for owner in [*owners, pydantic_core.SchemaValidator, pydantic_core.SchemaSerializer]:
        for name, function in vars(owner).items():
            is_method = type(function) is types.MethodDescriptorType
            if is_method or type(function) is types.BuiltinFunctionType:
                words = (ctypes.c_size_t * 7).from_address(id(function))
                definition = words[5 if is_method else 2]
                fields = ctypes.string_at(definition, 20)
                found[owner.__name__, name] = id(function), words[6], fields
    return found

before = functions()
from pyraft_fast import Node, raft
from pyraft_fast.client import Client

@raft.write_handler
def plain(node):
    jobs = node.data.setdefault("jobs", [{"id": id} for id in range(2000)])
    return len(msgspec.convert(jobs, list)) + len(pydantic.TypeAdapter(list).validate_python(jobs))

@raft.read_handler
def lowest(node):
    return heapq.heappop(node.data["numbers"])

@raft.write_handler
def count(node):
    node.data["numbers"] = [1, 2, 3]

def print_changed():
    print(*sorted({owner for owner, _ in dict(functions().items() - before.items())}) or ["none"])

with Node("1", "127.0.0.1:0", folder=sys.argv[1] + "/a", handlers=[plain, count]) as node:
    assert node.call("plain") == node.call("plain") == 2 * len(node.data["jobs"])
    print_changed()
with Node("1", "127.0.0.1:0", folder=sys.argv[1] + "/b", handlers=[count, lowest]) as node:
    node.call("count")
    assert node.call("lowest") == node.call("lowest") == 1
    print_changed()
"""


def test_a_node_changes_no_function_but_those_of_heapq_for_a_handler_that_uses_them(tmp_path):
    (tmp_path / "program.py").write_text(FRESH_PROCESS)
    words = [sys.executable, tmp_path / "program.py", tmp_path]
    assert subprocess.check_output(words, cwd=ROOT, text=True).split() == ["none", "heapq"]
