"""Clients fetch backups from a node at their own pace, or abandon them."""

import os
from pathlib import Path
from typing import Any

from pyraft_fast._base.limits import BACKUPS_MAX, SNAPSHOT_CHUNK_BYTES
from pyraft_fast._server.snapshots.backups import IDLE_SECONDS, Backups
from pyraft_fast.errors import CommandError, StorageError, TryAgain
from pyraft_fast.future import Future
from tests.sim.loop import HandLoop


class BackupCaller:
    """Asks `Backups` for backups. `wanted` has the snapshots that it has requested for them."""

    def __init__(self) -> None:
        self.loop = HandLoop()
        self.wanted: list[Future] = []
        self.backups = Backups(self.loop, lambda future, _: self.wanted.append(future))

    def begin(self) -> Any:
        answer = Future(("raft.backup",))
        self.backups.begin(answer)
        return answer.value

    def read(self, name: str, offset: int, why_stuck: str = "") -> Any:
        answer = Future(("raft.backup",))
        self.backups.read(answer, name, offset, why_stuck)
        return answer.value


def open_files() -> int:
    return len(os.listdir("/proc/self/fd"))


def test_a_backup_is_read_though_its_file_is_gone(tmp_path: Path) -> None:
    world, path, before = BackupCaller(), tmp_path / "snapshot", open_files()
    path.write_bytes(bytes(SNAPSHOT_CHUNK_BYTES) + b"end")
    name = world.begin()
    assert world.read(name, 0) == [-1, b""]
    world.wanted[0].set(str(path))
    path.unlink()
    total = SNAPSHOT_CHUNK_BYTES + 3
    assert world.read(name, 0) == [total, bytes(SNAPSHOT_CHUNK_BYTES)]
    for _ in range(3):  # a slow but active client keeps its backup
        world.loop.pass_time(IDLE_SECONDS - 1)
        assert world.read(name, SNAPSHOT_CHUNK_BYTES) == [total, b"end"]
    assert world.read(name, total) == [total, b""]
    assert isinstance(world.read(name, 0), CommandError)
    assert open_files() == before


def test_only_an_unfinished_backup_fails_on_a_stuck_disk(tmp_path: Path) -> None:
    world, path = BackupCaller(), tmp_path / "snapshot"
    path.write_bytes(b"data")
    finished, unfinished = world.begin(), world.begin()
    world.wanted[0].set(str(path))
    assert world.read(finished, 0, "stuck") == [4, b"data"]
    assert "stuck; take the backup from another node" in str(world.read(unfinished, 0, "stuck"))
    world.backups.stop()


def test_an_abandoned_backup_leaves_no_file_open(tmp_path: Path) -> None:
    world, path, before = BackupCaller(), tmp_path / "snapshot", open_files()
    path.write_bytes(b"data")
    names = [world.begin() for _ in range(BACKUPS_MAX)]
    assert isinstance(world.begin(), TryAgain)
    world.wanted[0].set(str(path))
    assert open_files() == before + 1
    world.loop.pass_time(IDLE_SECONDS)
    assert open_files() == before
    world.wanted[1].set(str(path))  # finished after its client has left
    assert open_files() == before
    assert isinstance(world.read(names[1], 0), CommandError)
    assert isinstance(world.begin(), str)
    world.wanted[-1].set(str(path))
    world.backups.stop()
    assert open_files() == before


def test_an_error_of_the_snapshot_reaches_the_client() -> None:
    world = BackupCaller()
    name = world.begin()
    world.wanted[0].set(StorageError("the disk is full"))
    assert "the disk is full" in str(world.read(name, 0))
