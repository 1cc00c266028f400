"""A node reacts to low disk space, and gives up if the disk stays full."""

import asyncio
import errno
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._base.limits import MIB
from pyraft_fast._consensus.publisher import SnapshotPlace
from pyraft_fast._consensus.snapshots import disk_space
from pyraft_fast._consensus.snapshots.disk_space import DiskSpace
from pyraft_fast._storage.disk import Stat
from pyraft_fast.errors import StorageError, TryAgain
from tests.sim.loop import JOB_SECONDS, HandLoop

FOLDER = "/d"
FULL = StorageError("cannot make a file", errno.ENOSPC)


class DiskModel:
    """A disk, a log and a member, reduced to numbers: the MiB free, in the log and in snapshots."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, free: int, log: int, newest: int) -> None:
        self.free, self.log, self.newest, self.written = free, log, newest, 0
        self.left: tuple[int, ...] = ()
        self.asked = self.dropped = self.handed_over = 0
        self.lines: list[str] = []
        self.older: list[str] = []
        self.rooms: list[int] = []  # for the history, after each check
        self.last = 100
        self.loop = HandLoop()
        monkeypatch.setattr(asyncio, "get_running_loop", lambda: self.loop)
        wal: Any = SimpleNamespace(bytes_from=lambda index: self.log * MIB, leave=self._leave)
        self.wal = wal
        wal.size_bytes, wal.last = log * MIB, self.last
        raft = SimpleNamespace(transfer=self.transfer, log=SimpleNamespace(commit=self.last))
        place = SnapshotPlace("newest", 50, 1) if newest else SnapshotPlace("", 0, 0)
        parts: Any = SimpleNamespace(
            raft=raft,
            system=SimpleNamespace(disk=self),
            serving=SimpleNamespace(want_snapshot=self._ask),
            publisher=SimpleNamespace(has_published=lambda index: True),
            host=SimpleNamespace(
                identity=SimpleNamespace(nid="1"), log=lambda level, text: self.lines.append(text)
            ),
            folder=FOLDER,
            wal=wal,
            newest_snapshot=SimpleNamespace(place=place),
            history=SimpleNamespace(trim=lambda room_bytes: self.rooms.append(room_bytes // MIB)),
        )
        receiver: Any = SimpleNamespace(lacks_room=False)
        self.keeper = DiskSpace(parts, receiver, self._drop, wake=lambda: None)

    def _leave(self, space_bytes: int, index: int = 0) -> None:
        self.left = (space_bytes // MIB, index)

    def _drop(self) -> None:
        self.dropped += 1

    def _ask(self) -> None:
        self.asked += 1

    def transfer(self, nid: str | None) -> None:
        self.handed_over += 1
        raise TryAgain("nobody else could lead")

    def check(self) -> None:
        self.keeper.check()
        self._measure()

    def full(self) -> StorageError | None:
        ending = self.keeper.full(FULL)
        self._measure()
        return ending

    def _measure(self) -> None:
        self.loop.pass_time(JOB_SECONDS)
        self.loop.turn()

    # The disk

    def free_bytes(self, folder: str) -> int:
        assert folder == FOLDER
        return self.free * MIB

    def listdir(self, folder: str) -> list[str]:
        return ["raft_1_1700_60.dat.tmp"] * bool(self.written) + self.older

    def stat(self, path: str) -> Stat:
        return Stat((0, 0), (self.written if path.endswith(".tmp") else self.newest) * MIB)


Make = Callable[[int, int, int], DiskModel]


@pytest.fixture
def make(monkeypatch: pytest.MonkeyPatch) -> Make:
    def new(free: int, log: int, newest: int) -> DiskModel:
        return DiskModel(monkeypatch, free, log, newest)

    return new


@pytest.mark.parametrize(
    ("free", "log", "newest", "asked"),
    [
        (100_000, 900, 100, 0),
        (400, 100, 1, 0),
        (190, 180, 1, 1),
        (190, 10, 180, 0),  # too little log for another snapshot
        (50, 300, 1, 1),  # it may still fit
    ],
)
def test_a_snapshot_is_asked_for_before_there_is_no_room_for_it(
    make: Make, free: int, log: int, newest: int, asked: int
) -> None:
    world = make(free, log, newest)
    world.check()
    assert (world.asked, len(world.lines)) == (asked, asked)
    world.check()
    assert len(world.lines) == asked, "once in a while"


def test_the_history_counts_as_free_space_and_gets_half_of_what_is_spare(make: Make) -> None:
    world = make(200, 100, 100)
    world.older = [f"raft_1_1700_1-{index}.1600.dat.history" for index in range(7)]
    world.check()
    assert (world.rooms, world.asked) == ([(900 - 200 - 1000 // 4) // 2], 0)
    world.older, world.wal.last = [], world.wal.last + 1
    world.check()
    assert (world.rooms[-1], world.asked) == (0, 1)


def test_little_room_means_short_tails_and_one_snapshot(make: Make) -> None:
    world = make(100_000, 900, 100)
    world.check()
    assert (world.keeper.tail_bytes, world.keeper.tail_bytes_max) == (64 * MIB, (1024 + 400) * MIB)
    assert (world.keeper.snapshots_kept, world.dropped) == (2, 0)
    world.free, world.wal.size_bytes = 100, 100 * MIB
    world.wal.last += 1
    world.check()
    assert (world.keeper.tail_bytes, world.keeper.tail_bytes_max) == (25 * MIB, 50 * MIB)
    assert (world.keeper.snapshots_kept, world.dropped) == (1, 1)


def test_the_log_leaves_what_the_next_snapshot_needs(make: Make) -> None:
    world = make(300, 100, 40)
    world.check()
    assert world.left == (40, 51), "as much as the newest, and as the log from there on"
    world.free = 120
    world.wal.last += 1
    world.check()
    assert world.left == (120, 0), "all, until it has been tried"
    world.loop.now += disk_space.TRY_SECONDS
    world.check()
    assert world.left == (0, 0)
    world.written = 30
    world.check()
    assert world.left == (110, 0)


def test_the_log_does_not_take_the_room_of_a_snapshot_that_is_being_deleted(make: Make) -> None:
    world = make(8, 48, 38)
    world.older = ["raft_1_1600_40.dat"]
    world.check()
    assert world.left == (46, 0)
    world.written = 60
    world.check()
    assert world.left == (26, 0)
    world.keeper.snapshot_taken(70)
    assert world.left == (60, 71), "at once, since the next check is a second away"


def test_a_log_without_room_waits_while_a_snapshot_is_written_and_not_for_ever(make: Make) -> None:
    world = make(1, 200, 1)
    for _ in range(3):
        assert world.full() is None
    assert (world.handed_over, world.asked) == (1, 3)
    world.loop.now += disk_space.WAIT_SECONDS
    world.written = 1
    world.check()  # the driver does this every second
    assert world.full() is None, "it is being written"
    world.written = 0
    world.wal.last += 1
    world.check()
    assert not world.keeper.holds_up_log
    assert world.full() is None, "the log has got further"
    assert world.keeper.holds_up_log
    world.loop.now += disk_space.WAIT_SECONDS
    ending = world.full()
    assert isinstance(ending, StorageError)
    assert "1 MB are free in /d" in str(ending)
    assert "Make room, or give the folder a larger disk, and start the node again" in str(ending)
