"""The log when another program takes its files away."""

import pytest

from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._storage.manifest import check_log_end, forget_log, remains, write_manifest
from pyraft_fast._storage.segments import read_log
from pyraft_fast._storage.small_files import write_small
from pyraft_fast.errors import DamagedFile
from tests.sim.disk import FakeDisk
from tests.sim.loop import PowerLoss
from tests.unit.storage import syncs

from .model import FOLDER, NID, fill, opened


def test_a_crash_while_the_log_is_written_back_never_leaves_a_shorter_log() -> None:
    for steps in range(1, 200):
        disk = FakeDisk(steps)
        driver = opened(disk)
        fill(driver, 60)
        wal = driver.wal
        assert len(wal.segments) > 1
        for file in wal.segments:
            disk.unlink(file.path)
        disk.fsync_dir(FOLDER)
        last, disk.crash_at = wal.last, disk.steps + steps
        try:
            assert len(wal.rewrite_missing()) == len(wal.segments)
        except PowerLoss:
            disk.lose_power()
            log = read_log(disk, FOLDER, NID)
            assert log is None or log.positions.last == last
        else:
            disk.lose_power()
            wal, _ = open_wal(FOLDER, NID, disk=disk)
            assert (wal.first, wal.last) == (1, last)
            return
    pytest.fail("the log was never written back")


def test_a_log_that_was_written_back_survives_a_power_loss() -> None:
    for seed in range(20):  # each keeps another part of what is not synced
        disk = FakeDisk(seed)
        driver = opened(disk)
        fill(driver, 60)
        disk.remove(".wal")
        disk.fsync_dir(FOLDER)
        assert driver.wal.rewrite_missing()
        disk.lose_power()
        wal, _ = open_wal(FOLDER, NID, disk=disk)
        assert (wal.first, wal.last) == (1, driver.wal.last)


def test_a_file_that_took_the_name_of_a_segment_is_kept() -> None:
    disk = FakeDisk()
    wal = opened(disk).wal
    path = wal.segments[0].path
    disk.rename(path, path + ".1")  # as logrotate does
    disk.pwrite(disk.create(path), b"other", 0)
    assert wal.rewrite_missing() == [path]
    assert disk.files[path + ".kept"].live == b"other"
    assert wal.rewrite_missing() == []


def test_the_manifest_of_another_log_is_ignored() -> None:
    disk = FakeDisk()
    head = opened(disk).wal.segments[0].head
    ahead = head._replace(sequence=head.sequence + 1)
    write_manifest(FOLDER, ahead._replace(identity=head.identity._replace(cluster=99)), disk)
    check_log_end(FOLDER, NID, disk)
    write_manifest(FOLDER, ahead, disk)
    with pytest.raises(DamagedFile, match="are missing"):
        check_log_end(FOLDER, NID, disk)


def test_compressed_segments_and_notes_of_a_cluster_are_remains() -> None:
    disk = FakeDisk()
    for name in ("raft_1.lock", "raft_1_0000000001.log.tmp", "raft_2_0000000001.log.gz"):
        disk.create(f"{FOLDER}/{name}")
    write_small(f"{FOLDER}/raft_1.users", [0, {}], disk)  # the node has never had a cluster
    assert remains(FOLDER, "1", disk) == []
    disk.create(f"{FOLDER}/raft_1_0000000001.log.gz")
    write_small(f"{FOLDER}/raft_1.clock", [7, "boot", 0], disk)
    assert remains(FOLDER, "1", disk) == ["raft_1.clock", "raft_1_0000000001.log.gz"]
    forget_log(FOLDER, "1", disk)
    assert remains(FOLDER, "1", disk) == []


CAUGHT_BY = {
    "_storage.segment_repair:rewrite": [test_a_log_that_was_written_back_survives_a_power_loss],
}


@pytest.mark.parametrize("function", syncs.syncing("_storage.segment_repair:"))
def test_no_sync_can_be_removed(function: str) -> None:
    syncs.check_needed(function, CAUGHT_BY[function])
