"""Blocks of sorted items against a plain sorted list."""

import random

import pytest

from pyraft_fast._store.types.blocks import Blocks


@pytest.mark.parametrize("seed", range(3))
def test_blocks_do_what_a_sorted_list_does(seed: int) -> None:
    rng, ours, twin = random.Random(seed), Blocks(), set[int]()
    for turn in range(12_000):  # enough to make blocks split
        item = rng.randrange(min(turn + 1, 3000))
        if rng.random() < (0.9 if turn < 8000 else 0.2):
            if item not in twin:
                twin.add(item)
                ours.add(item)
        else:
            assert ours.discard(item) == (item in twin)
            twin.discard(item)
        assert ours.size == len(twin) == sum(map(len, ours.blocks))
        assert [] not in ours.blocks
        if turn % 100:
            continue
        start, stop, count = (
            rng.randrange(-5, 3005),
            rng.randrange(-5, 3005),
            rng.randrange(1, 999),
        )
        inside = sorted(one for one in twin if start <= one < stop)
        assert ours.between(start, stop) == inside
        assert ours.between(start, stop, count) == inside[:count]
        assert ours.between(start, None, count) == sorted(i for i in twin if i >= start)[:count]
