"""The encoder of stored values gives the bytes of `freeze`, and leaves their memory alone."""

import itertools
import os
import re
import sys
from collections.abc import Callable
from contextlib import closing
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any
from uuid import UUID

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyraft_fast._base.limits import KIB, MIB
from pyraft_fast._ipc.sandbox import Sandbox
from pyraft_fast._native._entry import packb, packed, unpackb
from pyraft_fast._native._keyspace import Deadlines, KeyTracker
from pyraft_fast._native._snapshot import StoreEncoder
from pyraft_fast._storage.parts import PartJoiner
from pyraft_fast._store.codes import freeze
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import (
    ExpiringHash,
    LongList,
    RedisList,
    RedisSet,
    SortedSet,
    Stream,
    TreeNode,
)
from pyraft_fast._store.types.streams import Consumer, ConsumerGroup
from pyraft_fast.errors import CommandError, SnapshotError
from tests.support.platform import LINUX_ONLY
from tests.support.samples import sample


def never_freeze(key: Any, value: Any) -> tuple[int, Any]:
    raise AssertionError(f"{value!r} was copied")


def encoded(value: Any, chunk_bytes: int = MIB, fallback: Any = never_freeze) -> tuple[int, bytes]:
    """The type code of a value, and the joined bytes of its parts."""
    items: list[Any] = []
    encoder = StoreEncoder(lambda _, chunk: items.extend(unpackb(chunk)), chunk_bytes, MIB)
    encoder.add_table({"key": value}, Deadlines(KeyTracker()), fallback)
    encoder.finish()
    return items[0][1], b"".join(item[2] for item in items)


def frozen(value: Any) -> tuple[int, bytes]:
    code, plain = freeze(value)
    return code, packb(plain)


