"""Packing is internal to a node: whether a value is stored packed has no visible effect."""

import copy
import gc
import json
import sys
import tracemalloc
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from random import Random
from typing import Any

import pytest

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native import _keyspace
from pyraft_fast._native._entry import Packed, packed, unpacked
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.codes import freeze
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import ExpiringHash, RedisList, RedisSet, SortedSet, TreeNode
from pyraft_fast._store.value_check import writing
from pyraft_fast._store.watches import Watch
from tests.support.samples import sample
from tests.unit.commands.fake_node import FakeNode, shown, snapshot_of
from tests.unit.commands.random_commands import FAMILIES, KEYS, Command, Dealer
from tests.unit.commands.random_data_commands import FAMILIES as MORE

ALL, NONE = 0, -1  # how many collections stay unpacked; NONE: nothing is ever packed
EMOJI = "\U0001f600"


def store_with(warm_max: int) -> Store:
    store = Store()
    store.agree(Agreement(level=2))
    store.data.pack(warm_max)
    return store


def lying(store: Store) -> dict[Any, type]:
    """The type that is really stored under each key."""
    return {key: type(value) for key, value in dict.items(store.data)}


def cooled(store: Store) -> Store:
    """Pack everything that can be packed, and return the store."""
    while store.data.cool_some(1000):
        pass
    return store


# What is packed

COLLECTIONS: list[Any] = [
    {"a": "1", "b": EMOJI, 3: 4.5, b"c": [None, True, {"d": -(2**63)}]},
    {},
    ["x", 1, 2**64 - 1, [b"y"]],
    RedisList(["a", "", "\udcff", 5]),
    RedisSet(["q", "a", 7, "b"]),
    SortedSet([("m", 1.5), ("a", -0.0), ("\u00fc", float("inf"))]),
]


@pytest.mark.parametrize("value", COLLECTIONS, ids=lambda value: type(value).__name__)
def test_a_collection_comes_back_as_it_was(value: Any) -> None:
    store, was = store_with(ALL), copy.deepcopy(value)
    frozen, digest = freeze(value), _keyspace.digest(value)
    store.data["k"] = copy.deepcopy(value)
    store.data["other"] = {}
    assert lying(cooled(store))["k"] is Packed
    assert freeze(dict.get(store.data, "k")) == frozen
    found = store.find("k")
    assert type(found) is type(value)
    assert found == was
    assert repr(found) == repr(was)
    assert _keyspace.digest(found) == digest
    assert lying(store)["k"] is type(value), "who fetches it gets what lies there"
    assert store.find("k") is found


@pytest.mark.parametrize(
    "value",
    [
        (1, 2), {"a": (1,)}, {1.5: "a"}, {True: 1}, [2**64], ["\ud800"], ["\udcc3\udca9"],
        TreeNode(a="1"), RedisSet([1.5]), RedisList([RedisList()]), [RedisSet()],
        SortedSet([("a", 1)]), {"a": "x" * 20_000}, dict.fromkeys(range(5000)),
    ],
    ids=lambda value: f"{type(value).__name__} {value!r:.20}",
)  # fmt: skip
def test_a_value_that_would_not_survive_packing_stays_unpacked(value: Any) -> None:
    store = store_with(ALL)
    store.data["k"] = value
    identity = id(value)
    del value
    assert lying(cooled(store))["k"] is not Packed
    assert id(store.data["k"]) == identity


@pytest.mark.parametrize(("excess", "kind"), [(0, Packed), (1, SortedSet)])
def test_a_sorted_set_is_packed_up_to_the_limit(excess: int, kind: type) -> None:
    store = store_with(ALL)
    length = thresholds.packed_cost_max - 2 * 16 + excess  # its score is an element too
    store.data["k"] = SortedSet([("\udcff" * length, 1.0)])
    assert lying(cooled(store))["k"] is kind


