"""Time, expiry, and what a snapshot must restore."""

import json
import os
import random
import subprocess
import sys
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.codes import PLAIN, freeze, thaw
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import RedisList, RedisSet, SortedSet, TreeNode
from pyraft_fast._store.value_check import writing
from pyraft_fast._store.watches import Watch
from pyraft_fast.errors import CommandError, StorageError
from tests import ROOT
from tests.unit.commands.fake_node import FakeNode, reloaded, shown
from tests.unit.commands.random_commands import FAMILIES, Dealer


def test_due_keys_go_by_the_log_and_hide_in_reads() -> None:
    store = Store()
    store.begin(1000)
    store.put("a", "1")
    store.set_ttl("a", 2.0)
    store.begin_read(2000)
    assert store.find("a") is None
    assert not store.check_ttl("a")
    assert "a" in store.data
    assert store.live_keys() == []
    assert store.live_count() == 0
    store.begin(1999)
    assert store.find("a") == "1"
    store.begin(2000)
    assert store.data == {}
    assert dict(store.deadlines) == {}


@pytest.mark.parametrize("key", [b"k", 5, 1.5, None, True], ids=repr)
def test_a_program_may_name_keys_that_are_no_str(node: FakeNode, key: Any) -> None:
    """Such a key is distinct from the string key with the same spelling."""
    node.run("set", str(key), "theirs")
    node.run("set", key, "1")
    assert node.run("incrby", key, 2) == 3
    assert node.run("append", key, "4") == 2
    assert node.run("get", key) == "34"
    assert (node.run("exists", key), node.run("type", key)) == (1, "string")
    node.run("rename", key, "away")
    node.run("rename", "away", key)
    node.run("expire", key, 100)
    assert reloaded(node).run("get", key) == "34"
    assert reloaded(node).run("ttl", key) == 100
    assert node.run("del", key) == 1
    for command, *words in (
        ("hset", "f", "v"), ("rpush", "a", "b"), ("sadd", "a"), ("zadd", 1, "a"), ("setnx", "v"),
    ):  # fmt: skip
        assert node.run(command, key, *words)
        assert reloaded(node).run("exists", key) == 1
        if command == "rpush":
            assert node.run("rpoplpush", key, key) == "b"
        if command == "zadd":
            assert node.run("zremrangebyrank", key, 0, -1) == 1
        node.run("del", key)
    node.run("hset", "hash", key, "value")
    assert node.run("hrandfield", "hash") == key
    assert node.run("get", str(key)) == "theirs"


def test_ttl_view_is_a_window_on_the_store(node: FakeNode) -> None:
    node.run("set", "a", "1")
    node.ttl["a"] = node.now() + 5
    assert node.run("ttl", "a") == 5
    assert node.ttl["a"] == pytest.approx(node.now() + 5)
    assert list(node.ttl) == ["a"]
    assert len(node.ttl) == 1
    del node.ttl["a"]
    assert node.run("ttl", "a") == -1


def test_renewing_one_deadline_for_ever_takes_no_memory() -> None:
    store = Store()
    store.begin(0)
    store.put("a", "1")
    for at in range(100_000):
        store.set_deadline("a", at + 1_000_000)
    assert store.deadlines.__sizeof__() < 2000
    assert store.next_deadline_ms() == 1_099_999
    store.begin(1_099_998)
    assert "a" in store.data
    store.begin(1_099_999)
    assert "a" not in store.data
    assert store.next_deadline_ms() is None


