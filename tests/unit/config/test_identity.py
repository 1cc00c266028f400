"""A node finds its data again, whatever else has changed."""

import os
from pathlib import Path

import pytest

from pyraft_fast import raft
from pyraft_fast._config.flags import FlagParser
from pyraft_fast._storage import names
from pyraft_fast._storage.lock import lock_folder
from pyraft_fast._storage.names import NodeFile
from pyraft_fast.errors import StartError

OLD, NEW = "127.0.0.1:5010", "127.0.0.1:5020"


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("pyraft_fast._node.command_line.configure_logging", lambda *_: None)


def nid_of(flags: str) -> str:
    return raft.parse_default_args(FlagParser(), ["-a", NEW, *flags.split()]).nid


@pytest.mark.parametrize(
    ("file", "flags", "nid"),
    [
        ("unrelated.log", "", NEW),
        (names.segment_name(OLD, 1), "", OLD),
        (names.segment_name("1", 1), "", "1"),
        (NodeFile.LOAD.name_for("1"), "", "1"),
        (names.segment_name("old-host", 1), "-i HOSTNAME", "old-host"),
        (names.segment_name(OLD, 1), "-e 127.0.0.1:5030", OLD),
        (names.segment_name("1", 1), f"-e 1/{NEW},2/127.0.0.1:5030", "1"),
        (names.segment_name(OLD, 1), "-i 2", "2"),
        (names.segment_name(OLD, 1), "-e localhost:5010", NEW),
        (names.segment_name("1", 1), f"-e 1/{OLD}", NEW),
    ],
)
def test_the_data_in_the_folder_give_the_id(file: str, flags: str, nid: str) -> None:
    Path(file).touch()
    assert nid_of(flags) == nid


def test_a_running_neighbour_keeps_its_id_but_workers_share_theirs() -> None:
    Path(names.segment_name("1", 1)).touch()
    with os.fdopen(lock_folder(".", "1")):
        assert nid_of(f"-e {OLD}") == NEW
        assert nid_of("") == "1", "the lock refuses it, instead of serving no data"
        Path(names.socket_name("1")).touch()
        assert nid_of(f"-e {OLD}") == "1"


def test_several_nodes_in_a_folder_need_an_id_or_a_cluster(capsys: pytest.CaptureFixture) -> None:
    for nid in "12":
        Path(names.segment_name(nid, 1)).touch()
    with pytest.raises(SystemExit):
        nid_of("")
    assert "has the data of the nodes 1, 2; say which" in capsys.readouterr().err
    assert (nid_of("-i 2"), nid_of(f"-e {OLD}")) == ("2", NEW)


def test_another_working_directory_is_noticed(capsys: pytest.CaptureFixture) -> None:
    Path("etc").mkdir()
    Path("etc/redis.conf").write_text("dir ./")
    Path("etc", names.segment_name(NEW, 1)).touch()
    with pytest.raises(SystemExit):
        nid_of("--config etc/redis.conf")
    assert f"the node's data are in {Path.cwd() / 'etc'}" in capsys.readouterr().err
    assert nid_of("--config etc/redis.conf --dir other") == NEW
    Path("etc/redis.conf").write_text(f'dir "{Path.cwd() / "etc"}"')
    assert nid_of("--config etc/redis.conf") == NEW


def test_a_lock_that_has_outlived_its_process_does_not_name_it(tmp_path: Path) -> None:
    held = lock_folder(str(tmp_path), "1")
    with pytest.raises(StartError, match=f"in process {os.getpid()};"):
        lock_folder(str(tmp_path), "1", 0.0)
    os.pwrite(held, b"999999999", 0)  # above every pid
    with pytest.raises(StartError, match=r"another process \(see `fuser "):
        lock_folder(str(tmp_path), "1", 0.0)
    os.close(held)
