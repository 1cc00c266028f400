"""Recover a node's state from its files, or explain why it cannot start.

The log must start no later than right after the newest valid snapshot. A gap means that
acknowledged entries are gone, and the node must not run, because the others rely on it having them.
A log that ends before the snapshot, or conflicts with it, has nothing of value and is restarted
after the snapshot.
"""

import contextlib
import os
from typing import Final, NamedTuple, Protocol

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.log.opening import identity_of_wal, open_wal
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._consensus.transport.snapshots import SnapshotFile
from pyraft_fast._ipc.system import System
from pyraft_fast._native import _entry
from pyraft_fast._native._wire import Entry, HardState
from pyraft_fast._raft.membership import VOTER, Member, Membership
from pyraft_fast._storage import barrier, names
from pyraft_fast._storage import snapshot as snapshots
from pyraft_fast._storage.disk import Disk, failing
from pyraft_fast._storage.history import HistoryFiles, delete_history
from pyraft_fast._storage.manifest import check_log_end, remains
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.segments import is_blank
from pyraft_fast._storage.write_groups import LogIdentity
from pyraft_fast.errors import DamagedFile, StartError, StorageError

REMAINS_SHOWN: Final = 3


class FolderContents(NamedTuple):
    """The contents of a node's folder at startup.

    `snapshot` is the newest one or, for a node without a cluster, the backup to create one from.
    """

    log: LogIdentity | None
    snapshot: SnapshotFile | None
    snapshot_cluster: int
    warnings: list[str]  # damaged snapshots that were skipped


class RecoveredState(NamedTuple):
    """Everything needed to make a core. `snapshot_membership` is in force at the snapshot."""

    wal: Wal
    identity: LogIdentity
    hard: HardState
    snapshot: SnapshotFile | None
    snapshot_membership: Membership
    last_term: int
    configs: list[Entry]
    start: int
    before: int
    warnings: list[str]


def scan_folder(settings: Settings, disk: Disk) -> FolderContents:
    """See whether the folder holds a log and a snapshot. Raises StorageError, StartError."""
    check_log_end(settings.folder, settings.nid, disk)
    log = identity_of_wal(settings.folder, settings.nid, disk)
    if log is None and settings.load:
        return FolderContents(None, _backup(settings, disk), 0, [])
    newest, damaged = snapshots.newest_valid(settings.folder, settings.nid, disk)
    snapshot, cluster = None, 0
    if newest is not None:
        snapshot = SnapshotFile.of(newest.path, newest.meta)
        cluster = newest.meta.cluster
    if log is None and snapshot is not None:
        raise StartError(
            f"{settings.folder} holds the snapshot {os.path.basename(snapshot.path)} but no log. "
            f"Put the log's files back, start with -l {snapshot.path} to found a new cluster "
            "from the snapshot, or move all snapshots away to join a cluster that has the data"
        )
    return FolderContents(log, snapshot, cluster, damaged)


def lost_log(settings: Settings, disk: Disk) -> str:
    """For a node without a log, describe the signs that it had one, or return ""."""
    found = remains(settings.folder, settings.nid, disk)
    if not found:
        return ""
    return (
        f"the log of node {settings.nid} is missing from {settings.folder}, but other files of its "
        f"cluster are there ({', '.join(found[:REMAINS_SHOWN])})"
    )


def refuse_founding(lost: str) -> StartError:
    """The error for a node that has lost its log, and found no cluster to get the data from."""
    return StartError(
        f"{lost}. A new cluster would have none of the data or passwords. Put the log's files "
        "back, name a running member with -e, or use `pyraft-fast restore`. To start afresh, empty "
        "the folder"
    )


def _backup(settings: Settings, disk: Disk) -> SnapshotFile:
    path = NodeFile.LOAD.path(settings.folder, settings.nid)
    return SnapshotFile.of(path, snapshots.verify_snapshot(path, disk))


def _lineage(backup: SnapshotFile | None) -> tuple[int, ...]:
    """The ancestors of a cluster that is founded on this backup."""
    if backup is None or not backup.membership:
        return ()
    return Membership.decode(backup.membership).lineage


