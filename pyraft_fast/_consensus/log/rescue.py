"""Build a one-node cluster from a survivor's files after a majority has been lost for good.

Raft has no safe way to continue then. Entries that only the lost nodes had are gone, and the
survivor's uncommitted entries may or may not have been acknowledged. So an operator decides. This
module keeps every entry and treats it as committed. The result is a new cluster with a new id,
which old members cannot disturb (`identity.judge_hello` refuses them). It records the old one as
its parent.

The old files carry the old id, so a new snapshot and log are written to a staging folder. Entries
keep their indexes, terms, times and payloads. In membership entries the cluster id changes, and any
tombstone for this node is dropped. Further entries in a new term then remove the other members one
by one, as a leader would. The node keeps its incarnation and start numbers, so its sessions
continue.

The process is crash-safe. The old files are untouched until the new ones are durable and a marker
file says so. After that, files are only renamed: first the old ones into the backup folder, then
the new ones into place. The marker records which step is due, and both can be repeated. A node
refuses to start while the marker exists, and `finish` resumes from it.
"""

import contextlib
import os
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from pyraft_fast._base.limits import MIB, SEGMENT_BYTES
from pyraft_fast._consensus.log.opening import open_wal
from pyraft_fast._consensus.log.recovery import agrees, check_joins
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._consensus.transport.snapshots import SnapshotFile
from pyraft_fast._native._entry import KIND_COMMANDS, KIND_CONFIG, header, seal
from pyraft_fast._native._wire import Entry, HardState
from pyraft_fast._raft.membership import VOTER, Member, Membership
from pyraft_fast._storage import names
from pyraft_fast._storage import snapshot as snapshots
from pyraft_fast._storage.disk import OS_DISK, Disk, failed, failing, read_file, replace_file
from pyraft_fast._storage.manifest import lost_tail, synced_offset
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.reader import OpenSegment, read_entries
from pyraft_fast._storage.segments import LogOnDisk, read_log
from pyraft_fast._storage.write_groups import LogIdentity
from pyraft_fast.errors import DamagedFile, RaftException, StartError

READ_BYTES: Final = 4 * MIB
_MARK_BYTES_MAX: Final = 4096
MakeFolder = Callable[[str], None]


class Survivor(NamedTuple):
    """A summary of a node's files. Times are cluster time in milliseconds.

    `commit` is the last index known to be committed. `doubtful` counts the entries after it, and
    `doubtful_commands` their commands. `start` is the latest start number. `membership` is the
    newest in the log or snapshot, committed or not.
    """

    folder: str
    identity: LogIdentity
    term: int
    commit: int
    last: int
    last_term: int
    last_time_ms: int
    doubtful: int
    doubtful_commands: int
    start: int
    snapshot: snapshots.VerifiedSnapshot | None
    membership: Membership
    warnings: list[str]

    @property
    def me(self) -> Member | None:
        """This node's entry in the membership, or None."""
        member = self.membership.get(self.identity.nid)
        if member is None or member.incarnation != self.identity.incarnation:
            return None
        return member

    @property
    def others(self) -> list[Member]:
        """Everybody else in the membership."""
        return [member for member in self.membership.members if member != self.me]


class _LogReader:
    """Reads a log without modifying its files."""

    def __init__(self, disk: Disk, log: LogOnDisk) -> None:
        self._disk = disk
        self._positions = log.positions
        self._files: list[OpenSegment] = []
        try:
            for segment in log.segments:
                fd = disk.open(segment.path)
                self._files.append(OpenSegment(fd, segment.path, segment.head))
        except OSError as error:
            self.close()
            raise failed("open", segment.path, error) from error

    @property
    def first(self) -> int:
        return self._positions.first

    @property
    def last(self) -> int:
        return self._positions.last

    def read(self, lo: int, hi: int, bytes_max: int, /) -> list[Entry]:
        return read_entries(self._disk, self._files, self._positions, lo, hi, bytes_max)

    def runs(self, lo: int) -> Iterator[list[Entry]]:
        """All entries from `lo` on, in runs of a bounded size."""
        while lo <= self.last:
            entries = self.read(lo, self.last + 1, READ_BYTES)
            yield entries
            lo += len(entries)

    def close(self) -> None:
        for file in self._files:
            with contextlib.suppress(OSError):
                self._disk.close(file.fd)


