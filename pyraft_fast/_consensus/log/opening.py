"""Opens a node's log for writing, in whatever state its last run has left it.

`_storage.segments` reads the files, and finds the end of the last whole write group. The newest
segment then has three parts, which are treated differently:

    │ known to be synced │ whole groups, perhaps not synced │ a torn group │ 0 0 0 0 0 │
      stays as it is       is written again                   is erased

All of that is synced, and then a seal records the number of this start. So a `Wal` always begins
with files that hold exactly what it believes. `recovery` goes on to fit the log to the snapshot.
"""

import contextlib
from typing import Final

from pyraft_fast._base.limits import SEGMENT_BYTES
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._native._wire import HardState
from pyraft_fast._storage import names
from pyraft_fast._storage.disk import OS_DISK, Disk, failing, read_exactly, write_all, write_zeros
from pyraft_fast._storage.manifest import lost_tail, synced_offset
from pyraft_fast._storage.reader import OpenSegment
from pyraft_fast._storage.segments import LogOnDisk, RecoveredLog, damaged, find_segments, read_log
from pyraft_fast._storage.spares import remove_temporary
from pyraft_fast._storage.write_groups import LogIdentity
from pyraft_fast.errors import StorageError, check

START_RANDOM_BITS: Final = 10  # random low bits of a start number


def identity_of_wal(folder: str, nid: str, disk: Disk = OS_DISK) -> LogIdentity | None:
    """The identity of the log in `folder`, or None if there is no log.

    Raises StorageError or DamagedFile.
    """
    segments = find_segments(disk, folder, nid)
    return segments[-1].head.identity if segments else None


def open_wal(
    folder: str,
    nid: str,
    *,
    cluster: int = 0,
    incarnation: int = 0,
    start: int = 1,
    disk: Disk = OS_DISK,
    segment_bytes: int = SEGMENT_BYTES,
    ending: str = names.WAL,
) -> tuple[Wal, RecoveredLog]:
    """Recover the log of `nid`, or create one for (cluster, incarnation) if there is none.

    A nonzero `cluster` or `incarnation` must match an existing log, which also keeps its own
    `ending`. `start` numbers this run, and is raised if an earlier run had a higher number.
    Everything in `RecoveredLog`, including that number, is durable on return. The caller must
    check that there is no gap between the newest snapshot and the log.

    Raises StorageError or DamagedFile.
    """
    remove_temporary(disk, folder, nid)
    on_disk = read_log(disk, folder, nid)
    if on_disk is None:
        check(cluster > 0 and incarnation > 0, "a new log has an identity", cluster)
        identity = LogIdentity(cluster, nid, incarnation)
        wal = Wal(folder, identity, start, disk, segment_bytes, ending)
        wal.begin_empty()
        return wal, _nothing_found(identity, start)

    identity = on_disk.segments[0].head.identity
    if cluster not in (0, identity.cluster) or incarnation not in (0, identity.incarnation):
        raise StorageError(
            f"the log in {folder} is of cluster {identity.cluster}, incarnation "
            f"{identity.incarnation}, not of {cluster}, {incarnation}"
        )

    # Zeros in place of the last groups look like a shorter log. Only the manifest can tell.
    newest = on_disk.segments[-1]
    if on_disk.end < (synced := synced_offset(folder, newest.head, disk)):
        raise damaged(newest.path, on_disk.end, lost_tail(synced))

    start = _start_after(on_disk.start, start)
    ending = names.ending_of([segment.path for segment in on_disk.segments])
    wal = Wal(folder, identity, start, disk, segment_bytes, ending)
    wal.resume(on_disk, _open_segments(disk, folder, on_disk))
    return wal, _found(identity, start, on_disk)


def _start_after(before: int, wanted: int) -> int:
    """The number of this start, which must exceed the one `before`."""
    if wanted > before:
        return wanted
    # If the clock was set back, the random bits still distinguish two copies of this log.
    return before + max(1, wanted % (1 << START_RANDOM_BITS))


def _open_segments(disk: Disk, folder: str, on_disk: LogOnDisk) -> list[OpenSegment]:
    """Open all segments, and repair the newest. After an error, none of them is left open."""
    files: list[OpenSegment] = []
    try:
        for segment in on_disk.segments:
            with failing("open", segment.path):
                fd = disk.open(segment.path, writable=segment is on_disk.segments[-1])
            files.append(OpenSegment(fd, segment.path, segment.head))
        _repair_end(disk, folder, files[-1], on_disk.durable, on_disk.end)
    except BaseException:
        for file in files:
            with contextlib.suppress(OSError):
                disk.close(file.fd)
        raise
    return files


def _repair_end(disk: Disk, folder: str, file: OpenSegment, durable: int, end: int) -> None:
    """Make the bytes from offset `durable` to `end` durable too, and erase all behind them."""
    with failing("recover", file.path):
        data = read_exactly(disk, file.fd, file.head.size_bytes - durable, durable)

        # Rewrite the tail, which may exist only in memory. After a failed sync the kernel still
        # returns bytes that never reached the disk, and considers them clean.
        write_all(disk, file.fd, data[: end - durable], durable)

        # Erase the torn end. If its remains lay under a later write that is torn too, the missing
        # sectors would not be zeros, and the next start would find damage.
        write_zeros(disk, file.fd, end, durable + len(data.rstrip(b"\0")))
        disk.fdatasync(file.fd)
        disk.fsync_dir(folder)


def _found(identity: LogIdentity, start: int, on_disk: LogOnDisk) -> RecoveredLog:
    return RecoveredLog(
        fresh=False,
        identity=identity,
        state=on_disk.state,
        first=on_disk.positions.first,
        last=on_disk.positions.last,
        last_term=on_disk.last_term,
        reset=on_disk.reset,
        configs=on_disk.configs,
        start=start,
        before=on_disk.start,
        torn=str(on_disk.torn) if on_disk.torn else None,
    )


def _nothing_found(identity: LogIdentity, start: int) -> RecoveredLog:
    return RecoveredLog(
        fresh=True,
        identity=identity,
        state=HardState(0, "", 0),
        first=1,
        last=0,
        last_term=0,
        reset=None,
        configs=[],
        start=start,
        before=0,
        torn=None,
    )
