"""Outside a write, `node.data` hands out copies and hides expired keys."""

import copy
import decimal
import heapq
import json
import pickle
import threading
import tracemalloc
from concurrent.futures import ThreadPoolExecutor
from contextvars import ContextVar

import msgspec
import pytest

from pyraft_fast._native._keyspace import JournaledHandler, follow_heaps
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.copies import copied
from pyraft_fast._store.handler_checker import HandlerChecker
from pyraft_fast.raft import RaftNode
from pyraft_fast.testing import Cluster
from tests.support.thresholds import using
from tests.unit.commands.fake_node import FakeNode
from tests.unit.handlers.outside import SIZES, in_callback, in_read, in_thread
from tests.unit.handlers.running import NOT_COMPARED

VALUES = {
    "users": {name: {"name": name, "tags": ["a", ("b", ["c"])]} for name in ("ann", "bob", "cy")},
    "jobs": [{"id": number, "log": [number]} for number in range(4)],
    "heap": [[number, {"id": number}] for number in range(4)],
}
# Each gets the data as `d`, and must give what it gives for plain Python objects.
READS = """
d["users"]["ann"]["tags"][1][1][0], d["users"].get("bob"), d["users"].get("none", 7)
len(d["users"]), "cy" in d["users"], [*d["users"]], [*reversed(d["users"])], bool(d["users"])
[*d["users"].items()], [*reversed(d["users"].values())], d["users"].keys() & {"ann", "x"}
dict(d["users"]), {**d["users"]}, d["users"] | {"x": 1}, {"x": 1} | d["users"], d["users"].copy()
d["users"] == VALUES["users"], VALUES["users"] != d["users"], d["jobs"] == VALUES["jobs"]
repr(d["users"]), repr(d["jobs"]), isinstance(d["users"], dict), isinstance(d["jobs"], list)
json.dumps(d["users"]), pickle.loads(pickle.dumps(d["jobs"])), copy.copy(d["users"])
json.dumps(d["jobs"]), json.dumps(d["heap"], default=str), json.dumps(d["users"], default=str)
d["jobs"][1], d["jobs"][-1], d["jobs"][1:3], [*reversed(d["jobs"])], len(d["jobs"])
d["jobs"] + [1], [1] + d["jobs"], d["jobs"] * 2, d["jobs"].copy(), d["heap"] < [[1]]
d["jobs"].index({"id": 2, "log": [2]}), d["jobs"].count(7), VALUES["jobs"][3] in d["jobs"]
{"all": d["users"], "list": [d["jobs"]], "names": [*d["users"].keys()]}
""".strip().splitlines()
CHANGES = """
d["users"]["ann"].pop("name")
d["users"].get("bob")["tags"][1][1].append("d")
d["users"].pop("ann")["tags"].clear()
d["users"].setdefault("cy", {}).update(name="x")
d["users"].__setitem__("new", 1)
d["users"].popitem()
[user["tags"].reverse() for user in d["users"].values()]
[user.clear() for name, user in reversed(d["users"].items())]
[(d["users"].update({name: 1}), user.clear()) for name, user in d["users"].items()]
dict(d["users"])["ann"].clear()
({} | d["users"])["ann"].clear()
d["jobs"][2]["log"].append(1)
d["jobs"][1:][0].clear()
d["jobs"].pop()["log"].clear()
d["jobs"].sort(key=lambda job: -job.pop("id"))
d["jobs"].__delitem__(slice(1, 3))
d["jobs"].__iadd__([1])
[job.clear() for job in d["jobs"]]
[log.clear() for log in [job["log"] for job in d["jobs"]]]
[job["log"].append(1) for job in d["jobs"]]
([] + d["jobs"])[0].clear()
sorted(d["jobs"], key=len)[0].clear()
[value.clear() for value in d.values()]
[(job["id"], job["id"] % 2 and d["jobs"].pop(0)) for job in d["jobs"]]
[job["id"] == 3 and d["jobs"].reverse() or job["id"] for job in reversed(d["jobs"])]
""".strip().splitlines()


def new_node():
    follow_heaps()
    node = FakeNode(step_ms=1)
    node.store.agree(Agreement(LEVEL))
    return node


@pytest.fixture(params=SIZES)
def node(request):
    with using(SIZES[request.param]):
        node = new_node()
        node.data.update(copy.deepcopy(VALUES))
        yield node


def evaluate(source, data):
    modules = {"copy": copy, "heapq": heapq, "json": json, "msgspec": msgspec, "pickle": pickle}
    return eval(source, {"d": data, "VALUES": VALUES, **modules})


def is_plain(value):
    if type(value) in (list, tuple, set):
        return all(map(is_plain, value))
    return is_plain([*value.items()]) if type(value) is dict else type(value) in (str, int, bool)