def is_restored(settings: Settings, disk: Disk) -> bool:
    """Whether the node's backup comes from `restore`, and not from `-l`. Raises StorageError."""
    return bool(barrier.restored_fingerprint(settings.folder, settings.nid, disk))


def open_log(
    settings: Settings,
    disk: Disk,
    found: FolderContents,
    start: int = 1,
    history: HistoryFiles | None = None,
) -> RecoveredState:
    """Recover a node that has a log.

    `start` numbers this run, unless an earlier one was higher. Raises StorageError, DamagedFile or
    StartError.
    """
    wal, recovered = open_wal(
        settings.folder, settings.nid, start=start, disk=disk, segment_bytes=settings.segment_bytes
    )
    snapshot = found.snapshot
    hard = recovered.state
    warnings = [*found.warnings, *([recovered.torn] if recovered.torn else [])]
    cluster = recovered.identity.cluster
    check_joins(settings.folder, cluster, recovered.first, snapshot, found.snapshot_cluster)

    # A snapshot can be ahead of the log. For example, the node has stored the leader's snapshot of
    # 900, and crashed while its own log still ended at 500. A snapshot holds only committed
    # entries, so it wins (thesis section 5.1).
    configs, last_term = recovered.configs, recovered.last_term
    if snapshot is not None and not agrees(wal, snapshot):
        hard = HardState(max(hard.term, snapshot.term), hard.vote, snapshot.index)
        if history is not None:
            wal.retire_into(history)
        wal.reset(snapshot.index, snapshot.term, hard)
        configs, last_term = [], snapshot.term
        warnings.append(f"the log restarts after the snapshot of index {snapshot.index}")

    membership = Membership(cluster)
    if snapshot is not None and snapshot.membership:
        membership = Membership.decode(snapshot.membership)

    if not found.warnings:  # if some are damaged, the newest may not be the ones to keep
        warnings += _prune(settings, disk, history)

    # If an older copy of the log was put back, the entries after its end will now be different
    # ones. A restore must not mix them with what the history has under the same indexes.
    delete_history(disk, settings.folder, settings.nid, beyond=wal.last)
    _forget_backup(settings, disk)

    return RecoveredState(
        wal,
        recovered.identity,
        hard,
        snapshot,
        membership,
        last_term,
        configs,
        recovered.start,
        recovered.before,
        warnings,
    )


def _prune(settings: Settings, disk: Disk, history: HistoryFiles | None) -> list[str]:
    """Retire old snapshots. Every crash may leave one behind, and a node may crash often."""
    try:
        snapshots.prune(settings.folder, settings.nid, disk=disk, history=history)
    except StorageError as error:
        return [f"could not delete older snapshots: {error}"]
    return []


def _forget_backup(settings: Settings, disk: Disk) -> None:
    """Delete the backup, which has been loaded or was superseded by the cluster's data."""
    for file in (NodeFile.RESTORE, NodeFile.LOAD):
        with contextlib.suppress(OSError):
            disk.unlink(file.path(settings.folder, settings.nid))


def _set_aside(settings: Settings, disk: Disk) -> None:
    """Rename snapshots that predate this node's cluster, and delete their history.

    Raises StorageError.
    """
    delete_history(disk, settings.folder, settings.nid)
    with failing("set aside the snapshots in", settings.folder):
        for found in names.snapshots(disk.listdir(settings.folder), settings.nid):
            path = names.joined(settings.folder, found.name)
            disk.rename(path, path + names.KEPT)


class ReadableLog(Protocol):
    """A log that can be read: entries `first` to `last`."""

    @property
    def first(self) -> int: ...
    @property
    def last(self) -> int: ...
    def read(self, lo: int, hi: int, bytes_max: int, /) -> list[Entry]: ...


