"""How much history can be recovered from a node's files."""

from pathlib import Path

import pytest

from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._native._entry import header
from pyraft_fast._native._wire import HardState
from pyraft_fast._storage.disk import OS_DISK
from pyraft_fast._storage.history import HistoryFiles, delete_history, rename_retired_segments
from pyraft_fast._storage.manifest import record_synced, write_manifest
from pyraft_fast._storage.segments import find_segments
from pyraft_fast._storage.snapshot import Meta, snapshot_path, write_snapshot
from pyraft_fast._tools.data.rewind import NEVER, find_moment
from pyraft_fast._tools.replay.history import NodeHistory
from pyraft_fast.errors import ConfigError, StorageError
from tests.unit.storage.model import CLUSTER, INCARNATION, NID, SEGMENT_BYTES, record


def log_in(folder: Path, ending: str = ".wal") -> Wal:
    wal, _ = open_wal(
        str(folder),
        NID,
        cluster=CLUSTER,
        incarnation=INCARNATION,
        segment_bytes=SEGMENT_BYTES,
        ending=ending,
    )
    return wal


def append(wal: Wal, first: int, last: int, term: int = 1, commit: int = 0) -> None:
    for index in range(first, last + 1):
        wal.append(HardState(term, "", commit), [record(index, term, b"x" * 100)])
    wal.sync()


def snapshot(folder: Path, index: int, cluster: int = CLUSTER) -> None:
    meta = Meta(cluster, index, 1, 1000 + index, b"", {}, 0)
    write_snapshot(snapshot_path(str(folder), NID, 1000 + index, index), meta, [])


def entries(past: NodeHistory, behind: int = 0) -> list[tuple[int, int]]:
    return [(header(one).index, header(one).term) for one in past.entries(behind)]


def test_entries_come_once_in_the_order_of_the_log(tmp_path: Path) -> None:
    wal = log_in(tmp_path)
    append(wal, 1, 90)
    append(wal, 70, 120, term=2, commit=69)  # a new leader replaces uncommitted entries
    wal.close()
    past = NodeHistory([str(tmp_path)])
    wanted = [(index, 1 if index < 70 else 2) for index in range(1, 121)]
    assert entries(past) == wanted
    assert entries(past, 100) == wanted[100:]
    assert past.read_error == ""


def test_the_log_goes_on_from_those_snapshots_that_it_reaches(tmp_path: Path) -> None:
    wal = log_in(tmp_path)
    append(wal, 1, 300, commit=290)
    for index in (20, 200, 250):
        snapshot(tmp_path, index)
    snapshot(tmp_path, 260, cluster=5)
    starts = NodeHistory([str(tmp_path)]).starting_points()
    assert [start.index for start in starts] == [0, 20, 200, 250]
    wal.compact(201)
    wal.delete_old()
    wal.close()
    past = NodeHistory([str(tmp_path)])
    assert [start.index for start in past.starting_points()] == [200, 250]
    assert [index for index, _ in entries(past, 250)] == list(range(251, 301))


def test_segments_of_both_endings_are_one_history(tmp_path: Path) -> None:
    wal = log_in(tmp_path, ".log")
    wal.retire_into(HistoryFiles(OS_DISK, str(tmp_path), NID, lambda: 5000))
    append(wal, 1, 300, commit=0)
    wal.compact(100)
    wal.delete_old()
    before = {path: path.read_bytes() for path in tmp_path.iterdir()}
    wal.compact(150)  # these files are still on their way into the history
    wal.rename_segments()
    append(wal, 301, 400, commit=300)
    wal.compact(250)
    wal.close()
    wal.delete_old()

    def check() -> None:
        past = NodeHistory([str(tmp_path)], has_history=True)
        assert entries(past) == [(index, 1) for index in range(1, 401)]
        assert past.warnings == []

    assert [*tmp_path.glob("*.log.history")] and [*tmp_path.glob("*.wal.history")]
    check()
    rename_retired_segments(OS_DISK, str(tmp_path), NID)
    assert not [*tmp_path.glob("*.log*")]
    check()
    for path, data in before.items():  # as in a copy that was made meanwhile
        if path.with_suffix(".wal").exists() or path.suffix == ".history":
            path.write_bytes(data)
    assert [*tmp_path.glob("*.log")]
    check()


def test_entries_from_before_a_reset_of_the_log_are_ignored(tmp_path: Path) -> None:
    wal = log_in(tmp_path)
    append(wal, 1, 30, commit=10)
    kept = {path: path.read_bytes() for path in tmp_path.glob("*.wal")}
    wal.reset(500, 2, HardState(2, "", 500))
    append(wal, 501, 510, term=2, commit=505)
    wal.close()
    for path, data in kept.items():  # a crash came before these were deleted
        path.write_bytes(data)
    assert [index for index, _ in entries(NodeHistory([str(tmp_path)]), 10)] == list(
        range(501, 511)
    )


