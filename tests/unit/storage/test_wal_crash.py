"""The log's writer on a bad disk: recovery finds all that was synced, and perhaps later writes."""

import contextlib
import errno
from random import Random

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from pyraft_fast._native._wire import HardState
from pyraft_fast.errors import StorageError
from tests.sim.disk import FakeDisk
from tests.sim.loop import PowerLoss
from tests.support.samples import sample
from tests.unit.storage import syncs

from .model import FOLDER, NID, SEGMENT_BYTES, Driver, fill, opened, read_all, record


def test_a_failed_write_is_taken_back_and_may_be_repeated():
    disk = FakeDisk(3)
    driver = opened(disk)
    fill(driver, 5)
    for _ in range(20):
        index = driver.log.last + 1
        disk.fail("write", error=errno.ENOSPC)
        with pytest.raises(StorageError) as raised:
            driver.wal.append(HardState(1, NID, 0), [record(index, 1, b"never" * 300)])
        assert raised.value.errno == errno.ENOSPC
        fill(driver, 1)
        disk.lose_power()
        driver.open()


@pytest.mark.parametrize("seed", range(60))
def test_nothing_of_a_failed_write_mixes_with_the_next(seed):
    disk = FakeDisk(seed)
    driver = opened(disk)
    fill(driver, 5)
    disk.fail("write", error=errno.ENOSPC)
    with pytest.raises(StorageError):
        driver.wal.append(HardState(1, NID, 0), [record(6, 1, b"never" * 400)])
    driver.append(HardState(1, NID, 0), [record(6, 1, b"other" * 200)], 6)
    disk.lose_power()
    driver.open()


@pytest.mark.parametrize("seed", range(20))
def test_a_segment_whose_name_was_not_durable_is_after_the_next_start(seed):
    """The process dies between naming a segment and syncing the folder. The machine stays up."""
    disk = FakeDisk(seed)
    driver = opened(disk)
    fill(driver, 5)
    disk.fail("sync folder")
    with pytest.raises(StorageError):
        driver.append(HardState(1, NID, 0), [record(6, 1, b"z" * 9000)], 6)
    driver.open()
    fill(driver, 5)
    disk.lose_power()
    driver.open()


@pytest.mark.parametrize("seed", range(12))
def test_the_log_survives_a_power_loss_during_recovery(seed):
    """The page cache has every write, but the disk does not. Recovery must not claim too much."""
    at = 0
    finished = False
    while not finished:
        at += 1
        disk = FakeDisk(seed * 100 + at)
        driver = opened(disk)
        fill(driver, 3)
        for index in range(4, 8):
            driver.append(HardState(1, "", 0), [record(index, 1, b"q" * 700)], index)
        disk.crash_at = disk.steps + at
        try:
            driver.open()
            finished = True
        except PowerLoss:
            disk.lose_power()
            driver.open()
    assert at > 3


def test_a_write_that_cannot_be_taken_back_ends_the_log():
    disk = FakeDisk(4)
    driver = opened(disk)
    fill(driver, 5)
    disk.fail("write", times=2)
    with pytest.raises(StorageError):
        driver.wal.append(HardState(1, NID, 0), [record(6, 1)])
    with pytest.raises(StorageError, match="taken back"):
        driver.wal.append(HardState(1, NID, 0), [record(6, 1)])
    driver.wal.close()
    driver.open()


def test_a_failed_sync_is_never_tried_again():
    disk = FakeDisk(5)
    driver = opened(disk)
    fill(driver, 5)
    driver.append(HardState(1, NID, 0), [record(6, 1)], 6)
    disk.fail("sync")
    with pytest.raises(StorageError):
        driver.wal.sync()
    before = disk.steps
    for _ in range(2):
        with pytest.raises(StorageError, match="cannot be written"):
            driver.wal.sync()
        with pytest.raises(StorageError, match="cannot be written"):
            driver.wal.append(HardState(1, NID, 0), [record(7, 1)])
    driver.wal.close()
    assert disk.steps == before


@pytest.mark.parametrize("seed", range(30))
def test_entries_left_in_the_page_cache_by_a_failed_sync_are_written_again(seed):
    """The process dies of a failed sync, starts again, and then the power goes."""
    disk = FakeDisk(seed)
    driver = opened(disk)
    fill(driver, 5)
    driver.append(HardState(2, "b", 0), [record(6, 2, b"z" * 700)], 6)
    disk.fail("sync")
    with pytest.raises(StorageError):
        driver.wal.sync()
    found = driver.open()
    driver.synced = len(driver.history) - 1
    disk.lose_power()
    assert driver.open().last == found.last


