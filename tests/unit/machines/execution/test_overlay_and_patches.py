"""The changes of a write: as later writes see them in flight, and as the log carries them."""

import random
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyraft_fast import Index, Machine, Table, write
from pyraft_fast._store.results import unpack_result
from pyraft_fast.machines._execution.patches import apply_patch, make_patch
from tests.support.samples import sample
from tests.unit.machines.bench import Bench


class Box(Machine):
    items: Table[str, int]
    by_value: Index[int] = Index("items")

    @write
    def change(self, how: str, key: str, value: int) -> list[Any]:
        if how == "set":
            self.items[key] = value
        elif how == "add":
            self.items[key] = self.items.get(key, 0) + value
        elif how == "move":
            self.items[key] = self.items.pop(key, value)
        elif how == "pop":
            self.items.pop(key, None)
        elif how == "expire":
            self.items.expire(key, value % 3)
        elif how == "refill":
            self.items.clear()
            self.items.update({f"{number}": number for number in range(value)})
        else:
            self.items[key] = value
            raise LookupError(key)
        return [
            [*self.items.items()], [*reversed(self.items)], len(self.items), self.by_value.keys(),
            [self.items.seconds_left(name) for name in self.items],
        ]  # fmt: skip


def run(bench: Bench, calls: list[list[Any]]) -> list[Any]:
    """Compute all calls before any is stored, each behind the others in flight."""
    executor, results = bench.versions.executor, []
    for words in calls:
        executor.begin([[result.changes] for result in results if result.changes])
        results.append(executor.run(words, lambda name, error: ValueError()))
        executor.end()
    answers = []
    for words, result in zip(calls, results, strict=True):
        logged = unpack_result(result.data)
        executor.apply(words, logged)
        answers.append(executor.answer(words, logged, "failed", False, False))
    return answers


@pytest.mark.parametrize("seed", sample(4, range(10)))
def test_a_write_sees_changes_in_flight_as_if_they_were_stored(seed: int) -> None:
    """The oracle is a second machine that runs the same calls one at a time, so that each call
    finds the earlier ones stored."""
    rng, together, alone = random.Random(seed), Bench(Box), Bench(Box)
    ways = ["set", "add", "move", "pop", "expire", "fail"] * 3 + ["refill"]
    for second in range(20):
        for bench in (together, alone):
            bench.store.begin(1000 * second)
        calls = [
            ["box.change", rng.choice(ways), rng.choice("01234"), rng.randrange(50)]
            for _ in range(rng.randint(1, 8))
        ]
        assert run(together, calls) == [run(alone, [words])[0] for words in calls]


PIECES = st.lists(st.sampled_from(["a" * 40, "b" * 33, "é", "abc" * 20, "-", "0123456789" * 9]))


@given(PIECES, PIECES, st.booleans())
def test_a_patch_gives_the_new_value(before: list[str], after: list[str], is_text: bool) -> None:
    old, new = ("".join(one) if is_text else "".join(one).encode() for one in (before, after))
    assert apply_patch(old, make_patch(old, new)) == new


@pytest.mark.parametrize("at", [0, 5000, 9999])
@pytest.mark.parametrize("new", [[], [-1], [-1, -2]])
def test_a_patch_for_one_element_is_short(at: int, new: list[int]) -> None:
    old = [*range(10_000)]
    patch = make_patch(*map(msgspec.msgpack.encode, (old, old[:at] + new + old[at + 1 :])))
    assert len(msgspec.msgpack.encode(patch)) < 150