@pytest.mark.allocations
@pytest.mark.parametrize(
    "make",
    [
        dict.fromkeys, RedisList, RedisSet,
        lambda texts: SortedSet((text, 1.0) for text in texts),
        lambda texts: ExpiringHash.of_flat([part for text in texts for part in (text, "v", 9)]),
    ],
    ids=["hash", "list", "set", "sorted set", "expiring hash"],
)  # fmt: skip
def test_large_elements_are_not_copied_to_learn_that_they_are_too_large(make: Any) -> None:
    store, length = store_with(ALL), 100_000
    store.data["k"] = make([f"{number}" + "\udcff" * length for number in range(3)])
    tracemalloc.start()
    try:
        cooled(store)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert lying(store)["k"] is not Packed
    assert peak_bytes < length


def test_a_value_is_not_packed_while_it_is_referenced() -> None:
    holds: list[Callable[[Any], Any]] = [
        lambda data: data["dict"],
        lambda data: data["dict"]["inner"],
        lambda data: iter(data["set"]),
        lambda data: data["set"].places,
        lambda data: data["zset"].scores,
        lambda data: data["zset"].entries,
        lambda data: iter(data["list"]),
    ]
    names = ["dict", "dict", "set", "set", "zset", "zset", "list"]
    for hold, name in zip(holds, names, strict=True):
        store = store_with(ALL)
        store.data["dict"] = {"inner": ["a"]}
        store.data["set"] = RedisSet("ab")
        store.data["zset"] = SortedSet([("a", 1.0)])
        store.data["list"] = RedisList("ab")
        held = hold(store.data)
        assert lying(cooled(store))[name] is not Packed
        del held
        store.data.live(name)
        store.data["more"] = {}
        store.data["dict"] = store.data["dict"]
        cooled(store)


def test_a_wide_text_lies_as_its_bytes_where_these_are_fewer() -> None:
    store = store_with(NONE)
    store.data.pack(4096)
    texts = {
        "emoji": "x" * 1000 + EMOJI, "bytes": "\udcff\udcfe" * 100, "short": "\u4e2d" * 10,
        "long": "\u4e2d" * 100, "narrow": "\u00fc" * 100, "odd": "\udcc3\udca9" + EMOJI,
    }  # fmt: skip
    store.data.update(texts)
    kinds = lying(store)
    assert {name for name, kind in kinds.items() if kind is Packed} == {"emoji", "bytes", "short"}
    assert dict(store.data) == texts == store.data
    assert dict.__sizeof__(store.data)
    assert dict.get(store.data, "emoji").__sizeof__() < 1100
    assert [store.find(name) for name in texts] == list(texts.values())
    assert lying(store) == kinds, "reading changes nothing"


def test_unpacked_values_are_bounded_and_the_excess_is_packed_in_steps() -> None:
    store = store_with(10)
    for number in range(100):
        store.data[f"k{number}"] = {"a": str(number)}
    kinds = list(lying(store).values())
    assert kinds.count(dict) <= 12
    assert store.data["k0"] == {"a": "0"}
    held = list(store.data.values())
    assert Packed not in lying(store).values()
    assert not store.data.cool_some(50), "nobody looks for ever at what is held"
    del held
    looks = 0
    while store.cool():
        looks += 1
    assert list(lying(store).values()).count(dict) == 10


def test_collections_that_are_packed_or_small_cost_the_collector_nothing() -> None:
    store = store_with(4096)
    store.data["k"] = value = {"a": []}
    assert gc.is_tracked(value)
    assert not any(one is value for one in gc.get_referents(store.data))
    looped = Store()
    looped.data["self"] = [1]
    looped.watches.add(Watch(1, 1, 1), ["k"], True)  # a reference cycle between store and data
    witness = looped.data["self"] = WeakList([1])
    gone: list[int] = []
    import weakref

    weakref.finalize(witness, gone.append, 1)
    del looped, witness
    gc.collect()
    assert gone == [1]


class WeakList(list):  # type: ignore[type-arg]
    """A list that supports weak references."""


# As a dict


