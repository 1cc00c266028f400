"""Large hashes, sets and sorted sets get their next table in steps, with no visible effect."""

from random import Random

import pytest

from pyraft_fast._native._keyspace import Keyspace, layout_holds
from tests.support.thresholds import using
from tests.unit.commands.fake_node import FakeNode

pytestmark = pytest.mark.skipif(not layout_holds, reason="Python resizes the table itself")


def nearly_full():
    """A keyspace whose hash has begun to grow. Its table has room for 43,690 fields."""
    data = Keyspace()
    data["h"] = {str(number): number for number in range(42_500)}
    data.get_for_update("h", False)
    assert data.growth_bytes
    return data


@pytest.mark.parametrize(("command", "words"), [("hset", "{} v"), ("sadd", "{}"), ("zadd", "1 {}")])
def test_writes_finish_the_next_table_before_this_one_is_full(command, words):
    node, growing = FakeNode(), []
    for first in range(0, 43_600, 100):
        line = " ".join(map(words.format, range(first, first + 100)))
        assert node.run(command, "large", *line.split()) == 100
        growing.append(node.data.growth_bytes > 0)
    assert sum(growing) > 3 and not growing[-1]
    assert all(str(number) in node.data["large"] for number in range(43_600))


def test_a_dict_keeps_its_table_while_a_loop_runs_over_it():
    data = nearly_full()
    del data["h"]["0"]  # the new table closes this gap, which would make the loop skip a field
    fields = iter(data["h"])
    assert next(fields) == "1"
    while data.grow_some():
        pass
    assert next(fields) == "2" and data.growth_bytes

    del fields
    data.grow_some()
    assert not data.growth_bytes


def test_the_next_table_of_a_deleted_value_is_freed():
    data = nearly_full()
    del data["h"]
    data.grow_some()
    assert not data.growth_bytes


def replace_last(fields, rng):
    fields.popitem()
    fields[str(rng.random())] = 0


def refill(fields, rng):
    """The new table has the size of the old one, and often its address."""
    items = list(fields.items())
    fields.clear()
    fields.update(reversed(items))


def delete_some(fields, rng):
    for field in rng.sample(list(fields), len(fields) // rng.choice([2, 10])):
        del fields[field]


def add_number(fields, rng):
    fields[rng.randrange(10**9)] = 0


@pytest.mark.parametrize("change", [replace_last, refill, delete_some, add_number])
@pytest.mark.parametrize("seed", range(5))
def test_a_program_may_change_the_dict_between_any_two_steps(change, seed):
    """A plain dict gets the same changes, and must end with the same items in the same order."""
    rng, data, model, changes = Random(seed), Keyspace(), {}, 0
    data["h"] = {}
    with using({"growing_positions_min": 1}):
        for number in range(3000):
            held = data["h"] if rng.random() < 0.7 else None  # which delays the switch
            data.get_for_update("h", False)[str(number)] = model[str(number)] = number
            if data.growth_bytes and rng.random() < 0.1:
                data.grow_some()
                change(data["h"], Random(number))
                change(model, Random(number))
                changes += 1
                del held
                data.grow_some()
                assert model == data["h"]
    assert changes and model == data["h"] and list(model) == list(data["h"])
