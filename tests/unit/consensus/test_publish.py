"""The records in the ring and their order, also if it is full or the log starts too late."""

from collections.abc import Callable, Sequence

import pytest

from pyraft_fast._consensus.publisher import CROWD_MIN, Publisher, SnapshotPlace
from pyraft_fast._native import _entry
from pyraft_fast._native._wire import Entry, entry_of
from pyraft_fast.errors import InvariantError

pytestmark = pytest.mark.from_source

OWN = 9  # this node's incarnation


class FakeRing:
    def __init__(self, room: int) -> None:
        self.room = room
        self.taken: list[bytes] = []
        self.refused: bytes | None = None

    def publish(self, record: bytes, /) -> bool:
        assert self.refused is None or self.refused is record
        if self.room == 0:
            self.refused = record
            return False
        self.room -= 1
        self.refused = None
        self.taken.append(record)
        return True

    def wake_needed(self) -> bool:
        return True

    def post(self, first: int, second: int, third: int, /) -> None:
        raise AssertionError("publishing posts nothing")


class FakeLog:
    place: SnapshotPlace  # of the log that was made last

    def __init__(
        self,
        first: int,
        last: int,
        snapshot_index: int = 0,
        incarnation: int = OWN,
        size: int = 0,
        count: int = 0,
    ) -> None:
        self.first = first
        FakeLog.place = SnapshotPlace("/path", snapshot_index, 1)
        self.entries = {
            i: entry_of(
                _entry.seal(_entry.KIND_COMMANDS, i, 1, 0, incarnation, 0, 0, count, bytes(size))
            )
            for i in range(first, last + 1)
        }

    def read(self, lo: int, hi: int, bytes_max: int) -> Sequence[Entry]:
        return [self.entries[i] for i in range(lo, min(hi, lo + 2))]


def shown(ring: FakeRing) -> list[tuple[int, int]]:
    return [(h.kind, h.index) for h in map(_entry.header, ring.taken)]


def commands(*indexes: int) -> list[tuple[int, int]]:
    return [(_entry.KIND_COMMANDS, index) for index in indexes]


LATER: list[Callable[[], None]] = []  # callbacks due in a few milliseconds


@pytest.fixture
def wakes() -> list[int]:
    LATER.clear()
    return []


def time_passes() -> None:
    due = LATER[:]
    LATER.clear()
    for function in due:
        function()


def make(ring: FakeRing, wakes: list[int], applied: int = 0) -> Publisher:
    publisher = Publisher(
        ring,
        lambda: wakes.append(1),
        lambda: LATER.append(publisher.wake_late),
        lambda: FakeLog.place,
    )
    publisher.begin(applied, OWN)
    return publisher


def test_nothing_is_published_before_the_serving_process_is_ready(wakes: list[int]) -> None:
    ring = FakeRing(9)
    Publisher(ring, lambda: wakes.append(1), None, lambda: FakeLog.place).pump(3, FakeLog(1, 3))
    assert ring.taken == []


def test_entries_follow_what_is_applied_and_stop_at_commit(wakes: list[int]) -> None:
    ring = FakeRing(9)
    publisher = make(ring, wakes, applied=2)
    publisher.pump(5, FakeLog(1, 7))
    assert shown(ring) == commands(3, 4, 5)
    assert publisher.published == 5
    assert wakes == [1]
    publisher.pump(5, FakeLog(1, 7))
    assert wakes == [1]


def test_a_full_ring_is_continued_where_it_stopped(wakes: list[int]) -> None:
    ring = FakeRing(2)
    publisher = make(ring, wakes)
    publisher.add_read(77, 5, 123)
    publisher.pump(5, FakeLog(1, 5))
    assert publisher.is_blocked
    for _ in range(4):
        ring.room = 1
        publisher.pump(5, FakeLog(1, 5))
    assert shown(ring) == [*commands(1, 2, 3, 4, 5), (_entry.KIND_READ, 5)]
    assert not publisher.is_blocked
    assert _entry.header(ring.taken[-1]).batch == 77


def test_reads_go_without_entries(wakes: list[int]) -> None:
    ring = FakeRing(9)
    publisher = make(ring, wakes, applied=5)
    publisher.add_read(1, 5, 10)
    publisher.add_failed_read(2)
    publisher.pump(5, FakeLog(1, 5))
    assert [kind for kind, _ in shown(ring)] == [_entry.KIND_READ, _entry.KIND_READ_FAILED]
    assert wakes == [1]


def test_a_snapshot_fills_the_gap_before_the_log(wakes: list[int]) -> None:
    ring = FakeRing(9)
    make(ring, wakes, applied=3).pump(12, FakeLog(11, 12, snapshot_index=10))
    assert shown(ring) == [(_entry.KIND_SNAPSHOT, 10), *commands(11, 12)]
    assert _entry.unpackb(ring.taken[0][_entry.HEADER_SIZE :]) == ["/path", 10, 1]


def test_a_gap_nothing_fills_stops_the_process(wakes: list[int]) -> None:
    with pytest.raises(InvariantError):
        make(FakeRing(9), wakes, applied=3).pump(12, FakeLog(11, 12, snapshot_index=2))


