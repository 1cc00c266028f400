"""Builds and parses the names of a node's files.

All files of a node are in one folder. The node id is quoted, so `_`, `/` or `.` in an id cannot
make two nodes share a name or put a file outside the folder.

    raft_<nid>_<first index, 10 digits>.wal            a log segment; below level 12 it ends in .log
    raft_<nid>_<first index, 10 digits>.<sequence>.wal the same, if that name was taken
    raft_<nid>_<epoch seconds>_<index>.dat             a snapshot
    raft_<nid>_<epoch seconds>_<index>.dat.tmp         a snapshot being written
    raft_<nid>_<number>.wal.tmp                        a segment being prepared
    raft_<nid>_<index>_<term>_<bytes>.part             a snapshot being received
    raft_<nid>.load                                    the backup that a new cluster starts from
    raft_<nid>.restore                                 which backup `restore` put there; once there
                                                       is a log, both files are its `barrier`
    raft_<nid>.origin                                  the backup of `-l` at the node's first start
    raft_<nid>_....history                             a file for restores; see `history`
    raft_<nid>....kept                                 a file that was in the way, and is not used
    raft_<nid>.lock                                    locked while the node runs
    raft_<nid>.manifest                                which segment is the newest
    raft_<nid>.moved                                   the members' addresses before a move
    raft_<nid>.program                                 which program applied the log
    raft_<nid>.outcomes, raft_<nid>.outcomes.old       the outcomes of the log's entries
    raft_<nid>.modules                                 unused; release 0.11 has written it
    raft_<nid>.unadjusted                              what a restore has left to the first start
    raft_<nid>.discarded.dat                           the data that a repair replaced
    raft_<nid>.diverged                                why a node with wrong data was stopped
    raft_<nid>.second                                  the node has founded a second cluster
    raft_<nid>.clock                                   the log's time, relative to this boot
    raft_<nid>.promise                                 an election timeout above the default
    raft_<nid>.call                                    the machine's write that is running
    raft_<nid>.users                                   the users as the node last knew them
    raft_<nid>.recover/                                the new files that `recover` builds
    raft_<nid>.recover-out, raft_<nid>.recover-in      its progress in swapping them in
    before-recover-<nid>-<time>/                       the files that it replaced
    before-level<level>-<nid>.dat                      a snapshot for the previous release

Segments are ordered by the sequence number inside them, not by name. After a truncation, two
segments can start at the same index.
"""

import hashlib
import os
import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple
from urllib.parse import quote, unquote

from pyraft_fast._base.limits import NID_BYTES_MAX
from pyraft_fast.errors import StorageError

WAL = ".wal"
LOG = ".log"  # the ending below level 12; see `_consensus.log.renaming`
SEGMENT_ENDINGS = (WAL, LOG)
SNAPSHOT = ".dat"
TEMPORARY = ".tmp"
PARTIAL = ".part"
KEPT = ".kept"
BACKUP = "before-recover-"
SOCKET_NAME_BYTES_MAX = 80  # a socket's path has at most 107

_SEGMENT = re.compile(r"raft_([^_]+)_(\d{10,20})(?:\.(\d{1,20}))?\.(?:wal|log)", re.ASCII)
_SNAPSHOT = re.compile(r"raft_([^_]+)_(\d{1,20})_(\d{1,20})\.dat", re.ASCII)
_PARTIAL = re.compile(r"raft_([^_]+)_(\d{1,20})_(\d{1,20})_(\d{1,20})\.part", re.ASCII)
_LOAD = re.compile(r"raft_([^_]+)\.load", re.ASCII)
_RECOVER_MARK = re.compile(r"raft_([^_]+)\.recover-(?:out|in)", re.ASCII)


class NodeFile(Enum):
    """The files of which a node has at most one, by their ending. The table above explains them."""

    CALL = "call"
    CLOCK = "clock"
    DISCARDED = "discarded.dat"
    DIVERGED = "diverged"
    LOAD = "load"
    LOCK = "lock"
    MANIFEST = "manifest"
    MODULES = "modules"
    MOVED = "moved"
    ORIGIN = "origin"
    PROGRAM = "program"
    PROMISE = "promise"
    RECOVER = "recover"
    RESTORE = "restore"
    SECOND = "second"
    UNADJUSTED = "unadjusted"
    USERS = "users"

    def name_for(self, nid: str) -> str:
        """The name of this file of a node."""
        return f"raft_{quoted(nid)}.{self.value}"

    def path(self, folder: str, nid: str) -> str:
        """Its path in the node's folder."""
        return joined(folder, self.name_for(nid))


