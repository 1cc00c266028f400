"""Redis logs some commands in a form that it would refuse from a client."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyraft_fast._resp import encode_command
from tests.rdb.local import LocalTarget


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
