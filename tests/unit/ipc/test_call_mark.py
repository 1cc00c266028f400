"""The mark is a file that outlives its process, so its layout is the same in every release."""

import struct

import pytest

from pyraft_fast._ipc.call_mark import RunningCall, read_mark
from pyraft_fast._native._system import MARK_BYTES, CallMark

LAYOUT = struct.Struct("<IIII232pQQ")


def test_a_mark_of_release_0_6_is_read() -> None:
    mark = CallMark(bytearray(LAYOUT.pack(1, 20, 30, 2**32 - 1, "läden.add".encode(), 2**63, 9)))
    assert read_mark(mark) == (2**63, RunningCall("läden.add", 2**32 - 1, 20, 30, True))
    assert mark.term() == 9


@pytest.mark.parametrize("command", ["", "orders.add", "x" * 231, "x" * 1000])
def test_a_call_replaces_all_but_the_term(command: str) -> None:
    memory = bytearray(LAYOUT.pack(1, 20, 30, 40, b"y" * 231, 5, 9))
    mark = CallMark(memory)
    mark.set(6, command, 41, 31)
    assert LAYOUT.unpack(memory) == (0, 0, 31, 41, command[:231].encode(), 6, 9)
    mark.clear()
    assert read_mark(mark)[0] == 0


def test_a_damaged_length_reads_nothing_beyond_the_command() -> None:
    _, call = read_mark(CallMark(bytearray(b"\xff" * MARK_BYTES)))
    assert len(call.command) == 231


def test_short_memory_is_refused() -> None:
    with pytest.raises(ValueError, match="needs 264 bytes"):
        CallMark(bytearray(MARK_BYTES - 1))