@pytest.mark.parametrize("run", [in_read, in_thread, in_callback])
def test_a_copy_reads_like_the_stored_value(node, run):
    for source in READS:
        found = run(node, lambda source=source: evaluate(source, node.data))
        assert found == evaluate(source, VALUES), source
        assert is_plain(found if run is in_read else copied(found)), source


def test_only_the_read_handler_sees_its_changes(node):
    only_in_reads = [
        'heapq.heappop(d["heap"])[1].clear()',
        'heapq.heappush(d["heap"], [-1])',
        'msgspec.json.encode([d["users"], d["jobs"]], enc_hook=str)',
        'msgspec.json.encode(d["users"]), msgspec.json.encode(d["jobs"]), json.dumps(d["jobs"])',
    ]
    for change in CHANGES + only_in_reads:
        source = f'({change}), d["users"], d["jobs"], d["heap"]'
        found = in_read(node, lambda source=source: evaluate(source, node.data))
        assert found == evaluate(source, copy.deepcopy(VALUES)), change
        assert node.data == VALUES, change


@pytest.mark.parametrize("run", [in_thread, in_callback])
def test_a_change_by_a_thread_or_callback_raises_and_its_remedy_works(node, run):
    for change in CHANGES:
        with pytest.raises(RuntimeError, match=r"send a command .* take copy\.deepcopy"):
            run(node, lambda change=change: evaluate(change, node.data))
        own = run(node, lambda: {key: copy.deepcopy(node.data[key]) for key in node.data})
        assert is_plain(own)
        evaluate(change, own)
        assert node.data == VALUES, change


def test_sets_sorted_sets_and_streams_are_copied_too(node):
    for line in (
        "sadd set a b",
        "zadd ranks 1 a 2 b",
        "xadd stream 1-1 f v",
        "xadd stream 2-1 f v",
    ):
        node.ask(*line.split())
    before = repr([*node.store.dump_items()])
    looks = '{*d["set"]}, d["set"] == {"a", "b"}, d["ranks"].score("b"), len(d["stream"])'
    for run in (in_read, in_thread):
        assert run(node, lambda: evaluate(looks, node.data)) == ({"a", "b"}, True, 2, 2)
    for change in ('d["set"].add("c")', 'd["ranks"].discard("a")', 'd["set"].__ior__({"c"})'):
        in_read(node, lambda change=change: evaluate(change, node.data))
        with pytest.raises(RuntimeError, match="only a handler that writes"):
            in_thread(node, lambda change=change: evaluate(change, node.data))
    assert in_read(node, lambda: node.data["set"].add("c") or len(node.data["set"])) == 3
    assert repr([*node.store.dump_items()]) == before


@pytest.mark.parametrize("run", [in_read, in_thread])
def test_one_element_of_a_large_value_is_read_without_copying_the_others(run):
    node = new_node()
    records = {number: {"id": number} for number in range(100_000)}
    node.data.update(dict=records, list=[{"id": number} for number in records])

    def look():
        tracemalloc.start()
        try:
            found = node.data["dict"][500]["id"], node.data["list"][500]["id"]
            return found, tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    run(node, look)  # a long list's placeholders are allocated once
    found, peak_bytes = run(node, look)
    assert found == (500, 500)
    assert peak_bytes < 10_000


@pytest.mark.parametrize("run", [in_read, in_thread, in_callback])
def test_expired_keys_and_fields_are_hidden(run):
    node = new_node()
    for line in (
        "set gone 1 px 50", "set stays 1 px 9000", "hset hash a 1 b 2", "hset all a 1",
        "hpexpire hash 50 fields 1 a", "hpexpire all 50 fields 1 a",
    ):  # fmt: skip
        node.ask(*line.split())
    node.store.begin_read(node.store.now_ms + 1000)
    data, live = node.data, {"stays": "1", "hash": {"b": "2"}}

    def look():
        for key in ("gone", "all"):
            assert (key in data, data.get(key), data.pop(key, 7)) == (False, None, 7)
            assert (key in data.keys(), key in node.ttl) == (False, False)  # noqa: SIM118
            with pytest.raises(KeyError):
                data[key]
        assert (len(data), [*data], [*reversed(data)]) == (2, [*live], [*reversed(live)])
        assert ([*data.keys()], [*data.values()]) == ([*live], [*live.values()])
        assert (data, dict(data.items()), data.copy(), repr(data)) == (live, live, live, repr(live))
        assert (len(node.ttl), [*node.ttl]) == (1, ["stays"])
        assert node.store.live_count() == 2

    run(node, look)
    assert [*in_read(node, data.keys)] == [*live]
    assert len(data) == 4


