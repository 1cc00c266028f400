"""Commands on large values and keyspaces do work in proportion to their answer."""

import tracemalloc
from collections import Counter
from itertools import product
from random import Random
from typing import Any

import pytest

from pyraft_fast._commands.data import picks
from pyraft_fast._native._elements import layouts_hold
from pyraft_fast._native._entry import Packed
from pyraft_fast._native._keyspace import storable
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.words import raw, text
from tests.unit.commands.fake_node import START_MS, FakeNode
from tests.unit.commands.redis_replies import of_redis, ours

STRINGS = {
    "binary": lambda size: text(Random(size).randbytes(size)),
    "ascii": lambda size: "a" * size,
    "latin": lambda size: "\u00e9" * (size // 2),
    "chinese": lambda size: "\u4e2d" * (size // 3),
}


def node_at(level: int) -> FakeNode:
    node = FakeNode()
    node.store.agree(Agreement(level=level))
    return node


def digested(node: FakeNode, command: list[str]) -> tuple[Any, int]:
    store = node.store
    store.tracker.digest.begin()
    return ours(node, command), store.tracker.digest.end(command[0], store.data, store.deadlines)


def string_command(rng: Random, size: int) -> list[str]:
    at = rng.choice((rng.randrange(size), size + rng.randrange(-40, 40)))
    bit = str(8 * at + rng.randrange(8))
    word = text(rng.choice((b"", b"\xc3", b"\xa9", rng.randbytes(9))))
    commands = [
        ["append", "k", word],
        ["setrange", "k", str(at), word],
        ["setbit", "k", bit, rng.choice("01")],
        ["bitfield", "k", "overflow", "fail", "incrby", "u13", bit, "5000", "get", "i9", bit],
        ["strlen", "k"],
        ["getbit", "k", bit],
        ["getrange", "k", str(at), str(rng.choice((at + 20, -1, 2**63 - 1)))],
        ["bitcount", "k", bit, "-3", "bit"],
        ["bitpos", "k", rng.choice("01"), str(at)],
        ["copy", "k", "copy", "replace"],
        ["mget", "k", "copy"],
    ]
    return rng.choice(commands)


@pytest.mark.parametrize("level", [2, 3])
@pytest.mark.parametrize("size", [4080, 65_520])  # just below where the stored form changes
@pytest.mark.parametrize("kind", STRINGS)
def test_strings_changed_in_place_match_redis_and_unpacked_ones(
    redis_client: Any, kind: str, size: int, level: int
) -> None:
    """A real Redis is the oracle for the replies. A node that never packs its values is the oracle
    for the digests and the snapshot."""
    node, unpacked, rng = node_at(level), node_at(level), Random(size + level)
    unpacked.data.pack(-1)
    redis_client.flushall()
    commands = [["set", "k", STRINGS[kind](size)]]
    for command in commands + [string_command(rng, size) for _ in range(60)]:
        answer, digest = digested(node, command)
        assert answer == of_redis(redis_client, command), command
        assert (answer, digest) == digested(unpacked, command), command
    assert list(node.store.dump_items()) == list(unpacked.store.dump_items())


@pytest.mark.parametrize("kind", STRINGS)
@pytest.mark.allocations
def test_a_long_string_is_not_copied_or_decoded(kind: str) -> None:
    node = node_at(3)
    lines = (
        "strlen k", "getbit k 9", "getrange k 5 9", "bitcount k 0 9", "bitpos k 1", "append k x",
        "setrange k 7 x", "exists k", "type k", "expire k 99", "ttl k", "persist k", "scan 0",
        "set k v nx", "object encoding k", "setbit k 1 0", "bitfield k incrby u8 0 1", "append k x",
    )  # fmt: skip
    tracemalloc.start()
    try:
        node.run("set", "k", STRINGS[kind](300_000))
        node.run("append", "k", "x")
        for line in lines:
            tracemalloc.reset_peak()
            before = tracemalloc.get_traced_memory()[0]
            digested(node, line.split())
            assert tracemalloc.get_traced_memory()[1] - before < 100_000, line
    finally:
        tracemalloc.stop()


def test_a_string_that_is_still_referenced_does_not_change(node: FakeNode) -> None:
    node.run("setrange", "k", "9000", "a")
    node.run("append", "k", "b")
    view = node.data.view("k")
    node.run("setrange", "k", "9000", "c" * 100_000)
    assert view is not None
    assert view.part(9000, 10_000) == b"ab"
    assert node.run("bitpos", "k", "1") == 8 * 9000 + 1


def test_a_str_is_storable_if_it_survives_encoding() -> None:
    letters = "a\u20ac\ud800\udc7f\udc80\udc90\udca0\udcc1\udcc2\udce0\udced\udcf0\udcf4"
    for word in map("".join, product(letters, repeat=4)):
        survives = not set("\ud800\udc7f") & set(word) and text(raw(word)) == word
        assert storable(word) == survives, ascii(word)


def test_walking_the_keyspace_unpacks_nothing(node: FakeNode) -> None:
    for line in ("hset hash f v", "rpush list a", "sadd set a", "zadd zset 1 a", "sadd last a"):
        node.run(*line.split())
    for key in ("hash", "list", "set", "zset"):
        assert key in node.run("scan", "0", "type", key)[1]
        assert (node.run("type", key), node.run("exists", key)) == (key, 1)
        assert type(dict.get(node.data, key)) is Packed


@pytest.mark.parametrize(
    ("count", "options", "size"),
    [(30_000, "", 250), (3000, "", 30), (3000, "count 10", 30), (3000, "count 7", 7)],
)
def test_default_pages_grow_with_the_keyspace(count: int, options: str, size: int) -> None:
    node = node_at(3)
    node.data.update({f"key:{at}": "v" for at in range(count)})
    cursor = "0"
    for _ in range(4):
        cursor, keys = node.run("scan", cursor, *options.split())
    assert len(keys) == size


def test_the_first_default_page_is_small() -> None:
    node = node_at(LEVEL)
    node.run("sadd", "k", *map(str, range(3000)))
    cursor, first = node.run("sscan", "k", "0")
    _, second = node.run("sscan", "k", cursor)
    assert (len(first), len(second)) == (10, 30)


def test_dbsize_leaves_out_few_or_many_expired_keys() -> None:
    """The oracle is `check_ttl`, asked about every key in turn."""
    node, rng = FakeNode(), Random(1)
    node.store.agree(Agreement(level=3, shift_ms=3))
    for at in range(300):  # these are in the same order as their deadlines
        node.run("set", f"first {at}", "v", "px", str(1 + 3 * at))
    for at in range(6000):  # some deadlines are replaced, and some have no key
        key = rng.choice((str, int))(rng.randrange(2000))
        if at % 9:
            node.data[key] = "v"
        node.store.set_deadline(key, rng.choice((1, -1)) * (START_MS + rng.randrange(1000)))
    for elapsed_ms in (-9, 0, 1, 5, 20, 500, 1000):
        node.clock_ms = START_MS + elapsed_ms
        assert node.run("dbsize") == sum(map(node.check_ttl, node.data))


def test_expired_keys_are_counted_once_in_databases_of_clients() -> None:
    node = node_at(3)
    for number in (0, 5, "machine"):
        store = node.store.databases.enter(number)
        for at in range(1200):
            store.data[f"k{at}"] = "v"
            store.set_deadline(f"k{at}", START_MS)
    for _ in range(4):
        node.run("del", "k999")  # the first entry does not get as far as this key
    assert node.store.databases.count_keys() == 0
    assert node.store.databases.expired_keys == 2400


def test_random_fields_are_the_same_on_all_nodes_whatever_their_gaps() -> None:
    gapped, compact = FakeNode(), FakeNode()
    gapped.data["h"] = {str(at): "v" for at in range(3000)}
    gapped.run("hdel", "h", *map(str, range(0, 3000, 3)))
    compact.data["h"] = dict(gapped.data["h"].items())
    compact.run("hdel", "h", "none")
    for count in ("1", "5", "-5"):
        assert gapped.run("hrandfield", "h", count) == compact.run("hrandfield", "h", count)


@pytest.mark.from_source
@pytest.mark.skipif(not layouts_hold, reason="the plain way takes a pass")
def test_a_plain_read_draws_fields_evenly_without_a_pass(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.data["h"] = {str(at): "v" for at in range(3000)}
    node.run("hdel", "h", *map(str, range(1000, 2000)))
    node.store.watches.runs_replicated = lambda: False
    monkeypatch.setattr(picks, "keys_at", None)
    draws = [node.run("hrandfield", "h", "30") for _ in range(100)]
    assert all(len(set(fields)) == 30 for fields in draws)
    thirds = Counter(int(field) // 1000 for fields in draws for field in fields)
    assert thirds.keys() == {0, 2}
    assert 1350 < thirds[0] < 1650


def test_small_hyperloglogs_are_sparse_as_in_redis(redis_client: Any) -> None:
    node, old = node_at(3), node_at(2)
    redis_client.flushall()
    for count in (0, 1, 50, 1500, 2500):
        adding = ["pfadd", "k", *map(str, range(count))]
        for command in (adding, ["pfmerge", "m", "k"], ["pfcount", "k", "m"]):
            assert ours(node, command) == ours(old, command) == of_redis(redis_client, command)
        for key in "km":
            value, theirs = node.data[key], redis_client.get(key)
            assert (value[:5], value[16:]) == (theirs[:5], theirs[16:])
            assert old.run("strlen", key) == 12_304