@pytest.mark.parametrize("seed", range(20))
def test_keys_expire_in_one_order_however_their_deadlines_were_moved(seed: int) -> None:
    """A node that loaded a snapshot missed the changes, yet must expire keys in the same order."""
    rng = random.Random(seed)
    moved, loaded = Store(), Store()
    for store in (moved, loaded):
        store.agree(Agreement(level=2, shift_ms=1000))
        store.begin(0)
    for _ in range(2000):
        key, at = f"key:{rng.randrange(50)}", rng.randrange(1, 300)
        kind = rng.randrange(10)
        if kind == 0:
            moved.clear_ttl(key)
        elif kind == 1:
            moved.delete(key)
        else:
            moved.data[key] = "1"
            moved.set_deadline(key, -1000 - at if kind < 5 else at)
        ends = [moved.left_ms(deadline) for _, deadline in moved.deadlines.items()]
        assert moved.next_deadline_ms() == min(ends, default=None)
    for key, value in moved.data.items():
        loaded.load_item(key, PLAIN, value, moved.deadlines.get(key))
    for now in range(0, 301, 20):
        for store in (moved, loaded):
            store.begin_read(now)
            store.remove_due(3)
        assert list(moved.data) == list(loaded.data)
    for store in (moved, loaded):
        store.catch_up()
        assert not store.deadlines


def test_a_deadline_left_by_a_handler_does_not_hit_the_next_value(node: FakeNode) -> None:
    node.run("set", "a", "1", "EX", "10")
    del node.data["a"]
    node.run("rpush", "a", "x")
    assert node.run("ttl", "a") == -1


def test_a_value_due_within_its_entry_is_gone_for_the_next_command(node: FakeNode) -> None:
    node.run("set", "a", "5")
    node.set_ttl("a", node.now() - 1)
    row = node.worker.table.resolve("incr")
    assert row is not None
    assert row.function(node, ["incr", "a"]) == 1
    assert node.run("ttl", "a") == -1


def test_a_broken_watch_changes_no_data(node: FakeNode) -> None:
    """A node that loaded a snapshot does not know the watch, and must keep the same keys."""
    node.store.agree(Agreement(2))
    node.run("rpush", "l", "x")
    node.run("set", "k", "v")
    node.set_ttl("k", node.now() + 1)
    other, watch = reloaded(node), Watch(1, 1, 1)
    node.store.watches.add(watch, ["k", "l"], True)
    node.data["l"].append("y")
    assert watch in node.store.watches  # until it is checked; a snapshot leaves it out
    for one in (node, other):
        one.store.now_ms += 2000  # within an entry
        assert not one.store.watches.is_intact(watch)
    assert list(node.data) == list(other.data) == ["l", "k"]


def test_a_copy_into_a_database_that_is_not_in_use_touches_no_key(node: FakeNode) -> None:
    """This matches releases without databases, as nodes compare which keys a command touched."""
    node.store.agree(Agreement(1))
    node.run("set", "a", "5")
    node.set_ttl("a", node.now() - 1)
    row = node.worker.table.resolve("copy")
    assert row is not None
    with pytest.raises(CommandError, match="not in use yet"):
        row.function(node, ["copy", "a", "b", "DB", "1"])
    assert "a" in node.data


STATE = {
    "str": "\udcff\u00e9",
    "int": 5,
    "float": 1.5,
    "bytes": b"\xff",
    "plain list": ["a", 1, None, ["b"]],
    "hash": {"b": "1", "a": "2"},
    "tuple": ("a", {"b": (1, 2)}),
    "list": RedisList(["a", "b", {"x": RedisSet("ab")}]),
    "set": RedisSet(["c", "a", "b"]),
    "zset": SortedSet([("a", 2.0), ("\udcff", -1.0)]),
    "tree": TreeNode(a="1", child=TreeNode(b=["x", {"y": 1}])),
    "tree with a plain dict": TreeNode(child={"b": 1}),
}


def deep(value: Any) -> Any:
    """A form for comparison that distinguishes types."""
    if isinstance(value, SortedSet):
        return "SortedSet", value.items()
    if isinstance(value, dict):
        return type(value), [(deep(k), deep(v)) for k, v in value.items()]
    if isinstance(value, (list, tuple, RedisList, RedisSet)):
        return type(value), [deep(item) for item in value]
    return type(value), value


