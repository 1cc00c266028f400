"""The log's writer in normal use, and alongside readers and the segment maker."""

import contextlib
import errno
import random
import threading
from pathlib import Path

import pytest

from pyraft_fast._base import limits
from pyraft_fast._consensus.log.opening import identity_of_wal, open_wal
from pyraft_fast._consensus.log.wal import LARGE_GROUP_BYTES
from pyraft_fast._native._entry import HEADER_SIZE, KIND_NOOP
from pyraft_fast._native._wire import HardState
from pyraft_fast._storage import names, reader
from pyraft_fast._storage.disk import OS_DISK
from pyraft_fast._storage.spares import CACHED_STEP_BYTES, STEP_BYTES, Spare, Spares
from pyraft_fast.errors import InvariantError, StorageError
from tests.sim.disk import FakeDisk

from .model import (
    CLUSTER,
    FOLDER,
    INCARNATION,
    NID,
    SEGMENT_BYTES,
    config,
    fill,
    opened,
    record,
)

# Normal use


def test_a_new_log_is_empty_and_counts_its_starts():
    disk = FakeDisk()
    wal, found = open_wal(FOLDER, NID, cluster=CLUSTER, incarnation=INCARNATION, disk=disk)
    assert (found.fresh, found.first, found.last, found.last_term) == (True, 1, 0, 0)
    assert (found.start, found.reset, found.torn, found.configs) == (1, None, None, [])
    wal.close()
    wal, found = open_wal(FOLDER, NID, disk=disk)
    assert (found.fresh, found.start, found.identity) == (False, 2, (CLUSTER, NID, INCARNATION))
    assert identity_of_wal(FOLDER, NID, disk) == (CLUSTER, NID, INCARNATION)
    assert identity_of_wal(FOLDER, "other", disk) is None
    wal.close()


def test_two_copies_of_a_log_begin_different_starts_though_the_clock_was_set_back():
    """Otherwise peers would mistake the second for the first, and trust votes it has forgotten."""
    starts = []
    for rng in (17, 900):
        disk = FakeDisk()
        open_wal(
            FOLDER, NID, cluster=CLUSTER, incarnation=INCARNATION, start=5000 << 10, disk=disk
        )[0].close()
        wal, found = open_wal(FOLDER, NID, start=4000 << 10 | rng, disk=disk)
        starts.append(found.start)
        wal.close()
    assert 5000 << 10 < starts[0] < starts[1] < 5001 << 10


def test_a_new_log_needs_an_identity_and_an_old_one_keeps_its_own():
    disk = FakeDisk()
    with pytest.raises(InvariantError):
        open_wal(FOLDER, NID, disk=disk)
    opened(disk).close()
    with pytest.raises(StorageError, match="incarnation"):
        open_wal(FOLDER, NID, cluster=CLUSTER, incarnation=INCARNATION + 1, disk=disk)


def test_entries_come_back_whole_over_many_segments():
    driver = opened(FakeDisk())
    fill(driver, 200)
    assert len(names.segments(driver.disk.listdir(FOLDER), NID)) > 3
    driver.close()
    found = driver.open()
    assert (found.first, found.last, found.last_term) == (1, 200, 1)


def test_a_staged_group_is_written_by_the_caller():
    driver = opened(FakeDisk())
    disk, wal = driver.disk, driver.wal
    for index in range(1, 6):
        piece = wal.stage(HardState(1, NID, 0), [record(index, 1)], True)
        assert piece is not None
        disk.pwrite(wal.fd, piece, wal.end - len(piece))
        disk.fdatasync(wal.fd)
        wal.mark_written(True)
    assert [entry.index for entry in wal.read(1, 6, 10_000)] == [1, 2, 3, 4, 5]
    disk.lose_power()
    assert open_wal(FOLDER, NID, disk=disk, segment_bytes=SEGMENT_BYTES)[1].last == 5


