"""The log of a node that has survived its cluster, for tests of `pyraft-fast recover`."""

from pyraft_fast._base.limits import KIB
from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._native._entry import KIND_COMMANDS, KIND_CONFIG, packb, seal
from pyraft_fast._native._wire import Entry, HardState
from pyraft_fast._native._wire import entry_of as entry_in
from pyraft_fast._raft.membership import LEARNER, VOTER, Member, Membership
from pyraft_fast._storage.disk import OS_DISK, Disk

OLD, NEW = 7, 9
NID = "1"
ME = Member(NID, "127.0.0.1:1", 5, VOTER)
TWO = Member("2", "127.0.0.1:2", 6, VOTER)
THREE = Member("3", "127.0.0.1:3", 8, VOTER)
HISTORY = (
    Membership(OLD, (ME,), (), 3),
    Membership(OLD, (ME, TWO._replace(role=LEARNER)), (), 3),
    Membership(OLD, (ME, TWO), (), 3),
    Membership(OLD, (ME, TWO, THREE._replace(role=LEARNER)), (), 3),
    Membership(OLD, (ME, TWO, THREE), (4,), 3),
)
LAST, COMMIT, TERM = 12, 9, 3
SEGMENT = 64 * KIB


def entry_of(index: int) -> Entry:
    """Return the entry at `index`: five memberships, then two commands each from three origins."""
    if index <= len(HISTORY):
        return Entry.make(KIND_CONFIG, index, 1, index * 1000, HISTORY[index - 1].encode())
    payload = packb([0, "set", f"key{index}", "value", 0, "incr", "count"])
    origin = (ME, TWO, THREE)[index % 3].incarnation
    record = seal(KIND_COMMANDS, index, 2, index * 1000, origin, 1, index // 3, 2, payload)
    return entry_in(record)


def write_log(folder: str, disk: Disk = OS_DISK, last: int = LAST) -> None:
    for _ in range(3):  # the log is opened a few times, as restarts do
        wal, _ = open_wal(folder, NID, cluster=OLD, incarnation=5, disk=disk, segment_bytes=SEGMENT)
        wal.close()
    wal, _ = open_wal(folder, NID, disk=disk, segment_bytes=SEGMENT)
    wal.append(HardState(1, NID, 0), [entry_of(index).record for index in range(1, 6)])
    wal.append(HardState(2, "2", 5), [entry_of(index).record for index in range(6, last + 1)])
    wal.append(HardState(TERM, "3", COMMIT), [])
    wal.close()
