"""`node.call` does in a handler what `redis.call` does in a script, and what a client does."""

import enum
import inspect
import random
import re
import runpy
from contextlib import nullcontext
from decimal import Decimal

import pytest

from pyraft_fast import RaftException, raft
from pyraft_fast._native._keyspace import storable
from pyraft_fast._native._resp import encode
from pyraft_fast._store.words import raw
from pyraft_fast._tools.bench import quota_node, workloads
from pyraft_fast.errors import CommandError, TryAgain, WrongType
from pyraft_fast.testing import Cluster, Differs
from pyraft_fast.worker.waiting import Wait
from tests import ROOT
from tests.support.samples import sample
from tests.unit.commands import random_commands, random_data_commands

pytestmark = pytest.mark.filterwarnings("ignore::pyraft_fast.testing.NotCompared")


def as_value(word):
    """The number or the bytes that a program would have in place of a word."""
    if re.fullmatch(r"-?[1-9][0-9]*|0", word):
        return int(word)
    return float(word) if word in ("1.5", "-2.5", "inf", "-inf") else raw(word)


@raft.write_handler
def forward(node, *words):
    reply = node.call(*map(as_value, words))
    assert storable(reply)
    return reply


@raft.read_handler
def look(node, *words):
    return node.call(*words)


def run(body):
    """A test cluster whose command RUN calls `body(node)`."""
    return Cluster(handlers={"run": [lambda node, words: body(node), "we", 0, 0]})


def outcome(cluster, *words):
    try:
        return encode(cluster.command(*words), 2).replace(b"*-1\r\n", b"$-1\r\n")
    except RaftException as error:
        return error.wire()


@pytest.mark.parametrize("seed", sample(2, range(30)))
def test_generated_commands_leave_the_same_data_as_from_a_client(seed):
    """The oracle is a second node that gets each command directly instead of through a handler."""
    dealer, rng = random_commands.Dealer(seed), random.Random(seed)
    families = [*random_commands.FAMILIES * 2, *random_data_commands.FAMILIES]
    direct, nested = (Cluster(handlers=[forward], nodes=1) for _ in range(2))
    with direct, nested:
        for _ in range(400):
            words = rng.choice(families)(dealer)
            expected, reply = outcome(direct, *words), outcome(nested, "forward", *words)
            # Only one side logs its reads, so their clocks differ. A status becomes a plain str.
            if not re.search("ttl|time|rand|scan|type|nosuch", words[0], re.IGNORECASE):
                assert reply == expected, words
            stores = direct.node.store, nested.node.store
            items = [[(*item[:3], bool(item[3])) for item in each.dump_items()] for each in stores]
            assert items[0] == items[1], words


class Size(enum.IntEnum):
    LARGE = 3


class Colour(str, enum.Enum):
    RED = "red"


def test_values_become_the_words_of_a_client_inside_and_outside_a_handler():
    values = 7, 2**70, 0.1, 3.0, Decimal("1.50"), b"\xff", "\udcc3\udca9", Size.LARGE, Colour.RED
    words = ["7", str(2**70), "0.1", "3", "1.50", "\udcff", "é", "3", "red"]
    with run(lambda node: node.call("rpush", "list", *values)) as cluster:
        cluster.send("run")
        cluster.node.call("rpush", "list", *values)
        assert cluster.node.call("lrange", "list", 0, -1) == words * 2
        with pytest.raises(WrongType):
            cluster.node.call("incr", "list")


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("set", "key", None), "None cannot be an argument"),
        (("set", "key", True), "True cannot be an argument"),
        (("sadd", "key", ["a"]), "cannot be an argument"),
        (("set", "key"), "wrong number of arguments for 'set'"),
        (("run",), "call its function"),
        (("shutdown",), "built-in commands on data"),
        ((), "needs the name"),
    ],
)
def test_a_wrong_call_raises_and_changes_nothing(words, message):
    with run(lambda node: node.call(*words)) as cluster:
        with pytest.raises(CommandError, match=message):
            cluster.send("run")
        assert cluster.send("dbsize") == 0


