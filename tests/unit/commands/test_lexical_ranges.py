"""Lexical ranges of a sorted set whose scores rise with its names."""

import pytest

from tests.unit.commands.fake_node import at_level


@pytest.mark.parametrize("size", [5, 900], ids=["packed", "large"])
def test_a_range_is_found_among_all_scores(size: int) -> None:
    node = at_level(8)
    for number in range(size):
        node.run("zadd", "set", str(number), f"é{number:03}")
    assert node.run("zrange", "set", "[é001", "(é003", "bylex") == ["é001", "é002"]
    assert node.run("zrevrangebylex", "set", "[é003", "(é001") == ["é003", "é002"]
    assert node.run("zremrangebylex", "set", "(é001", "+") == size - 2


def test_a_log_of_level_7_removes_what_it_always_did() -> None:
    node = at_level(7)
    node.run("zadd", "set", "1", "a1", "2", "a2", "3", "a3")
    assert node.run("zremrangebylex", "set", "[a2", "(a3") == 0