def list_nodes(folder: str, disk: Disk = OS_DISK) -> list[str]:
    """The ids of nodes with a log or an unfinished rescue in `folder`. Raises StartError."""
    try:
        listed = disk.listdir(folder)
    except OSError as error:
        raise StartError(f"cannot list {folder}: {error.strerror}") from error
    marked = [names.parse_recover_mark(name) for name in listed]
    return sorted({*names.nids(listed), *(nid for nid in marked if nid is not None)})


def is_unfinished(folder: str, nid: str, disk: Disk = OS_DISK) -> bool:
    """Whether a rescue was interrupted after its point of no return, and needs `finish`."""
    return not set(names.recover_marks(nid)).isdisjoint(_listed(disk, folder))


def examine(folder: str, nid: str, disk: Disk = OS_DISK) -> Survivor:
    """Read a node's files as a normal start would, without writing anything.

    Raises StartError if there is nothing to recover, and StorageError or DamagedFile if the log or
    snapshot is unreadable or corrupt.
    """
    log = read_log(disk, folder, nid)
    if log is None:
        raise StartError(f"{folder} holds no log of node {nid}: there is nothing to recover")

    found, warnings = snapshots.newest_valid(folder, nid, disk)
    newest = log.segments[-1]
    if log.end < (synced := synced_offset(folder, newest.head, disk)):
        warnings.append(
            f"{newest.path} is damaged at offset {log.end}: {lost_tail(synced)}; recover another "
            "node if you can"
        )
    elif log.torn is not None:
        warnings.append(str(log.torn))
    if NodeFile.DIVERGED.name_for(nid) in _listed(disk, folder):
        warnings.append(
            "this node was stopped because its data were wrong; recover another one if you can "
            f"({NodeFile.DIVERGED.name_for(nid)} has details; it is kept and blocks every start)"
        )

    identity = log.segments[0].head.identity
    file = None if found is None else SnapshotFile.of(*found)
    cluster = 0 if found is None else found.meta.cluster
    check_joins(folder, identity.cluster, log.positions.first, file, cluster)
    with contextlib.closing(_LogReader(disk, log)) as reader:
        return _examine(folder, identity, log, reader, found, warnings)


def _examine(
    folder: str,
    identity: LogIdentity,
    log: LogOnDisk,
    reader: _LogReader,
    found: snapshots.VerifiedSnapshot | None,
    warnings: list[str],
) -> Survivor:
    last, last_term, time_ms, base = reader.last, log.last_term, 0, 0
    membership = Membership(identity.cluster)
    joins = found is None or agrees(reader, SnapshotFile.of(*found))
    if found is not None:
        base, time_ms = found.meta.index, found.meta.time_ms
        if found.meta.membership:
            membership = Membership.decode(found.meta.membership)
        if not joins:
            last, last_term = found.meta.index, found.meta.term
            warnings.append(
                f"the log holds nothing that the snapshot of index {last} does not have"
            )

    commit = max(base, min(log.state.commit, last))
    commands = 0
    if joins:
        for config in log.configs:
            if config.index > base:
                membership = Membership.decode(config.payload)
        for run in reader.runs(max(commit + 1, reader.first)):
            commands += sum(header(entry.record).count for entry in run)
        if newest := reader.read(last, last + 1, 1):
            time_ms = max(time_ms, newest[0].time_ms)

    if not last or not membership.members:
        raise StartError(
            f"node {identity.nid} in {folder} has no data of its cluster: nothing to recover"
        )
    term = max(log.state.term, last_term)
    return Survivor(
        folder,
        identity,
        term,
        commit,
        last,
        last_term,
        time_ms,
        last - commit,
        commands,
        log.start,
        found,
        membership,
        warnings,
    )


