"""The two compiled queues, against a list."""

import gc
import weakref
from bisect import bisect_right
from random import Random

import pytest

from pyraft_fast._native._queues import Numbers, Queue


@pytest.mark.parametrize("seed", range(3))
def test_numbers_behave_like_a_list(seed):
    rng, numbers, twin = Random(seed), Numbers(), []
    for _ in range(200):
        for _ in range(rng.choice((0, 1, 5, 700))):
            twin.append((twin[-1] if twin else -(2**62)) + rng.choice((0, 1, 2**40)))
            numbers.append(twin[-1])
        count = rng.randint(0, len(twin) + 1)
        if rng.random() < 0.5:
            numbers.drop(count)
            del twin[:count]
        else:
            numbers.keep(count)
            del twin[count:]
        assert [numbers.at(place) for place in range(-len(numbers), 0)] == twin
        sought = rng.choice(twin or [0]) + rng.randint(-1, 1)
        assert numbers.count_up_to(sought) == bisect_right(twin, sought)


@pytest.mark.parametrize("seed", range(3))
def test_a_queue_keeps_its_order_while_it_wraps_and_grows(seed):
    rng, queue, twin = Random(seed), Queue(), []
    for _ in range(200):
        for _ in range(rng.choice((0, 1, 3, 3, 1500))):
            twin.append(object())
            queue.append(twin[-1])
        for _ in range(rng.choice((len(twin), rng.randint(0, len(twin))))):
            assert queue.popleft() is twin.pop(0)
        assert (list(queue), queue.size, bool(queue)) == (twin, len(twin), bool(twin))


@pytest.mark.parametrize("kind", [Numbers, Queue])
@pytest.mark.parametrize("place", [1, -2, 2**40])
def test_a_place_outside_is_refused(kind, place):
    queue = kind()
    queue.append(5)
    with pytest.raises(IndexError):
        queue.at(place)


def test_an_empty_queue_has_nothing_to_pop():
    with pytest.raises(IndexError):
        Queue().popleft()


def test_a_cycle_through_a_queue_is_collected():
    class Owner:
        pass

    owner = Owner()
    owner.queue = Queue()
    owner.queue.append(owner)
    gone = weakref.ref(owner)
    del owner
    gc.collect()
    assert gone() is None