def test_all_ways_to_the_data_show_what_was_set() -> None:
    values = {"a": {"x": "1"}, "b": RedisList("ab"), "c": EMOJI * 20, "d": "plain"}
    ways: list[Callable[[Any], Any]] = [
        dict, lambda data: {**data}, lambda data: data | {}, lambda data: {} | data, copy.copy,
        lambda data: data.copy(), lambda data: dict(data.items()),
        lambda data: dict(zip(data, data.values(), strict=True)),
        lambda data: dict(reversed(data.items())),
        lambda data: dict(zip(reversed(data), reversed(data.values()), strict=True)),
        lambda data: {key: data[key] for key in data}, lambda data: dict(data.pairs()),
        lambda data: {key: data.get(key) for key in data},
        lambda data: {key: data.setdefault(key) for key in data},
        lambda data: dict(data.popitem() for _ in range(len(data))),
        lambda data: {key: data.pop(key) for key in list(data)},
    ]  # fmt: skip
    for way in ways:
        store = store_with(ALL)
        store.data.update(copy.deepcopy(values))
        cooled(store)
        assert store.data == values
        assert values == store.data
        assert (store.data != values) is False
        assert repr(store.data) == repr(values)
        assert ("a", {"x": "1"}) in store.data.items()
        found = way(store.data)
        assert found == values
        assert {key: type(value) for key, value in found.items()} == {
            key: type(value) for key, value in values.items()
        }
    store = store_with(ALL)
    store.data["a"] = {"x": ["1"]}
    cooled(store)
    assert json.dumps(store.data) == '{"a": {"x": ["1"]}}'


def test_a_value_may_be_removed_while_it_is_unpacked() -> None:
    class Last:
        def __init__(self) -> None:
            self.me = self
            self.others: list[bytes] = []

        def __del__(self) -> None:
            data["k"] = "other"
            self.others += (b"\xc1" * (size + at) for at in range(-100, 0))  # reuse its memory

    value = {str(field): [f"{field} {at}" for at in range(3)] for field in range(60)}
    data = store_with(ALL).data
    data["k"] = copy.deepcopy(value)
    while type(dict.get(data, "k")) is not Packed:
        data["l"] = [1]
    size = dict.get(data, "k").__sizeof__()
    before = gc.get_threshold()
    gc.collect()
    gc.disable()
    Last()
    gc.set_threshold(30, 1000, 1000)
    gc.enable()
    try:
        assert data["k"] in (value, "other")
    finally:
        gc.set_threshold(*before)


def test_packed_values_tell_their_code_and_nothing_else() -> None:
    assert unpacked(packed(3, {"a": 1})) == (3, {"a": 1})
    with pytest.raises(TypeError):
        Packed()
    with pytest.raises(TypeError, match="str is no packed value"):
        unpacked("x")  # type: ignore[arg-type]


# Side by side


def run_noted(node: FakeNode, command: Command) -> tuple[Any, int, Any]:
    """Run a command, and return its reply, the digest of its changes and the touched keys."""
    store = node.store
    store.tracker.digest.begin()
    reply = shown(node.ask(*command))
    touched = store.tracker.digest.touched(store.data)
    return reply, store.tracker.digest.end(command[0], store.data, store.deadlines), touched


@pytest.mark.parametrize("seed", sample(1, range(10)))
@pytest.mark.parametrize(
    "family", [*FAMILIES, *MORE, None], ids=lambda f: getattr(f, "__name__", "all")
)
def test_commands_do_the_same_whatever_lies_packed(family: Any, seed: int) -> None:
    """The oracle is a node that packs nothing. A node that packs all it can must match it in its
    results, its watches and its snapshots."""
    dealer, rng = Dealer(seed), Random(seed)
    nodes = [FakeNode(), FakeNode()]
    for node, warm_max in zip(nodes, (ALL, NONE), strict=True):
        node.store.agree(Agreement(level=2))
        node.store.data.pack(warm_max)
    cold, plain = nodes
    for turn in range(300):
        command = (family or rng.choice([*FAMILIES, *MORE]))(dealer)
        keys = [rng.choice(KEYS)]
        if rng.random() < 0.2:
            for node in nodes:
                node.store.watches.add(Watch(1, 1, turn), keys, True)
        assert run_noted(cold, command) == run_noted(plain, command), command
        assert cold.store.watches.dump() == plain.store.watches.dump(), command
        if turn % 25 == 0:
            assert snapshot_of(cold.store) == snapshot_of(plain.store), command
            assert list(cold.store.dump_items()) == list(plain.store.dump_items())
    assert Packed not in lying(plain.store).values()
    assert cold.data == plain.data


