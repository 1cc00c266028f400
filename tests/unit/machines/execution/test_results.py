"""The leader stores a result from its own objects, which must equal those in the result's bytes."""

import gc
from enum import IntEnum, StrEnum

import pytest
from hypothesis import given, seed, settings
from hypothesis import strategies as st

from pyraft_fast._store.results import (
    answer_result,
    clearing_change,
    pack_change_set,
    store_change,
    unpack_change_set,
    unpack_result,
)

Colour = StrEnum("Colour", ["red"])
Size = IntEnum("Size", ["small"])

TEXTS = st.text() | st.binary().map(lambda data: data.decode("ascii", "surrogateescape"))
PATCHES = st.lists(TEXTS | st.binary() | st.lists(st.integers(0, 10**6), min_size=2, max_size=2))
STORED = st.one_of(
    st.none(), st.booleans(), st.integers(-(2**63), 2**64 - 1), st.floats(), st.binary(), TEXTS,
    PATCHES, st.sampled_from([Colour.red, Size.small]),
)  # fmt: skip


@st.composite
def deltas(draw):
    items = draw(st.dictionaries(TEXTS, STORED, max_size=4))
    names = st.sampled_from([*items, "other"])
    deadlines = draw(st.dictionaries(names, st.none() | st.integers(0, 2**62), max_size=2))
    removed = [name for name in items if draw(st.booleans())]
    change = store_change("shop.items", items, deadlines, removed)
    return clearing_change(change, items) if draw(st.booleans()) else change


def described(result):
    """`repr` tells True from 1 and a member from its value, and makes NaN equal to itself."""
    return repr(
        [(one.store_name, one.items, one.deadlines, [*one.removed], one.is_cleared)
         for one in result.deltas]
    )  # fmt: skip


@seed(191)
@settings(max_examples=150, deadline=None, database=None)
@given(st.lists(deltas(), max_size=3))
def test_a_result_has_the_deltas_of_its_bytes(made):
    result = answer_result(7, made, made)
    assert described(result) == described(unpack_result(result.data))


def test_two_escaped_bytes_are_stored_as_the_letter_that_they_spell():
    made = [store_change("shop.items", {"\udcc3\udca9": "\udcc3\udca9"}, {}, ())]
    assert answer_result(None, made, made).deltas[0].items == {"é": "é"}


@pytest.mark.parametrize("size", [0, 255, 256, 65_535, 65_536])
def test_a_change_set_keeps_results_of_any_size_and_calls_without_one(size):
    made = [store_change("shop.items", {"a": b"x" * size, "b": "x" * size}, {}, ())]
    result, numbers = answer_result(-33, made, made), {1: ["sessión", 7, 2**41, 2**32 - 1]}
    (nothing, logged), logged_numbers = unpack_change_set(pack_change_set([None, result], numbers))
    assert (nothing, logged.value(), logged_numbers) == (None, -33, numbers)
    assert result.deltas is made and described(logged) == described(result)


def test_the_garbage_collector_does_not_visit_a_result_in_flight():
    change = store_change("shop.items", {"a": 1}, {}, ())
    result = answer_result(7, [change], [change])
    assert not any(map(gc.is_tracked, [result, result.changes, change, change.items]))
