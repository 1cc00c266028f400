"""Elements by position: after any change to a dict, its keys are found by hash and by rank."""

from collections import deque
from collections.abc import Callable
from random import Random
from typing import Any
from zlib import crc32

import pytest

from pyraft_fast._native._elements import (
    EARLY_END,
    HashOrder,
    between,
    keys_at,
    layouts_hold,
    places_of,
)
from pyraft_fast._store.types import RedisList
from tests.support.samples import sample

Data = dict[Any, Any]


def place_of(key: Any) -> int:
    return crc32(str(key).encode("utf-8", "surrogateescape"))


def read_all(order: HashOrder, data: Data, most: int = 100_000) -> None:
    for _ in range(len(data) // most + 3):
        if order.read(data, most):
            return
    raise AssertionError("it is never complete")


def walked(order: HashOrder, data: Data, count: int) -> list[Any]:
    """All keys, page by page."""
    keys: list[Any] = []
    start, is_over = 0, False
    while not is_over:
        read_all(order, data)
        page = order.page(data, start, count)
        if page is None:  # the order must be rebuilt from scratch
            continue
        start, found = page
        assert len(found) >= count or not start
        keys += found
        is_over = not start
    return keys


def churn(rng: Random, data: Data) -> None:
    """Make a random change that moves keys to other positions."""
    names = ["k", "ü", "\udc80", ""]
    kind = rng.randrange(9)
    if kind < 3:
        data.update((f"{rng.choice(names)}{rng.randrange(3000)}", 1) for _ in range(300))
    elif kind == 3:
        for key in rng.sample(list(data), len(data) // 3):
            del data[key]
    elif kind == 4:
        for key in list(data)[: len(data) // 2]:  # the oldest
            del data[key]
    elif kind == 5 and data:
        for _ in range(rng.randrange(1, 5)):
            data.popitem()
            data[f"new{rng.randrange(9999)}"] = 1
    elif kind == 6:
        again = [(f"{key}."[:-1], 1) for key in data]  # in the same order, one of them replaced
        if again:
            again[rng.randrange(len(again))] = (f"other{rng.randrange(9999)}", 1)
        data.clear()
        data.update(again)
    elif kind == 7:
        data[rng.choice([7, None, b"x", ("t", 1)])] = 1
    elif data:
        key = rng.choice(list(data))
        del data[key]
        data[key] = 1  # the same object at the end


@pytest.mark.parametrize("seed", sample(8, range(60)))
def test_all_keys_come_in_the_order_of_their_hashes_whatever_has_become_of_the_dict(
    seed: int,
) -> None:
    """The oracle is the dict itself: a walk must return each of its keys once, sorted by
    `place_of`."""
    rng = Random(seed)
    order, data = HashOrder(), dict.fromkeys(map(str, range(rng.choice([0, 3, 2000]))))
    for _ in range(40):
        for _ in range(rng.randrange(4)):
            churn(rng, data)
        if rng.random() < 0.1:
            data = dict(data)  # as a handler may replace its value
        order.read(data, rng.choice([1, 50, 5000]))
        if rng.random() < 0.5:
            keys = walked(order, data, rng.choice([1, 7, 500]))
            assert sorted(keys, key=repr) == sorted(data, key=repr)
            assert list(map(place_of, keys)) == sorted(map(place_of, data))


def test_the_lowest_hashes_are_told_while_the_rest_is_read() -> None:
    data = {f"key:{at}": 1 for at in range(50_000)}
    lowest = {key for key in data if place_of(key) < EARLY_END}
    assert len(lowest) > 10
    order = HashOrder()
    found: list[str] = []
    seen = 0
    while not order.complete:
        order.read(data, 1000)
        seen, keys = order.early(data, seen)
        found += keys
    assert len(found) == len(lowest) and set(found) == lowest
    assert order.early(data, seen) == (seen, [])
    del data[found[0]]
    assert order.early(data, 0) == (seen, found[1:])
    assert 0 < order.serial < 2**20


def test_keys_are_kept_by_nobody() -> None:
    """An order may outlive its dict, and holds at most a few of the last keys."""

    class Key(str):
        gone = 0

        def __del__(self) -> None:
            Key.gone += 1

    data = {Key(at): None for at in range(5000)}
    order = HashOrder()
    read_all(order, data)
    data.clear()
    assert Key.gone >= 4980
    assert order.page(data, 0, 10) == (0, [])


def test_a_key_whose_text_runs_code_does_no_harm() -> None:
    class Odd:
        def __init__(self, act: Callable[[], object]) -> None:
            self.act = act

        def __str__(self) -> str:
            self.act()
            return "odd"

    data: Data = {f"key:{at}": 1 for at in range(100)}
    data[Odd(data.clear)] = 1
    data.update((f"more:{at}", 1) for at in range(100))
    order = HashOrder()
    while not order.read(data, 1000):
        pass
    assert data == {}
    data[Odd(lambda: 1 / 0)] = 1
    with pytest.raises(ZeroDivisionError):
        order.read(data, 1000)


@pytest.mark.parametrize("wrong", [None, [], "text"])
def test_only_dicts_are_taken(wrong: Any) -> None:
    for call in (lambda: HashOrder().read(wrong, 1), lambda: HashOrder().page(wrong, 0, 1)):
        with pytest.raises(TypeError, match="a dict is needed"):
            call()
    with pytest.raises(TypeError, match="a dict is needed"):
        keys_at(wrong, [0])


class Object:
    """Its dict may share keys with other instances, which gives it a different layout."""

    def __init__(self) -> None:
        self.one, self.two, self.three, self.four = 1, 2, 3, 4


def mixed() -> Data:
    return {"a": 1, 2: 2, "c": 3, None: 4}


@pytest.mark.parametrize("gone", [0, 1, 3, 700])
@pytest.mark.parametrize(
    "make", [lambda: vars(Object()), mixed, lambda: dict.fromkeys(map(str, range(1000)))]
)
def test_keys_are_found_by_rank(make: Callable[[], Data], gone: int) -> None:
    """The oracle is `list(data)`, indexed by the same ranks."""
    data = make()
    for key in Random(gone).sample(list(data), min(gone, len(data) - 1)):
        del data[key]
    keys, ranks = list(data), [*range(len(data)), 0, len(data) - 1, 0]
    Random(1).shuffle(ranks)
    assert keys_at(data, ranks) == [keys[rank] for rank in ranks]
    assert keys_at(data, []) == []
    for wrong in (-1, len(data)):
        with pytest.raises(IndexError):
            keys_at(data, [0, wrong])


@pytest.mark.parametrize("kind", [list, deque, RedisList])
@pytest.mark.parametrize("backwards", [False, True])
def test_elements_of_lists_are_found(kind: Callable[..., Any], backwards: bool) -> None:
    """The oracles are a list comprehension for `places_of`, and a slice for `between`."""
    rng = Random(5)
    values: list[Any] = ["a", "b", "\u00e9", "\u20ac", "", 1, 1.0, None, ("a",), b"a", "a" * 99]
    for size in (0, 1, 31, 32, 33, 64, 200, 700):
        items = kind(rng.choices(values, k=size))
        for _ in range(rng.randrange(3) if size > 100 else 0):
            items.pop()
            items.insert(0, "b")  # so that a deque begins anywhere in its first block
        for wanted in (*values, "none"):
            most, looked = rng.choice([0, 1, 3, size]), rng.choice([0, 5, size, size + 9])
            order = list(enumerate(items))[:: -1 if backwards else 1][:looked]
            right = [place for place, item in order if item == wanted][:most]
            assert places_of(items, wanted, most, looked, backwards) == right
        start, stop = rng.randrange(-3, size + 9), rng.randrange(-3, size + 9)
        assert between(items, start, stop) == list(items)[max(start, 0) : max(start, stop, 0)]


@pytest.mark.parametrize("kind", [list, deque])
@pytest.mark.skipif(not layouts_hold, reason="the plain way searches a copy")
def test_a_list_that_changes_meanwhile_is_noticed(kind: Callable[..., Any]) -> None:
    class Odd:
        def __eq__(self, other: object) -> bool:
            items.pop()
            return False

        __hash__ = None  # type: ignore[assignment]

    items = kind([*map(str, range(100)), Odd(), *map(str, range(100))])
    with pytest.raises(RuntimeError, match="changed"):
        places_of(items, "none", 1, 999, False)


@pytest.mark.skipif(not layouts_hold, reason="the plain way searches a copy")
def test_elements_that_are_replaced_meanwhile_do_no_harm() -> None:
    class Odd:
        def __eq__(self, other: object) -> bool:
            for at in range(50, 110):
                items[at] = f"new {at}"
            return False

        __hash__ = None  # type: ignore[assignment]

    items = deque([*(f"old {at}" for at in range(100)), Odd(), *(f"old {at}" for at in range(9))])
    assert places_of(items, "new 105", 1, 999, False) == [105]