def test_a_group_that_needs_more_than_one_synced_write_is_not_staged():
    driver = opened(FakeDisk())
    wal = driver.wal
    state = HardState(1, NID, 0)
    wal.append(state, [record(1, 1)])
    assert wal.stage(state, [record(2, 1)], True) is None  # entry 1 is not durable
    assert wal.stage(state, [record(2, 1, b"x" * SEGMENT_BYTES)], False) is None  # no room
    assert wal.last == 1
    wal.sync()
    assert wal.stage(state, [record(2, 1)], True) is not None


def test_a_staged_group_that_is_lost_ends_the_log():
    wal = opened(FakeDisk()).wal
    assert wal.stage(HardState(1, NID, 0), [record(1, 1)], True) is not None
    assert "cannot append to" in str(wal.lost(OSError(5, "Input/output error")))
    with pytest.raises(StorageError, match="Input/output error"):
        wal.stage(HardState(1, NID, 0), [record(2, 1)], True)


def test_entries_written_again_replace_their_tail():
    driver = opened(FakeDisk())
    fill(driver, 100)
    driver.append(HardState(2, "", 0), [record(50, 2), record(51, 2)], 50)
    driver.sync()
    assert [entry.term for entry in driver.wal.read(49, 60, 1 << 20)] == [1, 2, 2]
    driver.close()
    found = driver.open()
    assert (found.last, found.last_term) == (51, 2)


def test_segments_with_the_same_first_index_get_different_names():
    driver = opened(FakeDisk())
    for term in range(1, 8):
        data = record(1, term, bytes([term]) * 6000)
        driver.append(HardState(term, "", 0), [data], 1)
    driver.sync()
    listed = names.segments(driver.disk.listdir(FOLDER), NID)
    assert len(listed) == 7
    assert {name.first_index for name in listed} == {1}
    driver.close()
    assert driver.open().last_term == 7


def test_long_entries_are_read_together_as_far_as_they_fit():
    driver = opened(FakeDisk(), 1 << 20)
    fill(driver, 5, size=200_000)
    for bytes_max, count in ((1, 1), (300_000, 1), (500_000, 2), (700_000, 3), (1 << 20, 5)):
        found = driver.wal.read(1, 6, bytes_max)
        assert [entry.index for entry in found] == list(range(1, count + 1))


@pytest.mark.parametrize("ahead", [HEADER_SIZE, 500, 65536])
def test_entries_of_any_length_are_read_as_far_as_they_fit(ahead, monkeypatch):
    """The oracle adds up the lengths of the records that were written. A read returns as many as
    fit, but at least one."""
    monkeypatch.setattr(reader, "READ_AHEAD_BYTES", ahead)
    rng = random.Random(ahead)
    driver = opened(FakeDisk(), 8192)
    for _ in range(100):
        fill(driver, 1, size=rng.choice([1, 50, 500, 3000, 9000]))
    kept = driver.log.entries
    for _ in range(1000):
        lo, bytes_max = rng.randint(1, 100), rng.choice([0, 300, 4000, 20_000, 1 << 20])
        hi = rng.randint(lo + 1, 101)
        end, total = lo + 1, len(kept[lo])
        while end < hi and total + len(kept[end]) <= bytes_max:
            total += len(kept[end])
            end += 1
        found = driver.wal.read(lo, hi, bytes_max)
        assert [bytes(entry.record) for entry in found] == [kept[at] for at in range(lo, end)]


def test_a_record_longer_than_a_segment_gets_one_of_its_size():
    driver = opened(FakeDisk())
    fill(driver, 3)
    big = record(4, 1, bytes(range(256)) * 400)
    driver.append(HardState(1, NID, 0), [big], 4)
    fill(driver, 3)
    driver.close()
    found = driver.open()
    assert found.last == 7
    assert bytes(driver.wal.read(4, 5, 1)[0].record) == big


