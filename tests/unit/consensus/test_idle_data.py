"""Which data in its folder keep a new node from founding a cluster."""

import os
from pathlib import Path

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.log import recovery
from pyraft_fast._consensus.membership.idle_data import refusal_to_found
from pyraft_fast._ipc.system import OS
from pyraft_fast._storage import barrier
from pyraft_fast._storage.lock import lock_folder
from pyraft_fast._storage.names import NodeFile
from pyraft_fast.raft import make_default_node


@pytest.fixture(autouse=True)
def working_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("data").mkdir()


def refusal(flags: str) -> str:
    settings = make_default_node(argv=flags.split()).settings
    return str(refusal_to_found(Settings.from_serving(settings.for_consensus()), OS.disk) or "")


@pytest.mark.parametrize(
    ("folder", "address", "is_refused"),
    [
        (".", "127.0.0.1:5010", True),
        (".", "127.0.0.2:5010", True),
        (".", "127.0.0.1:5020", False),  # as in programs of pyraft
        ("data", "127.0.0.1:5020", True),
    ],
)
def test_files_under_another_id(folder: str, address: str, is_refused: bool) -> None:
    old = Settings("1", "127.0.0.1:5010", folder=folder)
    recovery.found_cluster(old, OS, recovery.scan_folder(old, OS.disk), 7, 5, 1)
    flags = f"-i new -a {address} --dir {folder}"
    assert ("start with -i 1" in refusal(flags)) == is_refused
    lock = lock_folder(folder, "1")
    assert not refusal(flags), "a running node is a neighbour"
    os.close(lock)


def test_a_backup_that_was_restored_for_another_id() -> None:
    Path(NodeFile.LOAD.name_for("1")).touch()
    Path(NodeFile.RESTORE.name_for("1")).write_text(barrier.TEXT)
    assert not refusal("-i 2")
    Path(NodeFile.RESTORE.name_for("1")).write_text("120 bytes, crc32c 00000001")
    assert "was restored for node 1" in refusal("-i 2")


@pytest.mark.parametrize(
    ("file", "flags", "is_refused"),
    [
        ("dump.rdb", "", False),
        ("dump.rdb", "--dir data", False),
        ("dump.rdb", "-a 127.0.0.1:6379", True),
        ("data/dump.rdb", "--dir data", True),
        ("data/appendonlydir", "--dir data", True),
        ("shop.rdb", "--config redis.conf", True),
        ("dump.rdb", "--config redis.conf", False),
    ],
)
def test_files_of_redis(file: str, flags: str, is_refused: bool) -> None:
    Path("redis.conf").write_text("bind 127.0.0.1\nport 7000\ndbfilename shop.rdb\n")
    Path(file).touch()
    assert (f"{file} has data of Redis" in refusal(flags)) == is_refused
