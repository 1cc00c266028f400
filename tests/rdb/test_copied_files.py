"""Files of Redis on their way into a cluster: with a checksum, and from before there was one."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._rdb import crc64
from pyraft_fast.errors import DamagedFile
from pyraft_fast.moving.files import copy_file
from pyraft_fast.storage.snapshot import MAGIC, Meta, write_snapshot
from pyraft_fast.worker.commands.once import ANSWERS, SESSIONS
from pyraft_fast.worker.data.agreement import Agreement
from tests.rdb.test_files import named
from tests.worker.fake_node import START_MS, FakeNode


class Target:
    """Writes down what it is given."""

    def __init__(self) -> None:
        self.keys: list[tuple[int, str, int]] = []
        self.refused: dict[str, str] = {}

    def put(self, database: int, key: str, ttl: int, payload: bytes, is_date: bool) -> None:
        self.keys.append((database, key, ttl))

    def refuse(self, database: int, key: str, reason: str) -> None:
        self.refused[key] = reason

    def flush(self) -> None:
        pass


def copied(path: Path, data: bytes, target: Any) -> Any:
    path.write_bytes(data)
    copy_file(str(path), target, lambda done, total: None)
    return target.keys


BODY = b"\xfe\x00" + named("a") + b"\xfe\x02\xfd" + (9).to_bytes(4, "little") + named(MAGIC)
KEYS = [(0, "a", 0), (2, MAGIC, 9000)]


@pytest.mark.parametrize("version", [b"0001", b"0002", b"0004"])
def test_files_from_before_redis_2_6_have_no_checksum(tmp_path: Path, version: bytes) -> None:
    assert copied(tmp_path / "old.rdb", b"REDIS" + version + BODY + b"\xff", Target()) == KEYS


def test_nothing_is_sent_of_a_file_that_is_damaged_anywhere(tmp_path: Path) -> None:
    path, whole = tmp_path / "dump.rdb", b"REDIS0006" + BODY + b"\xff"
    assert copied(path, whole + crc64(whole).to_bytes(8, "little"), Target()) == KEYS
    assert copied(path, whole + bytes(8), Target()) == KEYS, "as `rdbchecksum no` writes it"
    for data in (
        whole + bytes(7) + b"x",
        whole[:-9] + bytes(8),  # cut short, and no checksum tells
        b"REDIS0002" + BODY,
        b"REDIS0002" + BODY + b"\xf6\xff",
    ):
        target = Target()
        with pytest.raises(DamagedFile):
            copied(path, data, target)
        assert target.keys == []


def test_a_backup_gives_its_keys_and_says_what_it_keeps(tmp_path: Path) -> None:
    """Sessions of clients are of no use to another cluster, and nothing is lost with them."""
    node = FakeNode()
    node.store.agree(Agreement(level=2))
    node.run("set", "k", "v", "px", "5")
    node.run("acl", "setuser", "bob", "on")
    for name in (SESSIONS, ANSWERS, "orders.orders"):
        node.store.databases.enter(name).data["x"] = "1"
    path, target = str(tmp_path / "a.backup"), Target()
    head = Meta(1, 1, 1, START_MS, b"", {}, 0)
    write_snapshot(path, head, iter(node.store.dump_items()))
    copy_file(path, target, lambda done, total: None)  # type: ignore[arg-type]
    assert target.keys == [(0, "k", START_MS + 5)]
    assert target.refused == {
        "(acl:users)": "users come with `restore` alone",
        "(orders.orders)": "the state of machines comes with `restore` alone",
    }