def test_reset_forgets_everything_and_goes_on_behind_the_snapshot():
    driver = opened(FakeDisk())
    fill(driver, 100)
    driver.reset(500, 9, HardState(9, "", 500))
    assert len(names.segments(driver.disk.listdir(FOLDER), NID)) == 1
    assert (driver.wal.first, driver.wal.last) == (501, 500)
    driver.close()
    found = driver.open()
    assert (found.reset, found.first, found.last, found.last_term) == ((500, 9), 501, 500, 9)
    driver.append(HardState(9, "", 500), [record(501, 9)], 501)
    driver.close()
    assert driver.open().last == 501


def test_compact_deletes_only_whole_segments_without_needed_entries():
    driver = opened(FakeDisk())
    fill(driver, 200)
    state = driver.log.state
    assert driver.wal.compact(1) == 0
    driver.compact(120)
    assert 1 < driver.wal.first <= 120
    assert driver.wal.read(driver.wal.first - 1, 150, 1 << 20) == []
    assert driver.wal.read(120, 121, 1)[0].index == 120
    driver.compact(10_000)

    driver.wal.delete_old()
    assert len(names.segments(driver.disk.listdir(FOLDER), NID)) == 1
    assert not driver.wal._old.are_there
    driver.close()
    found = driver.open()
    assert found.state == state
    assert found.last == 200


@pytest.mark.parametrize("seed", range(8))
def test_compact_keeps_what_only_unsynced_entries_replace(seed):
    disk = FakeDisk(seed)
    driver = opened(disk, 4096)
    fill(driver, 4)
    driver.append(HardState(2, "", 0), [record(1, 2, b"z" * 5000)], 1)  # in a new segment
    driver.compact(1)
    disk.lose_power()
    driver.open()


def test_configs_are_found_unless_they_were_replaced():
    driver = opened(FakeDisk())
    driver.append(HardState(1, "", 0), [config(1, 1), record(2, 1), config(3, 1)], 1)
    driver.close()
    assert [entry.index for entry in driver.open().configs] == [1, 3]
    driver.append(HardState(2, "", 0), [record(3, 2)], 3)
    driver.close()
    assert [entry.index for entry in driver.open().configs] == [1]


def test_read_keeps_to_its_bounds():
    driver = opened(FakeDisk())
    fill(driver, 60, size=200)
    size = len(record(1, 1, b"x" * 200))
    wal = driver.wal
    assert [entry.index for entry in wal.read(10, 20, 1 << 20)] == list(range(10, 20))
    assert len(wal.read(10, 60, 1)) == 1
    assert len(wal.read(10, 60, 5 * size)) == 5
    assert len(wal.read(10, 60, 5 * size + size - 1)) == 5
    assert wal.read(61, 70, 1 << 20) == []
    assert wal.read(0, 5, 1 << 20) == []
    assert [entry.index for entry in wal.read(58, 100, 1 << 20)] == [58, 59, 60]


