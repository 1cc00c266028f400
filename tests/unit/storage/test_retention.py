"""Which files of a history stay. Entry N is written at second N, and a segment has ten entries."""

import pytest

from pyraft_fast._base.limits import HISTORY_BYTES, HISTORY_SEGMENTS_MAX, HISTORY_SNAPSHOTS_MAX
from pyraft_fast._storage.history import SEGMENT, SNAPSHOT, Contents, RetiredFile
from pyraft_fast._storage.names import SnapshotName
from pyraft_fast._storage.retention import Inventory, RetentionPlan, plan

HOUR = 3600
ENDLESS = 1 << 60


class Folder:
    """A node's files, which are retired as a node does it."""

    def __init__(self, segment_bytes: int = 1) -> None:
        self.segment_bytes = segment_bytes
        self.retired: list[RetiredFile] = []
        self.snapshots: list[SnapshotName] = []
        self.sizes: dict[str, int] = {}
        self.first = self.sequence = 1

    def save(self, now: int, size_bytes: int = 100) -> None:
        self.snapshots.append(SnapshotName(f"{now}.dat", "1", now, now))
        self.sizes[f"{now}.dat"] = size_bytes
        if len(self.snapshots) > 2:
            old = self.snapshots.pop(0)
            contents = Contents(SNAPSHOT, 1, old.index, old.epoch_seconds)
            self.retired.append(RetiredFile(old.name, contents, now))
        while self.first + 9 <= now:
            contents = Contents(SEGMENT, self.first, self.first + 9, self.sequence)
            self.retired.append(RetiredFile(f"{self.first}.log", contents, now))
            self.sizes[f"{self.first}.log"] = self.segment_bytes
            self.first, self.sequence = self.first + 10, self.sequence + 1

    def catch_up(self, now: int) -> None:
        """Take the leader's snapshot, in place of all entries since the last `save`."""
        self.first = now + 1
        self.save(now)

    def trim(
        self, now: int, room_bytes: int = ENDLESS, duration_seconds: int = HOUR
    ) -> RetentionPlan:
        found = Inventory(self.retired, self.snapshots, self.sizes, self.first, self.sequence)
        chosen = plan(found, now, duration_seconds, room_bytes)
        self.retired = chosen.kept[:]
        return chosen


def test_the_newest_snapshot_that_is_an_hour_old_is_the_base() -> None:
    folder = Folder()
    for now in 600, 1200, 1800, 2400, 3000:
        folder.save(now)
    reached = [folder.trim(now).reach.last for now in (4199, 4200, 4800, 6599, 6600)]
    assert reached == [0, 600, 1200, 2400, 3000]
    assert folder.retired == []


@pytest.mark.parametrize("room_bytes", [ENDLESS, 1100])
def test_frequent_saves_neither_shorten_the_history_nor_keep_it_for_ever(room_bytes: int) -> None:
    """The smaller room takes the log, the base and few other snapshots."""
    folder = Folder()
    for now in range(60, 4 * HOUR, 60):
        folder.save(now)
        chosen = folder.trim(now, room_bytes, HOUR // 2)
        assert now - HOUR <= chosen.reach.last <= max(now - HOUR // 2, 0)
        assert chosen.size_bytes <= room_bytes
        snapshots = [file for file in chosen.kept if file.contents.kind == SNAPSHOT]
        assert len(snapshots) <= HISTORY_SNAPSHOTS_MAX + 1


def test_a_base_without_a_successor_goes_after_twice_the_duration() -> None:
    folder = Folder(segment_bytes=0)
    for now in range(60, 2000, 60):
        folder.save(now)
        assert folder.trim(now, 99, 600).reach.last >= now - 1200 - 120


def test_a_later_base_takes_over_when_the_log_outgrows_the_cap() -> None:
    folder = Folder(segment_bytes=HISTORY_BYTES // 25)
    for now in 100, 200, 300, 400, 500:
        folder.save(now)
        chosen = folder.trim(now)
        assert chosen.size_bytes <= HISTORY_BYTES
    assert chosen.reach.last == 300


def test_a_large_base_stays_when_a_flushall_makes_the_next_snapshots_tiny() -> None:
    folder = Folder()
    folder.save(100, 5 * HISTORY_BYTES)
    folder.trim(100 + HOUR)
    for now in 4000, 4010, 4020:
        folder.save(now)
        assert folder.trim(now).reach.last == 100


def test_small_segments_are_bounded_in_number() -> None:
    folder = Folder()
    for now in range(1000, 9000, 1000):
        folder.save(now)
    kept = folder.trim(8000, duration_seconds=10 * HOUR).kept
    assert 400 < sum(file.contents.kind == SEGMENT for file in kept) <= HISTORY_SEGMENTS_MAX


def test_nothing_before_a_missing_file_stays() -> None:
    folder = Folder()
    for now in 100, 200, 300, 400, 500:
        folder.save(now)
    folder.retired = [file for file in folder.retired if file.name != "151.log"]
    chosen = folder.trim(500)
    assert chosen.reach.last == 200
    assert min(file.contents.last for file in chosen.kept) == 200


def test_the_segment_in_whose_middle_the_base_falls_stays() -> None:
    folder = Folder()
    for now in 105, 205, 305:
        folder.save(now)
    chosen = folder.trim(105 + HOUR)
    segments = [file.contents for file in chosen.kept if file.contents.kind == SEGMENT]
    assert (chosen.reach.last, segments[0].first) == (105, 101)


def test_the_log_before_a_gap_stays_for_an_hour_with_the_snapshot_after_the_gap() -> None:
    folder = Folder(segment_bytes=0)
    folder.save(100)
    folder.save(110)
    folder.catch_up(120)
    for now in range(130, 500, 10):
        folder.save(now)
        chosen = folder.trim(now, room_bytes=100)  # for one snapshot
    snapshots = [file.contents.last for file in chosen.kept if file.contents.kind == SNAPSHOT]
    assert (chosen.reach.last, snapshots) == (0, [120])
    assert min(file.contents.last for file in folder.trim(120 + HOUR).kept) == 120