def test_a_read_handler_can_only_read():
    with Cluster(handlers=[look, forward]) as cluster:
        assert cluster.send("forward", "sadd", "set", 1) == 1
        assert cluster.send("look", "smembers", "set") == ["1"]
        with pytest.raises(CommandError, match="a read handler cannot call 'del'"):
            cluster.send("look", "del", "set")
        assert cluster.send("forward", "del", "set") == 1
        assert cluster.send("forward", "blpop", "none", 0) is None


def test_calls_and_direct_changes_mix():
    def body(node):
        node.data["jobs"] = ["a"]
        node.call("rpush", "jobs", "b")
        node.data["jobs"].append("c")
        node.data["copy"] = node.call("lrange", "jobs", 0, -1)
        node.call("lpop", "jobs")

    with run(body) as cluster:
        cluster.send("run")
        cluster.restart()
        assert cluster.send("lrange", "copy", 0, -1) == ["a", "b", "c"]
        assert cluster.send("lrange", "jobs", 0, -1) == ["b", "c"]


@pytest.mark.parametrize(
    "words",
    ["rpush jobs d", "lpush jobs d", "lpop jobs", "ltrim jobs 1 2", "lmove jobs jobs left right"],
)
def test_a_list_that_a_handler_holds_stays_the_stored_one(words):
    def body(node):
        jobs = node.data["jobs"]
        node.call(*words.split())
        assert jobs == node.call("lrange", "jobs", 0, -1)
        jobs.append("last")
        return jobs

    with run(body) as cluster:
        cluster.send("rpush", "jobs", *"abc")
        cluster.send("expire", "jobs", 100)
        assert cluster.send("run") == cluster.send("lrange", "jobs", 0, -1)
        assert cluster.send("ttl", "jobs") > 0


@pytest.mark.parametrize(
    ("words", "expected"),
    [("lmove new jobs left right", "abcz"), ("lmpop 1 jobs left", "bz")],
)
def test_a_held_list_stays_the_stored_one_wherever_a_command_names_it(words, expected):
    def body(node):
        jobs = node.data["jobs"]
        node.call(*words.split())
        jobs.append("z")

    with run(body) as cluster:
        cluster.send("rpush", "jobs", "a", "b")
        cluster.send("rpush", "new", "c")
        cluster.send("run")
        assert cluster.send("lrange", "jobs", 0, -1) == list(expected)


@pytest.mark.parametrize("words", ["hexpire hash 9 fields 1 a", "hdel hash a", "lpop list"])
@pytest.mark.parametrize("fetches_again", [False, True])
def test_a_change_to_a_container_that_has_lost_its_place_is_an_error(words, fetches_again):
    def body(node):
        record, jobs = node.data["hash"], node.data["list"]
        node.call(*words.split())
        if fetches_again:
            record, jobs = node.data.setdefault("hash", {}), node.data.setdefault("list", [])
        record["b"] = "2"
        jobs.append("b")

    with run(body) as cluster:
        cluster.send("hset", "hash", "a", 1)
        cluster.send("rpush", "list", "a")
        if fetches_again:
            cluster.send("run")
            assert cluster.send("hget", "hash", "b") + cluster.send("rpop", "list") == "2b"
        else:
            with pytest.raises(RuntimeError, match=r"fetch it from node\.data again"):
                cluster.send("run")


def test_a_handler_can_wait_for_one_key():
    assert Wait("jobs").keys == ("jobs",)


def test_calls_go_to_the_database_of_their_handler_until_it_selects_another():
    @raft.callers_database
    @raft.write_handler
    def count(node):
        node.call("incr", "here")
        node.call("select", 2)
        return node.call("incr", "there")

    with Cluster(handlers=[count]) as cluster:
        assert [cluster.node.propose(["count"], -1) for _ in range(2)] == [1, 2]
        keys = [cluster.node.propose(["keys", "*"], -number) for number in range(3)]
        assert keys == [[], ["here"], ["there"]]


def test_a_handler_that_asks_to_be_repeated_has_changed_nothing():
    def body(node):
        node.call("incr", "n")
        raise TryAgain("busy")

    with run(body) as cluster:
        with pytest.raises(TryAgain):
            cluster.send("run")
        assert cluster.send("get", "n") is None