@pytest.mark.parametrize("name", STATE)
def test_every_kind_of_value_comes_back(name: str) -> None:
    code, plain = freeze(STATE[name])
    assert deep(thaw(code, plain)) == deep(STATE[name])


@pytest.mark.parametrize("wrap", [lambda v: [v], lambda v: {"k": v}, lambda v: TreeNode(k=v)])
def test_deep_values_are_written_flat(wrap: Any) -> None:
    value: Any = "x"
    for _ in range(60):
        value = wrap(value)
    code, plain = freeze(value)
    assert all(not isinstance(part, (list, dict)) for part in plain)
    assert deep(thaw(code, plain)) == deep(value)
    with pytest.raises(StorageError):
        thaw(code, plain[:-1])
    with pytest.raises(StorageError):
        thaw(code, [*plain, 0])


def test_texts_are_dumped_as_freeze_says() -> None:
    class Text(str):
        """A subclass of str."""

    store = Store()
    store.put("a", "text")
    store.put("b", "\udcff" * 3)
    store.set_deadline("b", 9)
    assert list(store.dump_items()) == [
        ("a", *freeze("text"), None),
        ("b", *freeze("\udcff" * 3), 9),
    ]
    store.put("c", Text("x"))
    with pytest.raises(CommandError, match=r"'c'.*Text"):
        list(store.dump_items())


def test_a_value_that_cannot_be_encoded_is_refused_with_its_key() -> None:
    store = Store()
    store.data["bad"] = {"a": {1, 2}}
    with pytest.raises(CommandError, match=r"'bad'.*set"):
        list(store.dump_items())


@pytest.mark.parametrize("item", [(99, 1), (5, ["a"]), (5, ["a", "x"]), (7, [77, []]), (7, 5)])
def test_malformed_items_are_refused(item: tuple[int, Any]) -> None:
    with pytest.raises(StorageError):
        thaw(*item)


def test_a_deadline_without_a_key_comes_back(node: FakeNode) -> None:
    node.set_ttl("later", node.now() + 5)
    assert dict(reloaded(node).store.deadlines) == dict(node.store.deadlines)


@settings(max_examples=40, deadline=None)
@given(st.integers(0, 10**6), st.integers(50, 250))
def test_a_node_from_a_snapshot_goes_on_alike(seed: int, turns: int) -> None:
    """It gives the same replies and dump after more commands, including random picks and expiry.

    Replies to reads must match too, because a script may store them.
    """
    dealer = Dealer(seed)
    node = FakeNode(step_ms=700)
    node.logs_reads = True

    def command() -> list[Any]:
        if dealer.rng.random() < 0.2:
            key = dealer.key()
            return dealer.rng.choice(
                [
                    ["spop", key],
                    ["spop", key, "2"],
                    ["srandmember", key, "-3"],
                    ["hrandfield", key, "2"],
                    ["zrandmember", key],
                    ["randomkey"],
                    ["expire", key, str(dealer.rng.randrange(1, 30))],
                    ["tmk", key],
                ]
            )
        return dealer.rng.choice(FAMILIES)(dealer)

    for _ in range(turns):
        node.ask(*command())
    twin = reloaded(node)
    twin.logs_reads = True
    for _ in range(80):
        words = command()
        assert shown(twin.ask(*words)) == shown(node.ask(*words)), words
    assert list(twin.store.dump_items()) == list(node.store.dump_items())
    assert dict(twin.ttl) == dict(node.ttl)


SCRIPT = """
import json
from tests.unit.commands.random_commands import FAMILIES, Dealer
from tests.unit.commands.fake_node import FakeNode, shown
dealer, node, replies = Dealer(7), FakeNode(step_ms=500), []
for turn in range(3000):
    words = dealer.rng.choice(FAMILIES)(dealer)
    if turn % 9 == 0:
        words = [dealer.rng.choice(["spop", "srandmember", "zrandmember"]), dealer.key()]
    replies.append(shown(node.ask(*words)))
node.data["by handler"] = node.store.find("set") or {}
print(json.dumps([replies, list(node.store.dump_items())]))
"""


