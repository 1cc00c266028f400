"""What clients see of two groups."""

import asyncio
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from redis.exceptions import ClusterCrossSlotError, MovedError

from pyraft_fast._native._routing import slot_of
from pyraft_fast.client import AsyncClient, Client
from pyraft_fast.errors import CommandError
from tests.e2e.cluster import Node, eventually
from tests.e2e.groups.nodes import ask, groups, tool
from tests.support.peers import require_program

pytestmark = pytest.mark.smoke

LIBRARY = "#!lua name=lib\nredis.register_function('first', function(keys) return keys[1] end)"


@pytest.fixture(scope="module")
def two(tmp_path_factory):
    with groups(tmp_path_factory.mktemp("groups"), 2) as made:
        yield made


def test_keys_of_other_groups_are_redirected(two):
    with pytest.raises(MovedError, match=f"12182 {two[1].addr}"):
        two.ask(0, "SET", "foo", 1)
    for words in (["MGET", "b", "c"], ["SORT", "b", "STORE", "c"], ["WATCH", "b", "c"]):
        with pytest.raises(ClusterCrossSlotError):
            two.ask(0, *words)
    assert two.ask(0, "MSET", "{b}1", 1, "{b}2", 2) == "OK"
    assert two.ask(0, "CLUSTER", "MYID") != two.ask(1, "CLUSTER", "MYID")
    assert sorted(two.ask(0, "CLUSTER", "GETKEYSINSLOT", slot_of("b"), 9)) == ["{b}1", "{b}2"]
    assert [shard["nodes"][0]["port"] for shard in two.ask(1, "CLUSTER", "SHARDS")] == [
        two[0].port,
        two[1].port,
    ]


@pytest.mark.parametrize(
    "command, error",
    [
        ("SWAPDB 0 1", "not allowed in cluster mode"),
        ("TSET /a b c", "not allowed in cluster mode"),
        ("SYNC", "not allowed in cluster mode"),
        ("SORT b BY w*", "denied in Cluster mode"),
        ("EVAL redis.call('get','c') 1 b", "same slot"),
        ("EVAL redis.call('get','foo') 0", "non local key"),
        ("EVAL redis.call('flushall') 0", "not allowed from scripts"),
        ("ACL SETUSER default >password", "--cluster-secret-file"),
        ("CLUSTER MIGRATESLOTS", "syntax"),
        ("CLUSTER MIGRATESLOTS SLOTSRANGE 1 NODE {other}", "syntax"),
        ("CLUSTER MIGRATESLOTS SLOTSRANGE 2 1 NODE {other}", "not a range"),
        ("CLUSTER MIGRATESLOTS SLOTSRANGE 1 16384 NODE {other}", "out of range"),
        ("CLUSTER MIGRATESLOTS SLOTSRANGE 1 2 NODE nobody", "Unknown node"),
        ("CLUSTER MIGRATESLOTS SLOTSRANGE 1 2 NODE {own}", "another group"),
        ("CLUSTER MIGRATESLOTS SLOTSRANGE 0 16383 NODE {other}", "does not own"),
        ("CLUSTER CANCELSLOTMIGRATIONS", "No migrations"),
        ("CLUSTER FORGET {other}", "still belong"),
        ("CLUSTER FORGET {own}", "cannot be removed"),
    ],
)
def test_invalid_commands_are_refused_with_their_reason(two, command, error):
    own, other = (two.ask(number, "CLUSTER", "MYID") for number in range(2))
    with pytest.raises(redis.ResponseError, match=error):
        two.ask(0, *command.format(own=own, other=other).split())


def test_a_command_that_ran_once_is_still_checked_where_it_is_forbidden(two):
    with two[0].client() as client:
        for _ in range(2):
            assert client.keys("nothing") == []
            assert client.execute_command("CLUSTER", "KEYSLOT", "b") == slot_of("b")
            assert client.eval("return 1", 0) == 1
            with pytest.raises(redis.ResponseError, match="not allowed from scripts"):
                client.eval("return redis.call('keys', '*')", 0)
            with pytest.raises(redis.ResponseError, match="not allowed inside a transaction"):
                client.pipeline().execute_command("CLUSTER", "KEYSLOT", "b").execute()
            with pytest.raises(MovedError):
                client.eval("return 1", 1, "foo")


