"""Items of a snapshot chunk: runs of small values are read as carefully as other items."""

import re
from collections.abc import Iterable
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyraft_fast._base.limits import SNAPSHOT_CHUNK_BYTES
from pyraft_fast._native._entry import ChunkItems, Chunks, Packed, unpackb, unpacked
from pyraft_fast._store.codes import HASH, LIST, SET, SORTED_SET
from pyraft_fast._store.store import Store
from pyraft_fast.errors import ProtocolError
from tests.support.samples import examples
from tests.unit.commands.fake_node import snapshot_of

TEXT = 1  # the type code whose items are read in runs
ITEMS = st.tuples(
    st.text(max_size=20) | st.binary(max_size=5),
    st.integers(0, SORTED_SET),
    st.text(max_size=40)
    | st.binary(max_size=300)
    | st.lists(st.text(), max_size=3)
    | st.dictionaries(st.text(), st.text() | st.none(), max_size=3),
    st.none() | st.none() | st.integers(0, 2**50),
)


def value_of(packed: Any) -> Any:
    """Return the result of unpacking `packed`."""
    try:
        return unpackb(packed)
    except (ProtocolError, TypeError) as error:
        return type(error)


def state(items: Iterable[Any]) -> list[Any]:
    """Return what a store would end up holding, in order, however the items are grouped."""
    data: dict[str, Any] = {}
    for item in items:
        if isinstance(item, dict):
            for key, stored in item.items():
                code, value = unpacked(stored) if type(stored) is Packed else (TEXT, stored)
                data[repr(key)] = code, repr(value), None
        elif len(item) == 4:
            key, code, packed, deadline_ms = item
            data[repr(key)] = code, repr(value_of(packed)), deadline_ms
        else:
            data[f"part {len(data)}"] = item
    return list(data.items())


@settings(deadline=None)
@given(st.lists(ITEMS, min_size=1, max_size=30))
def test_grouped_and_single_items_load_into_the_same_store(items: list[Any]) -> None:
    """The oracle is the general decoder, `unpackb`, on the same chunk."""
    count, payload = Chunks(items, SNAPSHOT_CHUNK_BYTES).take()
    assert count == len(items)
    assert state(ChunkItems(payload, TEXT)) == state(ChunkItems(payload)) == state(unpackb(payload))


@settings(deadline=None, max_examples=examples(1000))
@given(st.lists(ITEMS, min_size=1, max_size=4), st.randoms(use_true_random=False))
def test_damaged_chunks_are_read_as_by_the_general_decoder(items: list[Any], rng: Random) -> None:
    """If the general decoder reads the damaged bytes as a list of lists, the chunk's reader must
    load the same state. Otherwise it must raise `ProtocolError`."""
    damaged = bytearray(Chunks(items, SNAPSHOT_CHUNK_BYTES).take()[1])
    for _ in range(rng.randint(1, 3)):
        damaged[rng.randrange(len(damaged))] = rng.randrange(256)
    del damaged[rng.choice([len(damaged), rng.randrange(len(damaged))]) :]
    plain = value_of(damaged)
    if isinstance(plain, list) and all(isinstance(item, list) for item in plain):
        assert state(ChunkItems(damaged, TEXT)) == state(plain)
    else:
        with pytest.raises(ProtocolError):
            list(ChunkItems(damaged, TEXT))


def test_neighbours_come_together_up_to_a_bound() -> None:
    items: list[Any] = [(f"key {number}", TEXT, "x" * 50, None) for number in range(5000)]
    items[2000:2000] = [("due", TEXT, "x", 7), ("other", 2, "x", None), (b"k", TEXT, "x", None)]
    _, payload = Chunks(items, SNAPSHOT_CHUNK_BYTES).take()
    found = list(ChunkItems(payload, TEXT))
    kinds = "".join("t" if isinstance(item, dict) else "i" for item in found)
    assert re.fullmatch("t{2,4}iiit{3,6}", kinds)
    assert max(map(len, found)) < 1200


@pytest.mark.parametrize("code", [-1, 0x94, 0xC4, 2**31 - 1])
def test_items_with_another_type_code_are_not_grouped(code: int) -> None:
    _, payload = Chunks([("key", TEXT, "x", None)], SNAPSHOT_CHUNK_BYTES).take()
    assert list(ChunkItems(payload, code)) == unpackb(payload)


@pytest.mark.parametrize("size", [0, 31, 32, 255, 256, 65535, 65536, 2**20])
def test_keys_and_texts_of_every_length_are_read_back(size: int) -> None:
    for text in ("x" * size, "é" * (size // 2)):
        _, payload = Chunks([(text, TEXT, text, None)], SNAPSHOT_CHUNK_BYTES).take()
        assert list(ChunkItems(payload, TEXT)) == [{text: text}]
        with pytest.raises(ProtocolError):
            list(ChunkItems(payload[:-1], TEXT))


@pytest.mark.parametrize("warm_max", [-1, 1])
@pytest.mark.parametrize(("count", "is_small"), [(0, True), (15, True), (16, True), (900, False)])
@pytest.mark.parametrize("code", [HASH, LIST, SET])
def test_a_small_collection_is_stored_as_if_it_had_been_decoded(
    code: int, count: int, is_small: bool, warm_max: int
) -> None:
    texts = [f"é\udcff{number}" * (1 + number % 5 * 20) for number in range(count)]
    value = dict(zip(texts, texts, strict=True)) if code == HASH else texts
    _, payload = Chunks([("key", code, value, None)], SNAPSHOT_CHUNK_BYTES).take()
    [run] = ChunkItems(payload, TEXT)
    assert isinstance(run, dict) == is_small
    if is_small:
        direct, decoded = Store(), Store()
        direct.data.pack(warm_max)
        decoded.data.pack(warm_max)
        direct.data.update(run)
        decoded.load_item("key", code, value, None)
        assert type(direct.get_raw("key")) is type(decoded.get_raw("key"))
        assert snapshot_of(direct) == snapshot_of(decoded)


@pytest.mark.parametrize(
    ("code", "value"),
    [(HASH, ["a", "b"]), (LIST, {"a": "b"}), (SET, [["a"]]), (SORTED_SET, ["a", "b"])],
)
def test_a_collection_of_another_form_is_left_to_the_decoder(code: int, value: Any) -> None:
    _, payload = Chunks([("key", code, value, None)], SNAPSHOT_CHUNK_BYTES).take()
    assert list(ChunkItems(payload, TEXT)) == unpackb(payload)
