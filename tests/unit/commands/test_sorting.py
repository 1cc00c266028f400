"""SORT and LCS: their limits, and orderings that the comparison with Redis leaves open."""

import random

import pytest

from pyraft_fast._commands.data import sort, subsequence
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._store.agreement import LEVEL, Agreement
from pyraft_fast._store.words import text
from pyraft_fast.errors import CommandError
from tests.unit.commands.fake_node import FakeNode, shown


def test_equals_stay_in_the_order_of_the_list(node: FakeNode) -> None:
    node.run("rpush", "l", "c", "a", "b", "d")
    node.run("mset", "w_a", "same", "w_b", "same", "w_d", "less")
    assert node.run("sort", "l", "BY", "w_*", "ALPHA") == ["c", "d", "a", "b"]
    assert node.run("sort", "l", "BY", "w_*", "ALPHA", "DESC") == ["a", "b", "d", "c"]


def test_a_set_that_nothing_sorts_is_shown_by_its_bytes(node: FakeNode) -> None:
    node.run("sadd", "s", "b", "\u00fc", "a", text(b"\xff"), "10")
    assert node.run("sort", "s", "BY", "none") == ["10", "a", "b", "\u00fc", text(b"\xff")]


def test_parts_of_a_character_make_the_key_that_they_spell(node: FakeNode) -> None:
    node.run("set", "\u00fc", "found")
    node.run("rpush", "l", text(b"\xbc"))
    pattern = text(b"\xc3*")
    assert node.run("sort", "l", "ALPHA", "GET", pattern) == ["found"]


@pytest.mark.parametrize("order", ["ASC", "DESC"])
def test_numbers_are_read_alike_with_and_without_the_shortcut(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch, order: str
) -> None:
    words = [
        "1", "01", "1.0", "+1", "1e0", "-0", "0", "10", "9", ".5", "5.", "-2.5e-99", "1e99",
        "1e999", "1e-999", "", " 3", "3 ", "1,2", "e", "1e", "-", "1_0", "0x10", "inf", "nan",
        "9" * 200, "9" * 400, "0." + "0" * 400 + "1",
    ]  # fmt: skip
    rng = random.Random(1)
    for number in range(300):
        node.run("rpush", number, *rng.sample(words, 2), *rng.sample(words[:13], 3))

    def replies() -> list[object]:
        return [shown(node.ask("sort", number, order)) for number in range(300)]

    quick = replies()
    monkeypatch.setattr(sort, "_sort_plain_numbers", lambda *_: False)
    assert quick == replies()
    assert {type(reply) for reply in quick} == {list, str}


def test_only_store_needs_the_log(node: FakeNode) -> None:
    node.run("rpush", "l", "2", "1")
    noop = SPECS["sort"].no_op.answer
    assert noop is not None
    assert noop(node, ["sort", "l"]) == ["1", "2"]
    assert noop(node, ["sort", "l", "STORE", "out"]) is NotImplemented


def test_a_short_command_cannot_look_up_keys_for_long(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sort, "NAMES_BYTES_MAX", 1000)
    node.run("rpush", "l", *map(str, range(10)))
    assert len(node.run("sort", "l", "GET", "w_*")) == 10
    assert len(node.run("sort", "l", "LIMIT", "0", "2", *["GET", "w_*"] * 7)) == 14
    for command in (["GET", "w_*"] * 2, ["BY", "w" * 100 + "*"]):
        with pytest.raises(CommandError, match="too many elements for so many patterns"):
            node.run("sort", "l", *command, "STORE", "out")


def test_a_stored_result_is_no_larger_than_a_command(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sort, "COMMAND_BYTES_MAX", 1000)
    node.run("rpush", "l", *map(str, range(10)))
    node.run("set", "w_7", "x" * 600)
    assert node.run("sort", "l", "GET", "w_*", "STORE", "out") == 10
    with pytest.raises(CommandError, match="more than 1000 bytes"):
        node.run("sort", "l", "GET", "w_*", "GET", "w_*", "STORE", "out")
    assert node.run("llen", "out") == 10


def table_length(first: str, second: str) -> int:
    """The length of the longest common subsequence, by the textbook algorithm."""
    row = [0] * (len(second) + 1)
    for one in first:
        before = row
        row = [0]
        for at, other in enumerate(second):
            row.append(before[at] + 1 if one == other else max(before[at + 1], row[at]))
    return row[-1]


def test_a_long_subsequence_is_as_long_as_can_be(node: FakeNode) -> None:
    """The oracle for the length is `table_length`. The answer must also be a subsequence of both
    texts."""
    rng = random.Random(3)
    for size in (10, 300, 900):
        first, second = ("".join(rng.choices("abcd", k=k)) for k in (300, size))
        node.run("mset", "a", first, "b", second)
        found = node.run("lcs", "a", "b")
        assert len(found) == table_length(first, second) == node.run("lcs", "a", "b", "LEN")
        for whole in (first, second):
            rest = iter(whole)
            assert all(letter in rest for letter in found)


def test_strings_that_would_take_long_to_compare_are_refused(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subsequence, "CELLS_MAX", 1_000_000)
    node.store.agree(Agreement(level=LEVEL))
    node.run("mset", "a", "x" * 999, "b", "x" * 999, "c", "x" * 1000, "d", "x", "e", "x" * 2000)
    assert node.run("lcs", "a", "b", "LEN") == 999
    for first, second in (("a", "c"), ("c", "a"), ("d", "e")):
        with pytest.raises(CommandError, match="compare shorter parts"):
            node.run("lcs", first, second)