def test_redis_cli_and_redis_benchmark_work_in_cluster_mode(two):
    cli = require_program("redis-cli")
    benchmark = require_program("redis-benchmark")
    two.wait_for_map()
    check = subprocess.check_output([cli, "--cluster", "check", two[0].addr], text=True)
    assert "All nodes agree" in check and "All 16384 slots covered" in check
    flags = f"--cluster -p {two[0].port} -n 200 -c 4 -q -t set,get,mset".split()
    out = subprocess.check_output([benchmark, *flags], text=True, timeout=60)
    assert out.count("requests per second") == 3


def test_every_type_moves_with_its_database_and_deadline(two):
    source = two.owner("{t}")
    writes = (
        "SET {t}s é EX 1000", "RPUSH {t}l a b", "HSET {t}h f v", "SADD {t}e a b", "ZADD {t}z 1.5 a",
        "XADD {t}x 1-1 f v", "XGROUP CREATE {t}x g 0", "PFADD {t}p a", "SETBIT {t}b 0 1",
        "EXPIREAT {t}l 4000000000", "COPY {t}h {t}s DB 3",
    )  # fmt: skip
    for command in writes:
        two.ask(source, *command.split())

    def dumps(group):
        return [ask(two[group], "DUMP", "{t}" + k, decode_responses=False) for k in "slhezxpb"]

    before, target = dumps(source), two.move("{t}")
    assert dumps(target) == before and None not in before
    assert 900 < two.ask(target, "TTL", "{t}s") <= 1005
    assert two.ask(target, "EXPIRETIME", "{t}l") == 4000000000
    assert ask(two[target], "HGET", "{t}s", "f", db=3) == "v"
    assert two.ask(source, "KEYS", "{t}*") == []
    two.ask(target, "DEL", "{t}h")
    assert two.ask(two.move("{t}"), "EXISTS", "{t}h", "{t}l") == 1


def test_transactions_stay_in_one_slot_and_watches_break(two):
    with two[0].client() as client:
        assert client.pipeline().set("{c}1", 1).get("{c}1").execute() == [True, "1"]
        with pytest.raises(ClusterCrossSlotError):
            client.pipeline().set("c", 1).set("b", 1).execute()
        with client.pipeline() as pipe:
            pipe.watch("f")
            two.move("f")
            pipe.multi()
            with pytest.raises(redis.WatchError):
                pipe.set("c", 1).execute()
        assert client.get("c") is None


def test_a_repeated_write_is_recognized_by_the_new_owner(two):
    source = two.owner("once")
    words = "RAFT.ONCE", "s", 1, two.ask(source, "RAFT.CLOCK") + 600_000, "INCR", "once"
    assert two.ask(source, *words) == 1
    target = two.move("once")
    with pytest.raises(MovedError):
        two.ask(source, *words)
    assert (two.ask(target, *words), two.ask(target, "GET", "once")) == (1, "1")


def test_waiting_listening_and_caching_clients_are_told_of_a_move(two):
    node = two[two.owner("jobs")]
    with ThreadPoolExecutor() as pool, two.client() as client, node.client() as direct:
        popped = pool.submit(client.blpop, "jobs", 15)
        listener = direct.connection_pool.get_connection()
        listener.send_command("CLIENT", "ID")
        with node.client(single_connection_client=True) as caching:
            caching.client_tracking_on(listener.read_response())
            caching.get("{jobs}cached")
            for words in (("SSUBSCRIBE", "jobs"), ("SUBSCRIBE", "__redis__:invalidate")):
                listener.send_command(*words)
                listener.read_response()
            eventually(lambda: node.info("clients")["blocked_clients"] == "1")
            two.ask(two.move("jobs"), "RPUSH", "jobs", "a")
            assert list(popped.result()) == ["jobs", "a"]
            assert listener.read_response() == ["message", "__redis__:invalidate", None]
            assert listener.read_response() == ["sunsubscribe", "jobs", 0]


def test_messages_reach_other_groups_in_order(two):
    with two[0].client() as sender, two[1].client() as receiver, receiver.pubsub() as channel:
        channel.subscribe("news")
        assert channel.get_message(timeout=20)["type"] == "subscribe"
        for number in range(20):
            sender.publish("news", number)
        sender.eval("redis.call('publish', 'news', 20)", 0)
        assert [int(channel.get_message(timeout=20)["data"]) for _ in range(21)] == [*range(21)]


