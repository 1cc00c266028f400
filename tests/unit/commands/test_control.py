"""What a node reports about itself, in the formats that stock tools expect."""

import json
import shlex
from functools import partial
from typing import Any

import pytest

from pyraft_fast._base.cluster_ids import node_id
from pyraft_fast.protocol.replies import Map, Status, Verbatim
from tests.unit.commands.fake_node import FakeNode, shown


def run(node: FakeNode, line: str) -> Any:
    return shown(node.ask(*line.split()))


def follower() -> FakeNode:
    node = FakeNode()
    node.info.update(nid="2", addr="127.0.0.1:5020", role="follower")
    node.nid = "2"
    return node


def test_info_has_sections_of_lines(node: FakeNode) -> None:
    node.run("set", "a", "1", "EX", "5")
    every = node.run("info")
    for line in every.splitlines(keepends=True):
        assert line.endswith("\r\n")
        assert line == "\r\n" or line.startswith("# ") or ":" in line
    for name in ("redis_version", "redis_mode", "run_id", "tcp_port", "uptime_in_seconds",
                 "loading", "connected_clients", "used_memory", "cluster_enabled"):  # fmt: skip
        assert f"\r\n{name}:" in every
    assert "db0:keys=1,expires=1" in every
    named = [line for line in every.splitlines() if line.startswith("# ")]
    more = node.run("info", "everything").splitlines()
    on_demand = {"# Commandstats", "# Latencystats"}
    assert {line for line in more if line.startswith("# ")} == {*named, *on_demand}
    assert not on_demand & {*named}
    part = node.run("INFO", "Replication", "server")
    assert part.startswith("# Server\r\n")
    assert "role:master\r\n" in part
    assert "# Clients" not in part
    assert "slave0:ip=127.0.0.1,port=5020,state=online,offset=6,lag=0\r\n" in part


def test_a_follower_names_its_master() -> None:
    node = follower()
    part = node.run("info", "replication")
    assert "role:slave\r\nmaster_host:127.0.0.1\r\nmaster_port:5010\r\n" in part
    assert node.run("role") == ["slave", "127.0.0.1", 5010, "connected", 7]
    node.info.update(leader_nid="", leader_addr="")
    assert "master_link_status:down" in node.run("info", "replication")
    assert node.run("role") == ["slave", "", 0, "connect", 7]


def test_command_has_the_shape_redis_cli_reads(node: FakeNode) -> None:
    node.worker.handler["mine"] = [lambda node, words: None, "we", 3, 3]
    table = node.run("command")
    assert len(table) == node.run("command", "count")
    names = node.run("command", "list")
    assert "config|get" in names
    assert len(table) == sum("|" not in name for name in names)
    for row in table:
        assert type(row[0]) is str
        assert type(row[1]) is int
        assert isinstance(row[2], list)
        assert type(row[3]) is int
    by_name = {row[0]: row for row in table}
    assert by_name["get"][1:6] == [2, ["readonly", "fast"], 1, 1, 1]
    assert by_name["set"][1] == -3
    assert by_name["mset"][3:6] == [1, -1, 2]
    assert by_name["mine"][1] == 4
    assert "hello" in by_name
    assert node.run("command", "info", "GET", "nosuch") == [by_name["get"], None]
    once, again = node.run("command", "info", "get", "Get")
    assert once is again  # repeated names share one description


def check_arguments(arguments: Any) -> None:
    assert isinstance(arguments, list)
    for argument in arguments:
        assert isinstance(argument, dict)
        assert type(argument["name"]) is str
        assert type(argument["type"]) is str
        assert isinstance(argument.get("flags", []), list)
        check_arguments(argument.get("arguments", []))


def test_command_docs_has_the_shape_redis_cli_asserts_on(node: FakeNode) -> None:
    def mine(node: Any, words: Any) -> None:
        """Does what I want.

        In detail."""

    node.worker.handler["mine"] = [mine, "we", 2, 0]
    docs = node.run("command", "docs")
    assert isinstance(docs, Map)
    for name, spec in docs.items():
        assert type(name) is str
        assert isinstance(spec, Map)
        assert all(type(spec[key]) is str for key in ("summary", "since", "group"))
        check_arguments(spec.get("arguments", []))
    assert docs["mine"]["summary"] == "Does what I want."
    assert [argument["name"] for argument in docs["mine"]["arguments"]] == [
        "argument1",
        "argument2",
        "argument",
    ]
    assert docs["lpush"]["arguments"][1] == {
        "name": "element",
        "type": "string",
        "flags": ["multiple"],
    }
    limit = docs["zrange"]["arguments"][5]
    assert (limit["token"], limit["type"], limit["flags"]) == ("LIMIT", "block", ["optional"])
    assert list(node.run("command", "docs", "get", "nosuch")) == ["get"]


