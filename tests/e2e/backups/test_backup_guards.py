"""`backup` and `restore` never put a bad copy in the place of good data."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from pyraft_fast import Node
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.snapshot import Meta, read_items, write_snapshot
from pyraft_fast._store.codes import PLAIN
from pyraft_fast._tools.data import backup
from pyraft_fast._tools.data.archiver import Archiver
from pyraft_fast.client._backups import fetch
from tests.e2e.cluster import free_port
from tests.e2e.command_line import command

pytestmark = pytest.mark.smoke


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    with Node("1", f"127.0.0.1:{free_port()}", folder=tmp_path_factory.mktemp("node")) as made:
        made.request("set", "key", "precious")
        yield made


def files(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def value_in(path: Path) -> str:
    return next(item.value for item in read_items(str(path)) if item.key == "key")


def write_backup(path: Path, value: str, cluster: int = 7) -> Path:
    write_snapshot(str(path), Meta(cluster, 9, 1, 1000, b"", {}, 1), [("key", PLAIN, value, None)])
    return path


def test_a_programs_initial_values_do_not_replace_a_restored_backup(tmp_path: Path) -> None:
    file, folder = write_backup(tmp_path / "backup", "precious"), tmp_path / "node"
    assert command("restore", file, "--dir", folder, "-i", "1")[0] == 0
    restored = Node("1", f"127.0.0.1:{free_port()}", folder=folder)
    restored.data["key"] = "initial"
    with restored:
        assert restored.request("get", "key") == "precious"


def damaged_download(*arguments: Any) -> Iterator[bytes]:
    yield b"".join(fetch(*arguments)).replace(b"precious", b"previous")


def test_a_damaged_download_does_not_replace_the_last_backup(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert command("backup", node.addr, tmp_path / "backup")[0] == 0
    before = files(tmp_path)
    monkeypatch.setattr(backup, "fetch", damaged_download)
    status, said = command("backup", node.addr, tmp_path / "backup")
    assert status == 1 and "is damaged" in said
    assert files(tmp_path) == before


@pytest.mark.parametrize("cluster", [1, 2**64 - 1])
def test_the_backup_of_another_cluster_is_kept(node: Node, tmp_path: Path, cluster: int) -> None:
    path = write_backup(tmp_path / "backup", "other", cluster)
    for _ in range(2):  # the second one replaces the first
        assert command("backup", node.addr, path)[0] == 0
    assert [value_in(file) for file in sorted(tmp_path.iterdir())] == ["precious", "other"]


def test_a_damaged_backup_fails_its_check_and_is_not_restored(tmp_path: Path) -> None:
    path = write_backup(tmp_path / "backup", "precious")
    status, said = command("backup", "--check", path)
    assert status == 0 and "as of 1970-01-01 00:00:01 UTC" in said
    path.write_bytes(path.read_bytes().replace(b"precious", b"previous"))
    assert command("backup", "--check", path)[0] == 1
    assert command("restore", path, "-i", "1", "--dir", tmp_path / "new")[0] == 1


@pytest.mark.parametrize("flags", [["--keep", "7d"], ["--http", ":1"]])
def test_a_single_backup_does_not_pass_for_an_archive(
    node: Node, tmp_path: Path, flags: list[str]
) -> None:
    status, said = command("backup", node.addr, tmp_path / "archive", *flags)
    assert status == 2 and "add --follow" in said


def test_an_archive_gets_its_period_and_is_restored_for_the_named_node(
    node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    class BriefArchiver(Archiver):
        def __init__(self, client: Any, folder: str, keep_seconds: float, say: Any) -> None:
            assert keep_seconds == 90 * 60
            super().__init__(client, folder, keep_seconds, say)

        def step(self) -> None:
            super().step()
            if self.is_restorable():
                raise KeyboardInterrupt

    monkeypatch.setattr(backup, "Archiver", BriefArchiver)
    monkeypatch.setattr(backup, "signal", mock.Mock())  # the test's process keeps its handlers
    status, said = command("backup", node.addr, tmp_path / "archive", "--follow", "--keep", "90m")
    assert status == 0 and "no snapshot" not in said
    status, said = command("restore", tmp_path / "archive", "-i", "2", "--dir", tmp_path / "new")
    assert status == 0, said
    assert value_in(Path(NodeFile.LOAD.path(str(tmp_path / "new"), "2"))) == "precious"