def test_functions_and_settings_hold_in_all_groups(two):
    assert two.ask(1, "FUNCTION", "LOAD", LIBRARY) == "lib"
    with two.client() as client:
        assert [client.fcall("first", 1, key) for key in ("foo", "b")] == ["foo", "b"]
        client.function_load(LIBRARY)  # sent to each group
        client.function_delete("lib")
    assert two.ask(1, "FUNCTION", "LIST") == []
    two.ask(1, "CONFIG", "SET", "notify-keyspace-events", "Ex")
    assert two.ask(0, "CONFIG", "GET", "notify-k*") == {"notify-keyspace-events": "xE"}


def test_our_clients_follow_slots(two):
    keys = [f"n{number}" for number in range(8)]
    assert {two.owner(key) for key in keys} == {0, 1}

    async def count(blocking):
        async with AsyncClient(two[1].addr) as client:
            for turn in (1, 3):
                assert [blocking.command("INCR", key) for key in keys] == [turn] * 8
                calls = (client.command("INCR", key) for key in keys)
                assert await asyncio.gather(*calls) == [turn + 1] * 8
                two.move("n0")

    with Client(two[1].addr) as client, Client(two[0].addr, group=1) as second:
        asyncio.run(count(client))
        with pytest.raises(CommandError, match="group=N"):
            client.command("DBSIZE")
        assert second.command("DBSIZE") == two.ask(1, "DBSIZE")


def test_our_clients_send_scripts_and_messages_to_any_group(two):
    keys = [f"s{number}" for number in range(8)]
    assert {two.owner(key) for key in keys} == {0, 1}
    script = "return redis.call('incr', KEYS[1])"
    with Client(two[0].addr) as client:
        for turn in (1, 2):
            assert [client.command("EVAL", script, 1, key) for key in keys] == [turn] * 8
            two.move("s0")
        assert client.command("EVAL", "return 7", 0) == 7
        for key in keys:
            assert client.command("XGROUP", "CREATE", f"{{{key}}}x", "g", "$", "MKSTREAM") == "OK"
            assert client.command("SPUBLISH", key, "hello") == 0
        for group in (0, 1):
            with two[group].client() as theirs, theirs.pubsub() as listener:
                listener.subscribe(f"news{group}")
                assert listener.get_message(timeout=20)["type"] == "subscribe"
                client.command("PUBLISH", f"news{group}", "hello")
                assert listener.get_message(timeout=20)["type"] == "message"


def test_a_move_into_a_full_cache_fails_instead_of_emptying_it(two):
    source, slot = two.owner("big"), slot_of("big")
    two.ask(source, "SET", "big", 1)
    # Without this value, a garbage collection could free enough to make room for the move.
    cached = next(key for key in "abcd" if two.owner(key) != source)
    two.ask(1 - source, "SETRANGE", f"{{{cached}}}large", 40_000_000, "x")
    limit = int(int(two[1 - source].info("memory")["used_memory"]) * 1.07)
    two.ask(1 - source, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru", "maxmemory", limit)
    try:
        two.begin_move(source, 1 - source, slot, slot)
        assert "maxmemory" in two.outcome(source)["message"]
    finally:
        two.ask(1 - source, "CONFIG", "SET", "maxmemory", 0)
    assert two.ask(source, "GET", "big") == "1"
    assert two.ask(1 - source, "DEL", f"{{{cached}}}large") == 1


@pytest.mark.long
def test_all_groups_are_backed_up_restored_and_imported(two, tmp_path):
    file, keys = tmp_path / "backup", [f"saved{number}" for number in range(20)]
    with two.client() as client:
        client.flushall()
        for key in keys:
            client.set(key, key, ex=1000)
        client.rpush("long", *range(25_000))  # imported in pieces
        done = tool("backup", f"{two[1].addr},{two[0].addr}", file)
        assert done.returncode == 0, done.stderr
        client.flushall()
        done = tool("import", file, "--to", two[1].addr)
        assert (client.mget_nonatomic(keys), client.llen("long")) == (keys, 25_000), done.stderr
    node = Node("1", tmp_path / "restored").start("-l", str(file))
    try:
        assert eventually(lambda: ask(node, "MGET", *keys)) == keys
        assert ask(node, "DBSIZE") == 21
        assert all(800 < ask(node, "TTL", key) <= 1005 for key in keys)
    finally:
        node.cleanup()
    part = next(two[1].folder.glob("*.dat"))
    assert "only one group" in tool("restore", part, "-i", 1, "--dir", tmp_path / "part").stderr
