"""Read handlers must not change data. The store refuses the change, or hands out a copy."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._commands.noop import idle
from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from tests.unit.commands.fake_node import FakeNode
from tests.unit.handlers.running import read
from tests.unit.server.fake import FakeLog, running

REFUSED: dict[str, Callable[[Any], Any]] = {
    "set": lambda node: node.data.__setitem__("k", 2),
    "new": lambda node: node.data.__setitem__("new", 2),
    "del": lambda node: node.data.__delitem__("k"),
    "pop": lambda node: node.data.pop("k"),
    "popitem": lambda node: node.data.popitem(),
    "setdefault": lambda node: node.data.setdefault("new", 2),
    "update": lambda node: node.data.update(k=2),
    "or": lambda node: node.data.__ior__({"k": 2}),
    "clear": lambda node: node.data.clear(),
    "put": lambda node: node.store.put("k", 2),
    "delete": lambda node: node.store.delete("k"),
    "deadline": lambda node: node.store.set_ttl("k", 4e9),
    "ttl": lambda node: node.store.ttl.__setitem__("k", 4e9),
}
IN_PLACE: dict[str, Callable[[Any], Any]] = {
    "dict": lambda node: node.data["dict"].update(a=2),
    "inner": lambda node: node.data["dict"]["b"].append(3),
    "set": lambda node: node.data["set"].add("new"),
    "zset": lambda node: node.data["zset"].add("new", 1.0),
    "list": lambda node: node.data["list"].append(1),
    "values": lambda node: [v.clear() for v in node.data.values() if isinstance(v, dict)],
}
HARMLESS: dict[str, Callable[[Any], Any]] = {
    "get": lambda node: [node.data.get("k"), node.data["list"][0], node.data.get("none")],
    "pop": lambda node: node.data.pop("none", 5),
    "default": lambda node: node.data.setdefault("k", 5),
    "all": lambda node: sorted(map(str, node.data.items())),
    "copy": lambda node: node.data.copy().pop("k"),
    "zset": lambda node: node.data["zset"].items(),
    "find": lambda node: list(node.store.find("set")),
}


def filled(node: Any) -> None:
    for words in (["rpush", "list", "a"], ["sadd", "set", "a"], ["zadd", "zset", "1", "a"]):
        node.worker.get_handler(words[0])[0](node, words)
    node.data["k"] = 1
    node.data["dict"] = {"a": 1, "b": [1]}


def seen(node: Any) -> str:
    return repr((dict(node.data), dict(node.store.deadlines)))


@pytest.mark.parametrize("pipeline", [["PEEK"], ["SET other 1", "PEEK"]], ids=["alone", "riding"])
@pytest.mark.parametrize("name", REFUSED)
def test_a_read_that_changes_the_keyspace_is_refused(
    tmp_path: Path, name: str, pipeline: list[str], caplog: pytest.LogCaptureFixture
) -> None:
    with running(tmp_path) as node, node.client() as client:
        node.in_loop(lambda: filled(node))
        node.worker.handler["peek"] = [lambda node, words: REFUSED[name](node), "r", 0, 0]
        client.ask("SET other 1")
        before = seen(node)
        for _ in range(3):
            client.send(*pipeline)
            told = [client.reply() for _ in pipeline][-1]
            assert told.startswith("-ERR handler 'peek' failed: RuntimeError: only a handler that")
        assert seen(node) == before
        assert "handler 'peek' failed" in caplog.text
        assert client.ask("SET k 3", "GET k") == ["OK", "3"]


@pytest.mark.parametrize("name", IN_PLACE)
def test_a_read_that_changes_a_value_in_place_changes_its_copy(tmp_path: Path, name: str) -> None:
    with running(tmp_path) as node, node.client() as client:
        node.in_loop(lambda: filled(node))
        node.worker.handler["peek"] = [lambda node, words: str(IN_PLACE[name](node)), "r", 0, 0]
        before = seen(node)
        assert not client.ask("PEEK").startswith("-")
        assert seen(node) == before


@pytest.mark.parametrize("name", HARMLESS)
def test_a_read_that_changes_nothing_is_allowed(tmp_path: Path, name: str) -> None:
    with running(tmp_path) as node, node.client() as client:
        node.in_loop(lambda: filled(node))
        assert client.ask("HSET hash a 1", "HEXPIRE hash 999 FIELDS 1 a") == [1, [1]]
        before = seen(node)
        node.worker.handler["peek"] = [lambda node, words: str(HARMLESS[name](node)), "r", 0, 0]
        assert not client.ask("PEEK").startswith("-")
        assert seen(node) == before


def test_data_are_writable_again_after_a_read_raises(tmp_path: Path) -> None:
    def do_fail(node: Any, words: Any) -> None:
        raise KeyError(node.data["k"])

    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["fail"] = [do_fail, "r", 0, 0]
        assert client.ask("SET k 1", "FAIL")[1] == "-ERR handler 'fail' failed: KeyError: '1'"
        assert client.ask("SET k 2", "GET k") == ["OK", "2"]


def test_a_no_op_check_may_not_change_data(tmp_path: Path) -> None:
    def look(node: Any, words: Any) -> Any:
        return node.data.pop("k", NotImplemented)

    @idle(look)
    def do_take(node: Any, words: Any) -> Any:
        return node.data.pop("k", None)

    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        node.worker.handler["take"] = [do_take, "we", 0, 0]
        client.ask("SET k 1")
        entries = len(log.records)
        assert client.ask("TAKE") == "1"
        assert len(log.records) == entries + 1, "what it tried to take, it did not get"


COMMANDS = """
get k|mget k list none|strlen k|exists k list|type set|ttl k|pttl k|object encoding zset|keys *
scan 0|lrange list 0 -1|llen list|lindex list 0|lpos list a|smembers set|sismember set a|scard set
srandmember set 5|sinter set set2|sunion set set2|sdiff set set2|sintercard 2 set set2|sscan set 0
smismember set a b|zrange zset 0 -1|zrange zset 0 9 BYSCORE|zrevrange zset 0 -1|zscore zset a
zrank zset a|zcard zset|zcount zset 0 9|zrandmember zset 3|zscan zset 0|zmscore zset a b
zrangebylex zset - +|hget hash f|hgetall hash|hkeys hash|hvals hash|hlen hash|hscan hash 0
hrandfield hash 2|hmget hash f g|hexists hash f|dbsize|randomkey|getrange k 0 1|memory usage hash
httl hash FIELDS 1 f|hpttl hash FIELDS 1 f|hexpiretime hash FIELDS 1 f|hpexpiretime hash FIELDS 1 f
tget t|tls t|expiretime k|substr k 0 1|touch k list
zrevrank zset a|zlexcount zset - +|pexpiretime k|zrevrangebyscore zset 9 0|zrevrangebylex zset + -
getdump|zrangebyscore zset 0 9|hstrlen hash f|eval_ro return(redis.call('get','k')) 0
evalsha_ro SHA 0|getbit k 1|bitcount k|bitpos k 1|bitfield_ro k GET u4 0|lcs k k|pfcount hll
sort_ro list ALPHA|raft.clock|dump k|dump list|dump set|dump hash|dump zset|dump stream
zdiff 2 zset zset2|zinter 2 zset zset2|zunion 2 zset zset2|zintercard 2 zset zset2
geopos zset a|geodist zset a b|geohash zset a|georadius_ro zset 0 0 1 km
georadiusbymember_ro zset a 1 km|geosearch zset FROMMEMBER a BYRADIUS 1 km
xlen stream|xrange stream - +|xrevrange stream + -|xread STREAMS stream 0|xpending stream g
xinfo STREAM stream FULL|fcall_ro f 0|raft.as_ro default fcall_ro f 0
"""


LIBRARY = """#!lua name=lib
redis.register_function{
    function_name='f', callback=function() return redis.call('GET', 'k') end, flags={'no-writes'}
}"""


def test_built_in_reads_change_no_data() -> None:
    """Built-in reads normally run unchecked. When checked, none is refused or changes data."""
    node = FakeNode()
    for line in ("rpush list a b", "sadd set a b", "sadd set2 b c", "zadd zset 1 a 2 b",
                 "hset hash f 1 g 2", "pfadd hll a", "set k v", "expire k 100",
                 "xadd stream 1-1 f v", "xadd stream 2-1 f v", "xgroup create stream g 0",
                 "xreadgroup group g c count 1 streams stream >", "tmk t", "tmk t/a"):  # fmt: skip
        node.ask(*line.split())
    sha = node.ask("script", "load", "return(redis.call('hgetall','hash'))")
    node.ask("function", "load", LIBRARY)
    before = seen(node)
    reads = {
        name: entry[0]
        for worker in (BaseWorker(), RedisWorker())
        for name, entry in worker.handler.items()
        if isinstance(entry, list) and entry[1] == "r"
    }
    rows = COMMANDS.replace("SHA", sha).splitlines()
    lines = [line.split() for row in rows for line in row.split("|") if line]
    node.store.begin_read(node.store.now_ms)
    for words in lines:
        read(node, reads[words[0]], words)
    assert seen(node) == before
    assert {words[0] for words in lines} == set(reads) - {
        "raft.state",
        "raft.timers",
    }  # machines' reads