@pytest.mark.parametrize("resumed", [200, 500], ids=["inside a wrong tail", "after it"])
def test_the_committed_log_before_a_reset_stays_in_the_history(tmp_path: Path, resumed) -> None:
    wal = log_in(tmp_path)
    wal.retire_into(HistoryFiles(OS_DISK, str(tmp_path), NID, lambda: 5000))
    append(wal, 1, 99)
    append(wal, 100, 300, commit=100)
    snapshot(tmp_path, resumed)
    wal.reset(resumed, 2, HardState(2, "", resumed))
    append(wal, resumed + 1, resumed + 1, term=2, commit=resumed + 1)
    wal.close()
    delete_history(OS_DISK, str(tmp_path), NID, beyond=resumed + 1)  # as the next start does

    past = NodeHistory([str(tmp_path)], has_history=True)
    assert [index for index, _ in entries(past)] == [*range(1, 101), resumed + 1]
    assert find_moment(past, 101, NEVER).last == 100
    assert find_moment(past, NEVER, NEVER).last == resumed + 1
    with pytest.raises(StorageError, match=f"101 to {resumed} are missing here, but another"):
        find_moment(past, 102, NEVER)


def test_a_torn_end_is_told_and_what_is_before_it_is_there(tmp_path: Path) -> None:
    wal = log_in(tmp_path)
    append(wal, 1, 10)
    wal.close()
    (path,) = tmp_path.glob("*.wal")
    data = bytearray(path.read_bytes())
    at = data.rindex(b"x" * 100)
    data[at:] = bytes(len(data) - at)
    path.write_bytes(data)
    past = NodeHistory([str(path)])
    assert [index for index, _ in entries(past)] == list(range(1, 10))
    assert "is incomplete" in past.read_error


HARMS = {
    "flipped": lambda path, data: path.write_bytes(data.replace(b"x" * 100, b"y" * 100, 1)),
    "cut off": lambda path, data: path.write_bytes(data[: len(data) // 2]),
    "no header": lambda path, data: path.write_bytes(bytes(64) + data[64:]),
    "zeroed": lambda path, data: path.write_bytes(data[:512].ljust(len(data), b"\0")),
    "deleted": lambda path, data: path.unlink(),
}


def harmed(folder: Path, harm: str, place: int) -> NodeHistory:
    wal = log_in(folder)
    for index in range(1, 301):
        append(wal, index, index, commit=index)
    snapshot(folder, 150)
    wal.close()
    newest = find_segments(OS_DISK, str(folder), NID)
    write_manifest(str(folder), newest[-1].head)
    record_synced(str(folder), newest[-1].head, wal.end)
    path = Path(newest[place].path)
    HARMS[harm](path, path.read_bytes())
    return NodeHistory([str(folder)])


@pytest.mark.parametrize("harm", HARMS)
def test_damage_before_a_snapshot_costs_no_later_entry(tmp_path: Path, harm: str) -> None:
    past = harmed(tmp_path, harm, 1)
    assert find_moment(past, NEVER, NEVER).last == 300
    assert len(past.warnings) == 1
    with pytest.raises(StorageError, match=r"\.wal .*nearest .* and --before-index 151"):
        find_moment(past, 150, NEVER)


@pytest.mark.parametrize("place", [-2, -1])
@pytest.mark.parametrize("harm", HARMS)
def test_damage_after_a_snapshot_is_told_with_a_way_out(tmp_path: Path, harm, place) -> None:
    past = harmed(tmp_path, harm, place)
    with pytest.raises(StorageError, match=r"\.wal .*nearest") as caught:
        find_moment(past, NEVER, NEVER)
    advised = int(str(caught.value).rpartition(" ")[2])
    assert 200 < find_moment(past, advised, NEVER).last == advised - 1


def test_the_way_out_of_a_damaged_log_ends_at_its_last_known_commit(tmp_path: Path) -> None:
    """The unreadable part may have replaced the entries after that commit, as it has here."""
    wal = log_in(tmp_path)
    append(wal, 1, 8)
    append(wal, 9, 10, commit=8)
    wal.append(HardState(2, "", 9), [record(9, 2, b"of a new leader")])
    wal.sync()
    wal.close()
    (path,) = tmp_path.glob("*.wal")
    path.write_bytes(path.read_bytes().partition(b"of a new leader")[0])

    past = NodeHistory([str(tmp_path)])
    with pytest.raises(StorageError, match=r"is cut off .*nearest .*--before-index 9$"):
        find_moment(past, NEVER, NEVER)
    assert find_moment(past, 9, NEVER).last == 8


def test_files_that_go_meanwhile_can_still_be_read(tmp_path: Path) -> None:
    wal = log_in(tmp_path)
    append(wal, 1, 200)
    past = NodeHistory([str(tmp_path)])
    append(wal, 201, 210)  # entries that a running node adds later are not awaited
    wal.close()
    for path in tmp_path.iterdir():
        path.unlink()
    assert [index for index, _ in entries(past)] == list(range(1, 201))


def test_files_that_are_none_of_one_node_are_refused(tmp_path: Path) -> None:
    for names in ([str(tmp_path / "nothing")], [str(tmp_path)]):
        with pytest.raises(ConfigError):
            NodeHistory(names)
    log_in(tmp_path).close()
    with pytest.raises(ConfigError, match="node other"):
        NodeHistory([str(tmp_path)], "other")


def test_a_gap_costs_no_entries_at_later_intact_boundaries(tmp_path: Path) -> None:
    wal = log_in(tmp_path)
    append(wal, 1, 299)
    append(wal, 300, 300, commit=300)  # so the entries wait across several files
    wal.close()
    paths = [segment.path for segment in find_segments(OS_DISK, str(tmp_path), NID)]
    assert len(paths) > 3
    Path(paths[1]).unlink()
    assert entries(NodeHistory([str(tmp_path)])) == entries(NodeHistory(paths[2:]))