class Program:
    """Custom handlers that make random changes to the data."""

    def __init__(self, warm_max: int, seed: int) -> None:
        self.store = store_with(warm_max)
        self.data = self.store.data
        self.rng = Random(seed)
        self.held: list[Any] = []  # kept across commands

    def value(self, depth: int = 0) -> Any:
        """A random value to store. Occasionally it is one that cannot be stored."""
        rng = self.rng
        kind = rng.randrange(10 if depth < 3 else 4)
        if kind < 4:
            return rng.choice(["a", EMOJI * 9, 5, None, 1.5, b"x", "", "\u00fc"])
        if kind < 6:
            return {rng.choice("abc"): self.value(depth + 1) for _ in range(rng.randrange(4))}
        if kind < 8:
            return [self.value(depth + 1) for _ in range(rng.randrange(4))]
        if kind == 8:
            return rng.choice([RedisSet, RedisList])(rng.sample("abcdef", rng.randrange(5)))
        return rng.choice([object(), (1, [2]), SortedSet([("a", 1.0), ("b", 0.5)])])

    def do(self, node: Any, words: Any) -> Any:
        """One handler."""
        data, rng = self.data, self.rng
        for _ in range(rng.randrange(1, 4)):
            key, other = rng.choice("klmno"), rng.choice("klmno")
            what = rng.randrange(10)
            if what < 3:
                data[key] = self.value()
            elif what < 5:
                found = data.get(key)
                if isinstance(found, dict):
                    found[rng.choice("abc")] = self.value(1)
                elif isinstance(found, (list, RedisList)):
                    found.append(self.value(1))
                elif isinstance(found, RedisSet):
                    found.add(rng.choice("abcdef"))
            elif what == 5:
                data.pop(key, None)
            elif what == 6 and key in data:
                data[other] = data[key]
            elif what == 7:
                self.held = [data.get(key), *self.held[:2]]
            elif what == 8:
                return [(name, shown_type(value)) for name, value in data.items()]
            else:
                data.setdefault(key, {"new": []})["x"] = 1  # fails if the value is not a dict
        return None


def shown_type(value: Any) -> str:
    return f"{type(value).__name__} {'' if 'object' in repr(value) else value!r}"


@pytest.mark.parametrize("seed", sample(20, range(300)))
def test_programs_see_the_same_whatever_lies_packed(seed: int) -> None:
    """The same random handlers run on three stores that pack more or less eagerly. Their answers,
    digests and snapshots must be equal after every command."""
    programs = [Program(ALL, seed), Program(1, seed), Program(NONE, seed)]
    for turn in range(60):
        seen = []
        for program in programs:
            store = program.store
            store.tracker.digest.begin()
            try:
                answer = writing(program.do, store)(program, ["do", *"klmno"])
            except Exception as error:
                answer = f"{type(error).__name__}: {error}"
            digest = store.tracker.digest.end("do", store.data, store.deadlines)
            seen.append((str(answer).split(" at 0x")[0], digest, snapshot_of(store)))
        assert seen[0] == seen[1] == seen[2], f"turn {turn}"


@pytest.mark.parametrize("kind", [ExpiringHash, RedisList])
def test_a_write_survives_a_reader_that_was_about_to_pack_its_key(kind: type) -> None:
    store = Store()
    data = store.data
    data.pack(1)
    data["other"] = {"a": "b"}
    if kind is ExpiringHash:
        store.load_thawed("key", ExpiringHash.of_flat([0, 0, 10**14]), None)
    else:
        data["key"] = RedisList([0] * 5000)
    store.tracker.reserve(lambda: False)
    writes = 0

    def write(frame: object, event: str, argument: object) -> None:
        """The serving thread can get its turn whenever the reader runs Python code."""
        nonlocal writes
        if event == "return":
            writes += 1
            data.live("key")[0] = writes

    def read() -> None:
        sys.setprofile(write)
        data.get("other")
        sys.setprofile(None)

    with ThreadPoolExecutor(1) as pool:
        pool.submit(read).result()
    assert data["key"][0] == writes
