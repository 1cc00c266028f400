"""Files and `recover` survive the worst power cut after each step, so every sync is needed.

`FakeDisk` loses a random part of what was not synced, and may miss a missing sync by luck.
"""

import contextlib
import os
import re
from collections.abc import Callable, Iterator
from itertools import count

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._consensus.log import rescue
from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._native._wire import HardState
from pyraft_fast._server.snapshots.snapshot import copy_and_answer
from pyraft_fast._storage import names, snapshot
from pyraft_fast._storage.disk import move_files, replace_file
from pyraft_fast._storage.history import Contents
from pyraft_fast._storage.leftovers import delete_leftovers
from pyraft_fast._storage.manifest import record_synced, synced_offset, write_manifest
from pyraft_fast._storage.old_files import OldFiles
from pyraft_fast._storage.outcomes import OutcomeFiles
from pyraft_fast._storage.segments import find_segments
from pyraft_fast._storage.spares import Spares
from pyraft_fast.future import Future
from tests.sim.disk import AFTER, FakeDisk, File, Trap
from tests.sim.loop import PowerLoss
from tests.support.sources import PYTHON
from tests.unit.consensus.survivor import ME, NEW, NID, OLD, SEGMENT, write_log
from tests.unit.storage import syncs
from tests.unit.storage.model import meta, opened, record

FOLDER = "/f"
PATH = snapshot.snapshot_path(FOLDER, NID, 100, 40)
ITEMS = [("key", 1, "value", None)]


class StrictDisk(FakeDisk):
    """Also loses new folders, and a move between two folders until both of them are synced."""

    def __init__(self) -> None:
        super().__init__()
        self.half_synced: dict[tuple[str, str, File], set[str]] = {}

    def arm(self, operation: str, count: int, trap: Trap) -> None:
        super().arm(operation, count, trap._replace(phase=AFTER))

    def make_folder(self, path: str) -> None:
        if path not in self.files:
            self.close(self.create(path))

    def fsync_dir(self, folder: str) -> None:
        trap = self._begin("sync folder", folder)
        for change in [*self.changes]:
            folders = {os.path.dirname(path) for path in change[:2] if path}
            waiting = self.half_synced.setdefault(change, folders)
            waiting.discard(folder)
            if not waiting:
                self._persist(change)
        if trap is not None:
            raise PowerLoss

    def cut_power(self, keeps_newest: bool) -> None:
        """Lose all that is not synced, except perhaps the newest change to a folder."""
        if keeps_newest and self.changes:
            self._persist(self.changes[-1])
        self.changes.clear()
        self.half_synced.clear()
        for file in self.files.values():
            file.pending.clear()
        for path in [*self.durable_names]:
            if os.path.dirname(path) not in (FOLDER, *self.durable_names):
                del self.durable_names[path]
        self.lose_power()

    def _persist(self, change: tuple[str, str, File]) -> None:
        removed, added, file = change
        self.changes.remove(change)
        self.half_synced.pop(change, None)
        self.durable_names.pop(removed, None)
        if added:
            self.durable_names[added] = file


def power_cuts(
    work: Callable[[StrictDisk], object], files: dict[str, bytes]
) -> Iterator[tuple[StrictDisk, bool]]:
    """Yield the disk after a cut at each step of `work`, and whether `work` had returned."""
    for step in count(1):
        for keeps_newest in (False, True):
            disk, is_done = StrictDisk(), False
            disk.put_back(files)
            disk.crash_at = step
            with contextlib.suppress(PowerLoss):
                work(disk)
                is_done = True
            disk.cut_power(keeps_newest)
            yield disk, is_done
        if is_done:
            return


def check_snapshot(work: Callable[[StrictDisk], object]) -> None:
    for disk, is_done in power_cuts(work, {}):
        found, complaints = snapshot.newest_valid(FOLDER, NID, disk)
        assert not complaints
        assert found is not None or not is_done


def test_a_written_snapshot_is_whole_under_its_name_and_stays() -> None:
    check_snapshot(lambda disk: snapshot.write_snapshot(PATH, meta(40, 1), ITEMS, disk))


def test_a_received_snapshot_is_whole_under_its_name_and_stays() -> None:
    sender = FakeDisk()
    snapshot.write_snapshot(PATH, meta(40, 1), ITEMS, sender)
    data = sender.copy()[PATH]

    def receive(disk: StrictDisk) -> None:
        partial = snapshot.PartialSnapshot(FOLDER, NID, 40, meta().term, len(data), disk)
        partial.write(0, data)
        partial.finish()

    check_snapshot(receive)