def test_a_full_disk_refuses_the_next_segment_and_recovers_when_there_is_room():
    disk = FakeDisk(6, capacity=SEGMENT_BYTES * 2 + 100)
    driver = opened(disk)
    with pytest.raises(StorageError) as raised:
        for _ in range(1000):
            index = driver.log.last + 1
            driver.wal.append(HardState(1, NID, 0), [record(index, 1)])
            driver.history.append(
                driver.log.appended(HardState(1, NID, 0), [record(index, 1)], index)
            )
    assert raised.value.errno == errno.ENOSPC
    assert not [name for name in disk.listdir(FOLDER) if name.endswith(".tmp")]
    with pytest.raises(StorageError):
        driver.wal.prepare_next()
    assert driver.wal.wants_upkeep()
    disk.capacity = None
    fill(driver, 50)
    disk.lose_power()
    driver.open()


def test_short_writes_and_reads_change_nothing():
    disk = FakeDisk(7)
    disk.short_writes, disk.short_write_unit_bytes = 0.3, 1
    driver = opened(disk)
    fill(driver, 100)
    assert len(read_all(driver.wal)) == 100
    driver.close()
    driver.open()


# Crashes


def scenario(driver: Driver, seed: int) -> None:
    """Run random appends, tail replacements, resets, compactions and restarts."""
    random = Random(seed)
    for _ in range(40):
        log = driver.log
        state = HardState(log.state.term, log.state.vote, log.state.commit)
        choice = random.random()
        if choice < 0.6:
            count = random.choice([0, 1, 1, 2, 5])
            first = log.last + 1
            if random.random() < 0.2 and log.last > state.commit:
                first = random.randrange(max(state.commit, driver.wal.first - 1) + 1, log.last + 2)
                state = HardState(state.term + 1, random.choice(["", "b"]), state.commit)
            payloads = [content(random) for _ in range(count)]
            records = [record(first + i, state.term, p) for i, p in enumerate(payloads)]
            last = first + count - 1 if count else log.last
            if random.random() < 0.4 and last > state.commit:
                state = HardState(state.term, state.vote, random.randint(state.commit, last))
            driver.append(state, records, first)
        elif choice < 0.8:
            driver.sync()
        elif choice < 0.85:
            index = log.last + random.randrange(1, 50)
            term = state.term + 1
            driver.reset(index, term, HardState(term, "", index))
        elif choice < 0.92:
            driver.compact(random.randint(1, log.state.commit + 1))
        elif choice < 0.96:
            driver.wal.prepare_next()
            driver.wal.delete_old()
        else:
            driver.close()
            driver.open()


def content(random: Random) -> bytes:
    size = random.choice([0, 7, 50, 450, 512, 1500, 3000])
    if random.random() < 0.2:
        return bytes(size)
    return random.randbytes(size)


def crash_everywhere(seed: int, stride: int = 1) -> int:
    disk = FakeDisk(seed)
    driver = opened(disk, 4096)
    base = disk.steps
    scenario(driver, seed)
    total = disk.steps
    crashes = second_crashes = 0
    for at in range(1 + seed % stride, total + 1, stride):
        disk = FakeDisk(seed * 1000 + at)
        driver = Driver(disk, 4096)
        disk.crash_at = at
        with pytest.raises(PowerLoss):
            driver.open()
            scenario(driver, seed)
            pytest.fail("the crash did not come")
        disk.lose_power()
        # Power may go again while the log is being recovered.
        disk.crash_at = disk.steps + disk.random.randrange(1, 12)
        try:
            driver.open()
        except PowerLoss:
            second_crashes += 1
            disk.lose_power()
        else:
            disk.crash_at = None
        driver.open()
        fill(driver, 3, driver.log.state.term + 1)
        disk.lose_power()
        driver.open()
        crashes += 1
    assert total > base
    assert second_crashes > 0
    return crashes


@pytest.mark.parametrize("seed", sample(1, range(12)))
def test_the_log_survives_a_power_loss_at_every_step(seed):
    """After each power loss, `Driver` checks that the log is as last synced, or newer."""
    assert crash_everywhere(seed) > 20


def begun_to_replace(seed: int) -> Driver:
    """Start a segment for entries that would replace 8 and 9, then run out of disk space."""
    for calls in range(1, 20):
        disk = FakeDisk(seed)
        driver = opened(disk, 4096)
        fill(driver, 9)
        disk.fail("write", calls, errno.ENOSPC)
        with pytest.raises(StorageError):
            driver.wal.append(HardState(2, "", 7), [record(8, 2, b"q" * 3500)])
        if len(driver.wal._files) == 2:
            break
    assert driver.wal._files[-1].head.first_index == 8
    disk.lose_power()
    found = driver.open()
    assert (found.last, len(driver.wal._files)) == (9, 2)
    return driver


