"""A large keyspace grows its hash table in steps, with no visible effect."""

import random
import sys
from collections.abc import Callable
from typing import Any

import pytest

from pyraft_fast._native._keyspace import Keyspace, layout_holds
from tests.support.samples import sample

KINDS: dict[str, Callable[[int], Any]] = {
    "texts": lambda number: f"key {number}",
    "numbers": lambda number: 7 * number,
    "both": lambda number: number if number % 1000 == 0 else f"key {number}",
}


@pytest.mark.parametrize("seed", sample(1, range(4)))
@pytest.mark.parametrize("kind", KINDS)
def test_a_table_that_grows_in_steps_holds_what_a_dict_holds(kind: str, seed: int) -> None:
    """Keys are added, removed and changed between steps, and while the old table is in use."""
    rng = random.Random(f"{kind} {seed}")
    data, model, keys = Keyspace(), {}, []
    removed, number, grown = rng.choice([0.0, 0.1, 0.4]), 0, 0
    for turn in range(600):
        for _ in range(rng.choice([1, 20, 400])):
            source = rng.random()
            if keys and source < removed:
                at = rng.randrange(len(keys))
                keys[at], keys[-1] = keys[-1], keys[at]
                key = keys.pop()
                assert data.pop(key) is model.pop(key)
            elif keys and source < removed + 0.2:
                key = rng.choice(keys)
                data[key] = model[key] = str(source)
            else:
                number += 1
                keys.append(KINDS[kind](number))
                data[keys[-1]] = model[keys[-1]] = str(number)
        grown += data.growth_bytes > 0
        if turn % 100 == 0:
            assert len(data) == len(model) and f"no key {turn}" not in data
            assert all(data[key] is model[key] for key in rng.sample(keys, min(50, len(keys))))
    assert list(data.items()) == list(model.items()), "in the same order"
    assert all(data.get(key) is value for key, value in model.items())
    if sys.version_info < (3, 16):  # newer dict layouts are unknown, so Python grows them
        assert grown or number < 100_000, "Python had to enlarge it at once"


@pytest.mark.skipif(not layout_holds, reason="Python resizes the table itself")
@pytest.mark.parametrize("kind", KINDS)
def test_keys_that_come_and_go_need_no_larger_table(kind: str) -> None:
    """A plain dict gets the same changes, and must end with the same items in the same order."""
    rng, data = random.Random(kind), Keyspace()
    keys = [KINDS[kind](number) for number in range(35_000)]
    model = dict.fromkeys(keys, 0)
    data.update(model)
    size, generation = sys.getsizeof(data), data.generation
    for number in range(35_000, 80_000):
        at = rng.randrange(len(keys))
        assert data.pop(keys[at]) == model.pop(keys[at])
        keys[at] = KINDS[kind](number)
        for key in (keys[at], rng.choice(keys)):
            data[key] = model[key] = number
    assert list(data.items()) == list(model.items())
    assert sys.getsizeof(data) == size and data.generation > generation + 3


MORE = {str(number): number for number in range(100_000, 200_000)}


@pytest.mark.parametrize(
    ("change", "has_first"),
    [
        (Keyspace.clear, False),
        (Keyspace.popitem, True),
        (lambda data: data.exchange(Keyspace()), False),
        (lambda data: dict.update(data, MORE), True),  # as programs may call them
        (lambda data: dict.pop(data, "0"), False),
    ],
)
def test_a_step_survives_what_replaces_keys(change: Callable[[Any], Any], has_first: bool) -> None:
    data = Keyspace()
    for number in range(60_000):
        data[str(number)] = number
        if number == 42_600:  # the next table is being built; this one has 43,690 slots
            change(data)
    assert ("0" in data) == has_first
    rest = {str(number): number for number in range(42_601, 60_000)}
    assert dict(data.items()).items() >= rest.items()
    assert list(data)[-1] == "59999"