def plan(survivor: Survivor, cluster: int, addr: str) -> list[Membership]:
    """The memberships to append, each a legal step from the previous one.

    In the last, this node is the only member, a voter at `addr`, and all others are removed.
    """
    identity = survivor.identity
    now = _adapted(survivor.membership, identity, cluster)._replace(bootstrap=0)
    steps: list[Membership] = []
    if survivor.me is None and (other := now.get(identity.nid)) is not None:
        now = _without(now, other)  # another node that took this one's name
        steps.append(now)

    me = Member(identity.nid, addr, identity.incarnation, VOTER)
    members = [member for member in now.members if member.nid != me.nid]
    now = now._replace(members=tuple(sorted([*members, me])))
    steps.append(now)
    for member in members:
        now = now.with_removed(member.nid)
        steps.append(now)

    before = survivor.membership._replace(cluster=cluster)
    for step in steps:
        step.check_follows(before)
        before = step
    return steps


def _without(membership: Membership, member: Member) -> Membership:
    """Like `with_removed`, but also for the last voter, whom this node will replace."""
    others = tuple(other for other in membership.members if other is not member)
    return membership._replace(members=others, removed=(*membership.removed, member.incarnation))


def rescue(
    survivor: Survivor,
    cluster: int,
    addr: str,
    disk: Disk = OS_DISK,
    make_folder: MakeFolder = os.mkdir,
    segment_bytes: int = SEGMENT_BYTES,
    commands: Sequence[bytes] = (),
) -> str:
    """Replace the old files with those of the new `cluster`, and return the backup folder.

    The new log ends with an entry of these encoded `commands`, if there are any.

    The caller must hold the node's lock, and nothing may have changed since `examine`. After a
    StorageError, either the old files are intact or `finish` can complete the job; `is_unfinished`
    tells which.
    """
    folder, nid = survivor.folder, survivor.identity.nid
    stage = NodeFile.RECOVER.path(folder, nid)
    stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    backup = names.backup_folder_name(nid, stamp)
    with failing("recover in", folder):
        _empty(disk, stage)
        if not os.path.isdir(stage):
            make_folder(stage)
        try:
            _write_snapshot(survivor, cluster, stage, disk)
            _write_log(survivor, cluster, addr, stage, disk, segment_bytes, commands)
        except OSError, RaftException:  # a full disk, most likely: leave it as it was
            with contextlib.suppress(OSError):
                _empty(disk, stage)
            raise

        make_folder(names.joined(folder, backup))
        disk.fsync_dir(folder)
        _write_mark(disk, folder, nid, backup)
    return finish(folder, nid, disk)


def finish(folder: str, nid: str, disk: Disk = OS_DISK) -> str:
    """Complete the step that the marker records, and return the backup folder.

    Safe to repeat. Raises StorageError or DamagedFile.
    """
    out, into = (names.joined(folder, name) for name in names.recover_marks(nid))
    stage = NodeFile.RECOVER.path(folder, nid)
    with failing("recover in", folder):
        listed = _listed(disk, folder)
        # Old and new files can have the same names. The marker is renamed between the two steps, so
        # that a second attempt does not move new files into the backup.
        if os.path.basename(out) in listed:
            backup = _read_mark(disk, folder, out)
            for name in sorted(listed):
                if name.startswith(names.prefix(nid)):
                    disk.rename(names.joined(folder, name), names.joined(backup, name))
            disk.fsync_dir(backup)
            disk.fsync_dir(folder)
            disk.rename(out, into)
            disk.fsync_dir(folder)

        backup = _read_mark(disk, folder, into)
        for name in sorted(_listed(disk, stage)):
            disk.rename(names.joined(stage, name), names.joined(folder, name))
        disk.fsync_dir(folder)
        disk.fsync_dir(stage)

        disk.unlink(into)
        disk.fsync_dir(folder)

    with contextlib.suppress(OSError):  # an empty folder does no harm
        os.rmdir(stage)
    return backup


def _write_snapshot(survivor: Survivor, cluster: int, stage: str, disk: Disk) -> None:
    """Copy the snapshot's items and sessions under the new cluster id."""
    found = survivor.snapshot
    if found is None:
        return
    meta = found.meta._replace(cluster=cluster)
    if meta.membership:
        membership = _adapted(Membership.decode(meta.membership), survivor.identity, cluster)
        meta = meta._replace(membership=membership.encode())
    path = names.joined(stage, os.path.basename(found.path))
    snapshots.write_snapshot(path, meta, snapshots.read_items(found.path, disk), disk)