def test_a_programs_own_command_is_described_by_its_docstring(node: FakeNode) -> None:
    def swap(node: Any, words: Any) -> None:
        """`SWAP source destination [FORCE]`: lets two keys change places."""

    def get(node: Any, words: Any) -> None:
        """Returns a string, and counts that."""

    node.worker.handler.update(
        swap=[swap, "we", 2, 3],
        get=[get, "r", 1, 1],
        nop=[print, "a", 0, 0],
        part=[partial(swap, None), "we", 1, 1],
        again=node.worker.get_handler("lpop"),
    )
    docs = node.run("command", "docs", "swap", "get", "nop", "part", "again")
    assert docs["swap"]["summary"] == "Lets two keys change places."
    names = [argument["name"] for argument in docs["swap"]["arguments"]]
    assert names == ["source", "destination", "force"]
    assert node.run("command", "getkeys", "swap", "a", "b") == ["a", "b"]
    assert docs["get"]["summary"] == "Returns a string, and counts that."
    assert node.run("command", "getkeys", "get", "a") == ["a"]  # like the command that it replaces
    assert docs["part"] == docs["swap"]
    assert docs["again"] == node.run("command", "docs", "lpop")["lpop"]


@pytest.mark.parametrize(
    ("line", "keys"),
    [
        ("get a", ["a"]),
        ("MSET a 1 b 2", ["a", "b"]),
        ("del a b", ["a", "b"]),
        ("sintercard 2 a b LIMIT 1", ["a", "b"]),
        ("eval return 2 a b c", ["a", "b"]),
        ("blmpop 0 1 a LEFT", ["a"]),
        ("blpop a b 0", ["a", "b"]),
        ("xread COUNT 2 streams a b 0 0", ["a", "b"]),
        ("xreadgroup GROUP g c STREAMS a >", ["a"]),
        ("xreadgroup COUNT 1 GROUP streams STREAMS STREAMS a b > >", ["a", "b"]),
        ("xgroup CREATE a g $", ["a"]),
        ("eval return 2 a", "-ERR Invalid arguments specified for command"),
        ("eval return x a", "-ERR value is not an integer or out of range"),
        ("object encoding k", ["k"]),
        ("ping x", "-ERR The command has no key arguments"),
        ("nosuch x", "-ERR Invalid command specified"),
        ("get a b", "-ERR Invalid number of arguments specified for command"),
        ("get", "-ERR Invalid number of arguments specified for command"),
    ],
)
def test_command_getkeys_finds_the_keys(node: FakeNode, line: str, keys: Any) -> None:
    assert run(node, f"command getkeys {line}") == keys


def test_command_list_filters(node: FakeNode) -> None:
    assert run(node, "command list filterby pattern get*x") == ["getex"]
    assert "smembers" in run(node, "command list filterby aclcat set")
    assert run(node, "command list filterby module x") == []
    assert run(node, "command list filterby") == "-ERR syntax error"
    assert run(node, "command nosuch").startswith("-ERR unknown subcommand 'nosuch'")


def test_ping_echo_time_and_other_small_commands_answer(node: FakeNode) -> None:
    assert type(node.run("ping")) is Status
    assert run(node, "ping hello") == run(node, "echo hello") == "hello"
    assert run(node, "wait 1 100") == 1
    assert run(node, "readonly") is run(node, "readwrite") is True
    assert run(node, "debug sleep 5") == "-ERR DEBUG command not allowed"
    assert isinstance(node.run("lolwut"), Verbatim)
    seconds, microseconds = node.run("time")
    assert int(seconds) > 1_600_000_000
    assert 0 <= int(microseconds) < 1_000_000
    assert run(node, "ping a b") == "-ERR wrong number of arguments for 'ping' command"


FAILED = "CONFIG SET failed (possibly related to argument "
STUCK = "it can't change while the node runs; start it with"


@pytest.mark.parametrize(
    ("words", "reason"),
    [
        ("nosuch 5", "Unknown option or number of arguments for CONFIG SET - 'nosuch'"),
        ("hz 5", f"{FAILED}'hz') - duplicate parameter"),
        ("maxmemory 5x", f"{FAILED}'maxmemory') - argument must be a memory value"),
        ("save x", f"{FAILED}'save') - snapshots follow the length of the log; see raft-log-max"),
        ("raft-reads lease", f"{FAILED}'raft-reads') - {STUCK} --reads"),
        ("port 6379", f"{FAILED}'port') - {STUCK} -a"),
    ],
)
def test_config_set_changes_all_or_nothing(node: FakeNode, words: str, reason: str) -> None:
    before = run(node, "config get *")
    assert run(node, f"config set raft-log-max 7 hz 30 {words}") == f"-ERR {reason}"
    assert run(node, "config get *") == before


