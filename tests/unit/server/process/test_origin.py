"""A node with data accepts `-l` only for the backup that it began with."""

import shutil
import socket
from pathlib import Path

import pytest

from pyraft_fast import Node, raft
from pyraft_fast._server.process.restore import Backup, restore
from pyraft_fast.errors import StartError


@pytest.fixture(autouse=True)
def backups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for day in ("monday", "friday"):
        Path(day).write_text(repr({"day": day}))


def make(*flags: str) -> Node:
    return raft.make_default_node(argv=["-i", "1", "-a", "127.0.0.1:0", "--dir", "data", *flags])


def day_with(*flags: str) -> object:
    with make(*flags) as node:
        return node.request("get", "day")


def assert_refused(capsys: pytest.CaptureFixture[str], backup: str) -> None:
    with pytest.raises(SystemExit):
        make("-l", backup)
    assert f"so it cannot load {backup}" in capsys.readouterr().err


def test_another_backup_is_refused_and_both_remedies_work(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert day_with("-l", "monday") == "monday"
    assert_refused(capsys, "friday")
    assert_refused(capsys, "firday")
    assert day_with() == "monday"
    shutil.move("data", "old")
    assert day_with("-l", "friday") == "friday"


def test_the_first_backup_is_known_by_its_content_or_else_by_its_name(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert day_with("-l", "monday") == "monday"
    shutil.move("monday", "renamed")
    assert make("-l", "renamed").settings.load == ""
    assert day_with("-l", "monday") == "monday"
    shutil.copy("friday", "monday")
    assert_refused(capsys, "monday")


def test_a_backup_that_was_never_loaded_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    node = make("-l", "monday")
    with socket.create_server(("127.0.0.1", node.port)), pytest.raises(StartError, match="in use"):
        node.start()
    assert day_with() is None
    assert_refused(capsys, "monday")


def test_a_flag_that_a_restore_has_overruled_can_stay() -> None:
    Path("data").mkdir()
    restore(Backup("friday"), "data", "1")
    assert [day_with("-l", "monday") for _ in range(2)] == ["friday", "friday"]


def test_the_flag_for_pyrafts_snapshot_can_stay_after_that_has_moved() -> None:
    Path("data").mkdir()
    path = shutil.move("monday", "data/raft_1_1700000000_5.dat")
    Path("data/raft_1_0000000005.log").write_bytes(b"*5\r\n:1\r\n")
    assert [day_with("-l", path) for _ in range(2)] == ["monday", "monday"]
    shutil.rmtree("data/pyraft-files")
    assert make("-l", path).settings.load == ""
