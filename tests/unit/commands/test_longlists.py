"""Compares a long list, which is mostly stored packed, with a plain list."""

import copy
import sys
from collections import deque
from random import Random
from typing import Any

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native import _keyspace
from pyraft_fast._native._entry import Packed, packed, unpacked, unpacked_part
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.codes import clone, freeze, thaw
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import LongList, RedisList
from tests.support.samples import sample
from tests.unit.commands.fake_node import FakeNode, shown

ODD: tuple[Any, ...] = (5, "5", b"5", 1.5, None, "\U0001f600", "\udcff", "x" * 300, ["held"], (1,))


def filled(count: int) -> LongList:
    return LongList([f"value:{at}" for at in range(count)])


def change(rng: Random, ours: Any, plain: list[Any]) -> Any:
    """Make the same random change to both lists, and return its result."""
    value = rng.choice(ODD) if rng.random() < 0.1 else str(rng.randrange(50))
    size = len(plain)
    at = rng.choice([0, size // 2, size - 1, rng.randint(-size - 2, size + 2)])
    many = [
        str(rng.randrange(50))
        for _ in range(
            rng.choice(
                [1, 3, thresholds.list_block_elements, 3 * thresholds.list_block_elements * 2]
            )
        )
    ]
    what = rng.randrange(14)
    if what == 0:
        ours.append(value)
        plain.append(value)
    elif what == 1:
        ours.appendleft(value)
        plain.insert(0, value)
    elif what == 2:
        ours.extend(many)
        plain.extend(many)
    elif what == 3:
        ours.extendleft(many)
        plain[:0] = many[::-1]
    elif what == 4:
        ours.insert(at, value)
        plain.insert(at, value)
    elif what == 5:
        return [answer(one.pop, at) for one in (ours, plain)]
    elif what == 6:
        for _ in range(rng.randrange(2 * thresholds.list_block_elements * 2)):
            if plain:
                assert ours.popleft() == plain.pop(0)
    elif what == 7:
        for _ in range(rng.randrange(2 * thresholds.list_block_elements * 2)):
            if plain:
                assert ours.pop() == plain.pop()
    elif what == 8:
        return [answer(one.__setitem__, at, value) for one in (ours, plain)]
    elif what == 9:
        return [answer(one.__delitem__, at) for one in (ours, plain)]
    elif what == 10:
        return [answer(one.remove, value) for one in (ours, plain)]
    elif what == 11:
        start = rng.randint(0, size)
        stop = rng.randint(start, size)
        ours.keep(start, stop)
        plain[:] = plain[start:stop]
    elif what == 12:
        part = slice(at, at + rng.randrange(5))
        ours[part] = many[:2]
        plain[part] = many[:2]
    else:
        plain.append(value)
        return ours.push_last(value), len(plain)
    return None, None


def answer(function: Any, *words: Any) -> Any:
    try:
        return function(*words)
    except (IndexError, ValueError) as error:
        return type(error)


@pytest.mark.parametrize("seed", sample(6, range(60)))
def test_a_long_list_behaves_like_a_list(seed: int) -> None:
    rng = Random(seed)
    plain: list[Any] = [str(at) for at in range(rng.choice([0, 300, 5000]))]
    ours = LongList(plain)
    for turn in range(150):
        mine, theirs = change(rng, ours, plain)
        assert mine == theirs, turn
        assert len(ours) == len(plain), turn
        start = rng.randint(0, len(plain))
        stop = rng.randint(0, len(plain))
        assert ours.between(start, stop) == plain[start:stop]
        wanted = rng.choice([*ODD, "7"])
        assert ours.count(wanted) == plain.count(wanted)
        assert (wanted in ours) == (wanted in plain)
        if turn % 10 == 0:
            assert list(ours) == plain == ours
            assert list(reversed(ours)) == plain[::-1]
            assert _keyspace.digest(ours) == _keyspace.digest(RedisList(plain))
            twin = copy.copy(ours)
            twin.append("more")
            twin[0] = "other"
            assert list(ours) == plain
        if plain:
            at = rng.randrange(len(plain))
            assert ours[at] == plain[at] == ours[at - len(plain)]


@pytest.mark.parametrize("count", [0, 15, 16, 70_000])  # msgpack has three forms of a list
def test_a_part_of_a_block_is_decoded_like_the_whole(count: int) -> None:
    texts = ("x" * 31, "x" * 32, "x" * 255, "")
    block = packed(0, [(*ODD, *texts)[at % 14] for at in range(count)])
    whole = unpacked(block)[1]
    for start in (0, 1, 13, 14, 15, count - 1, count, count + 1):
        for size in (0, 1, 20):
            assert unpacked_part(block, start, start + size) == whole[max(start, 0) : start + size]
    with pytest.raises(TypeError, match="no list"):
        unpacked_part(packed(0, "text"), 0, 1)


def test_the_middle_lies_packed_and_costs_little() -> None:
    ours = filled(100_000)
    assert {type(block) for block in ours.middle.blocks} == {Packed}
    nbytes = sum(map(sys.getsizeof, ours.middle.blocks))
    assert nbytes < 14 * 100_000
    for place in (0, 50_000, 99_999):
        assert ours.index(f"value:{place}") == place
    assert ours.index("value:7", 5, 9) == 7
    with pytest.raises(ValueError, match="not in the list"):
        ours.index("none")
    ours.reverse()
    ours.rotate(1)
    assert ours[:2] == ["value:0", "value:99999"]
    ours.sort()
    assert ours[0] == "value:0"


def test_snapshots_and_copies_are_those_of_any_list() -> None:
    items: list[Any] = [f"value:{at}" for at in range(thresholds.long_list_min)]
    ours, plain = LongList(items), RedisList(items)
    assert freeze(ours) == freeze(plain)
    thawed = thaw(*freeze(ours))
    assert type(thawed) is LongList
    assert thawed == items
    assert type(thaw(*freeze(RedisList("ab")))) is RedisList
    twin = clone(ours)
    twin.popleft()
    assert len(ours) == len(items)
    ours.append(["held"])
    plain.append(["held"])
    assert freeze(ours) == freeze(plain)
    assert thaw(*freeze(ours)) == plain
    assert clone(ours)[-1] is not ours[-1]
    assert freeze({"a": ours}) == freeze({"a": plain})


@pytest.mark.parametrize("seed", sample(2, range(12)))
def test_commands_answer_as_for_a_list_of_a_program(seed: int) -> None:
    """A plain list that a handler has stored stays plain unless something is pushed or popped.

    The oracle is a node that starts with such a list. A node that starts with a `LongList` must
    give the same replies and digests.
    """
    rng = Random(seed)
    nodes = [FakeNode(), FakeNode()]
    items = [f"v{rng.randrange(500)}" for _ in range(3000)]
    for node in nodes:
        node.store.agree(Agreement(level=2))
        node.store.data["k"] = LongList(items) if node is nodes[0] else RedisList(items)
    for _ in range(120):
        at, other = (str(rng.randint(-4000, 4000)) for _ in range(2))
        value = f"v{rng.randrange(500)}"
        command = rng.choice(
            [
                ["lrange", "k", at, other], ["lindex", "k", at], ["llen", "k"],
                ["lset", "k", at, value], ["lrem", "k", rng.choice("012"), value],
                ["lrem", "k", "-2", value], ["linsert", "k", "before", value, "new"],
                ["linsert", "k", "AFTER", value, "new"], ["lpos", "k", value, "COUNT", "0"],
                ["lpos", "k", value, "RANK", "-2", "MAXLEN", "900"], ["lpop", "k", "200"],
                ["rpop", "k", "200"], ["rpop", "k"], ["lpop", "k"], ["rpush", "k", value],
                ["lmove", "k", "k", "LEFT", "RIGHT"], ["lmove", "k", "o", "RIGHT", "LEFT"],
                ["lpush", "k", value],
                ["rpush", "k", *items[:300]], ["lpush", "k", *items[:300]], ["type", "k"],
                ["ltrim", "k", "10", "-10"], ["sort", "k", "ALPHA", "LIMIT", "0", "5"],
                ["lmpop", "1", "k", "RIGHT", "COUNT", "3"], ["copy", "k", "c", "REPLACE"],
            ]
        )  # fmt: skip
        seen = []
        for node in nodes:
            node.store.tracker.digest.begin()
            reply = shown(node.ask(*command))
            digest = node.store.tracker.digest.end(command[0], node.data, node.store.deadlines)
            seen.append((reply, digest))
        assert seen[0] == seen[1], command
    assert list(nodes[0].store.dump_items()) == list(nodes[1].store.dump_items())


def test_a_growing_list_becomes_a_long_list_transparently() -> None:
    for push in ("rpush", "lpush"):
        node = FakeNode()
        node.store.agree(Agreement(level=2))
        assert (
            node.run(push, "k", *map(str, range(thresholds.long_list_min - 1)))
            == thresholds.long_list_min - 1
        )
        assert type(node.data["k"]) is RedisList
        for at in range(3):
            assert node.run(push, "k", str(at)) == thresholds.long_list_min + at
        assert type(node.data["k"]) is LongList
        assert isinstance(node.data["k"], RedisList)
        assert node.run("type", "k") == "list"


def test_an_unused_list_is_packed_or_becomes_a_long_list() -> None:
    data = Store().data
    data.pack(0)
    data["long"] = RedisList(map(str, range(5000)))
    data["short"] = RedisList(map(str, range(600)))
    data["of long ones"] = RedisList(["x" * 100] * 600)
    held = data["held"] = RedisList(map(str, range(5000)))
    while data.cool_some(10):
        pass
    kinds = {key: type(value) for key, value in dict.items(data)}
    assert kinds == {
        "long": LongList,
        "short": Packed,
        "of long ones": LongList,
        "held": RedisList,
    }
    assert data["long"] == list(map(str, range(5000))) == held


@pytest.mark.parametrize("pop", ["rpop k", "rpop k 1", "rpoplpush k done", "lmpop 1 k right"])
def test_a_list_outlives_its_tail(pop: str) -> None:
    node = FakeNode()
    node.store.data["k"] = LongList(map(str, range(1000)))
    for left in reversed(range(1000)):
        node.run(*pop.split())
        assert node.run("llen", "k") == left


def test_no_other_method_of_this_pythons_deque_is_inherited() -> None:
    """Such a method would see only the tail."""
    members = {name: getattr(LongList, name) for name in vars(deque)}
    inherited = {name for name in members if getattr(members[name], "__objclass__", None) is deque}
    assert inherited == {"__getattribute__", "__sizeof__", "append", "maxlen"}
