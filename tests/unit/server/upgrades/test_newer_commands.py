"""The commands and corrections since Redis 7.0, where they depend on serving."""

import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from redis.cache import CacheConfig

from pyraft_fast._server.clients.features import transactions
from pyraft_fast.future import Future
from tests.unit.server.fake import Client, FakeNode, eventually, running, service


@pytest.fixture
def node(tmp_path: Path) -> Iterator[FakeNode]:
    with running(tmp_path) as started:
        yield started


@pytest.fixture
def client(node: FakeNode) -> Iterator[Client]:
    with node.client() as connected:
        yield connected


def commits(client: Client, key: str, line: str) -> bool:
    return client.ask(f"watch {key}", line, "multi", "incr done", "exec")[-1] == [1]


@pytest.mark.parametrize(
    "line",
    ["hset h f 1", "hincrby h f 0", "hincrbyfloat h f 0", "hsetex h fields 1 f 1", "lset l 0 a",
     "rpoplpush l l", "ltrim l 0 -1", "hexpire h 100 fields 1 f"],
)  # fmt: skip
def test_write_of_an_equal_value_ends_a_watch(client: Client, line: str) -> None:
    client.ask("hset h f 1", "rpush l a")
    assert not commits(client, "h l", line)


@pytest.mark.parametrize(
    "line",
    ["sinterstore out s s", "sunionstore out s", "sdiffstore out s", "zinterstore out 2 z s",
     "zunionstore out 1 z", "zdiffstore out 1 z", "copy s out", "zrangestore out z 0 5",
     "sort s store out", "hpersist h fields 1 none"],
)  # fmt: skip
def test_write_that_only_reads_a_key_leaves_its_watch(client: Client, line: str) -> None:
    members = " ".join(f"{n} {n}" for n in range(200))
    client.ask(f"sadd s {members}", f"zadd z {members}", "hsetex h ex 999 fields 1 f v")
    assert commits(client, "s z h", line)


def test_field_that_expires_ends_a_watch_and_a_cached_copy(node: FakeNode, client: Client) -> None:
    """The cache is that of redis-py, which needs Redis 7.4."""
    client.ask("hset h f 1 g 2", "hexpire h 1000 fields 1 f", "watch h")
    with redis.Redis(port=node.engine.port, protocol=3, cache_config=CacheConfig()) as caching:
        assert [caching.hget("h", "f") for _ in range(3)] == [b"1"] * 3
        assert service(node).replica.agreement.dispatch_table.command_stats["hget"].calls == 1
        node.log.time_ms += 1_001_000
        client.ask("set other 1")
        eventually(lambda: caching.hget("h", "f") is None)
    assert client.ask("multi", "hget h g", "exec")[-1] == []


def test_wrong_subcommand_discards_a_transaction(client: Client) -> None:
    for line, error in {
        "object nosuch k": "-ERR unknown subcommand 'nosuch'. Try OBJECT HELP.",
        "xgroup create k": "-ERR wrong number of arguments for 'xgroup|create' command",
        "client id 1": "-ERR wrong number of arguments for 'client|id' command",
    }.items():
        _, _, refused, ended = client.ask("multi", "incr n", line, "exec")
        assert (refused, ended[:10], client.ask("get n")) == (error, "-EXECABORT", None)


def test_blocking_commands_give_their_kind_of_nil_in_a_transaction(client: Client) -> None:
    client.ask("multi", "blpop a 0", "blmove a b left left 0", "brpoplpush a b 0")
    client.send("exec")
    assert [client.file.readline() for _ in range(4)] == [b"*3\r\n", b"*-1\r\n", *[b"$-1\r\n"] * 2]


def test_transaction_with_too_much_work_is_refused(client: Client, monkeypatch: Any) -> None:
    monkeypatch.setattr(transactions, "TRANSACTION_STEPS_MAX", 10_000)
    client.ask("select 2", "rpush l " + "1 " * 100)
    assert client.ask("multi", *["sort l store out"] * 2, "exec")[-1] == [100, 100]
    assert "too long" in client.ask("multi", "incr n", *["sort l store out"] * 3, "exec")[-1]
    assert client.ask("get n") is None


def test_wait_counts_the_nodes_that_have_the_writes(node: FakeNode, client: Client) -> None:
    peers, asked = [{"match": 7}, {"match": 3}], []

    def status() -> Future:
        asked.append(Future())
        asked[-1].set({"commit": 6 + len(asked), "stable": 2**62, "peers": peers})
        return asked[-1]

    node.engine.requests.status = status  # type: ignore[attr-defined]
    client.send("wait 5 0")
    eventually(lambda: len(asked) > 3)
    peers[1]["match"] = 7
    assert client.reply() == 2
    assert client.ask("wait 1 20", "waitaof 0 1 20", "wait 0 0") == [0, [1, 0], 0]
    assert client.ask("multi", "wait 1 0", "exec")[-1] == [0]


def test_consumer_is_inactive_since_its_last_entry(node: FakeNode, client: Client) -> None:
    client.ask("xadd s 1 f v", "xgroup create s g 0", "xreadgroup group g a streams s >")
    node.log.time_ms += 100_000
    client.ask("xreadgroup group g a streams s 0", "xgroup createconsumer s g b")
    busy, new = client.ask("xinfo consumers s g")
    assert (busy[6], new[7]) == ("inactive", -1) and busy[7] - busy[5] >= 100_000


def test_scripts_have_what_newer_servers_offer(node: FakeNode, client: Client, caplog: Any) -> None:
    library = (
        "#!lua name=a\nserver.register_function('f', function() return server.call('ping') end)"
    )
    with redis.Redis(port=node.engine.port) as other:
        assert other.function_restore(other.function_dump())
        other.function_load(library)
        assert other.fcall("f", 0) == b"PONG"
        decoded = other.eval("return cjson.decode(ARGV[1])", 0, '["a\tb", +1]')
        assert decoded == [b"a\tb", 1]
        other.eval("for n = 1, 99 do redis.log(redis.LOG_WARNING, 'line', n) end", 0)
        for script in ("return redis.error_reply('MINE x')", "error({err='MINE y'})"):
            with pytest.raises(redis.ResponseError):
                other.eval(script, 0)
        assert other.info("errorstats")["errorstat_MINE"] == {"count": 2}
    lines = [one[1:] for one in caplog.record_tuples if one[0] == "pyraft_fast.scripts"]
    assert lines == [(logging.WARNING, f"script: 'line {n}'") for n in range(1, 11)]