def test_calls_that_differ_between_nodes_are_noticed():
    with pytest.raises(Differs), run(lambda node: node.call("sadd", "ids", id(node))) as cluster:
        cluster.send("run")


@pytest.mark.parametrize(
    ("words", "is_refused"),
    [
        (["sadd", "set", "a", 7], True),
        (["sismember", "set", 7], True),
        (["hset", "hash", "a", "b", 7, "c"], True),
        (["get", 7], True),
        (["hset", "hash", "a", 7, "b", 8], False),
        (["hincrby", "hash", "a", 7], False),
        (["zadd", "ranks", 7, "a"], False),
        (["mset", "a", 7, "b", 8], False),
    ],
)
def test_the_older_ways_refuse_a_number_as_a_name(words, is_refused):
    with run(lambda node: node.get_handler_func(words[0])(node, words)) as cluster:
        for send in (lambda: cluster.send("run"), lambda: cluster.node.request(*words)):
            with pytest.raises(TypeError, match="got a number") if is_refused else nullcontext():
                send()


@pytest.mark.parametrize(
    "words",
    [["xadd", "s", "*", "f"], ["eval", "redis.call('xadd', 's', '*', 'f', ARGV[1])", "0"]],
)
def test_a_request_refuses_bytes_that_would_become_their_repr(words):
    with run(lambda node: None) as cluster:
        cluster.node.request("set", "key", b"x")
        cluster.node.call(*words, b"x")
        with pytest.raises(TypeError, match="those four characters"):
            cluster.node.request(*words, b"x")
        entries = cluster.node.call("xrange", "s", "-", "+")
        assert [fields[1] for _, fields in entries] == ["x"]


@pytest.mark.parametrize(
    "words", [["zadd", "z", 1, 7], ["zadd", "z", "nx", 1, 7], ["zincrby", "z", 1, 7]]
)
def test_a_refused_member_leaves_no_empty_sorted_set(words):
    with run(lambda node: node.get_handler_func(words[0])(node, words)) as cluster:
        with pytest.raises(RaftException):
            cluster.send("run")
        assert cluster.send("exists", "z") == 0


NOW = "local time = redis.call('TIME') local now = time[1] * 1000 + math.floor(time[2] / 1000) "
TWINS = {
    "allow": workloads.LIMITER,
    "delay": f"""{NOW} local new = 0
        for at = 2, #ARGV do
            new = new + redis.call('ZADD', KEYS[1], 'NX', now + ARGV[1], ARGV[at])
        end
        return new""",
    "claim": f"""{NOW}
        local jobs = redis.call('ZRANGEBYSCORE', KEYS[1], 0, now, 'LIMIT', 0, ARGV[1] or 1)
        for _, job in ipairs(jobs) do redis.call('ZADD', KEYS[1], now + (ARGV[2] or 30000), job) end
        return jobs""",
    "backlog": f"{NOW} return redis.call('ZCOUNT', KEYS[1], 0, now)",
}


def test_the_limiter_and_the_queue_of_the_example_answer_like_their_twins_in_lua():
    example, rng = runpy.run_path(str(ROOT / "examples/limiter_and_queue.py")), random.Random(1)
    assert inspect.getsource(example["allow"]) == inspect.getsource(quota_node.allow)
    answers = set()
    with Cluster(handlers=[example[name] for name in TWINS], nodes=1) as cluster:
        for turn in range(150):
            cluster.pass_time(rng.choice([0, 10, 20]))  # far from all edges, which lie at 5 s
            name, key, *arguments = rng.choice(
                [
                    ("allow", "window", 2, 65_000),
                    ("delay", "queue", 25_000, turn, turn - 1, b"\xff"),
                    ("claim", "queue", 3, 45_000),
                    ("backlog", "queue"),
                ]
            )
            answer = cluster.send(name, key, *arguments)
            assert answer == cluster.send("eval", TWINS[name], 1, f"lua:{key}", *arguments)
            answers.add((name, bool(answer)))
    assert {("allow", False), ("allow", True), ("claim", True), ("backlog", True)} <= answers
