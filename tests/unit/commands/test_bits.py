"""Bit operations on strings: their limits, and how the strings are stored."""

import pytest

from pyraft_fast._base.limits import BULK_BYTES_MAX
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._store import rules
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import text
from pyraft_fast.errors import CommandError
from tests.unit.commands.fake_node import FakeNode, at_level


@pytest.mark.parametrize(
    "command",
    [
        ["setbit", "k", str(8 * BULK_BYTES_MAX), "1"],
        ["bitfield", "k", "SET", "u8", f"#{BULK_BYTES_MAX}", "1"],
        ["getbit", "k", str(2**32 - 1)],
    ],
)
def test_a_bit_behind_the_largest_string_is_refused(command: list[str]) -> None:
    node = at_level(rules.NAMED_BIT_LIMIT)
    with pytest.raises(CommandError, match=f"the largest is {8 * BULK_BYTES_MAX - 1}, .* 64 MiB"):
        node.run(*command)
    assert "k" not in node.data
    assert node.run("getbit", "k", str(8 * BULK_BYTES_MAX - 1)) == 0


@pytest.mark.parametrize(("level", "offset"), [(13, -1), (13, 2**32), (13, 2**63 - 1), (12, 2**30)])
def test_other_offsets_and_earlier_levels_get_the_error_of_redis(level: int, offset: int) -> None:
    node = at_level(level)
    with pytest.raises(CommandError, match="bit offset is not an integer or out of range"):
        node.run("bitfield", "k", "INCRBY", "u8", str(offset), "1")


def test_a_bitmap_is_not_decoded_for_each_bit(node: FakeNode) -> None:
    node.run("set", "k", text(b"\xff\x00"))
    assert node.run("setbit", "k", "0", "1") == 1
    assert node.data["k"] == b"\xff\x00"
    assert node.run("setbit", "k", "0", "0") == 1
    assert node.run("get", "k") == text(b"\x7f\x00")
    assert node.run("append", "k", "!") == 3
    assert node.run("bitcount", "k") == 9


def test_a_change_of_bits_keeps_the_deadline_of_a_key(node: FakeNode) -> None:
    node.run("set", "k", "text", "EX", "100")
    node.run("setbit", "k", "99", "1")
    node.run("bitfield", "k", "SET", "u8", "0", "1")
    assert node.run("ttl", "k") == 100
    node.run("bitop", "OR", "k", "k")
    assert node.run("ttl", "k") == -1


def test_bitmaps_go_through_snapshots(node: FakeNode) -> None:
    node.run("setbit", "k", "9", "1")
    store = Store()
    for item in node.store.dump_items():
        store.load_item(*item)
    assert store.data["k"] == b"\x00\x40"


def test_a_bitfield_that_only_reads_needs_no_log(node: FakeNode) -> None:
    noop = SPECS["bitfield"].no_op.answer
    assert noop is not None
    assert noop(node, ["bitfield", "k", "GET", "u8", "0"]) == [0]
    assert noop(node, ["bitfield", "k", "GET", "u8", "0", "SET", "u8", "0", "1"]) is NotImplemented