def check_joins(
    folder: str, cluster: int, first: int, snapshot: SnapshotFile | None, snapshot_cluster: int
) -> None:
    """Check that a log of `cluster` starting at `first` belongs with the snapshot.

    Raises StartError if the snapshot is from another cluster, and DamagedFile if there is a gap.
    """
    if snapshot is not None and snapshot_cluster not in (0, cluster):
        raise StartError(
            f"{snapshot.path} is of cluster {snapshot_cluster:016x}, the log beside it of "
            f"{cluster:016x}; one of them does not belong here"
        )
    base = 0 if snapshot is None else snapshot.index
    if first > base + 1:
        raise DamagedFile(
            f"the log in {folder} begins at index {first}, but the newest valid snapshot ends at "
            f"{base}: the entries in between are gone. Restore the snapshot. Or, if the other "
            "nodes still serve, move this node's files away to have it start over from them"
        )


def agrees(wal: ReadableLog, snapshot: SnapshotFile) -> bool:
    """Whether the log continues from where the snapshot ends."""
    if wal.last < snapshot.index:
        return False
    if wal.first == snapshot.index + 1:
        return True
    entries = wal.read(snapshot.index, snapshot.index + 1, 1)
    return bool(entries) and entries[0].term == snapshot.term


def discard_blank_log(settings: Settings, disk: Disk) -> None:
    """Remove the log if nothing was ever in it. Raises StorageError, DamagedFile."""
    if not is_blank(disk, settings.folder, settings.nid):
        return
    with failing("clear", settings.folder):
        for segment in names.segments(disk.listdir(settings.folder), settings.nid):
            disk.unlink(names.joined(settings.folder, segment.name))


def found_cluster(
    settings: Settings,
    system: System,
    found: FolderContents,
    cluster: int,
    incarnation: int,
    bootstrap: int,
) -> None:
    """Create the log of a new cluster whose only voter is this node. Raises StorageError.

    The first entry is the membership. Its term is one more than the snapshot's, or 1 without one.
    """
    disk = system.disk
    _set_aside(settings, disk)
    me = Member(settings.nid, settings.addr, incarnation, VOTER)
    membership = Membership(cluster, (me,), (), bootstrap, _lineage(found.snapshot))

    index = term = time_ms = 0
    if found.snapshot is not None:
        # Use at least index 1, so that other nodes need the snapshot and are sent it.
        index, term = max(found.snapshot.index, 1), max(found.snapshot.term, 1)
        time_ms = found.snapshot.time_ms
        _adopt_snapshot(settings, system, found.snapshot, membership, index, term)

    wal = _create_log(settings, disk, cluster, incarnation)
    hard = HardState(term + 1, settings.nid, index)
    if index:
        wal.reset(index, term, hard)
    time_ms = max(time_ms, system.wall_ms())
    first = Entry.make(_entry.KIND_CONFIG, index + 1, term + 1, time_ms, membership.encode())
    wal.append(hard, [first.record])
    wal.sync()
    wal.close()


def _adopt_snapshot(
    settings: Settings,
    system: System,
    snapshot: SnapshotFile,
    membership: Membership,
    index: int,
    term: int,
) -> None:
    """Rewrite a backup as a snapshot of the new cluster."""
    meta = snapshots.read_meta(snapshot.path, system.disk)
    own = meta._replace(
        cluster=membership.cluster,
        membership=membership.encode(),
        sessions={},
        index=index,
        term=term,
    )
    path = snapshots.snapshot_path(settings.folder, settings.nid, system.wall_ms() // 1000, index)
    items = snapshots.read_items(snapshot.path, system.disk)
    snapshots.write_snapshot(path, own, items, system.disk)


def join_cluster(settings: Settings, disk: Disk, cluster: int, incarnation: int) -> None:
    """Create the empty log of a node that has joined a cluster. Raises StorageError.

    It starts in term 1 rather than 0, to distinguish it from a log whose creation was interrupted.
    """
    _set_aside(settings, disk)
    wal = _create_log(settings, disk, cluster, incarnation)
    wal.append(HardState(1, "", 0), [])
    wal.sync()
    wal.close()


def _create_log(settings: Settings, disk: Disk, cluster: int, incarnation: int) -> Wal:
    return open_wal(
        settings.folder,
        settings.nid,
        cluster=cluster,
        incarnation=incarnation,
        disk=disk,
        segment_bytes=settings.segment_bytes,
    )[0]
