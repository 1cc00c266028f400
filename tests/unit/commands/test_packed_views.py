"""Commands work on the bytes of a packed collection, with the results of the unpacked one."""

from random import Random
from typing import Any

import pytest

from pyraft_fast._native._entry import Packed, packb, unpacked
from pyraft_fast._native._resp import encode
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.codes import SORTED_SET, freeze
from pyraft_fast._store.watches import Watch
from pyraft_fast._store.words import text
from tests.support.samples import sample
from tests.unit.commands.fake_node import FakeNode, shown
from tests.unit.commands.random_commands import Command, Dealer, generic, hashes, lists, sets, zsets

EMPTY_BYTES = 21  # of a packed value
FILLS = {
    "h": ["hset", "k", "a", "1", "b", "2", "c", "3"],
    "s": ["sadd", "k", "a", "b", "c"],
    "z": ["zadd", "k", "1", "a", "2", "b", "3", "c"],
    "l": ["rpush", "k", "a", "b", "c"],
}
ON_VIEWS = {
    "h": "hset a 5,hset d 4,hmset a 5,hsetnx d 4,hget a,hmget a d,hgetall,hkeys,hvals,hlen,"
    "hexists a,hstrlen a,hdel a,hincrby a 1,hincrbyfloat d 1.5,expire 100,persist",
    "s": "sadd d,srem a,spop,spop 2,srandmember,srandmember 2,sismember a,smismember a d,smembers,"
    "scard",
    "z": "zadd 0 d,zadd GT CH 5 a,zincrby 5 a,zrem a,zscore a,zmscore a d,zcard,zrank b,zrevrank b,"
    "zpopmin,zpopmax 2,zrange 0 -1 WITHSCORES,zrevrange 0 1,zrangebyscore 1 2,zrangebylex - +,"
    "zcount 1 2,zlexcount [a +,zremrangebyrank 0 0,zremrangebyscore 1 1,zremrangebylex - [a",
    "l": "lpush d,rpush d e,lpushx d,rpushx d,lpop,rpop,rpop 2,lrange 0 -1,lindex 1,llen,lset 1 d,"
    "ltrim 1 1",
}


def node_with(warm_max: int, level: int = LEVEL) -> FakeNode:
    node = FakeNode(step_ms=1)
    node.store.agree(Agreement(level=level))
    node.store.data.pack(warm_max)
    return node


def packed_at(node: FakeNode, key: str) -> Packed | None:
    value = dict.get(node.data, key)
    return value if type(value) is Packed else None


@pytest.mark.parametrize("kind", FILLS)
def test_common_commands_leave_a_collection_packed(kind: str) -> None:
    node = node_with(4096)  # a value that is unpacked stays so
    for line in ON_VIEWS[kind].split(","):
        name, *rest = line.split()
        node.run("del", "k")
        node.run(*FILLS[kind])
        words, row = [name, "k", *rest], node.worker.table.resolve(name)
        for look_ahead in (row.no_op.answer, row.pacing.estimate_reply):
            if look_ahead is not None:
                look_ahead(node, words)
        node.run(*words)
        assert packed_at(node, "k"), line


class WideDealer(Dealer):
    """Deals collections that cross the lengths at which msgpack's headers change."""

    def key(self) -> str:
        return self.pick("a", "b")

    def member(self) -> str:
        rng = self.rng
        if rng.random() < 0.15:
            return self.pick("x", "\u00e9", text(b"\xff")) * rng.choice([16, 31, 32, 255, 256])
        return super().member() if rng.random() < 0.5 else f"m{rng.randrange(30)}"

    def score(self) -> str:
        return "-0" if self.rng.random() < 0.1 else super().score()

    def rare(self) -> Command:
        """A command whose result Redis leaves open, though all nodes must agree on it."""
        key = self.key()
        return self.rng.choice([
            ["spop", key], ["spop", key, "2"], ["srandmember", key], ["srandmember", key, "-3"],
            ["zrangebylex", key, "[m1", "(x"], ["zremrangebylex", key, "(1", "[m2"],
            ["pexpire", key, "20"], ["hpexpire", key, "9", "FIELDS", "1", "x"],
        ])  # fmt: skip