def test_a_machines_write_of_level_12_finds_no_expired_keys():
    node = new_node()
    node.store.agree(Agreement(12))
    node.ask("set", "gone", "1", "px", "50")
    node.store.begin_read(node.store.now_ms + 1000)
    node.store.tracker.begin_machine_write()
    try:
        assert ([*node.data], "gone" in node.data) == ([], False)
    finally:
        node.store.tracker.end_machine_write()


@NOT_COMPARED
def test_a_read_handler_cannot_change_the_context_of_writes_or_later_reads():
    user = ContextVar("user", default="nobody")

    def tax(node, words):
        return f"{decimal.Decimal('0.125').quantize(decimal.Decimal('0.01'))} {user.get()}"

    def report(node, words):
        decimal.getcontext().rounding = decimal.ROUND_HALF_UP
        before = user.get()
        user.set("ann")
        return [before, tax(node, words)]

    handlers = {"tax": [tax, "we", 0, 0], "peek": [tax, "r", 0, 0], "report": [report, "r", 0, 0]}
    with decimal.localcontext(), Cluster(handlers=handlers) as cluster:
        for _ in range(2):
            assert cluster.send("report") == ["nobody", "0.13 ann"]
            assert cluster.send("tax") == cluster.send("peek") == "0.12 nobody"


def test_a_thread_can_send_what_it_has_read(tmp_path):
    with RaftNode("1", "127.0.0.1:0", folder=str(tmp_path)) as node:
        node.call("hset", "prices", "pen", 2)
        with pytest.raises(RuntimeError, match="request_async"):
            node.data["prices"]["pen"] = "3"
        assert node.request_async("hset", "prices", "pen", "3").get(5) == 0
        node.call("rpush", "history", node.data["prices"])
        node.request("rpush", "history", node.data["prices"], strict=True)
        assert node.data["history"] == [{"pen": "3"}] * 2


@NOT_COMPARED
@pytest.mark.parametrize("count", [3, 3000])
def test_a_read_that_a_write_requests_works_on_copies(count):
    def fill(node, words):
        node.data["jobs"] = [{"id": -number} for number in range(count)]

    def oldest(node, words):
        jobs = node.data["jobs"]
        jobs.sort(key=lambda job: job["id"])
        jobs[0]["is_shown"] = True
        return jobs[0]

    def add(node, words):
        jobs = node.data["jobs"]
        found = node.request("oldest")
        jobs.append({"id": 1})
        return found["id"]

    table = {"fill": [fill, "we", 0, 0], "oldest": [oldest, "r", 0, 0], "add": [add, "we", 0, 0]}
    with Cluster(handlers=table) as cluster:
        cluster.send("fill")
        assert [cluster.send("add") for _ in range(20)] == [1 - count] * 20
        expected = [{"id": -number} for number in range(count)] + [{"id": 1}] * 20
        assert copy.deepcopy(cluster.node.data["jobs"]) == expected


@pytest.mark.parametrize(
    "look",
    [
        'd.get("mail")',
        '"mail" in d',
        "len(d)",
        'deadlines.get("heap")',
        'copy.deepcopy(d["users"])',
        'copy.deepcopy(users["ann"]), "cy" in users',
        "len(users)",
        "copy.deepcopy([*jobs])",
        'len(jobs), jobs[-1]["id"]',
    ],
)
def test_a_thread_does_not_see_a_write_that_is_undone(node, look):
    class DataLock:
        """Tells the handler that the thread has come to wait."""

        def acquire(self, blocking, seconds):
            has_looked.set()
            return has_ended.wait(seconds)

        def release(self):
            pass

    def see():
        try:
            return eval(look, {"d": node.data, "deadlines": deadlines, "copy": copy, **held})
        finally:
            has_looked.set()

    def order(node, words):
        node.data["mail"] = "sent"
        deadlines["heap"] = 1 << 50
        node.data["users"]["ann"]["name"] = node.data["users"].pop("cy")["name"]
        node.data["jobs"].append({"id": 9})
        has_looked.clear()
        futures.append(pool.submit(see))
        assert has_looked.wait(10)
        raise LookupError("sold out")

    deadlines = node.store.deadlines
    has_looked, has_ended, futures = threading.Event(), threading.Event(), []
    node.store.tracker.reserve(lambda: False, DataLock())
    with ThreadPoolExecutor(1) as pool:
        held = pool.submit(lambda: {key: node.data[key] for key in ("users", "jobs")}).result()
        before = pool.submit(see).result()
        with pytest.raises(LookupError, match="sold out"):
            JournaledHandler(order, node.store, HandlerChecker(node.store, "order")).call(node, [])
        has_ended.set()
        assert futures[0].result() == before
