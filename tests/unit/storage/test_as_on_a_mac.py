"""Files and sockets work where /dev/fd shares offsets, and where a mount refuses chmod."""

import builtins
import errno
import os
import sys
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from pyraft_fast._runtime.platform import DESCRIPTORS
from pyraft_fast._server.process.restore import Backup
from pyraft_fast._server.shared_node import rendezvous
from pyraft_fast._storage.inputs import unpacked
from pyraft_fast._tools.data.files import copy_file


@pytest.fixture(autouse=True)
def shared_offsets(monkeypatch: pytest.MonkeyPatch) -> None:
    real_open = open

    def open_file(path: Any, *more: Any, **named: Any) -> Any:
        folder, name = os.path.split(str(path))
        return real_open(os.dup(int(name)) if folder == DESCRIPTORS else path, *more, **named)

    monkeypatch.setattr(builtins, "open", open_file)


def test_import_reads_an_aof_from_its_start(tmp_path: Path) -> None:
    file, target = tmp_path / "appendonly.aof", Mock()
    file.write_bytes(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n")
    copy_file(str(file), target, Mock(), pytest.fail)
    assert target.put.call_count == 1


def test_restore_reads_a_snapshot_of_pyraft_from_its_start(tmp_path: Path) -> None:
    (file := tmp_path / "old.dat").write_text("{'order': 'paid'}")
    with unpacked(str(file)) as path:
        for _ in range(2):
            assert "paid" in repr([*Backup(path).items])


@pytest.mark.skipif(sys.platform != "linux", reason="such mounts are in Linux containers")
def test_the_workers_socket_is_private_without_chmod(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "chmod", Mock(side_effect=OSError(errno.EINVAL, "refused")))
    with rendezvous.listen(str(tmp_path), "a.sock"):
        assert (tmp_path / "a.sock").stat().st_mode & 0o777 == 0o600