# The small files whose value starts with the id of the node's cluster.
NOTES = (NodeFile.MANIFEST, NodeFile.CLOCK, NodeFile.PROMISE, NodeFile.PROGRAM, NodeFile.USERS)


class SegmentName(NamedTuple):
    """A parsed segment name. `sequence` is 0 if the plain name was free."""

    name: str
    nid: str
    first_index: int
    sequence: int


@dataclass(frozen=True)
class SnapshotName:
    """A parsed snapshot name. Sorting by `(index, epoch_seconds)` puts the oldest first."""

    name: str
    nid: str
    epoch_seconds: int
    index: int


@dataclass(frozen=True)
class PartialName:
    """The parsed name of a partly received snapshot."""

    name: str
    nid: str
    index: int
    term: int
    total_bytes: int


def quoted(nid: str) -> str:
    """Quote a node id for use in a file name; the result has no `/` or `_`.

    Raises StorageError if the id is empty or longer than `NID_BYTES_MAX` bytes.
    """
    if not nid or len(nid.encode("utf-8", "surrogateescape")) > NID_BYTES_MAX:
        raise StorageError(f"a node id has 1 to {NID_BYTES_MAX} bytes, not {nid!r}")
    return quote(nid, safe="", errors="surrogateescape").replace("_", "%5F")


def unquoted(text: str) -> str:
    """Reverse `quoted`."""
    return unquote(text, errors="surrogateescape")


def is_node_file(name: str) -> bool:
    """Whether a name begins like those of any node's files."""
    return name.startswith("raft_")


def prefix(nid: str) -> str:
    """The common prefix of a node's segments and snapshots."""
    return f"raft_{quoted(nid)}_"


def segment_name(nid: str, first_index: int, sequence: int = 0, ending: str = WAL) -> str:
    """The name of a segment; a `sequence` other than 0 makes it unique among equal indexes."""
    unique = f".{sequence}" if sequence else ""
    return f"{prefix(nid)}{first_index:010d}{unique}{ending}"


def as_wal(name: str) -> str:
    """A segment's name or path, with the ending WAL."""
    return name.removesuffix(LOG) + WAL if name.endswith(LOG) else name


def ending_of(segment_names: Iterable[str]) -> str:
    """The ending for a log's next segment. A renaming that has begun is never taken back."""
    return WAL if any(name.endswith(WAL) for name in segment_names) else LOG


def snapshot_name(nid: str, epoch_seconds: int, index: int) -> str:
    """The name of a snapshot of everything up to `index`, taken at `epoch_seconds`."""
    return f"{prefix(nid)}{epoch_seconds}_{index}{SNAPSHOT}"


def partial_name(nid: str, index: int, term: int, total_bytes: int) -> str:
    """The name of a snapshot that is being received."""
    return f"{prefix(nid)}{index}_{term}_{total_bytes}{PARTIAL}"


def temporary_segment_name(nid: str, number: int) -> str:
    """The name of a segment being prepared; `number` is unique within a process."""
    return f"{prefix(nid)}{number}{WAL}{TEMPORARY}"


def outcome_names(nid: str) -> tuple[str, str]:
    """The names of the current and the previous file with the outcomes of entries."""
    return f"raft_{quoted(nid)}.outcomes", f"raft_{quoted(nid)}.outcomes.old"


def socket_name(nid: str) -> str:
    """The name of the socket for a web server's workers. A very long id is replaced by its hash."""
    if len(prefix(nid)) > SOCKET_NAME_BYTES_MAX:
        nid = hashlib.sha256(prefix(nid).encode()).hexdigest()
    return f"{prefix(nid)}.sock"


def calls_socket_name(nid: str) -> str:
    """The name of the socket for those workers' commands."""
    return socket_name(nid).removesuffix(".sock") + ".work"