def observed(node: FakeNode, command: Command, is_digested: bool) -> list[Any]:
    """Run a command, and return all that others can see of it."""
    store, notes = node.store, node.store.tracker
    notes.listeners.see(True)
    if is_digested:
        notes.digest.begin()
    try:
        reply = node.ask(*command)
    except (TypeError, AttributeError) as error:  # a word that is no str
        reply = type(error).__name__
    digest = notes.digest.end(command[0], store.data, store.deadlines) if is_digested else None
    return [
        type(reply), shown(reply), encode(reply, 2), encode(reply, 3), digest,
        notes.listeners.take_seen(),
        notes.listeners.take_hits(), store.watches.dump(), repr(list(store.dump_items())),
    ]  # fmt: skip


@pytest.mark.parametrize("seed", sample(1, range(12)))
@pytest.mark.parametrize("family", [hashes, sets, zsets, lists], ids=lambda f: f.__name__)
def test_views_do_what_unpacked_collections_do(family: Any, seed: int) -> None:
    """The oracle is a node that packs nothing. The other node packs its values again before each
    command."""
    dealer, rng = WideDealer(seed), Random(seed)
    nodes = viewing, _ = [node_with(warm_max, LEVEL - seed % LEVEL) for warm_max in (0, -1)]
    for node in nodes:
        node.store.tracker.listeners.ask({"a": None})
    changed_views = 0
    for turn in range(600):
        command = rng.choices([family, generic, WideDealer.rare], [30, 1, 2])[0](dealer)
        if turn % 200 == 199:
            command = ["del", "a", "b"]
        elif turn % 200 > 150 and command[1:2] == ["a"] and command[2:] and rng.random() < 0.3:
            # Only a program can pass these. The log would join the escaped bytes into a character.
            is_logged = viewing.worker.table.resolve(command[0]).write
            command[-1] = rng.choice([7, b"x", 1.5 if is_logged else "\udcc3\udca9"])
        if rng.random() < 0.02:
            keys = [dealer.key()]
            for node in nodes:
                node.store.watches.add(Watch(1, 1, turn), keys, True)
        is_digested = rng.random() < 0.1
        while viewing.data.cool_some(100):
            pass
        before = packed_at(viewing, "a")
        ours, theirs = (observed(node, command, is_digested) for node in nodes)
        assert ours == theirs, (turn, command)
        after = packed_at(viewing, "a")
        if after is not None and after is not before:
            changed_views += 1
            # Its bytes go into snapshots as they are, so they must have the shortest form.
            assert after.__sizeof__() == EMPTY_BYTES + len(packb(unpacked(after)[1]))
    assert changed_views > 5


def test_a_collection_that_outgrows_the_limit_is_unpacked() -> None:
    node = node_with(4096)
    node.run("hset", "k", "a", "1")
    node.run("hset", "k", "b", "x" * 70_000)
    assert not packed_at(node, "k")
    assert node.run("hmget", "k", "a", "b") == ["1", "x" * 70_000]


def test_a_large_busy_collection_is_unpacked_soon() -> None:
    node = node_with(4096)
    assert node.data.load("k", *freeze({str(field): "v" for field in range(300)}))
    uses = 0
    while packed_at(node, "k") and uses < 1000:
        uses += node.run("hexists", "k", "299")
    assert 10 < uses < 1000


def test_a_command_with_very_many_words_does_not_scan_for_each() -> None:
    node = node_with(4096)
    node.run(*FILLS["s"])
    assert node.run("smismember", "k", *["c"] * 1000) == [1] * 1000
    assert not packed_at(node, "k")


@pytest.mark.parametrize("flat", [["b", 2.0, "a", 1.0], ["\U0001f600", 1.0, "\udc80", 1.0]])
def test_a_sorted_set_that_was_imported_out_of_order_is_sorted(flat: list[Any]) -> None:
    node = node_with(4096)
    node.store.load_item("k", SORTED_SET, flat, None)
    assert node.run("zrange", "k", "0", "-1") == [flat[2], flat[0]]
