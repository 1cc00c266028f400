"""Shows at a start that a log has lost its end.

A log cannot show that by itself. Without its newest segment, or with zeros in its last blocks, it
looks like a shorter log, and without any segment it looks like a new node's folder. So the
manifest, a small file, names the log, its newest segment, and how much of that is synced. It may
lag behind, or be missing as in the folders of older releases, but it is never ahead of the log.
"""

from pyraft_fast._storage import names
from pyraft_fast._storage.disk import OS_DISK, Disk, failing, list_folder
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.segments import find_segments
from pyraft_fast._storage.small_files import overwrite_small, read_small, write_small
from pyraft_fast._storage.write_groups import Head
from pyraft_fast.errors import DamagedFile

OFFSET_BYTES = 8  # a fixed width, so that the file can be overwritten in place


def write_manifest(folder: str, newest: Head, disk: Disk = OS_DISK) -> bool:
    """Record the newest segment. Returns False on a disk error."""
    try:
        disk.fsync_dir(folder)  # the segment's name must be durable first
    except OSError:
        return False
    return write_small(_path(folder, newest), _value(newest, 0), disk)


def record_synced(folder: str, newest: Head, offset: int, disk: Disk = OS_DISK) -> bool:
    """Record how much of the segment that the manifest names is synced. False on a disk error."""
    return overwrite_small(_path(folder, newest), _value(newest, offset), disk)


def _path(folder: str, head: Head) -> str:
    return NodeFile.MANIFEST.path(folder, head.identity.nid)


def _value(head: Head, offset: int) -> list[int | bytes]:
    cluster, _, incarnation = head.identity
    return [cluster, incarnation, head.sequence, offset.to_bytes(OFFSET_BYTES, "little")]


def synced_offset(folder: str, head: Head, disk: Disk = OS_DISK) -> int:
    """The offset up to which a segment is known to have been synced, or 0."""
    match read_small(_path(folder, head), disk):
        case [head.identity.cluster, head.identity.incarnation, head.sequence, bytes(offset)]:
            return int.from_bytes(offset, "little")
    return 0


def lost_tail(offset: int) -> str:
    """Describe the damage of a segment whose groups end before its `synced_offset`."""
    return f"its entries end there, although it was synced up to offset {offset}"


def check_log_end(folder: str, nid: str, disk: Disk = OS_DISK) -> None:
    """Raise DamagedFile if the newest segments of a log are missing. Raises StorageError."""
    segments = find_segments(disk, folder, nid)
    if segments and has_lost_end(folder, segments[-1].head, disk):
        raise DamagedFile(
            f"the log files after {segments[-1].path} are missing, and the node may have "
            "acknowledged writes in them. Put them back if you can. Otherwise, if the other nodes "
            "still serve, move this node's files away and start it with -e. Run "
            "`pyraft-fast recover` if no other node has the data"
        )


def has_lost_end(folder: str, last: Head, disk: Disk = OS_DISK) -> bool:
    """Whether the manifest names a newer segment than `last`."""
    match read_small(_path(folder, last), disk):
        case [last.identity.cluster, last.identity.incarnation, int(newest), *_]:
            return newest > last.sequence
    return False


def remains(folder: str, nid: str, disk: Disk = OS_DISK) -> list[str]:
    """The names of the files which show that this node has had a log. Raises StorageError."""
    found = names.renamed(list_folder(disk, folder), nid)
    for note in names.NOTES:
        match read_small(note.path(folder, nid), disk):
            case [int(cluster), *_] if cluster:  # 0 while a new node waits for the others
                found.append(note.name_for(nid))
    return sorted(found)


def forget_log(folder: str, nid: str, disk: Disk = OS_DISK) -> None:
    """Set aside the remains of a lost log, because the user asked for a new cluster here."""
    for name in remains(folder, nid, disk):
        path = names.joined(folder, name)
        with failing("rename", path):
            disk.rename(path, path + names.KEPT)