@pytest.mark.parametrize(
    "words",
    ["appendonly YES", "save ''", "maxmemory 0mb maxmemory-policy noeviction", "port 5010",
     "appendfsync always", "requirepass ''", "raft-reads LEASE", "raft-election-ms 300"],
)  # fmt: skip
def test_a_value_that_describes_the_node_may_be_set(node: FakeNode, words: str) -> None:
    node.settings.reads = "lease"
    before = run(node, "config get *")
    assert node.run("config", "set", *shlex.split(words)) is True
    assert run(node, "config get *") == before


def test_older_names_of_redis_mean_the_same(node: FakeNode) -> None:
    assert run(node, "config set hash-max-ziplist-entries 77") is True
    assert run(node, "config get hash-max-*-entries") == {
        "hash-max-listpack-entries": "77",
        "hash-max-ziplist-entries": "77",
    }


def test_config_gets_and_sets_values(node: FakeNode) -> None:
    assert run(node, "config get save nosuch") == {"save": ""}
    assert run(node, "config set maxmemory 1gb") is True
    assert run(node, "config get appendonly maxmemory*") == {
        "appendonly": "yes", "maxmemory": str(1 << 30), "maxmemory-policy": "noeviction",
        "maxmemory-samples": "5", "maxmemory-clients": "0",
    }  # fmt: skip
    assert run(node, "config set raft-log-max 5000 HZ 20") is True
    assert run(node, "config get raft-log-max hz") == {"hz": "20", "raft-log-max": "5000"}
    assert node.settings.log_max == 5000
    assert run(node, "config resetstat") is True
    assert node.calls == [("reset_stats",)]
    assert run(node, "config get") == "-ERR wrong number of arguments for 'config|get' command"
    assert run(node, "config nosuch").startswith("-ERR unknown subcommand")


def test_cluster_shows_one_shard(node: FakeNode) -> None:
    ids = [node_id(nid) for nid in "123"]
    slots = run(node, "cluster slots")
    assert slots == [
        [0, 16383, *[["127.0.0.1", 5000 + 10 * at, ids[at - 1], {}] for at in (1, 2, 3)]]
    ]
    assert run(follower(), "cluster slots") == slots
    lines = run(node, "cluster nodes").splitlines()
    assert lines[0] == f"{ids[0]} 127.0.0.1:5010@5011 myself,master - 0 0 3 connected 0-16383"
    assert lines[1] == f"{ids[1]} 127.0.0.1:5020@5021 slave {ids[0]} 0 0 3 connected"
    assert "cluster_state:ok\r\n" in run(node, "cluster info")
    assert run(node, "cluster myid") == ids[0]
    shard = run(node, "cluster shards")[0]
    assert shard["slots"] == [0, 16383]
    assert [part["role"] for part in shard["nodes"]] == ["master", "replica", "replica"]
    node.info.update(leader_nid="", members=[])
    assert "cluster_state:fail" in run(node, "cluster info")
    assert len(run(node, "cluster slots")[0]) == 3


@pytest.mark.parametrize(
    ("key", "slot"),
    [("123456789", 12739), ("{user1000}.following", 3443), ("{user1000}.followers", 3443),
     ("foo{}{bar}", 8363), ("foo{{bar}}zap", 4015), ("", 0)],
)  # fmt: skip
def test_slots_are_those_of_redis_cluster(node: FakeNode, key: str, slot: int) -> None:
    assert node.run("cluster", "keyslot", key) == slot
    node.run("set", key, "v")
    assert node.run("cluster", "countkeysinslot", str(slot)) == 1


def test_raft_commands_reach_the_node(node: FakeNode) -> None:
    for line in ("add_node 4 h:1", "raft node add 4 h:1", "del_node 4", "raft node remove 4",
                 "checkpoint", "save", "raft snapshot", "raft transfer 2", "raft transfer",
                 "raft shutdown all", "getlog 1 5", "raft log", "raft log 7"):  # fmt: skip
        node.run(*line.split())
    add, remove = ("change", "add", "4", "h:1"), ("change", "remove", "4", "")
    snapshot = ("snapshot",)
    assert node.calls == [
        add, add, remove, remove, snapshot, snapshot, snapshot,
        ("request_transfer", "2"), ("request_transfer", ""),
        ("request_async", "raft.shutdown", "ALL"),
        ("read_log", 1, 5), ("read_log", None, None), ("read_log", 7, None),
    ]  # fmt: skip
    node.calls.clear()
    assert run(node, "bgsave") == "Background saving started"
    assert node.ask("shutdown", "nosave") == {"quit": True}
    assert node.run("raft.shutdown") is True
    assert node.calls == [snapshot, ("shutdown",), ("shutdown_from_log", node.store.now_ms)]


