"""DUMP and RESTORE against redis-server: each side accepts the other's dumps, in all encodings."""

import random
import struct
from typing import Any

import pytest

from pyraft_fast._commands.data import dump
from pyraft_fast._native._entry import packb
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._rdb.writer import FORMS, length
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.rules import ANY_RDB_VERSION
from pyraft_fast._store.types import LongList, RedisList, RedisSet, SortedSet, TreeNode
from pyraft_fast._store.words import raw, text
from pyraft_fast.errors import CommandError
from tests.support.peers import version_of
from tests.support.twins.rdb_twin import encode_listpack
from tests.unit.commands.dumps import EDGES, sealed, words_of
from tests.unit.commands.fake_node import START_MS, FakeNode, shown

# redis-server settings that choose a value's encoding: the defaults, nothing packed, all packed.
USUAL = {
    "hash-max-listpack-entries": 512, "hash-max-listpack-value": 64,
    "set-max-intset-entries": 512, "zset-max-listpack-entries": 128,
    "zset-max-listpack-value": 64, "list-max-listpack-size": -2, "list-compress-depth": 0,
    "stream-node-max-entries": 100, "rdbcompression": "yes",
}  # fmt: skip
LOOSE = {
    **USUAL, "hash-max-listpack-entries": 0, "set-max-intset-entries": 0,
    "zset-max-listpack-entries": 0, "list-max-listpack-size": 1, "stream-node-max-entries": 2,
    "rdbcompression": "no",
}  # fmt: skip
PACKED = {
    **USUAL, "hash-max-listpack-entries": 10_000, "hash-max-listpack-value": 100_000,
    "zset-max-listpack-entries": 10_000, "zset-max-listpack-value": 100_000,
    "list-max-listpack-size": 10_000, "list-compress-depth": 1,
    "stream-node-max-entries": 10_000,
}  # fmt: skip


@pytest.fixture
def ours() -> FakeNode:
    node = FakeNode()
    node.store.agree(Agreement(level=2))
    return node


def accept_dumps_of(client: Any, node: FakeNode) -> None:
    """Level 2 refuses the newest formats."""
    if version_of(client) != "Redis 7.0":
        node.store.agree(Agreement(LEVEL))


def fill(client: Any, rng: random.Random) -> None:
    """Create a key of each type."""
    client.flushall()
    count = rng.choice([1, 3, 40, 200])
    client.set("string", rng.choice(EDGES).encode("utf-8", "surrogateescape"))
    words = [raw(word) for word in words_of(rng, count)]
    client.rpush("list", *words, *words[:2])
    client.sadd("set", *words)
    scale = 2 ** rng.choice([0, 10, 20, 40])  # an intset has 16, 32 or 64 bits per member
    client.sadd("numbers", *(number * scale for number in range(-1, count)))
    client.sadd("numbers", *(rng.randint(-(2**15), 2**15) for _ in range(count)))
    client.hset("hash", mapping={word: rng.choice(words) for word in words})
    scores = [0, -1.5, 1e300, 3, float("inf"), float("-inf"), 0.1, 2**53, 127, 17]
    client.zadd("zset", {word: rng.choice(scores) for word in words})
    fill_stream(client, rng, words)