@pytest.mark.parametrize("seed", range(30))
@pytest.mark.parametrize("count", [0, 1, 3])
def test_older_segments_may_go_after_a_replacement_was_lost(seed: int, count: int) -> None:
    """Later entries follow the surviving ones, in a segment whose header says otherwise."""
    at = 1
    while crashes_while_deleting(seed, count, at):
        at += 1
    assert at > 1, "the power has never failed"


def crashes_while_deleting(seed: int, count: int, at: int) -> bool:
    """Check the log after a power loss at step `at`, and return whether the deletion got so far."""
    driver = begun_to_replace(seed)
    disk = driver.disk
    state = HardState(2, "", 9)
    for _ in range(count):
        following = driver.log.last + 1
        driver.append(state, [record(following, 2), record(following + 1, 2)], following)
    driver.append(state, [], driver.log.last + 1)
    driver.sync()
    driver.compact(10)
    disk.crash_at = disk.steps + at
    with contextlib.suppress(PowerLoss):
        driver.wal.delete_old()
        following = driver.log.last + 1
        driver.append(state, [record(following, 2, b"z" * 5000)], following)
        driver.compact(11)
        driver.wal.delete_old()
    has_crashed = disk.is_dead
    disk.lose_power()
    found = driver.open()
    assert found.last >= 9 + 2 * count
    assert found.last_term == (2 if found.last > 9 else 1)
    fill(driver, 3, 2)
    driver.close()
    driver.open()
    return has_crashed


@settings(max_examples=60, deadline=None, suppress_health_check=list(HealthCheck))
@example(35893, 80)
@given(st.integers(100, 1 << 32), st.integers(1, 200))
def test_the_log_survives_a_power_loss_in_any_random_history(seed, at):
    """`Driver` keeps a model of every state of the log. Each `open` checks that the log is in the
    last synced state or a later one."""
    disk = FakeDisk(seed ^ at)
    driver = Driver(disk, 4096)
    disk.crash_at = at
    try:
        driver.open()
        scenario(driver, seed)
    except PowerLoss:
        disk.lose_power()
    else:
        disk.crash_at = None
    driver.open()
    scenario(driver, seed + 1)
    driver.close()
    driver.open()


@pytest.mark.parametrize(
    "operation", ["create", "write", "sync", "rename", "sync folder", "unlink"]
)
@pytest.mark.parametrize("calls", range(1, 12))
def test_any_operation_may_fail(operation, calls):
    """The process stops at the error, and everything that it promised before is recovered."""
    disk = FakeDisk(calls)
    driver = opened(disk, 4096)
    disk.fail(operation, calls)
    with pytest.raises(StorageError):
        for seed in range(calls + 40, calls + 50):  # one scenario may make too few calls
            scenario(driver, seed)
    assert len(disk.faults) == 1
    if not driver.wal._dead:
        driver.wal.close()
    disk.lose_power()
    driver.open()
    fill(driver, 3, driver.log.state.term + 1)


EVERY_STEP = syncs.seeds(test_the_log_survives_a_power_loss_at_every_step, 2)
CAUGHT_BY = {
    "_consensus.log.wal:Wal.sync": EVERY_STEP,
    "_consensus.log.wal:Wal._rotate": EVERY_STEP,
    "_consensus.log.wal:Wal._sync_file": EVERY_STEP,
    "_consensus.log.wal:Wal._sync_folder": EVERY_STEP,
    "_consensus.log.wal:Wal._write": syncs.seeds(
        test_nothing_of_a_failed_write_mixes_with_the_next, 60
    ),
    "_consensus.log.opening:_repair_end": [
        *syncs.seeds(test_a_segment_whose_name_was_not_durable_is_after_the_next_start, 20),
        *syncs.seeds(test_entries_left_in_the_page_cache_by_a_failed_sync_are_written_again, 30),
        *syncs.seeds(test_the_log_survives_a_power_loss_during_recovery, 12),
    ],
}


@pytest.mark.from_source
@pytest.mark.parametrize(
    "function",
    [
        one
        for one in syncs.syncing("_consensus.log.wal:", "_consensus.log.opening:")
        if one != syncs.RENAMING
    ],
)
def test_no_sync_can_be_removed(function: str) -> None:
    syncs.check_needed(function, CAUGHT_BY[function])
