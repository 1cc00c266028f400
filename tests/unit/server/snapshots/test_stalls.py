"""A child that hangs costs nothing but itself."""

import signal
import time
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._server.clients.features import rdb_export
from pyraft_fast._server.snapshots import snapshot
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast._storage.snapshot import read_items, write_temporary
from pyraft_fast.errors import StorageError
from pyraft_fast.future import Future
from tests.support.platform import LINUX_ONLY
from tests.unit.server.fake import FakeLog, eventually, running, service

pytestmark = LINUX_ONLY


def hang_children(patch: pytest.MonkeyPatch, folder: Path, count: int) -> None:
    """Let the next `count` children hang after they have begun their files."""

    def write(path: str, *arguments: Any, **options: Any) -> None:
        hung = len(list(folder.glob("hung-*")))
        if hung < count:
            (folder / f"hung-{hung}").touch()
            Path(path + TEMPORARY).touch()
            signal.pause()
        write_temporary(path, *arguments, **options)

    patch.setattr(snapshot, "write_temporary", write)
    patch.setattr(snapshot, "STALL_SECONDS", 0.02)


def test_a_snapshot_that_hangs_starts_again(tmp_path, monkeypatch) -> None:
    hang_children(monkeypatch, tmp_path, 2)
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.ask("SET k v")
        path = node.engine.requests.checkpoint().get(20)
        assert next(read_items(path)).value == "v"
        assert service(node).saving.writer.forks == 3
        assert not list(tmp_path.glob(f"*{TEMPORARY}"))


def test_an_automatic_snapshot_starts_again_without_further_writes(tmp_path, monkeypatch) -> None:
    hang_children(monkeypatch, tmp_path, 1)
    log = FakeLog()
    with running(tmp_path, log, log_max=1) as node, node.client() as client:
        client.ask("SET k v")
        eventually(lambda: log.snapshots)


def test_the_caller_is_told_if_every_child_hangs(tmp_path, monkeypatch) -> None:
    hang_children(monkeypatch, tmp_path, 99)
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.ask("SET k v")
        with pytest.raises(StorageError, match="the writing process hung"):
            node.engine.requests.checkpoint().get(20)
        assert node.engine.calls.submit(["GET", "k"]).get(5) == "v"


def test_the_copy_from_before_a_migration_never_holds_later_data(tmp_path, monkeypatch) -> None:
    hang_children(monkeypatch, tmp_path, 1)
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.ask("SET k v")
        saved = Future(("snapshot",))
        assert node.in_loop(lambda: service(node).saving.save_copy(saved, f"{tmp_path}/before"))
        with pytest.raises(StorageError, match="hung"):
            saved.get(20)


def test_a_busy_child_is_left_alone(tmp_path, monkeypatch) -> None:
    def write(*arguments: Any, **options: Any) -> None:
        until = time.monotonic() + 0.2
        while time.monotonic() < until:
            continue
        write_temporary(*arguments, **options)

    monkeypatch.setattr(snapshot, "write_temporary", write)
    monkeypatch.setattr(snapshot, "STALL_SECONDS", 0.05)
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.ask("SET k v")
        node.engine.requests.checkpoint().get(20)
        assert service(node).saving.writer.forks == 1


def test_an_export_that_hangs_is_ended(tmp_path, monkeypatch, caplog) -> None:
    monkeypatch.setattr(rdb_export, "rdb_entries", lambda *_: signal.pause())
    monkeypatch.setattr(rdb_export, "STALL_SECONDS", 0.05)
    with running(tmp_path, FakeLog()) as node, node.client() as client:
        client.send("SYNC")
        eventually(lambda: "its process hung" in caplog.text)
        eventually(lambda: not service(node).front.clients)