def recover_marks(nid: str) -> tuple[str, str]:
    """The names that mark the two phases of `recover`: old files out, then new files in."""
    return f"raft_{quoted(nid)}.recover-out", f"raft_{quoted(nid)}.recover-in"


def parse_recover_mark(name: str) -> str | None:
    """The node id if `name` is one of its `recover_marks`, else None."""
    match = _RECOVER_MARK.fullmatch(name)
    return None if match is None else unquoted(match[1])


def backup_folder_name(nid: str, time_text: str) -> str:
    """The folder in which `recover` keeps the files it found."""
    return f"{BACKUP}{quoted(nid)}-{time_text}"


def before_level_name(nid: str, level: int) -> str:
    """The name of the snapshot that a node saves before the cluster rises to `level`."""
    return f"before-level{level}-{quote(nid, safe='')}{SNAPSHOT}"


def parse_segment(name: str) -> SegmentName | None:
    """Parse a segment's name; returns None for any other name."""
    match = _SEGMENT.fullmatch(name)
    if match is None:
        return None
    return SegmentName(name, unquoted(match[1]), int(match[2]), int(match[3] or 0))


def parse_snapshot(name: str) -> SnapshotName | None:
    """Parse a snapshot's name; returns None for any other name."""
    match = _SNAPSHOT.fullmatch(name)
    if match is None:
        return None
    return SnapshotName(name, unquoted(match[1]), int(match[2]), int(match[3]))


def parse_partial(name: str) -> PartialName | None:
    """Parse a partly received snapshot's name; returns None for any other name."""
    match = _PARTIAL.fullmatch(name)
    if match is None:
        return None
    nid, index, term, total_bytes = unquoted(match[1]), int(match[2]), int(match[3]), int(match[4])
    return PartialName(name, nid, index, term, total_bytes)


def nids(names: list[str]) -> list[str]:
    """The ids of the nodes whose logs are among `names`."""
    return sorted({parsed.nid for name in names if (parsed := parse_segment(name)) is not None})


def restored_nids(names: list[str]) -> list[str]:
    """The ids of the nodes that have a backup to start from among `names`, or its stub."""
    return [unquoted(match[1]) for name in names if (match := _LOAD.fullmatch(name))]


def segments(names: list[str], nid: str) -> list[SegmentName]:
    """The segments of this node among `names`, by first index (not yet by sequence)."""
    found = [parsed for name in names if (parsed := parse_segment(name)) and parsed.nid == nid]
    return sorted(found, key=lambda parsed: (parsed.first_index, parsed.sequence))


def snapshots(names: list[str], nid: str) -> list[SnapshotName]:
    """The snapshots of this node among `names`, newest first."""
    found = [parsed for name in names if (parsed := parse_snapshot(name)) and parsed.nid == nid]
    return sorted(found, key=lambda parsed: (parsed.index, parsed.epoch_seconds), reverse=True)


def renamed(names: list[str], nid: str) -> list[str]:
    """This node's segments among `names` that got another ending, such as `.log.gz` or `.log.1`."""
    start = prefix(nid)
    return [
        name
        for name in names
        if name.startswith(start)
        and _SEGMENT.match(name)
        and not name.endswith((*SEGMENT_ENDINGS, TEMPORARY, KEPT))
    ]


def temporary_segments(names: list[str], nid: str) -> list[str]:
    """This node's unfinished segments among `names`. They never contain data."""
    return _leftovers(names, nid, WAL + TEMPORARY, LOG + TEMPORARY)


def temporary_snapshots(names: list[str], nid: str) -> list[str]:
    """This node's partly written snapshots among `names`.

    `restore` saves a replay under a temporary name, which has a second such ending meanwhile.
    """
    return _leftovers(names, nid, SNAPSHOT + TEMPORARY, SNAPSHOT + 2 * TEMPORARY)


def partials(names: list[str], nid: str) -> list[PartialName]:
    """This node's partly received snapshots among `names`."""
    return [parsed for name in names if (parsed := parse_partial(name)) and parsed.nid == nid]


def joined(folder: str, name: str) -> str:
    """The path of `name` in `folder`."""
    return os.path.join(folder, name)


def _leftovers(names: list[str], nid: str, *endings: str) -> list[str]:
    start = prefix(nid)
    return sorted(name for name in names if name.startswith(start) and name.endswith(endings))