def test_entries_without_waiters_wake_the_serving_process_after_a_delay(wakes: list[int]) -> None:
    ring = FakeRing(99)
    publisher = make(ring, wakes)
    log = FakeLog(1, 30, incarnation=OWN + 1)
    for commit in (3, 4, 20):
        publisher.pump(commit, log)
    assert (publisher.published, wakes, len(LATER)) == (20, [], 1)
    time_passes()
    assert wakes == [1]
    time_passes()
    assert wakes == [1]
    publisher.pump(21, log)
    time_passes()
    assert wakes == [1, 1]


@pytest.mark.parametrize("answer", [True, False])
def test_an_awaited_entry_cancels_the_delayed_wakeup(wakes: list[int], answer: bool) -> None:
    publisher = make(FakeRing(99), wakes)
    publisher.pump(3, FakeLog(1, 3, incarnation=OWN + 1))
    assert wakes == []
    if answer:
        publisher.add_read(1, 3, 10)
    publisher.pump(3 if answer else 4, FakeLog(1, 4))
    assert wakes == [1]
    time_passes()
    assert wakes == [1]


def test_entries_of_other_nodes_cause_a_wakeup_at_once_while_clients_wait(wakes: list[int]) -> None:
    publisher = make(FakeRing(99), wakes)
    log = FakeLog(1, 3, incarnation=OWN + 1)
    publisher.has_waiters = True
    publisher.pump(2, log)
    assert wakes == [1]
    publisher.has_waiters = False
    publisher.pump(3, log)
    assert wakes == [1]


def test_large_entries_share_a_wakeup_after_the_first(
    wakes: list[int],
) -> None:
    publisher = make(FakeRing(99), wakes)
    log = FakeLog(1, 9, incarnation=OWN + 1, count=CROWD_MIN)
    publisher.has_waiters = True
    publisher.pump(1, log)
    assert wakes == [1]
    publisher.pump(2, log)
    publisher.pump(3, log)
    assert wakes == [1]
    time_passes()
    assert wakes == [1, 1]
    publisher.pump(4, log)
    assert wakes == [1, 1]
    time_passes()
    assert wakes == [1, 1, 1]
    time_passes()
    assert wakes == [1, 1, 1]
    publisher.pump(5, log)
    assert wakes == [1, 1, 1, 1]
    publisher.pump(6, FakeLog(6, 6, incarnation=OWN + 1, count=1))
    assert wakes == [1, 1, 1, 1, 1]


def test_many_bytes_without_waiters_cause_a_wakeup_at_once(wakes: list[int]) -> None:
    publisher = make(FakeRing(99), wakes)
    log = FakeLog(1, 9, incarnation=OWN + 1, size=256 * 1024 // 3)  # LAZY_BYTES_MAX
    publisher.pump(2, log)
    assert wakes == []
    publisher.pump(3, log)
    assert wakes == [1]


def test_a_full_ring_wakes_at_once(wakes: list[int]) -> None:
    publisher = make(FakeRing(2), wakes)
    publisher.pump(3, FakeLog(1, 9, incarnation=OWN + 1))
    assert publisher.is_blocked
    assert wakes == [1]


def test_entries_that_a_read_waits_for_wake_at_once(wakes: list[int]) -> None:
    """A read may get an index that this node does not yet know to be committed."""
    publisher = make(FakeRing(99), wakes)
    log = FakeLog(1, 4, incarnation=OWN + 1)
    publisher.add_read(1, 3, 10)
    publisher.pump(1, log)
    assert wakes == [1]
    publisher.pump(3, log)
    assert wakes == [1, 1]
    publisher.pump(4, log)
    assert wakes == [1, 1]


def test_every_entry_causes_a_wakeup_at_once_if_delays_are_disabled(wakes: list[int]) -> None:
    publisher = Publisher(FakeRing(99), lambda: wakes.append(1), None, lambda: FakeLog.place)
    publisher.begin(0, OWN)
    publisher.pump(3, FakeLog(1, 3, incarnation=OWN + 1))
    assert wakes == [1]


def test_a_snapshot_is_named_until_it_is_loaded_and_no_other_one_meanwhile(
    wakes: list[int],
) -> None:
    """Its file must survive any pause of the serving side, without other files piling up."""
    ring = FakeRing(99)
    publisher = make(ring, wakes, applied=3)
    publisher.pump(12, FakeLog(11, 12, snapshot_index=10))
    assert publisher.named == "/path"
    newer = FakeLog(31, 32, snapshot_index=30)
    FakeLog.place = SnapshotPlace("/newer", 30, 1)
    publisher.add_read(77, 32, 123)
    publisher.pump(32, newer)
    assert shown(ring) == [(_entry.KIND_SNAPSHOT, 10), *commands(11, 12)]
    publisher.begin(10, OWN)
    assert publisher.named == ""
    publisher.pump(32, newer)
    more = [(_entry.KIND_SNAPSHOT, 30), *commands(31, 32), (_entry.KIND_READ, 32)]
    assert shown(ring)[3:] == more
    assert publisher.named == "/newer"
    publisher.begin(30, OWN)
    with pytest.raises(InvariantError, match="the serving side says twice"):
        publisher.begin(30, OWN)
