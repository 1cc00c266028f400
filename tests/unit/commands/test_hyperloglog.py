"""HyperLogLogs: their limits, and commands that need no log entry."""

from random import Random

import pytest

from pyraft_fast._commands.data import hyperloglog
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._native._hll import encode_dense, merge_dense
from pyraft_fast.errors import CommandError, WrongType
from tests.unit.commands.fake_node import FakeNode


def test_elements_that_were_counted_need_no_log(node: FakeNode) -> None:
    noop = SPECS["pfadd"].no_op.answer
    assert noop is not None
    assert noop(node, ["pfadd", "k", "a"]) is NotImplemented
    assert node.run("pfadd", "k", "a", "b") == 1
    assert noop(node, ["pfadd", "k", "b", "a"]) == 0
    assert noop(node, ["pfadd", "k", "c"]) is NotImplemented
    assert node.run("pfcount", "k") == 2


@pytest.mark.from_source
def test_elements_that_would_take_long_are_refused(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hyperloglog, "ELEMENTS_BYTES_MAX", 100)
    assert node.run("pfadd", "k", "x" * 84) == 1
    for elements in (["x" * 85], list("abcdef")):
        with pytest.raises(CommandError, match="add them with several commands"):
            node.run("pfadd", "k", *elements)
    assert node.run("pfcount", "k") == 1


@pytest.mark.parametrize(
    "value",
    [
        b"HYLL",
        b"HYLL\2".ljust(12304, b"\0"),
        b"HYLL\0".ljust(12303, b"\0"),
        b"HYLL\1".ljust(16, b"\0"),
        b"HYLL\1".ljust(16, b"\0") + b"\x7f",
        b"HYLL\1".ljust(16, b"\0") + b"\x7f\xff\x00",
    ],
)
def test_damaged_values_are_refused(node: FakeNode, value: bytes) -> None:
    node.data["k"] = value
    for command in (["pfadd", "k", "a"], ["pfcount", "k"], ["pfmerge", "k"]):
        with pytest.raises(WrongType, match="not a valid HyperLogLog"):
            node.run(*command)
    assert node.data["k"] == value


def test_writes_keep_the_deadline_of_a_key(node: FakeNode) -> None:
    node.run("pfadd", "k", "a")
    node.run("expire", "k", "100")
    node.run("pfadd", "k", "b")
    node.run("pfmerge", "k", "k")
    assert node.run("ttl", "k") == 100


def test_dense_registers_have_six_bits_each() -> None:
    rng = Random(1)
    ours, theirs = (bytearray(rng.choices(range(64), k=1 << 14)) for _ in range(2))
    ours[-1], theirs[-1] = 0, 63
    bits = "".join(f"{register:06b}" for register in reversed(theirs))
    dense = int(bits, 2).to_bytes(len(bits) // 8, "little")
    assert encode_dense(theirs) == dense

    highest = bytearray(map(max, ours, theirs))
    assert merge_dense(ours, dense)
    assert ours == highest
