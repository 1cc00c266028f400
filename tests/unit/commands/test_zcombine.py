"""Commands that combine sorted sets: what the comparison with Redis does not show."""

import pytest

from pyraft_fast._commands.data import zcombine
from pyraft_fast._store.types import Pairs
from pyraft_fast.errors import CommandError
from tests.unit.commands.fake_node import FakeNode


def test_scores_are_pairs_in_resp3(node: FakeNode) -> None:
    node.run("zadd", "z", "1", "a")
    for command in ("zunion", "zinter", "zdiff"):
        assert isinstance(node.run(command, "1", "z", "WITHSCORES"), Pairs)


@pytest.mark.from_source
def test_a_large_set_is_not_added_up_again_and_again(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(zcombine, "REPEATED_MAX", 10)
    node.run("zadd", "z", *[word for i in range(5) for word in ("1", str(i))])
    assert node.run("zunionstore", "sum", "3", "z", "z", "z") == 5
    assert node.run("zscore", "sum", "0") == 3
    for command in (["zunionstore", "sum"], ["zinterstore", "sum"], ["zunion"], ["zinter"]):
        with pytest.raises(CommandError, match="named again have 15 members"):
            node.run(*command, "4", "z", "z", "z", "z")
    assert node.run("zscore", "sum", "0") == 3
    assert node.run("zintercard", "100", *["z"] * 100) == 5


def test_a_stored_result_replaces_the_old_value_and_its_deadline(node: FakeNode) -> None:
    node.run("sadd", "s", "b", "a")
    node.run("set", "out", "text", "EX", "100")
    assert node.run("zunionstore", "out", "1", "s") == 2
    assert node.run("ttl", "out") == -1
    assert node.run("zrange", "out", "0", "-1", "WITHSCORES") == ["a", 1.0, "b", 1.0]
    assert node.run("zinterstore", "out", "2", "s", "none") == 0
    assert node.run("exists", "out") == 0