@pytest.mark.parametrize(
    ("records", "first"),
    [
        ([record(12, 1)], "a gap"),
        ([record(11, 1), record(13, 1)], "a gap inside"),
        ([record(5, 2)], "a committed entry replaced"),
        ([record(11, 1) + b"\0"], "not one record"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_append_refuses_what_replay_would_refuse(records, first):
    driver = opened(FakeDisk())
    fill(driver, 10)
    driver.append(HardState(2, "", 6), [])
    with pytest.raises(InvariantError):
        driver.wal.append(HardState(2, "", 6), records)


def test_append_refuses_an_older_term():
    driver = opened(FakeDisk())
    driver.append(HardState(5, "", 0), [])
    with pytest.raises(InvariantError):
        driver.wal.append(HardState(4, "", 0), [])


def test_readers_may_run_beside_the_writer_and_the_segment_maker():
    driver = opened(FakeDisk())
    fill(driver, 20)
    done = threading.Event()
    problems: list[BaseException] = []

    def read() -> None:
        try:
            while not done.is_set():
                first = driver.wal.first
                for entry in driver.wal.read(first, first + 30, 4000):
                    assert entry.record
        except BaseException as error:
            problems.append(error)

    def prepare() -> None:
        try:
            while not done.is_set():
                driver.wal.prepare_next()
                driver.wal.delete_old()
        except BaseException as error:
            problems.append(error)

    threads = [threading.Thread(target=read), threading.Thread(target=prepare)]
    for thread in threads:
        thread.start()
    try:
        for _ in range(30):
            fill(driver, 20)
            driver.compact(driver.log.last - 50)
    finally:
        done.set()
        for thread in threads:
            thread.join()
    assert problems == []
    driver.close()
    driver.open()


def test_a_prepared_segment_is_used_and_leftovers_are_removed():
    disk = FakeDisk()
    driver = opened(disk)
    assert driver.wal.wants_upkeep()
    driver.wal.prepare_next()
    assert not driver.wal.wants_upkeep()
    made = [name for name in disk.listdir(FOLDER) if name.endswith(".tmp")]
    assert len(made) == 1
    before = len(disk.calls)
    fill(driver, 100)
    creates = [call for call in disk.calls[before:] if call.startswith("create")]
    listed = names.segments(disk.listdir(FOLDER), NID)
    assert len(creates) == len(listed) - 2
    driver.wal.prepare_next()
    driver.close()
    assert not [name for name in disk.listdir(FOLDER) if name.endswith(".tmp")]
    for nid in (NID, "other"):
        disk.close(disk.create(f"{FOLDER}/{names.temporary_segment_name(nid, 3)}"))
    driver.open()
    assert [name for name in disk.listdir(FOLDER) if name.endswith(".tmp")] == [
        names.temporary_segment_name("other", 3)
    ]


def test_the_first_segment_of_a_log_is_short_and_the_next_is_not():
    disk = FakeDisk()
    driver = opened(disk, limits.SEGMENT_BYTES)
    state = HardState(1, NID, 0)
    for index in range(1, 5):
        driver.append(state, [record(index, 1, b"x" * (limits.FIRST_SEGMENT_BYTES // 3))], index)
    driver.sync()
    sizes = [disk.size(disk.open(f"{FOLDER}/{name}")) for name in sorted(disk.listdir(FOLDER))]
    assert sizes == [limits.FIRST_SEGMENT_BYTES, limits.SEGMENT_BYTES]
    driver.close()
    assert driver.open().last == 4


class Gated(FakeDisk):
    """A disk on which other threads' syncs wait until `gate` is open."""

    def __init__(self) -> None:
        super().__init__()
        self.owner = threading.get_ident()
        self.reached = threading.Event()
        self.gate = threading.Event()

    def fdatasync(self, fd: int) -> None:
        if threading.get_ident() != self.owner:
            self.reached.set()
            assert self.gate.wait(30)
        super().fdatasync(fd)


def taken_while_one_is_made(disk: Gated, size_bytes: int = SEGMENT_BYTES) -> Spare:
    """Return what a writer takes while another thread makes a segment, once both have finished."""
    spares = Spares(disk, FOLDER, NID, size_bytes)

    def prepare() -> None:
        with contextlib.suppress(StorageError):
            spares.prepare()

    maker = threading.Thread(target=prepare)
    maker.start()
    try:
        assert disk.reached.wait(30)
        wait = spares._made_one.wait

        def open_gate_and_wait() -> None:
            disk.gate.set()
            wait()

        spares._made_one.wait = open_gate_and_wait  # type: ignore[method-assign,assignment]
        return spares.take(size_bytes)
    finally:
        disk.gate.set()
        maker.join()


def test_a_writer_waits_for_the_segment_that_is_being_made():
    disk = Gated()
    taken = taken_while_one_is_made(disk)
    assert [call for call in disk.calls if call.startswith("create")] == [f"create {taken.path}"]
    assert taken.size_bytes == SEGMENT_BYTES


def test_closing_abandons_the_segment_that_is_being_made():
    disk = Gated()
    spares = Spares(disk, FOLDER, NID, 8 * CACHED_STEP_BYTES)
    maker = threading.Thread(target=spares.prepare)
    maker.start()
    assert disk.reached.wait(30)
    spares.close()
    disk.gate.set()
    maker.join()
    assert disk.calls.count("sync") == 1
    assert disk.listdir(FOLDER) == []


def test_a_writer_that_waited_in_vain_makes_a_segment_itself():
    disk = Gated()
    disk.fail("sync")
    taken = taken_while_one_is_made(disk)
    assert len(disk.faults) == 1
    assert len([call for call in disk.calls if call.startswith("create")]) == 2
    assert disk.size(taken.fd) == SEGMENT_BYTES
    assert disk.listdir(FOLDER) == [taken.path.rpartition("/")[2]]


class Unable(FakeDisk):
    """A disk that refuses direct I/O, either up front or on the first write."""

    def __init__(self, refuses: str) -> None:
        super().__init__()
        self.refuses = refuses
        self.uncached = 0

    def open_uncached(self, path: str) -> int:
        if self.refuses == "open":
            raise OSError(errno.EINVAL, "no")
        self.uncached = super().open_uncached(path)
        return self.uncached

    def pwrite(self, fd: int, data: bytes | bytearray | memoryview, offset: int) -> int:
        if fd == self.uncached:
            raise OSError(errno.EINVAL, "no")
        return super().pwrite(fd, data, offset)


def syncs(disk: FakeDisk) -> int:
    return disk.calls.count("sync")


@pytest.mark.parametrize("refuses", ["open", "write"])
def test_segments_are_filled_where_all_writes_pass_the_page_cache(refuses: str):
    disk = Unable(refuses)
    spares = Spares(disk, FOLDER, NID, SEGMENT_BYTES)
    spares.prepare(uncached=True)
    spare = spares.take(SEGMENT_BYTES)
    assert disk.pread(spare.fd, SEGMENT_BYTES + 1, 0) == bytes(SEGMENT_BYTES)
    assert list(disk.open_files) == [spare.fd]


def test_a_segment_is_synced_in_steps_unless_the_writer_waits_for_it():
    disk = FakeDisk()
    spares = Spares(disk, FOLDER, NID, 4 * CACHED_STEP_BYTES)
    spares.prepare()
    assert syncs(disk) == 4
    spares.take(5 * CACHED_STEP_BYTES)  # for a long entry: nothing else is written meanwhile
    assert syncs(disk) == 5
    gated = Gated()
    taken_while_one_is_made(gated, CACHED_STEP_BYTES + 2 * STEP_BYTES)
    assert syncs(gated) == 3, "the rest in longer steps"


def test_steps_past_the_page_cache_are_longer():
    disk = FakeDisk()
    Spares(disk, FOLDER, NID, 4 * STEP_BYTES).prepare(uncached=True)
    assert syncs(disk) == 4


class Reserving(FakeDisk):
    """A disk that counts the files whose blocks it has reserved, or refuses to do that."""

    is_able = True
    reserved = 0

    def allocate(self, fd: int, size_bytes: int) -> None:
        if not self.is_able:
            raise OSError(errno.EOPNOTSUPP, "no")
        self.reserved += 1
        super().allocate(fd, size_bytes)


@pytest.mark.parametrize("is_able", [True, False])
def test_segments_are_reserved_instead_of_filled_only_while_groups_are_large(is_able: bool):
    disk = Reserving()
    disk.is_able = is_able
    driver = opened(disk, 4 * LARGE_GROUP_BYTES)
    fill(driver, 100, size=LARGE_GROUP_BYTES // 10)
    assert disk.reserved == 0
    fill(driver, 12, size=LARGE_GROUP_BYTES)
    assert (disk.reserved > 0) == is_able
    fill(driver, 50, size=LARGE_GROUP_BYTES // 10)
    reserved = disk.reserved
    fill(driver, 100, size=LARGE_GROUP_BYTES // 10)
    assert disk.reserved == reserved
    driver.close()
    assert driver.open().last == 262


@pytest.mark.parametrize("has_large_writes", [False, True])
def test_a_segment_on_a_real_disk_is_full_of_zeros(tmp_path: Path, has_large_writes: bool):
    spares = Spares(OS_DISK, str(tmp_path), NID, 2 * STEP_BYTES + 1)
    spares.has_large_writes = has_large_writes
    spares.prepare(uncached=True)
    spare = spares.take(1)
    content = Path(spare.path).read_bytes()
    assert len(content) == spare.size_bytes > 2 * STEP_BYTES and not any(content)
    spares.discard(spare)
    assert not list(tmp_path.iterdir())


def test_the_last_bytes_of_a_log_are_counted_by_segments():
    driver = opened(FakeDisk(), 8192)
    fill(driver, 300)
    wal, positions = driver.wal, driver.wal._positions
    sizes = {file.head.sequence: file.head.size_bytes for file in wal._files}
    assert len(sizes) > 4
    for index in (1, 2, 150, 299, 300):
        for bytes_max in (0, 1, 8192, 20_000, 1 << 20):
            begin = wal.begin_of_last(bytes_max, index)
            last, held = positions.locate(index)
            first = positions.locate(begin)[0]
            assert begin == 1 or positions.locate(begin - 1)[0] == first - 1
            behind = [sizes[number] for number in range(first + 1, last)] if first < last else []
            whole = held + sum(behind) + (sizes[first] if first < last else 0)
            assert whole >= bytes_max or begin == 1
            assert first == last or whole - sizes[first] < bytes_max
    assert wal.begin_of_last(1, 0) == wal.begin_of_last(1, 301) == 0


# A full disk


def noop(index: int, term: int) -> bytes:
    return record(index, term, b"", KIND_NOOP)


def test_a_full_disk_takes_no_commands_and_lets_the_node_start_and_be_elected() -> None:
    disk = FakeDisk(5)
    driver = opened(disk, 1 << 16)
    disk.capacity = 1 << 17
    with pytest.raises(StorageError) as raised:
        while True:
            fill(driver, 1, size=500)
    assert raised.value.errno == errno.ENOSPC
    del driver.history[-1]  # none of it was accepted
    disk.capacity = 0
    for term in range(2, 12):
        driver.open()
        index = driver.log.last + 1
        driver.append(HardState(term, NID, 0), [noop(index, term)], index)
        driver.sync()
        with pytest.raises(StorageError):
            driver.wal.append(HardState(term, NID, 0), [record(index + 1, term, b"x")])
    disk.capacity = None
    fill(driver, 50, term=12, size=500)
    driver.open()


def test_segments_are_shorter_where_there_is_little_room() -> None:
    disk = FakeDisk()
    for capacity, size_bytes in ((None, 1 << 20), (8 << 20, 1 << 19), (1 << 20, 1 << 18)):
        disk.capacity = capacity
        spares = Spares(disk, FOLDER, NID, 1 << 20)
        spares.prepare()
        spare = spares.take(1)
        assert spare.size_bytes == size_bytes
        spares.discard(spare)


def test_a_log_leaves_room_for_the_next_snapshot() -> None:
    """It leaves the size of the newest snapshot, plus that of the log after it."""
    disk = FakeDisk()
    driver = opened(disk, 1 << 16)
    disk.capacity = 1 << 20
    driver.wal.leave(100_000, 1)
    with pytest.raises(StorageError):
        while True:
            fill(driver, 1, size=3000)
    del driver.history[-1]
    behind = driver.wal.bytes_from(1)
    assert behind > 300_000
    assert disk.free_bytes(FOLDER) >= 100_000 + behind
    driver.wal.leave(100_000, driver.log.last - 1)
    fill(driver, 20, size=3000)
