"""A node relies only on a snapshot whose file exists and whose metadata it fully knows."""

import asyncio
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._consensus.transport.snapshots import SnapshotFile, SnapshotOffer
from pyraft_fast._storage.snapshot import snapshot_path
from tests.unit.consensus.lone_driver import LoneDriver, leading, until
from tests.unit.raft.single import members

pytestmark = pytest.mark.from_source


def with_driver(folder: Path, test: Callable[[LoneDriver], Any]) -> None:
    """Run `test` on a single node that leads and has committed its first entry."""

    async def main() -> None:
        bench = LoneDriver(folder, voters=1)
        await leading(bench)
        await test(bench)
        bench.driver.close()

    asyncio.run(main())


def finished(folder: Path, index: int) -> str:
    """Create the file of a snapshot up to `index`, and return its path."""
    path = snapshot_path(str(folder), "1", 1000, index)
    Path(path).touch()
    return path


async def committed(bench: LoneDriver, count: int) -> None:
    """Write and commit `count` more entries."""
    log = bench.driver.raft.log
    for number in range(count):
        bench.propose(log.last + number, 10)
        await bench.driver.changed()
        bench.disk_done()
    await until(lambda: log.commit == log.last)


def offer(index: int, term: int) -> SnapshotOffer:
    return SnapshotOffer(index, term, 0, 10, members(1).encode())


def test_a_snapshot_that_finishes_late_is_still_recorded(tmp_path: Path) -> None:
    """It replaces an older snapshot, which is deleted once two newer ones exist."""

    async def test(bench: LoneDriver) -> None:
        driver = bench.driver
        await committed(bench, 6)
        term = driver.raft.term
        driver.snapshots.taken(finished(tmp_path, 2), 2, term)
        for index in (3, 4):
            driver.snapshots._received("2", offer(index, term), finished(tmp_path, index))
        await until(lambda: len(list(tmp_path.iterdir())) == 2)
        place = bench.newest.place
        assert os.path.exists(place.path)
        assert place.index == 4
        driver.snapshots._received("2", offer(3, term), finished(tmp_path, 3))
        assert bench.newest.place == place

    with_driver(tmp_path, test)


def test_a_leader_names_none_that_it_does_not_know_to_be_committed(tmp_path: Path) -> None:
    async def test(bench: LoneDriver) -> None:
        log, term = bench.driver.raft.log, bench.driver.raft.term
        bench.propose(1, 10)
        await bench.driver.changed()
        index = log.last
        assert index > log.commit
        bench.driver.snapshots._received("2", offer(index, term), finished(tmp_path, index))
        assert bench.newest.place.index <= log.commit

    with_driver(tmp_path, test)


def test_a_snapshot_beyond_the_end_of_the_log_is_not_recorded_yet(tmp_path: Path) -> None:
    """After a restart, the log may end before what the serving side has applied. The membership at
    that index is then in the missing entries."""

    async def test(bench: LoneDriver) -> None:
        driver, log = bench.driver, bench.driver.raft.log
        await committed(bench, 3)
        term = driver.raft.term
        driver.snapshots.taken(finished(tmp_path, log.last + 1), log.last + 1, term)
        driver.snapshots.taken(finished(tmp_path, log.last), log.last, term + 1)
        assert bench.newest.file is None
        await committed(bench, 1)
        path = finished(tmp_path, log.last)
        driver.snapshots.taken(path, log.last, term)
        assert bench.newest.place.path == path

    with_driver(tmp_path, test)


def test_an_unreadable_snapshot_is_not_sent_and_a_new_one_is_requested(
    tmp_path: Path,
) -> None:
    async def test(bench: LoneDriver) -> None:
        gone = SnapshotFile(str(tmp_path / "gone"), 1, 1, 0, members(1).encode())
        bench.newest.replace(gone)
        bench.driver.snapshots.send("2")
        bench.serving.want_snapshot.assert_not_called()
        bench.driver.snapshots.send("2")
        bench.serving.want_snapshot.assert_called_once()

    with_driver(tmp_path, test)


def test_snapshots_of_the_same_entry_do_not_pile_up(tmp_path: Path) -> None:
    """A nightly BGSAVE of data that never change."""

    async def test(bench: LoneDriver) -> None:
        driver = bench.driver
        index, term = driver.raft.log.commit, driver.raft.term
        for time_ms in range(1000, 7000, 1000):
            path = snapshot_path(str(tmp_path), "1", time_ms, index)
            Path(path).touch()
            driver.snapshots.taken(path, index, term)
        await until(lambda: len(list(tmp_path.iterdir())) <= 2)
        assert os.path.exists(path) and bench.newest.place.path == path

    with_driver(tmp_path, test)