def _write_log(
    survivor: Survivor,
    cluster: int,
    addr: str,
    stage: str,
    disk: Disk,
    segment_bytes: int,
    commands: Sequence[bytes],
) -> None:
    """Write the entries after the snapshot, the new membership and `commands`, as committed."""
    identity, found = survivor.identity, survivor.snapshot
    base, base_term = (0, 0) if found is None else (found.meta.index, found.meta.term)
    wal, _ = open_wal(
        stage,
        identity.nid,
        cluster=cluster,
        incarnation=identity.incarnation,
        start=survivor.start,
        disk=disk,
        segment_bytes=segment_bytes,
    )

    try:
        state = HardState(survivor.term, "", base)
        if base:
            wal.reset(base, base_term, state)
        if survivor.last > base:
            _copy_entries(survivor, cluster, base + 1, wal, state, disk)

        term, index = survivor.term + 1, survivor.last
        records = []
        for membership in plan(survivor, cluster, addr):
            index += 1
            payload = membership.encode()
            entry = Entry.make(KIND_CONFIG, index, term, survivor.last_time_ms, payload)
            records.append(entry.record)
        if commands:
            index += 1
            time_ms, payload = survivor.last_time_ms, b"".join(commands)
            session = 0, 0, 0  # none, so that it cannot be taken for a repeat
            records.append(
                seal(KIND_COMMANDS, index, term, time_ms, *session, len(commands), payload)
            )
        wal.append(HardState(term, identity.nid, survivor.last), records)
        wal.sync()
        wal.append(HardState(term, identity.nid, index), [])
    finally:
        wal.close()


def _copy_entries(
    survivor: Survivor, cluster: int, first: int, wal: Wal, state: HardState, disk: Disk
) -> None:
    log = read_log(disk, survivor.folder, survivor.identity.nid)
    if log is None:
        raise StartError(f"the log in {survivor.folder} is gone")
    with contextlib.closing(_LogReader(disk, log)) as reader:
        for run in reader.runs(first):
            entries = [_for_cluster(entry, survivor.identity, cluster) for entry in run]
            wal.append(state, [entry.record for entry in entries])


def _for_cluster(entry: Entry, me: LogIdentity, cluster: int) -> Entry:
    if entry.kind != KIND_CONFIG:
        return entry
    membership = _adapted(Membership.decode(entry.payload), me, cluster)
    return Entry.make(entry.kind, entry.index, entry.term, entry.time_ms, membership.encode())


def _adapted(old: Membership, me: LogIdentity, cluster: int) -> Membership:
    """Adapt a past membership to the new cluster.

    Any tombstone for this node is dropped. Otherwise a new node that had replayed the log up to
    here would tell its leader that it was removed.
    """
    removed = tuple(number for number in old.removed if number != me.incarnation)
    return old._replace(cluster=cluster, removed=removed, ancestors=old.lineage)


def _write_mark(disk: Disk, folder: str, nid: str, backup: str) -> None:
    """Write the marker. Once it is durable, there is no way back. Raises OSError."""
    path = names.joined(folder, names.recover_marks(nid)[0])
    replace_file(disk, path, [backup.encode("utf-8", "surrogateescape")])


def _read_mark(disk: Disk, folder: str, path: str) -> str:
    """The path of the backup folder. Raises OSError, DamagedFile."""
    name = read_file(disk, path, _MARK_BYTES_MAX).decode("utf-8", "surrogateescape")
    if not name.startswith(names.BACKUP) or os.path.basename(name) != name:
        raise DamagedFile(f"{path} is damaged: it does not name the folder of the old files")
    return names.joined(folder, name)


def _empty(disk: Disk, folder: str) -> None:
    for name in _listed(disk, folder):
        disk.unlink(names.joined(folder, name))


def _listed(disk: Disk, folder: str) -> list[str]:
    try:
        return disk.listdir(folder)
    except FileNotFoundError:
        return []
    except OSError as error:
        raise failed("list", folder, error) from error
