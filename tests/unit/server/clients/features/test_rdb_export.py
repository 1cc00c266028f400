"""An export names every key that it leaves out."""

from unittest.mock import MagicMock

import pytest

from pyraft_fast._commands.data.dump import rdb_entries
from pyraft_fast._store import codes
from pyraft_fast._store.types import ExpiringHash, RedisSet
from pyraft_fast._tools.data.files import copy_file
from tests.unit.server.fake import FakeLog, eventually, running

LEFT_OUT = {"record": {"note": None}, "pair": (1, 2), "empty": {}, "nothing": None, 7: "number"}
EXPORTED = {"7": "text", 8: "number", "plain": {"price": 1.5}}


def fill(node, words):
    node.data.update({**LEFT_OUT, **EXPORTED})
    return True


@pytest.fixture
def node(tmp_path):
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        node.worker.handler["fill"] = [fill, "we", 0, 0]
        assert client.ask("FILL") == "OK"
        yield node


def test_the_node_logs_what_an_rdb_file_lacks(node, caplog) -> None:
    with node.client() as client:
        client.send("SYNC")
        eventually(lambda: "an RDB export lacks" in caplog.text)
    assert all(f"'{key}' in database 0" in caplog.text for key in LEFT_OUT)
    assert caplog.text.count("in database 0") == len(LEFT_OUT)


@pytest.mark.parametrize("name", [1, b"1"])
@pytest.mark.parametrize(
    "make",
    [
        lambda first, second: {first: "a", second: "b"},
        lambda first, second: ExpiringHash.of_flat([first, "a", 5000, second, "b", None]),
        lambda first, second: RedisSet([first, second]),
    ],
    ids=["hash", "hash with deadlines", "set"],
)
def test_an_export_does_not_merge_names_that_differ_only_in_type(make, name) -> None:
    items = [("key", *codes.freeze(make(name, other)), None) for other in ("1", "2")]
    same, different = rdb_entries(items, 0)
    assert "differ only in type" in same.trouble
    assert not different.trouble
    assert sorted(different.value[1]) == ["1", "2"]


def test_importing_a_backup_keeps_records_and_tells_of_renamed_keys(node, tmp_path) -> None:
    path, target = str(tmp_path / "today.backup"), MagicMock()
    node.engine.requests.checkpoint(path).get(20)
    warnings = []
    copy_file(path, target, lambda *_: None, warnings.append)
    assert [call.args[1] for call in target.refuse.call_args_list] == ["7"]
    kept = [str(key) for key in {**LEFT_OUT, **EXPORTED} if key != 7]
    assert [call.args[1] for call in target.put.call_args_list] == kept
    assert "2 keys are not text" in warnings[0]