@pytest.mark.parametrize(
    "line",
    ["checkpoint /etc/passwd", "save x", "bgsave x", "shutdown x", "raft nosuch", "raft node",
     "raft node add 4", "raft shutdown x", "raft info x", "getlog x", "getdump 0 0", "getdump x",
     "memory nosuch", "memory usage", "cluster nosuch", "cluster keyslot", "object nosuch k"],
)  # fmt: skip
def test_wrong_words_are_refused_without_effect(node: FakeNode, line: str) -> None:
    assert run(node, line).startswith("-ERR ")
    assert node.calls == []


def test_raft_info_carries_the_keys_of_pyrafts_info(node: FakeNode) -> None:
    info = json.loads(node.run("raft", "info"))
    assert {"nid", "state", "term", "index", "peers", "last_checkpoint"} <= set(info)
    assert set(info["peers"]) == {"2", "3"}
    assert info["peers"]["2"]["addr"] == "127.0.0.1:5020"


def test_memory_usage_grows_with_the_value(node: FakeNode) -> None:
    node.run("rpush", "small", "a")
    node.run("rpush", "large", *["a" * 100] * 1000)
    small, large = node.run("memory", "usage", "small"), node.run("memory", "usage", "large")
    assert 0 < small < 2000 < 100_000 < large
    assert node.run("memory", "usage", "none") is None
    for words in (["sadd", "s", "a"], ["zadd", "z", "1", "a"], ["hset", "h", "a", "b"]):
        node.run(*words)
        assert node.run("memory", "usage", words[1], "samples", "0") > 50


@pytest.mark.parametrize(
    ("line", "encoding"),
    [("set k 5", "int"), ("set k abc", "embstr"), ("set k " + "x" * 45, "raw"),
     ("set k --5", "embstr"), ("set k \u00b2", "embstr"), ("set k -", "embstr"),
     ("set k -0", "embstr"), ("set k " + str(2**63), "embstr"), ("set k " + str(-2**63), "int"),
     ("set k " + "\u00e9" * 22, "embstr"), ("set k " + "\u00e9" * 23, "raw"),
     ("rpush k a", "quicklist"), ("hset k a b", "hashtable"), ("zadd k 1 a", "skiplist")],
)  # fmt: skip
def test_object_reports_encoding_and_refcount(node: FakeNode, line: str, encoding: str) -> None:
    run(node, line)
    assert run(node, "object encoding k") == encoding
    assert run(node, "object refcount k") == 1
    assert run(node, "object encoding none") is None


@pytest.mark.parametrize("sign", [{"contact_ms": 6000}, {"contact_ms": -1}, {"up": False}])
def test_a_dead_member_is_shown_as_gone(node: FakeNode, sign: dict[str, Any]) -> None:
    node.info["members"][1].update(sign)
    info = node.run("info", "replication")
    assert "connected_slaves:1\r\nslave0:ip=127.0.0.1,port=5030,state=online" in info
    assert node.run("role")[2] == [["127.0.0.1", "5030", "5"]]
    line = node.run("cluster", "nodes").splitlines()[1].split()
    assert (line[2], line[7]) == ("slave,fail", "disconnected")
    assert [one[1] for one in node.run("cluster", "slots")[0][2:]] == [5010, 5030]
    shard = node.run("cluster", "shards")[0]
    assert [one["health"] for one in shard["nodes"]] == ["online", "fail", "online"]


def test_commands_that_tools_send_in_passing_are_answered(node: FakeNode) -> None:
    assert run(node, "module list") == []
    assert "not supported" in run(node, "module load x.so")
    assert run(node, "bgrewriteaof") == "Background append only file rewriting started"
    assert node.calls == [("snapshot",)]
    for docs in node.run("command", "docs").values():
        assert list(docs)[:4] == ["summary", "since", "group", "complexity"]
    node.run("script", "load", "return 1")
    lines = node.run("info").split("\r\n")
    assert {"# CPU", "number_of_cached_scripts:1", "used_memory_scripts:8"} <= set(lines)