def test_a_large_snapshot_is_synced_as_it_grows() -> None:
    """One large sync at the end would delay the syncs of the log."""
    disk, unsynced = FakeDisk(), []

    def measure() -> None:
        unsynced.extend(len(file.live) - len(file.durable) for file in disk.files.values())

    items = [(str(number), 1, bytes(MIB // 4), None) for number in range(16)]
    snapshot.write_snapshot(PATH, meta(40, 16), items, disk, measure)
    assert len(unsynced) > 3 and max(unsynced) < MIB


def test_recovery_keeps_the_old_files_and_ends_with_the_new_ones() -> None:
    def recover(disk: StrictDisk) -> None:
        survivor = rescue.examine(FOLDER, NID, disk)
        rescue.rescue(survivor, NEW, ME.addr, disk, disk.make_folder, SEGMENT)

    whole = StrictDisk()
    write_log(FOLDER, whole)
    old_files, old = whole.copy(), rescue.examine(FOLDER, NID, whole)
    recover(whole)
    new = rescue.examine(FOLDER, NID, whole)
    assert (old.identity.cluster, new.identity.cluster) == (OLD, NEW)
    for disk, is_done in power_cuts(recover, old_files):
        if rescue.is_unfinished(FOLDER, NID, disk):
            assert not is_done
            assert rescue.finish(FOLDER, NID, disk) in disk.files
        elif not is_done and rescue.examine(FOLDER, NID, disk) == old:
            continue
        assert rescue.examine(FOLDER, NID, disk) == new
        assert {*old_files.values()} <= {*disk.copy().values()}


def test_the_copy_of_a_snapshot_is_whole_and_stays() -> None:
    """It stands for all that `replace_file` writes: backups, marks and small files."""
    source = StrictDisk()
    items = [("k", 0, bytes(range(256)) * (MIB // 200), None)]
    snapshot.write_snapshot(PATH, snapshot.Meta(1, 1, 1, 1, b"", {}, 1), items, source)
    data, path = source.copy()[PATH], f"{FOLDER}/copy"
    files = {PATH: data, path: b"older"}
    for disk, is_done in power_cuts(lambda one: copy_and_answer(one, PATH, path, Future()), files):
        assert disk.copy()[path] in ([data] if is_done else [data, b"older"])


def test_moved_files_stay() -> None:
    def move(disk: StrictDisk) -> None:
        disk.make_folder(f"{FOLDER}/new")
        replace_file(disk, f"{FOLDER}/new/backup", [b"data"])
        move_files(disk, f"{FOLDER}/new", FOLDER)

    for disk, is_done in power_cuts(move, {}):
        assert disk.copy().get(f"{FOLDER}/backup") == b"data" or not is_done


def test_synced_outcomes_stay() -> None:
    """That includes those in a file that was rotated before they were synced."""

    def record(disk: StrictDisk) -> None:
        files = OutcomeFiles(FOLDER, NID, 7, disk)
        files.append(files.encode(0, 1, 1, 2, 3))
        files.rotate()
        files.append(files.encode(1, 2, 1, 4, 5))
        files.sync()

    for disk, is_done in power_cuts(record, {}):
        indexes = [one.index for one in OutcomeFiles(FOLDER, NID, 7, disk).read()]
        assert indexes == [1, 2] or not is_done


def test_a_manifest_names_no_segment_that_can_be_lost() -> None:
    segment = f"{FOLDER}/segment"
    head = opened(FakeDisk()).wal.segments[0].head

    def rotate(disk: StrictDisk) -> None:
        disk.close(disk.create(segment))
        write_manifest(FOLDER, head, disk)

    for disk, _ in power_cuts(rotate, {}):
        assert segment in disk.files or not any(path.endswith(".manifest") for path in disk.files)


def test_a_manifest_keeps_its_offset() -> None:
    head = opened(FakeDisk()).wal.segments[0].head

    def record(disk: StrictDisk) -> None:
        assert write_manifest(FOLDER, head, disk) and record_synced(FOLDER, head, 4096, disk)

    for disk, is_done in power_cuts(record, {}):
        assert synced_offset(FOLDER, head, disk) in ([4096] if is_done else [0, 4096])


def test_old_segments_go_oldest_first() -> None:
    """A gap in the log would keep the node from starting."""
    paths = [f"{FOLDER}/{number}" for number in range(3)]

    def delete(disk: StrictDisk) -> None:
        old = OldFiles(disk, lambda: disk.fsync_dir(FOLDER))
        for path in paths:
            old.add(path, Contents("wal", 1, 1))
        old.delete_all()

    for disk, _ in power_cuts(delete, dict.fromkeys(paths, b"x")):
        assert sorted(disk.files) == paths[len(paths) - len(disk.files) :]


def test_purged_copies_stay_deleted_and_those_of_other_nodes_stay() -> None:
    recovered = f"before-recover-{NID}-20260301T120000Z"
    own = [
        f"before-shop-v2-{NID}.dat", f"before-shop-drops7-{NID}.dat", f"raft_{NID}.discarded.dat",
        f"raft_{NID}_100_40.dat.kept", f"{recovered}/raft_{NID}_0000000001.log",
        f"pyraft-files/raft_{NID}_1700000000.dat", f"raft_{NID}.load.tmp",
        f"raft_{NID}.recover/raft_{NID}_100_40.dat",
    ]  # fmt: skip
    others = [
        f"before-shop-v2-x-{NID}.dat", "raft_x.discarded.dat", f"raft_{NID}_100_40.dat",
        "pyraft-files/raft_x_1700000000.dat", "pyraft-files", recovered, f"raft_{NID}.recover",
    ]  # fmt: skip
    files = {f"{FOLDER}/{name}": b"x" for name in own + others}
    for disk, is_done in power_cuts(lambda disk: delete_leftovers(disk, FOLDER, NID), files):
        assert not is_done or {*disk.files} == {f"{FOLDER}/{name}" for name in others}


def test_a_log_is_whole_at_each_step_of_its_renaming() -> None:
    old, last = FakeDisk(), 16
    entries = [record(index, 1, b"x" * 1000) for index in range(1, last + 1)]
    new = {"cluster": OLD, "incarnation": 1, "segment_bytes": 8192, "ending": names.LOG}
    wal, _ = open_wal(FOLDER, NID, disk=old, **new)
    for entry in entries:
        wal.append(HardState(1, "", 0), [entry])
    wal.close()
    files = old.copy()
    assert len(files) >= 3 and all(path.endswith(".log") for path in files)

    def rename(disk: StrictDisk) -> None:
        wal, _ = open_wal(FOLDER, NID, disk=disk, segment_bytes=8192)
        wal.rename_segments()

    counts = set()
    for disk, is_done in power_cuts(rename, files):
        endings = [one.path[-4:] for one in find_segments(disk, FOLDER, NID)]
        counts.add(renamed := endings.count(".wal"))
        assert endings == [".wal"] * renamed + [".log"] * (len(files) - renamed), "oldest first"
        assert renamed == len(files) or not is_done

        wal, _ = open_wal(FOLDER, NID, disk=disk, segment_bytes=8192)
        assert wal.ending == (names.WAL if renamed else names.LOG)
        assert [entry.record for entry in wal.read(1, last + 1, MIB)] == entries
        wal.rename_segments()
        wal.begin_segment()
        assert not [path for path in disk.files if ".log" in path]
    assert counts == {*range(len(files) + 1)}


def test_a_reserved_segment_is_synced() -> None:
    """Otherwise the log's writer would have to wait for that."""
    disk = FakeDisk()
    spares = Spares(disk, FOLDER, NID, SEGMENT)
    spares.has_large_writes = True
    spares.prepare()
    (file,) = disk.files.values()
    assert len(file.durable) >= SEGMENT and not file.pending


def test_a_spare_segment_is_synced_as_it_is_filled() -> None:
    """Otherwise the first write to it would wait for all its zeros."""
    disk = FakeDisk()
    Spares(disk, FOLDER, NID, SEGMENT).prepare()
    (file,) = disk.files.values()
    assert len(file.durable) >= SEGMENT and not file.pending


RECOVERY = [test_recovery_keeps_the_old_files_and_ends_with_the_new_ones]
CAUGHT_BY = {
    "_consensus.log.rescue:rescue": RECOVERY,
    "_consensus.log.rescue:finish": RECOVERY,
    "_storage.disk:move_files": [test_moved_files_stay],
    "_storage.disk:replacing_file": [test_the_copy_of_a_snapshot_is_whole_and_stays],
    "_storage.leftovers:delete_leftovers": [
        test_purged_copies_stay_deleted_and_those_of_other_nodes_stay
    ],
    "_storage.manifest:write_manifest": [test_a_manifest_names_no_segment_that_can_be_lost],
    "_storage.old_files:OldFiles.delete_all": [test_old_segments_go_oldest_first],
    "_storage.outcomes:OutcomeFiles.sync": [test_synced_outcomes_stay],
    "_storage.small_files:overwrite_small": [test_a_manifest_keeps_its_offset],
    "_storage.snapshot:write_temporary": [
        test_a_written_snapshot_is_whole_under_its_name_and_stays
    ],
    "_storage.snapshot:publish_snapshot": [
        test_a_written_snapshot_is_whole_under_its_name_and_stays
    ],
    "_storage.snapshot:_RecordWriter._add": [test_a_large_snapshot_is_synced_as_it_grows],
    "_storage.snapshot:PartialSnapshot.finish": [
        test_a_received_snapshot_is_whole_under_its_name_and_stays
    ],
    "_storage.spares:Spares._fill": [test_a_spare_segment_is_synced_as_it_is_filled],
    "_storage.spares:Spares._reserve": [test_a_reserved_segment_is_synced],
}


@pytest.mark.parametrize("function", CAUGHT_BY)
def test_no_sync_can_be_removed(function: str) -> None:
    syncs.check_needed(function, CAUGHT_BY[function])


@pytest.mark.from_source
def test_no_sync_of_the_renaming_can_be_removed() -> None:
    syncs.check_needed(syncs.RENAMING, [test_a_log_is_whole_at_each_step_of_its_renaming])


def test_no_sync_bypasses_the_disk_or_these_tests() -> None:
    direct = re.compile(r"\bos\.(fsync|fdatasync|sync)\b|\bsync_(data|file)\b")
    found = {path.name for path in PYTHON if direct.search(path.read_text())}
    assert found == {"platform.py", "disk.py"}
    elsewhere = syncs.syncing(
        "_consensus.log.wal:", "_consensus.log.opening:", "_storage.segment_repair:"
    )
    assert {*syncs.functions_that_sync()} == {*CAUGHT_BY, *elsewhere}
