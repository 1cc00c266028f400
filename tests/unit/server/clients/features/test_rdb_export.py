"""An export leaves out keys only if it is told to."""

import re
import socket
from unittest.mock import MagicMock

import pytest
from redis import Redis

from pyraft_fast import Machine, Node, write
from pyraft_fast._commands.data.dump import rdb_entries
from pyraft_fast._rdb.files import read_file
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._store import codes
from pyraft_fast._store.types import ExpiringHash, RedisSet
from pyraft_fast._tools.data.files import copy_file
from tests.support.level_11 import write_level_11
from tests.unit.server.fake import FakeLog, running

LEFT_OUT = {"record": {"note": None}, "pair": (1, 2), "empty": {}, "nothing": None, 7: "number"}
EXPORTED = {"7": "text", 8: "number", "plain": {"price": 1.5}}


def fill(node, words):
    node.data.update({**LEFT_OUT, **EXPORTED})
    return True


@pytest.fixture
def node(tmp_path, monkeypatch):
    write_level_11(monkeypatch)  # later levels refuse keys that are not text
    log = FakeLog()
    log.level = 11
    with running(tmp_path, log) as node, node.client() as client:
        node.worker.handler["fill"] = [fill, "we", 0, 0]
        assert client.ask("FILL") == "OK"
        yield node


def test_an_export_fails_for_keys_that_redis_cannot_hold(node) -> None:
    with node.client() as client:
        refusal = client.ask("SYNC")
    assert refusal.startswith("-ERR") and all(f"'{key}' in database" in refusal for key in LEFT_OUT)

    with node.client() as client:
        assert client.ask(re.search(r"CONFIG SET \S+ yes", refusal)[0]) == "OK"
        client.send("SYNC")
        _, _, data = client.file.read().partition(b"\r\n")
    assert [key.name for key in read_file(RdbReader(data))] == [*map(str, EXPORTED)]


class Orders(Machine):
    items: dict[str, str]
    count: int = 0

    @write
    def add(self, id: str) -> None:
        self.items[id] = "pen"


def test_an_export_fails_once_a_machine_has_data(tmp_path) -> None:
    def export() -> bytes:
        with socket.create_connection(("127.0.0.1", node.port), 30) as client:
            client.sendall(b"SYNC\r\n")
            return client.makefile("rb").readline()

    with Node("1", "127.0.0.1:0", folder=str(tmp_path), machines=[Orders]) as node:
        assert export().startswith(b"$EOF:")
        node.sync[Orders].add("a")
        refusal = export().decode()
        assert "the data of machines (orders)" in refusal
        with Redis("127.0.0.1", node.port) as client:
            client.execute_command(re.search(r"CONFIG SET \S+ yes", refusal)[0])
        assert export().startswith(b"$EOF:")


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


def test_importing_a_backup_keeps_records_and_lists_keys_that_are_not_text(node, tmp_path) -> None:
    path, target = str(tmp_path / "today.backup"), MagicMock()
    node.engine.requests.checkpoint(path).get(20)
    copy_file(path, target, lambda *_: None, pytest.fail)
    assert [call.args[1] for call in target.refuse.call_args_list] == ["7", "8"]
    kept = [key for key in {**LEFT_OUT, **EXPORTED} if isinstance(key, str)]
    assert [call.args[1] for call in target.put.call_args_list] == kept
