"""Redis logs some commands in a form that it would refuse from a client."""

from pathlib import Path

import pytest

from pyraft_fast._native._resp import encode_command
from tests.unit.rdb.local import LocalTarget


@pytest.mark.parametrize(
    "trim",
    ["xadd s maxlen = 2 limit 1 9-1 limit 5", "XTRIM s MINID = 4-1 LIMIT 1 KEEPREF"],
)
def test_the_limit_of_a_logged_trim_is_ignored(tmp_path: Path, trim: str) -> None:
    lines = [*(f"xadd s {number}-1 limit 5" for number in range(1, 6)), trim]
    data = b"".join(encode_command(line.split()) for line in lines)
    target = LocalTarget().load(tmp_path / "appendonly.aof", data)
    assert target.refusals == {}
    assert [list(words) for _, words in target.run("xrange", "s", "-", "+")] == [["limit", "5"]] * 2


def replayed(folder: Path, *commands: list[object]) -> LocalTarget:
    data = b"".join(map(encode_command, commands))
    return LocalTarget().load(folder / "appendonly.aof", data)


@pytest.mark.parametrize(
    "trim", ["TRIMSLOTS RANGES 2 0 5 3300 3300", "CLUSTER FLUSHSLOT 3300 ASYNC", "SFLUSH 9 3300"]
)
def test_keys_of_a_slot_that_has_left_are_not_imported(tmp_path: Path, trim: str) -> None:
    lines = ["set b old", "rpush {b}list 1", "set c stays", trim, "set {b}back new"]
    target = replayed(tmp_path, *(line.split() for line in lines))
    assert target.refusals == {}
    assert sorted(target.run("keys", "*")) == ["c", "{b}back"]


def test_keys_of_a_slot_that_has_arrived_are_imported(tmp_path: Path) -> None:
    unchecked = bytes.fromhex("1201020b0b000000020001010201ff0e00") + bytes(8)  # the list 1, 2
    target = replayed(
        tmp_path,
        ["CLUSTER", "SYNCSLOTS", "FINISH", "STATE", "success", "NAME", "job"],
        ["FUNCTION", "RESTORE", bytes.fromhex("0e002fc0843f5c4cb6ab"), "REPLACE"],
        ["RESTORE", "list", 0, unchecked, "ABSTTL"],
        ["RESTORE", "damaged", 0, unchecked[:-1] + b"x"],
    )
    assert list(target.refusals) == [(0, "damaged")]
    assert list(target.run("lrange", "list", "0", "-1")) == ["1", "2"]
