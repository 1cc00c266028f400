"""The work of SINTER, SUNION and SDIFF is bounded by the members, however keys are listed."""

import pytest

from pyraft_fast._store.types import RedisSet
from tests.unit.commands.fake_node import FakeNode, shown

MEMBERS = 500
NAMES = 2000


class Counted(str):
    """A member that counts how often any member is hashed."""

    __slots__ = ()
    looks = 0

    def __hash__(self) -> int:
        Counted.looks += 1
        return str.__hash__(self)

    __eq__ = str.__eq__


@pytest.fixture
def large(node: FakeNode) -> FakeNode:
    """Two large sets with the same members, and many sets with one of those members each."""
    members = [Counted(f"m{number}") for number in range(MEMBERS)]
    node.data["a"] = RedisSet(members)
    node.data["b"] = RedisSet(reversed(members))
    for number in range(NAMES):
        node.data[f"one{number}"] = RedisSet([f"m{number}"])
    Counted.looks = 0
    return node


@pytest.mark.parametrize("name", ["sinter", "sunion", "sdiff"])
@pytest.mark.parametrize("stored", [False, True])
def test_a_set_named_again_and_again_counts_once(large: FakeNode, name: str, stored: bool) -> None:
    keys = ["a", *["b", "none", "a"] * NAMES] if name != "sinter" else ["a", "b"] * NAMES
    words = [f"{name}store", "to", *keys] if stored else [name, *keys]
    found = large.run(*words)
    assert Counted.looks <= 20 * MEMBERS
    wanted = 0 if name == "sdiff" else MEMBERS
    assert (found if stored else len(found)) == wanted
    assert large.run("sintercard", "3", "a", "b", "a") == MEMBERS


def test_a_set_less_many_small_ones_costs_what_they_hold(large: FakeNode) -> None:
    found = large.run("sdiff", "a", *[f"one{number}" for number in range(10, NAMES)])
    assert shown(found) == [f"m{number}" for number in range(10)]
    assert Counted.looks <= 20 * MEMBERS


def test_results_have_the_order_of_the_first_or_the_smallest_set(node: FakeNode) -> None:
    node.run("sadd", "a", "3", "1", "2", "5")
    node.run("sadd", "b", "2", "3", "9")
    node.run("sadd", "c", "5")
    assert shown(node.run("sinter", "a", "b", "a")) == ["2", "3"]
    assert shown(node.run("sunion", "b", "a", "b")) == ["2", "3", "9", "1", "5"]
    assert shown(node.run("sdiff", "a", "c")) == ["3", "1", "2"]
    assert shown(node.run("sdiff", "c", "a", "b")) == []