def stream_of(words: list[str], seed: int = 0) -> Stream:
    """A stream with a group, to which all entries are pending."""
    rng, stream = Random(seed), Stream()
    first_ms = rng.choice([0, 1_700_000_000_000, 2**64 - 99_999])
    ids = [(first_ms + at // 50 << 64) + at % 50 + 1 for at in range(len(words))]
    for entry_id, word in zip(ids, words, strict=True):
        stream.add(entry_id, ["field", word])
    group = stream.groups["group"] = ConsumerGroup(stream.last_id, rng.choice([-1, len(ids)]))
    for name in "ab":
        group.consumers[name] = Consumer(name, 1 << 40, rng.choice([0, 1 << 41]))
    if seed % 2 and ids:
        rng.shuffle(ids)
        stream.delete(ids[0])
    for at, entry_id in enumerate(ids):
        group.deliver(entry_id, group.consumers[rng.choice("ab")], 10**12 + at, at % 3)
    return stream


def long_list_of(elements: list[Any]) -> LongList:
    """A list with a front, a tail, and blocks of several kinds and sizes."""
    items = LongList(["x"] * 200 + elements + ["y" * 200] * 400)
    for _ in range(120):
        del items[1]
    items.extendleft(elements)
    return items


def expiring_hash_of(fields: dict[Any, Any]) -> ExpiringHash:
    value = ExpiringHash(fields)
    for at, field in enumerate(fields):
        if at % 3:
            value.field_deadlines.set(field, (10**12 + at) * (-1) ** at)
    return value


def nested(depth: int, wrap: Callable[[Any], Any]) -> Any:
    value: Any = 1
    for _ in range(depth):
        value = wrap(value)
    return value


TEXTS = st.text() | st.binary().map(lambda data: data.decode("utf-8", "surrogateescape"))
KEYS = TEXTS | st.binary() | st.integers(-(2**63), 2**64 - 1)
LEAVES = KEYS | st.none() | st.booleans() | st.floats(allow_nan=False)
HASHABLES = LEAVES | st.tuples(LEAVES, LEAVES)
VALUES = st.recursive(
    st.one_of(
        LEAVES,
        st.lists(HASHABLES).map(RedisSet),
        st.lists(st.tuples(TEXTS, st.floats(allow_nan=False))).map(SortedSet),
        st.builds(stream_of, st.lists(TEXTS), st.integers(0, 99)),
        st.dictionaries(KEYS, LEAVES).map(expiring_hash_of),
    ),
    lambda inner: st.one_of(
        *(st.lists(inner).map(kind) for kind in (list, tuple, RedisList, long_list_of)),
        st.dictionaries(HASHABLES, inner),
        st.dictionaries(TEXTS, inner).map(TreeNode),
    ),
    max_leaves=6,
)


@settings(deadline=None)
@given(VALUES, st.integers(0, 1000))
def test_any_value_has_the_bytes_of_its_plain_form(value: Any, chunk_bytes: int) -> None:
    assert encoded(value, chunk_bytes) == frozen(value)


@pytest.mark.parametrize("length", [65_535, 65_536, 65_537, 200_000])
def test_long_strings_are_encoded_in_slices(length: int) -> None:
    for text in (letter * length for letter in ("x", "é", "\udcff", "😀")):
        for value in (text, [text, b"x" * length], SortedSet([(text, 1)]), packed(1, text)):
            assert encoded(value, 5000) == frozen(value)


@pytest.mark.parametrize("depth", [18, 19, 20, 21, 99])
def test_deep_values_get_the_same_type_code(depth: int) -> None:
    for wrap in (lambda item: [item], lambda item: {"a": item}, lambda item: TreeNode(a=item)):
        deep = nested(depth, wrap)
        for value in (deep, RedisList([deep]), long_list_of([deep]), TreeNode(a=deep)):
            assert encoded(value) == frozen(value)


def test_unusual_values_are_left_to_freeze() -> None:
    def fallback(key: Any, value: Any) -> tuple[int, Any]:
        return freeze(value)

    expiring = expiring_hash_of({"a": (1, 2), "b": "x" * 999})
    deep = nested(101, lambda item: [item])
    for value in (expiring, deep, [10**4000], RedisList(["\ud800" * 70_000]), {"\udcc3\udca9": 1}):
        assert encoded(value, 0, fallback) == frozen(value)
    for bad in ({1}, RedisList([RedisList])):
        with pytest.raises(CommandError, match="cannot be stored"):
            encoded(bad, 0, fallback)


def test_a_leaf_that_cannot_be_encoded_names_its_key() -> None:
    with pytest.raises(SnapshotError, match=r"^key 'key' cannot be put into a snapshot"):
        encoded({0}, 0, lambda key, value: (1, ["\ud800"]))


def test_encoding_leaks_no_references() -> None:
    text = "x" * (1000 + os.getpid() % 2)
    value = RedisList([text])
    before = sys.getrefcount(value), sys.getrefcount(text)
    encoded(value, 0)
    assert (sys.getrefcount(value), sys.getrefcount(text)) == before


def test_all_databases_are_encoded_as_they_are_iterated() -> None:
    store = Store()
    store.databases.count = 20
    store.scripts["sha"] = "return 1"
    store.databases.enter(2)  # stays empty
    store.databases.enter(3).set_deadline("gone", 5)
    store.databases.enter("shop.orders").put(("a", 1), "x")
    items: list[Any] = []
    store.dump_items().encode(lambda _, chunk: items.extend(unpackb(chunk)), MIB, MIB)
    assert list(PartJoiner().items(items)) == list(store.dump_items())


def groups_of(words: list[str], make: Callable[[list[str]], Any]) -> dict[str, Any]:
    return {words[at]: make(words[at : at + 10]) for at in range(0, len(words), 10)}


def scalars_of(number: int) -> list[Any]:
    moment = datetime.fromtimestamp(number, UTC)
    return [Decimal(number), moment, moment.date(), UUID(int=number << 64), (number + 1) << 900]


COLLECTIONS: dict[str, Callable[[list[str]], Any]] = {
    "string": "".join,
    "wide string": "\udcff".join,
    "bytes": lambda words: "".join(words).encode(),
    "hash": lambda words: {word: word + "é" for word in words},
    "expiring hash": lambda words: expiring_hash_of(dict.fromkeys(words, "v")),
    "list": RedisList,
    "long list": LongList,
    "set": RedisSet,
    "sorted set": lambda words: SortedSet((word, len(word)) for word in words),
    "stream": stream_of,
    "tree": lambda words: TreeNode(a=TreeNode.fromkeys(words, "v")),
    "records": lambda words: [{"word": word.encode(), "n": hash(word)} for word in words],
    "tuples": lambda words: {(word, 1): (hash(word) / 3,) for word in words},
    "scalars": lambda words: [scalars_of(number) for number in range(len(words))],
}


def private_bytes() -> int:
    figures = Path("/proc/self/smaps_rollup").read_text()
    return int(re.findall(r"Private_Dirty: +(\d+)", figures)[0]) * KIB


@LINUX_ONLY
@pytest.mark.skipif("asan" in os.environ.get("LD_PRELOAD", ""), reason="ASan holds freed memory")
@pytest.mark.parametrize("is_one_key", [True, False])
@pytest.mark.parametrize("kind", sample(3, COLLECTIONS))
def test_a_fork_copies_none_of_the_data(kind: str, is_one_key: bool) -> None:
    words = [f"{number:0300}" for number in range(30_000)]  # 10 MB
    make = COLLECTIONS[kind]
    data = {"key": make(words)} if is_one_key else groups_of(words, make)
    store = Store()
    table = store.databases.enter("shop.orders")
    for key, value in data.items():
        table.load_thawed(key, value, 10**12 + hash(key) % 1000)

    def measure(_: object) -> bytes:
        sizes, chunks = [private_bytes()], itertools.count()

        def emit(count: int, chunk: bytes) -> None:
            if next(chunks) % 50 == 0:
                sizes.append(private_bytes())

        store.dump_items().encode(emit, 100 * KIB, MIB)
        return b"%d" % (max(*sizes, private_bytes()) - sizes[0])

    with closing(Sandbox(measure, [[]], 20)) as child:
        child.start(0)
        assert int(child.poll(20) or b"") < 3 * MIB


@pytest.mark.parametrize("kind", COLLECTIONS)
def test_large_collections_have_the_bytes_of_their_plain_forms(kind: str) -> None:
    value = COLLECTIONS[kind]([f"word {number}" for number in range(2000)])
    assert encoded(value, 1000) == frozen(value)