def test_hash_randomisation_decides_nothing() -> None:
    outputs = []
    for seed in ("1", "4242"):
        ran = subprocess.run(
            [sys.executable, "-c", SCRIPT],
            env={**os.environ, "PYTHONHASHSEED": seed, "PYTHONPATH": str(ROOT)},
            cwd=ROOT,
            capture_output=True,
            check=True,
            timeout=60,
        )
        outputs.append(json.loads(ran.stdout))
    assert len(outputs[0][0]) == 3000
    assert outputs[0] == outputs[1]


@pytest.mark.from_source
@pytest.mark.parametrize("level", [1, 2])
def test_keys_that_expire_together_are_removed_a_few_at_a_time(
    monkeypatch: pytest.MonkeyPatch, level: int
) -> None:
    """The order must not depend on when the deadlines were set, which snapshots do not record."""
    monkeypatch.setattr("pyraft_fast._store.behaviour.Behaviour.due_max", 7)
    rng = random.Random(5)
    deadlines = {f"k{number}": rng.choice([100, 150, 200, 300]) for number in range(200)}
    stores = []
    for _ in range(2):
        store = Store()
        store.agree(Agreement(level))
        names = list(deadlines)
        rng.shuffle(names)
        for key in names:
            store.data[key] = "v"
            store.set_deadline(key, 1_000)
            store.set_deadline(key, deadlines[key])
        stores.append(store)
    one, other = stores
    due = sum(deadline <= 200 for deadline in deadlines.values())
    while one.removed < due:
        before = one.removed
        one.begin(200)
        other.begin(200)
        assert one.data == other.data and one.removed == other.removed
        assert one.removed - before == (due if level == 1 else min(7, due - before))
        assert one.live_count() == len(one.live_keys()) == len(deadlines) - due
        assert one.has_due == (one.removed < due)
    assert set(one.data) == {key for key, deadline in deadlines.items() if deadline > 200}


@pytest.mark.from_source
def test_a_program_finds_no_due_keys_that_came_from_another_database(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pyraft_fast._store.behaviour.Behaviour.due_max", 1)
    store = Store()
    store.agree(Agreement(2))
    other = store.databases.enter(1)
    for key in "abc":
        other.put(key, "v")
        other.set_deadline(key, 100)
    store.begin(200)
    assert len(other.data) == 2
    store.databases.exchange(0, 1)
    assert writing(lambda node, words: list(store.data), store)(None, []) == []


def test_a_deadline_ends_by_the_clock_it_was_given_for() -> None:
    store = Store()
    store.agree(Agreement(2))
    store.begin(1_000_000)
    for key, deadline in (("relative", 1_010_000), ("date", -1_010_000)):
        store.data[key] = "v"
        store.set_deadline(key, deadline)
    assert store.next_deadline_ms() == 1_010_000
    store.agree(Agreement(2, shift_ms=-5_000))  # the wall clocks were set back by 5 s
    assert (store.left_ms(1_010_000), store.left_ms(-1_010_000)) == (10_000, 15_000)
    assert store.ttl == {"relative": 1_005.0, "date": 1_010.0}
    store.begin(1_010_000)
    assert set(store.data) == {"date"} and store.next_deadline_ms() == 1_015_000
    store.agree(Agreement(2, shift_ms=20_000))
    store.begin_read(1_010_001)
    assert store.find("date") is None and store.has_due
    store.begin(1_010_001)
    assert not store.data and not store.deadlines


def test_flushall_removes_keys_and_nothing_else(node: FakeNode) -> None:
    node.store.agree(Agreement(level=2, shift_ms=500, index=7))
    sha = node.run("script", "load", "return 1")
    node.run("set", "k", "v", "px", "100")
    node.run("flushall")
    assert (len(node.data), len(node.store.deadlines)) == (0, 0)
    assert (node.store.level, node.store.shift_ms) == (2, 500)
    assert node.run("evalsha", sha, "0") == 1