def fill_stream(client: Any, rng: random.Random, words: list[bytes]) -> None:
    ids = []
    for at in range(rng.choice([1, 5, 150])):
        fields = [b"a", b"b"] if rng.random() < 0.7 else rng.sample(words, 1)
        entry = {field: rng.choice(words) for field in fields}
        ids.append(client.xadd("stream", entry, id=f"{10**12 + at // 3}-{at % 3 * 2**40 + 1}"))
    client.xgroup_create("stream", "none", 0)
    client.xgroup_create("stream", "some", 0)
    client.xgroup_createconsumer("stream", "some", "idle")
    client.xreadgroup("some", "one", {"stream": ">"}, count=3)
    client.xreadgroup("some", text(b"tw\xffo").encode("utf-8", "surrogateescape"), {"stream": ">"})
    client.xack("stream", "some", ids[0])
    client.xdel("stream", *rng.sample(ids, len(ids) // 4), "1-1")


LOOKS: dict[str, list[list[str]]] = {
    "string": [["get"]],
    "list": [["lrange", "0", "-1"]],
    "set": [["smembers"]],
    "numbers": [["smembers"]],
    "hash": [["hgetall"]],
    "zset": [["zrange", "0", "-1", "withscores"]],
    "stream": [
        ["xrange", "-", "+"], ["xlen"], ["xinfo groups"], ["xinfo consumers", "some"],
        ["xpending", "some"], ["xpending", "some", "-", "+", "1000"], ["xinfo stream"],
    ],
}  # fmt: skip
# Idle times depend on when we ask, and radix tree sizes are internal to Redis.
PASSING = ("idle", "inactive", "radix-tree-keys", "radix-tree-nodes")
PRODUCER_FIELDS = ("idmp-", "pids-", "iids-")  # of XADD IDMP in Redis 8.6, which a node lacks


def plain(value: Any) -> Any:
    if isinstance(value, dict):
        return {plain(k): plain(v) for k, v in value.items() if plain(k) not in PASSING}
    if isinstance(value, (list, tuple)):
        return [plain(item) for item in value]
    return text(value) if isinstance(value, bytes) else value


def look(ask: Any, key: str) -> list[Any]:
    """The replies to every query about a key."""
    found = []
    for name, *more in LOOKS[key]:
        reply = plain(shown(ask(*name.split(), key, *more)))
        if name in ("smembers", "hgetall"):
            flat = list(reply)
            pairs = list(zip(flat[::2], flat[1::2], strict=True)) if name == "hgetall" else flat
            reply = sorted(pairs)
        elif name == "zrange":
            reply = [float(part) if at % 2 else part for at, part in enumerate(reply)]
        elif name == "xpending" and len(more) > 1:
            reply = [[entry, owner, count] for entry, owner, _, count in reply]
        elif name.startswith("xinfo"):
            reply = [without_passing(one) for one in (reply if "stream" not in name else [reply])]
        found.append(reply)
    return found


def without_passing(flat: Any) -> dict[str, Any]:
    known = flat if isinstance(flat, dict) else dict(zip(flat[::2], flat[1::2], strict=True))
    return {
        name: value
        for name, value in known.items()
        if name not in PASSING and not name.startswith(PRODUCER_FIELDS)
    }


def asking(client: Any) -> Any:
    """Return a function that gets raw replies, without redis-py's conversions."""
    connection = client.connection_pool.get_connection()

    def ask(*words: str) -> Any:
        connection.send_command(*(raw(word) for word in words))
        return connection.read_response()

    return ask


@pytest.mark.parametrize("settings", [USUAL, LOOSE, PACKED], ids=["usual", "loose", "packed"])
@pytest.mark.parametrize("seed", range(5))
@pytest.mark.usefixtures("low_thresholds")
def test_each_side_restores_what_the_other_dumps(
    ours: FakeNode, redis_client: Any, settings: dict[str, Any], seed: int
) -> None:
    accept_dumps_of(redis_client, ours)
    theirs = asking(redis_client)
    for name, value in settings.items():
        redis_client.config_set(name, value)
    try:
        fill(redis_client, random.Random(seed))
        for key in LOOKS:
            before = look(theirs, key)
            payload = text(theirs("dump", key))
            assert ours.run("restore", key, "0", payload) == "OK"
            assert look(ours.run, key) == before, key
            back = text(ours.run("dump", key))
            assert theirs("restore", key, "0", back, "replace") == b"OK", key
            assert look(theirs, key) == before, key
    finally:
        for name, value in USUAL.items():
            redis_client.config_set(name, value)
        redis_client.flushall()


def test_values_of_programs_are_dumped_as_redis_holds_them(
    ours: FakeNode, redis_client: Any
) -> None:
    theirs = asking(redis_client)
    ours.store.data.update(
        string=5,
        list=RedisList(["a", 7, 1.5, b"\xff"]),
        set=RedisSet(["b", 3]),
        hash={"f": 1, 2: "g"},
        zset=SortedSet([("m", 1.5)]),
        numbers=RedisSet(["1"]),
    )
    for key in ours.store.data:
        assert theirs("restore", key, "0", text(ours.run("dump", key))) == b"OK"
    assert theirs("get", "string") == b"5"
    assert theirs("lrange", "list", "0", "-1") == [b"a", b"7", b"1.5", b"\xff"]
    assert sorted(theirs("smembers", "set")) == [b"3", b"b"]
    assert theirs("hgetall", "hash") == [b"f", b"1", b"2", b"g"]
    assert theirs("zscore", "zset", "m") == b"1.5"
    redis_client.flushall()
    ours.store.data.update(tree=TreeNode(a="b"), deep=RedisList([["x"]]), odd={"a": RedisList()})
    for key in ("tree", "deep", "odd"):
        with pytest.raises(CommandError, match="cannot be dumped"):
            ours.run("dump", key)


@pytest.mark.parametrize("level", [2, LEVEL])
@pytest.mark.parametrize("odd", ["a", "\ud800", "\udcc3\udca9", RawText(b"\xff" * 300), b"a", 7])
def test_values_of_texts_are_dumped_alike_with_and_without_the_shortcut(
    ours: FakeNode, monkeypatch: pytest.MonkeyPatch, level: int, odd: object
) -> None:
    """Scripts can store a payload, so its bytes must not change."""
    ours.store.agree(Agreement(level))
    texts = [*EDGES, "x" * 70_000]
    values = [
        "", odd, {}, dict.fromkeys(texts, odd), {str(odd): "v"}, RedisSet(), RedisList(),
        RedisSet([*texts, str(odd)]), RedisList([*texts, odd]), LongList([odd, *["\u00fc"] * 600]),
    ]  # fmt: skip
    for number, value in enumerate(values):
        ours.store.data.create(str(number), value)

    def payloads() -> list[object]:
        found: list[object] = []
        for number in range(len(values)):
            try:
                found.append(ours.run("dump", str(number)))
            except (CommandError, UnicodeEncodeError) as error:
                found.append(str(error))
        return found

    quick = payloads()
    monkeypatch.setattr(dump, "_pieces_of_texts", lambda value: None)
    assert quick == payloads()


def test_options_and_errors_are_those_of_redis(ours: FakeNode, redis_client: Any) -> None:
    accept_dumps_of(redis_client, ours)
    theirs = asking(redis_client)
    redis_client.flushall()
    redis_client.set("a", "value")
    good = text(redis_client.dump("a"))
    data = raw(good)[:-10]
    redis_client.delete("a")
    commands = [
        ["restore", "a", "0", good], ["restore", "a", "0", good], ["get", "a"],
        ["restore", "a", "0", good, "replace", "idletime", "7"], ["dump", "nothing"],
        ["restore", "a", "-1", good, "replace"], ["restore", "a", "x", good, "replace"],
        ["restore", "a", "0", good, "replace", "idletime", "-1"],
        ["restore", "a", "0", good, "replace", "freq", "256"],
        ["restore", "a", "0", good, "replace", "freq", "255"],
        ["restore", "a", "0", good, "freq", "1", "idletime", "1"],
        ["restore", "a", "0", good, "idletime"], ["restore", "a", "0", good, "nonsense"],
        ["restore", "a", "0", good[:-1], "replace"], ["restore", "a", "0", "", "replace"],
        ["restore", "a", "0", "x" * 30, "replace"], ["get", "a"],
        ["restore", "a", "0", sealed(b"\x00\x3fab"), "replace"],
        ["restore", "a", "0", sealed(b"\x63\x01a"), "replace"],
        ["restore", "a", "0", sealed(b"\x01\x00"), "replace"],
        ["restore", "a", "0", sealed(b"\x02\x02\x01a\x01a"), "replace"], ["get", "a"],
        ["restore", "a", "1", good, "absttl"], ["restore", "a", "1", good, "absttl", "replace"],
        ["exists", "a"], ["restore", "a", "100000000", good], ["ttl", "a"],
        ["restore", "a"], ["dump"],
    ]  # fmt: skip
    if ours.store.level < ANY_RDB_VERSION:  # unlike Redis, we now read known types of any version
        commands.append(["restore", "a", "0", sealed(data, 200), "replace"])
    for command in commands:
        try:
            expected: Any = plain(theirs(*command))
        except Exception as error:  # its class adds no information
            expected = str(error)
        if command[0] == "ttl":
            expected = pytest.approx(expected, abs=10)  # Redis' clock runs, and ours stands still
        reply = shown(ours.ask(*command))
        reply = text(reply) if isinstance(reply, bytes) else reply
        if isinstance(reply, str) and reply.startswith("-"):
            reply = reply.removeprefix("-").removeprefix("ERR ")
            reply = reply.partition(": it ")[0]  # our error also says what is wrong
        assert reply == expected, command[:1] + command[2:]
    redis_client.flushall()


def test_deadlines_and_times_are_by_the_wall_clock(ours: FakeNode) -> None:
    ours.store.agree(Agreement(level=2, shift_ms=5000))
    ours.run("set", "a", "1")
    payload = text(ours.run("dump", "a"))
    ours.run("restore", "b", START_MS + 9000, payload, "absttl")
    assert ours.run("pttl", "b") == 4000
    ours.run("restore", "c", 9000, payload)
    assert ours.run("pttl", "c") == 9000
    ours.run("xadd", "s", "1-1", "f", "v")
    ours.run("xgroup", "create", "s", "g", "0")
    ours.run("xreadgroup", "group", "g", "one", "streams", "s", ">")
    there = text(ours.run("dump", "s"))
    ours.store.agree(Agreement(level=2, shift_ms=1000))  # another cluster, with another clock shift
    ours.clock_ms += 7000
    ours.run("restore", "t", 0, there)
    assert ours.run("xpending", "s", "g", "-", "+", "9")[0][2] == 7000
    assert ours.run("xpending", "t", "g", "-", "+", "9")[0][2] == 3000


def test_a_damaged_payload_changes_nothing(ours: FakeNode, redis_client: Any) -> None:
    """Any payload with a valid checksum must give either an error or a valid value."""
    rng = random.Random(7)
    fill(redis_client, rng)
    redis_client.config_set("list-compress-depth", 1)
    ours.run("set", "k", "v")
    for key in LOOKS:
        data = redis_client.dump(key)[:-10]
        for _ in range(300):
            bad = bytearray(data[: rng.randint(1, len(data))] if rng.random() < 0.3 else data)
            for _ in range(rng.randint(1, 3)):
                at = rng.randrange(min(len(bad), 64) if rng.random() < 0.5 else len(bad))
                bad[at] = rng.choice([0, 0xFF, 0x80, 0x81, 0xC3, rng.randrange(256)])
            reply = ours.ask("restore", "k", "0", sealed(bytes(bad)), "replace")
            if isinstance(reply, Exception):
                assert isinstance(reply, CommandError), bad
                assert ours.run("get", "k") == "v"
            else:
                assert raw(text(ours.run("dump", "k")))
                ours.run("set", "k", "v")
    redis_client.config_set("list-compress-depth", 0)
    redis_client.flushall()


def stream_of(parts: list[Any], added: int = 1, time_ms: int = 1, count: int = 1) -> str:
    """A stream whose only listpack has these parts, and whose entry was delivered to a group."""
    first = struct.pack(">QQ", 5, 1)
    packed = encode_listpack(parts)
    numbers = (1, 5, 1, 5, 1, 0, 0, added, 1)  # length, ids, and one group
    data = bytes([FORMS["stream"], 1, 16]) + first + length(len(packed)) + packed
    data += b"".join(map(length, numbers)) + b"\x01g\x05\x01\x01" + length(1)
    seen = time_ms.to_bytes(8, "little", signed=True)
    data += first + seen + length(count) + b"\x01\x03ann" + seen + b"\x01" + first
    return sealed(data)


ENTRY = [1, 0, 1, "f", 0, 2, 0, 0, "v", 4]


def test_a_stream_cannot_be_made_that_no_snapshot_holds(ours: FakeNode) -> None:
    """Each payload would be in the log, where the first could hang every node."""
    for parts, more in (
        ([2, 0, 1, "f", 0, 0, 0, 0, "-5", "1", "1", "1"], {}),
        ([1, 0, 1, "f", 0, 2, "-9", 0, "v", 4], {}),
        (ENTRY, {"added": 2**64 - 1}),
        (ENTRY, {"time_ms": -(2**63)}),
        (ENTRY, {"count": 2**64 - 1}),
    ):
        with pytest.raises(CommandError, match="Bad data format"):
            ours.run("restore", "s", "0", stream_of(parts, **more))
    ours.run("restore", "s", "0", stream_of(ENTRY, added=2**63 - 1))
    assert ours.run("xrange", "s", "-", "+") == [["5-1", ("f", "v")]]
    ours.run("xadd", "s", "*", "f", "v")
    ours.run("xclaim", "s", "g", "bob", "0", "5-1")
    assert all(packb(list(item)) for item in ours.store.dump_items())
