"""Long values that are not ASCII, on each way through real nodes."""

import json
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from typing import Any

import pytest
import redis

from tests.e2e.cluster import Node, eventually

VALUE = Random(1).randbytes(20_000)
TEXT = VALUE.decode("utf-8", "surrogateescape")
PROGRAM = """
import json
from pyraft_fast import raft

node = raft.make_default_node()
table = node.worker.handler
hget = node.get_handler_func("hget")

def look(node, words):
    return json.dumps([
        words[1],
        hget(node, ["hget", "seen", "f"]),
        node.get_handler_func("hvals")(node, ["hvals", "seen"])[0],
        node.call("hgetall", "seen")[1],
        node.request("hgetall", "seen")[1],
        node.data["seen"]["f"],
    ])

table["look"] = [look, "r", 1, 1]
table["look-and-log"] = [look, "we", 1, 1]
table["setnx"] = [lambda node, words: json.dumps(words[2]), "we", 2, 2]
raise SystemExit(node.run())
"""


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    folder = tmp_path_factory.mktemp("binary")
    (folder / "program.py").write_text(PROGRAM)
    node = Node("1", folder / "1", program=["program.py"]).start()
    try:
        eventually(node.is_ready)
        yield node
    finally:
        node.cleanup()


@pytest.fixture
def client(node: Node) -> Iterator[redis.Redis]:
    with node.client(decode_responses=False) as client:
        client.flushall()
        yield client


def once(client: redis.Redis, *words: Any) -> Any:
    wrapped = ["raft.once", time.time_ns(), 1, int(time.time() + 60) * 1000, *words]
    answer = client.execute_command(*wrapped)
    assert client.execute_command(*wrapped) == answer
    return answer


def queued(client: redis.Redis, *words: Any) -> Any:
    return client.pipeline().execute_command(*words).execute()[0]


def watched(client: redis.Redis, *words: Any) -> Any:
    with client.pipeline() as transaction:
        transaction.watch("other")
        transaction.multi()
        return transaction.execute_command(*words).execute()[0]


def scripted(client: redis.Redis, *words: Any) -> Any:
    return client.eval("return redis.call(unpack(ARGV))", 0, *words)


SENDERS = [redis.Redis.execute_command, once, queued, watched]


def is_compact(client: redis.Redis, key: str) -> bool:
    return len(VALUE) < client.memory_usage(key) < 1.2 * len(VALUE)


@pytest.mark.parametrize("send", [*SENDERS, scripted])
def test_a_value_takes_its_size_however_it_arrives(client: redis.Redis, send: Any) -> None:
    send(client, "rpush", "list", VALUE)
    assert is_compact(client, "list")
    assert send(client, "lpop", "list") == VALUE
    send(client, "hset", VALUE, VALUE, VALUE)
    assert client.hgetall(VALUE) == {VALUE: VALUE}


def store_in_each_type(client: redis.Redis) -> None:
    client.set("string", VALUE)
    client.rpush("list", VALUE)
    client.hset("hash", "f", VALUE)
    client.execute_command("hsetex", "expiring", "ex", 999, "fields", 1, "f", VALUE)
    client.xadd("stream", {"f": VALUE})


def test_it_still_does_after_a_restart_from_a_snapshot(node: Node, client: redis.Redis) -> None:
    store_in_each_type(client)
    dumps = {key: client.dump(key) for key in client.scan_iter()}
    client.save()
    node.stop()
    eventually(node.start().is_ready)
    for key, dump in dumps.items():
        assert VALUE in dump
        assert client.dump(key) == dump
        assert is_compact(client, key), key


@pytest.mark.parametrize("name", ["look", "look-and-log"])
def test_a_handler_gets_only_str(client: redis.Redis, name: str) -> None:
    client.hset("seen", "f", VALUE)
    assert json.loads(client.execute_command(name, VALUE)) == [TEXT] * 6


@pytest.mark.parametrize("send", SENDERS)
def test_so_does_one_that_replaces_a_built_in_command(client: redis.Redis, send: Any) -> None:
    client.response_callbacks.clear()
    assert json.loads(send(client, "setnx", "k", VALUE)) == TEXT


def test_an_rdb_file_has_its_bytes(node: Node, client: redis.Redis, tmp_path: Path) -> None:
    store_in_each_type(client)
    file = tmp_path / "dump.rdb"
    subprocess.run(["redis-cli", "-p", str(node.port), "--rdb", file], check=True, timeout=30)
    assert file.read_bytes().count(VALUE) == client.dbsize()


def test_a_restricted_user_stores_it_through_a_script(node: Node, client: redis.Redis) -> None:
    client.execute_command("acl", "setuser", "ann", "on", ">secret", "~list", "+@all")
    with node.client(decode_responses=False, username="ann", password="secret") as ann:
        scripted(ann, "rpush", "list", VALUE)
        assert is_compact(client, "list")
        assert scripted(ann, "lrange", "list", 0, -1) == [VALUE]
        with pytest.raises(redis.exceptions.NoPermissionError):
            ann.rpush("other", VALUE)


def test_a_blocked_client_gets_it_and_leaves_the_rest_compact(client: redis.Redis) -> None:
    with ThreadPoolExecutor() as pool:
        popped = pool.submit(client.blpop, "jobs")
        eventually(lambda: client.info("clients")["blocked_clients"])
        client.rpush("jobs", VALUE, VALUE)
        assert tuple(popped.result()) == (b"jobs", VALUE)
    assert is_compact(client, "jobs")


def test_subscribers_monitors_and_the_slow_log_see_it(client: redis.Redis) -> None:
    message = ("hello " * 100 + "\N{PARTY POPPER}").encode()
    client.config_set("slowlog-log-slower-than", 0)
    client.config_set("notify-keyspace-events", "EA")
    with client.pubsub() as listener, client.monitor() as monitor:
        listener.psubscribe("*")
        assert listener.get_message(timeout=10)
        client.publish("news", message)
        client.set("k", message)
        assert [listener.get_message(timeout=10)["data"] for _ in range(2)] == [message, b"k"]
        shown = next(line["command"] for line in monitor.listen() if "news" in line["command"])
    assert shown.startswith("PUBLISH news hello hello")
    assert any(entry["command"].startswith(b"SET k hello") for entry in client.slowlog_get())
