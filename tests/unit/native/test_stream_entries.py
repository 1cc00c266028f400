"""The packed entries of a stream, against plain lists of tuples."""

import sys
from contextlib import suppress
from random import Random

import pytest

from pyraft_fast._native._entry import ENCODED_ELEMENTS, packb
from pyraft_fast._native._raw_text import has_raw
from pyraft_fast._native._streams import EntryBlock, StreamEntries, shown_id
from pyraft_fast._storage.parts import PartJoiner
from pyraft_fast._store.codes import STREAM, freeze, thaw
from pyraft_fast._store.types import Stream

WORDS = ["", "f", "x" * 31, "x" * 32, "é😀", "\udcff" * 300, "y" * 70_000, b"bytes"]
END = 2**128


def everything(entries):
    return entries.between(0, END, sys.maxsize, False)


@pytest.mark.parametrize("last_id", [0, 2**64 - 50, END - 2**75])
def test_entries_do_what_a_sorted_list_does(last_id):
    rng, entries, model, copies = Random(last_id), StreamEntries(), [], []
    is_open = False  # as in `Stream`, a block that has had a successor gets no more entries

    def near():
        return rng.choice(model)[0] + rng.randint(-1, 1) if model else 1

    for turn in range(1000):
        last_id += rng.choice([1, 1, 200, 2**16, 2**32, 2**64])
        words = rng.choices(WORDS, [30, 30, 5, 5, 5, 5, 0.1, 1], k=rng.choice([2, 14]))
        entries.append(last_id, words, not is_open or rng.random() < 0.2)
        model.append((last_id, *words))
        is_open = True
        if turn % 100 == 0:
            copies.append((entries.copy(), model[:]))

        gone = near()
        if rng.random() < 0.03:
            entries.trim(None, gone, False, 0)
            model = [entry for entry in model if entry[0] >= gone]
        elif rng.random() < 0.5:
            is_open = entries.remove(gone) < len(entries.blocks)
            model = [entry for entry in model if entry[0] != gone]
        is_open = is_open and bool(model)

        start, stop, count = near(), near(), rng.randrange(20)
        inside = [entry for entry in model if start <= entry[0] < stop]
        assert entries.between(start, stop, count, False) == inside[:count]
        assert entries.between_back(start, stop, count, True) == inside[::-1][:count]
        assert entries.count_after(start, count) == min(count, sum(e[0] > start for e in model))
        assert entries.size == len(model)

    for copy, expected in [*copies, (entries, model)]:
        assert everything(copy) == expected
        assert not has_raw(everything(copy))


def test_a_damaged_block_is_refused_or_readable():
    whole = packb([2**40, 1, 2, "kind", "x" * 40, 2**40, 300, 2, "", "\udcff" * 300])
    refused = 0
    for at in range(len(whole)):
        for damaged in (whole[:at], whole[:at] + b"\xdb" + whole[at + 1 :]):
            refused += 1
            with suppress(ValueError):
                block = EntryBlock(damaged)
                assert len(block.entries()) == len(block)
                refused -= 1
    assert refused > len(whole)


@pytest.mark.parametrize("count", [1, 5000])
def test_a_stream_is_small_and_loads_without_being_decoded(count):
    stream = Stream()
    for number in range(1, count + 1):
        stream.add(1_700_000_000_000 << 64 | number, ["kind", "click", "user", f"u{number:09}"])
    assert sum(map(sys.getsizeof, stream.entries.blocks)) < 100 + 50 * count

    chunk = [["events", STREAM, packb(freeze(stream)[1]), None]]
    (item,) = filter(None, PartJoiner({STREAM: ENCODED_ELEMENTS}).items(chunk))
    assert {type(part) for part in item.value} == {bytes}
    assert freeze(thaw(STREAM, item.value)) == freeze(stream)


def test_the_highest_id_is_shown_whole():
    assert shown_id(END - 1) == f"{2**64 - 1}-{2**64 - 1}"
