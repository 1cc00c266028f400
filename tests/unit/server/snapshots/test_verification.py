"""A snapshot, a copy or a backup counts only after it has been read back."""

import os
import queue
import threading
from pathlib import Path
from typing import Any, NoReturn

import pytest

from pyraft_fast._ipc import os_threads
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._server.snapshots import snapshot, verification
from pyraft_fast._storage.disk import OsDisk
from pyraft_fast._storage.snapshot import Meta, publish_snapshot, verify_snapshot, write_snapshot
from pyraft_fast._tools.data import backup
from pyraft_fast.errors import DamagedFile, StorageError
from pyraft_fast.future import Future
from tests.unit.server.fake import FakeLog, running, service

META = Meta(1, 1, 1, 1, b"", {}, 1)
ITEMS = [("k", 0, "v", None)]


class DamagingDisk(OsDisk):
    def fdatasync(self, fd: int) -> None:
        os.write(fd, b"a log line")


class HeldCheck:
    """Makes verifications wait for `go`."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.threads: queue.Queue[threading.Thread] = queue.Queue()
        self.go = threading.Event()
        patch.setattr(verification, "publish_snapshot", self._publish)

    def _publish(self, *arguments: Any) -> None:
        self.threads.put(threading.current_thread())
        self.go.wait(20)
        publish_snapshot(*arguments)


def test_clients_are_served_while_a_snapshot_does_not_count_yet(tmp_path, monkeypatch) -> None:
    check, log = HeldCheck(monkeypatch), FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        client.ask("SET k v")
        saved = node.engine.requests.checkpoint()
        check.threads.get(timeout=20)
        assert client.ask("SET k w") == "OK"
        assert service(node).saving.writer.busy
        assert not saved.done()
        assert not log.snapshots
        assert not list(tmp_path.glob("*.dat"))
        check.go.set()
        assert verify_snapshot(saved.get(20)).keys == 1


def test_a_node_that_stops_abandons_the_check(tmp_path, monkeypatch) -> None:
    check = HeldCheck(monkeypatch)
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.ask("SET k v")
        saved = node.engine.requests.checkpoint()
        thread = check.threads.get(timeout=20)
    check.go.set()
    thread.join()
    with pytest.raises(StorageError, match="the node stopped"):
        saved.get(20)
    assert not list(tmp_path.glob("*.dat*"))


def test_a_node_that_can_start_no_thread_still_saves(tmp_path, monkeypatch) -> None:
    def refuse(*_: Any) -> NoReturn:
        raise RuntimeError("can't start new thread")

    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.ask("SET k v")
        monkeypatch.setattr(os_threads, "start_thread", refuse)
        assert verify_snapshot(node.engine.requests.checkpoint().get(20)).keys == 1


def test_a_damaged_snapshot_of_a_tool_replaces_nothing(tmp_path: Path) -> None:
    path = tmp_path / "snapshot"
    path.write_bytes(b"older")
    with pytest.raises(DamagedFile):
        write_snapshot(str(path), META, ITEMS, DamagingDisk())
    assert [file.read_bytes() for file in tmp_path.iterdir()] == [b"older"]


def test_a_damaged_copy_replaces_nothing(tmp_path: Path) -> None:
    source, copy, copied = str(tmp_path / "snapshot"), tmp_path / "copy", Future()
    write_snapshot(source, META, ITEMS)
    copy.write_bytes(b"older")
    snapshot.copy_and_answer(DamagingDisk(), source, str(copy), copied)
    assert isinstance(copied.value, DamagedFile)
    assert copy.read_bytes() == b"older"


def test_a_backup_into_a_pipe_fails_on_any_damage(tmp_path: Path, capsysbinary) -> None:
    path = tmp_path / "snapshot"
    write_snapshot(str(path), META, ITEMS)
    data = path.read_bytes()
    for at in range(len(data)):
        capsysbinary.readouterr()
        backup._print(ProgressLine(None), iter([data[:at], data[at:]]))
        assert capsysbinary.readouterr().out == data
        flipped = [data[:at], bytes([data[at] ^ 1]), data[at + 1 :]]
        for pieces in (flipped, [data[:at]], [data, data[at:]]):
            with pytest.raises(StorageError, match="damaged"):
                backup._print(ProgressLine(None), iter(pieces))
