"""`pyraft-fast backup --follow`: keeps an archive up to date with a running cluster.

A nightly backup loses up to a day of writes. The archiver polls a node for committed entries twice
a second, and adds them to a folder (see `archive`). Any node will do, since all have the same
committed log. From time to time it also downloads a snapshot, which shortens restores and lets old
files go. A node keeps its log for us only while we keep asking, so we poll during long work too.

`backup` calls `Archiver.run`, which repeats `step`: poll, remove obsolete files, and fetch a
snapshot if one is due. A poll uses two commands. RAFT.CLOCK returns the time on the log's clock.
`RAFT.ENTRIES n` returns the cluster's id, the commit index, the term of entry n - 1 (0 if unknown),
and records from entry n on, as pieces to be joined. It has no pieces if the node lacks entry n.

Barriers
--------
A restore loads a snapshot and replays entries. A *barrier* is a place that a replay cannot be
relied on to cross: a gap, a lost or damaged file, a repair, or an agreement, which may bring
another version of the program. Each barrier calls for a new snapshot. An entry about groups counts
too, and the next snapshot shows whether the keys have been split. An archive cannot cover several
groups, because their logs share no single moment.

    entries      101 ... 150   (dropped by the node)   201 ... 210 211 ...
    snapshots   A                                               B

The barrier is at 200. Entries from 201 on are stored at once, but the archive is not *restorable*
until B has arrived. The moments from 151 to 209 are lost for good.

Failures
--------
We wait out a full disk, and an outage of a cluster that has answered before. If the cluster's log
does not continue ours, we stop, because an archive must never mix two histories.
"""

import contextlib
import fcntl
import math
import os
import time
from collections.abc import Callable, Iterator
from typing import Final

from pyraft_fast._base.limits import EXPORTED_OUTCOMES_MAX, MIB
from pyraft_fast._native._entry import Header, header, records
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._server.groups.backups import marks_part
from pyraft_fast._server.groups.state import ENTRY as GROUPS_ENTRY
from pyraft_fast._server.process.startup import make_folder
from pyraft_fast._storage.disk import FULL, failed, failing
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast._storage.snapshot import read_items, read_meta
from pyraft_fast._store.agreement import AGREE
from pyraft_fast._store.repairs import REPAIR
from pyraft_fast._store.words import raw
from pyraft_fast._tools.data.archive import NAME, Archive, BackupFile, backup_name, entries_name
from pyraft_fast._tools.data.download import replacing, shown, write_file
from pyraft_fast._tools.data.inspector import Inspector
from pyraft_fast._tools.data.timeline import missing, system_commands
from pyraft_fast.client._backups import download
from pyraft_fast.client._threads import Client
from pyraft_fast.errors import (
    Denied,
    NoAuth,
    RaftException,
    StartError,
    StorageError,
    Unavailable,
    WrongPass,
)

POLL_SECONDS: Final = 0.5
TIDY_SECONDS: Final = 20.0
FULL_SECONDS: Final = 2.0  # between tries on a full disk
FULL_ADVICE: Final = "Free some space, or start this command again with a shorter --keep"
SHORTER_LOG: Final = (
    "its log ends at entry {}. If that lasts, it has lost entries: keep this archive, and start "
    "this command again with a new folder"
)
OTHER_LOG: Final = (
    "the cluster's log does not continue the one in {}, as after a restore or a recovery. Keep "
    "that archive, and name a new folder"
)
FILE_BYTES: Final = 16 * MIB  # a file of entries is closed past this
MERGE_FILES: Final = 600  # small files that become one
SNAPSHOT_SECONDS_MAX: Final = 24 * 3600.0
SNAPSHOT_LOG_BYTES: Final = 1024 * MIB  # bounds the work of a restore, unless snapshots are larger
PAUSE_SECONDS: Final = 2.0  # between snapshots; it doubles with each failure
PAUSE_SECONDS_MAX: Final = 600.0
INCOMING: Final = "incoming.backup" + TEMPORARY


class OtherCluster(StorageError):
    """The node that has answered belongs to another cluster than the archive."""


@contextlib.contextmanager
def locked(folder: str) -> Iterator[None]:
    """Create an archive's folder, keep other writers out, and remove unfinished files."""
    make_folder(folder)
    with contextlib.ExitStack() as stack:
        with failing("clean up", folder):
            fd = os.open(folder, os.O_RDONLY | os.O_CLOEXEC)
            stack.callback(os.close, fd)
            try:
                fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise StartError(f"another `backup --follow` is writing to {folder}") from None
            except OSError:
                pass  # NFS cannot lock a folder

            for name in os.listdir(folder):
                if name.endswith(TEMPORARY) and (name.startswith(INCOMING) or NAME.match(name)):
                    os.unlink(os.path.join(folder, name))
        yield


def _newest_entry(archive: Archive) -> tuple[int, int, int]:
    """Return the index, term and time of the entry to continue from. Unknown values are 0.

    If the newest file is damaged, we stop before the damage, so that the rest is fetched again.
    """
    if not archive.entries:
        return 0, 0, 0
    newest = max(archive.entries, key=lambda file: file.last)
    found = newest.first - 1, 0, 0
    with contextlib.suppress(StorageError):
        for head in map(header, newest.read()):
            found = head.index, head.term, head.time_ms
    return found


def _restorable(archive: Archive) -> tuple[int, float]:
    """Return the last entry that a restore reaches, and how many seconds ago it was stored.

    This goes by the files' names, from the newest snapshot on. Without a snapshot, all entries
    count. The age is 0 if it is not known.
    """
    # `paths` holds that snapshot and the last file reached. The newer one gives the age.
    paths = [backup.path for backup in archive.backups[-1:]]
    reached = archive.backups[-1].last if paths else 0
    for file in archive.entries:
        has_next_entry = file.first <= reached + 1 <= file.last
        if has_next_entry or not archive.backups:
            paths = [*paths[:1], file.path]
            reached = file.last

    with contextlib.suppress(OSError, ValueError):
        return reached, max(0.0, time.time() - max(map(os.path.getmtime, paths)))
    return reached, 0.0


class Archiver:
    """Writes one archive, whose folder must be `locked`. `say` prints a line for the operator."""

    def __init__(
        self, client: Client, folder: str, keep_seconds: float, say: Callable[[str], None]
    ) -> None:
        self._client = client
        self._folder = folder
        self._keep_seconds = keep_seconds
        self._say = say
        self._inspector = Inspector(self._keep_up)
        archive = Archive(folder)
        self.cluster = archive.cluster  # its id, or "" while the archive is new

        # The log. A term of 0 means that we know only the index of the newest entry.
        self.last, self._term, self._time_ms = _newest_entry(archive)
        self._matched_at = -math.inf  # when the cluster was last seen to have that entry
        self._first_index = 0  # the entries of a new archive begin after this one
        self._unmerged: list[tuple[bytes, bytes]] = []  # the entries and outcomes of small files
        self._clock_ms = 0  # the time of the cluster's log, at the last poll
        self._awaited = ""  # what keeps entries from being added, such as "disk space"

        # Snapshots. `_snapshot_index` is the last entry in the newest usable one, or 0. We fetch
        # another while it is below `_needed_index`, which is 0 until the cluster's first answer.
        # A routine snapshot raises only that index. A barrier also raises `_barrier_index`, and the
        # archive is not restorable until a snapshot has reached that.
        self._snapshot_index = archive.backups[-1].last if archive.backups else 0
        self._needed_index = 0
        self._barrier_index = 1  # so an archive without a snapshot is not restorable
        self._has_seen_groups = False  # if so, a snapshot may hold only one group's keys
        self._log_bytes_left = SNAPSHOT_LOG_BYTES  # until the next snapshot

        # When each task is due, on the monotonic clock. The pause spaces out snapshots.
        self._poll_at = self._tidy_at = self._snapshot_at = self._paused_until = 0.0
        self._pause_seconds = PAUSE_SECONDS

        # Metrics. `current_at` is the last time at which a restore would have had every write.
        # Operators alert on its age. A restart must not silence that alert, so it starts from the
        # time of the files. If those have a gap, the first poll would advance it wrongly, because
        # `_inspect` finds the gap only afterwards. So it advances only once a snapshot has reached
        # `_gap_index`, which is 0 if there was no gap at the start.
        reached, age_seconds = _restorable(archive)
        self.current_at = time.monotonic() - age_seconds
        self._gap_index = self.last if reached < self.last else 0
        self.lost_at = 0.0  # when a gap or a lost file was last found, in Unix time
        if archive.entries and not archive.backups:
            say("warning: the archive has no snapshot, so no earlier moment can be restored")
            self.lost_at = time.time()

    def run(self, move_on: Callable[[str], bool]) -> None:
        """Follow the cluster until interrupted. Raises RaftException if waiting cannot help.

        `move_on(cluster)` points the client to a node that may belong to the archive's cluster. It
        returns False if there is none.
        """
        while True:
            try:
                self.step()
            except (OtherCluster, NoAuth, WrongPass, Denied) as error:
                if not move_on(self.cluster):
                    raise
                why = "has other data" if type(error) is OtherCluster else "refuses the login"
                self._wait_for("another node", f"one of them {why}; see `pyraft-fast status`")
            time.sleep(max(0.0, self._poll_at - time.monotonic()))

    def step(self) -> None:
        """Fetch the new entries, remove obsolete files, and fetch a snapshot if one is due."""
        try:
            self._poll()
        except Unavailable as error:
            has_ever_answered = self._needed_index > 0
            if not has_ever_answered:  # the address may be wrong, so tell the operator at once
                raise
            self._wait_for("the cluster", str(error))
            self._inspect()
            return
        except StorageError as error:
            if error.errno not in FULL:
                raise
            self._wait_for("disk space", f"{error}. {FULL_ADVICE}")
            self._poll_at = time.monotonic() + FULL_SECONDS
            self._tidy_at = 0.0  # removing obsolete files may make room

        # Remove files only after the poll, which has shown that the archive is this cluster's.
        now = time.monotonic()
        if now >= self._tidy_at:
            self._tidy_at = now + TIDY_SECONDS
            self._tidy()
        if self._awaited:
            return

        is_routine_snapshot_due = self._log_bytes_left < 0 or now >= self._snapshot_at
        if is_routine_snapshot_due:
            self._needed_index = max(self._needed_index, self.last)
        if self._snapshot_index < self._needed_index and now >= self._paused_until:
            self._try_snapshot()

    def _try_snapshot(self) -> None:
        """Fetch a snapshot. After a failure, back off, and turn to another node."""
        try:
            self._fetch_snapshot()
            self._pause_seconds = PAUSE_SECONDS
        except RaftException as error:
            self._pause_seconds = min(2 * self._pause_seconds, PAUSE_SECONDS_MAX)
            self._say(f"warning: no snapshot; next try in {self._pause_seconds:g} s: {error}")
            nodes = self._client._cluster
            nodes.leave(nodes.current)  # this node's disk may be too full for a snapshot
        self._paused_until = time.monotonic() + self._pause_seconds

    def _wait_for(self, what: str, why: str) -> None:
        """Record that no entries can be added for now. Warn only when the obstacle changes."""
        if what != self._awaited:
            self._say(f"warning: waiting for {what} after entry {self.last}: {why}")
        self._awaited = what

    def _inspect(self) -> Archive:
        """List and return the archive. If files are missing or damaged, require a new snapshot."""
        archive, inspector = Archive(self._folder), self._inspector
        # While the archive is not restorable, a new snapshot is due anyway.
        if self.is_restorable() and (problem := inspector.problem(archive, self.last)):
            self._say(f"warning: {problem}; fetching a new snapshot to continue from")
            self._snapshot_index, self.lost_at = 0, time.time()
            self._require_snapshot(self.last)
        return archive

    def _tidy(self) -> None:
        archive = self._inspect()
        try:
            for path in archive.obsolete(time.time(), self._keep_seconds, self._objection):
                os.unlink(path)
        except StorageError as error:
            self._say(f"warning: {error}")
        except OSError as error:
            self._say(f"warning: {failed('clean up', self._folder, error)}")

    def _objection(self, backup: BackupFile) -> str:
        """Return why a snapshot cannot replace the files before it, or "" if it can."""
        if damage := self._inspector.damage(backup):
            return damage

        # If this host's clock jumped ahead, all files would look old. So the cluster must agree.
        is_recent = self._clock_ms - read_meta(backup.path).time_ms < 1000 * self._keep_seconds
        return "it is too recent by the cluster's clock" if is_recent else ""

    def is_restorable(self) -> bool:
        """Whether a restore can reach the newest entry."""
        return self._snapshot_index >= self._barrier_index

    def _require_snapshot(self, index: int) -> None:
        """Record a barrier at entry `index`, so that `step` fetches a snapshot that includes it."""
        self._barrier_index = max(self._barrier_index, index)
        self._needed_index = max(self._needed_index, index)

    def _keep_up(self) -> None:
        """Poll during other work, so that the node keeps its log. `step` deals with errors."""
        if time.monotonic() >= self._poll_at and self._awaited != "the cluster":
            with contextlib.suppress(RaftException):
                self._poll()

    def _poll(self) -> None:
        """Store the entries that were committed since the last poll. Raises RaftException."""
        self._poll_at = time.monotonic() + POLL_SECONDS

        # A node that is cut off from the others would report no new entries forever. It cannot
        # answer this linearizable read, so the client moves on to another node.
        self._clock_ms = self._client.command("RAFT.CLOCK")

        data, newest, commit = self._fetch_entries()
        if newest is not None:
            self._add(data, self._fetch_outcomes(self.last + 1, newest.index), newest.index)
            self.last, self._term, self._time_ms = newest.index, newest.term, newest.time_ms
        elif commit > self.last:
            # The archive is new, or the node has dropped the next entry. If we already have a
            # later snapshot, the node's log may still lead on from that.
            self._skip_to(self._snapshot_index if self._snapshot_index > self.last else commit)
        elif commit < self.last:
            self._wait_for("the cluster", SHORTER_LOG.format(commit))
            return

        if self.last >= commit and self.is_restorable() and self._snapshot_index >= self._gap_index:
            self.current_at = time.monotonic()
        if self._awaited:
            self._say(f"the wait for {self._awaited} is over")
            self._awaited = ""

    def _fetch_entries(self) -> tuple[bytes, Header | None, int]:
        """Download the entries after `self.last`, until they fill a file.

        Returns their records, the last one's header if there are any, and the node's commit index.
        A new archive gets none, since it begins with a snapshot.
        """
        data = bytearray()
        newest = None
        last, term = self.last, self._term
        while len(data) < FILE_BYTES:
            cluster, commit, term_there, pieces = self._client.command("RAFT.ENTRIES", last + 1)

            # As in Raft's own consistency check, the node names the term of the preceding entry.
            if self.cluster and cluster != self.cluster:
                raise OtherCluster(OTHER_LOG.format(self._folder))
            has_other_term = term > 0 and term_there > 0 and term != term_there
            is_first_request = last == self.last
            if has_other_term or (is_first_request and commit >= last and self._was_rewritten()):
                raise StorageError(OTHER_LOG.format(self._folder))

            self.cluster = cluster
            # At its first answer, ask for a snapshot of the cluster's present state.
            self._needed_index = self._needed_index or commit
            if not pieces or last == 0:
                break

            more = b"".join(map(raw, pieces))
            for record in records(more, 0, 1):  # from offset 0, without padding
                newest = header(record)
                last, term = newest.index, newest.term
                self._note_barrier(record, last)
            data += more
            if last >= commit:
                break
        else:
            self._poll_at = 0.0  # more entries are waiting
        return bytes(data), newest, commit

    def _note_barrier(self, record: bytes, index: int) -> None:
        """Require a snapshot if this entry is a repair, an agreement, or concerns groups."""
        if system_commands(record, REPAIR) or system_commands(record, AGREE):
            self._require_snapshot(index)
        if system_commands(record, GROUPS_ENTRY):
            self._has_seen_groups = True
            self._require_snapshot(index)

    def _was_rewritten(self) -> bool:
        """Whether the node has another entry in the place of our last one, judging by its time.

        In Raft, index and term identify an entry. But if all nodes were put back from copies of
        their folders, they can use both a second time. That interrupts our polls, so we make the
        extra request only if two poll intervals have passed since the last check.
        """
        if self._term and time.monotonic() - self._matched_at > 2 * POLL_SECONDS:
            pieces = self._client.command("RAFT.ENTRIES", self.last)[3]
            if pieces and header(b"".join(map(raw, pieces))).time_ms != self._time_ms:
                return True
        self._matched_at = time.monotonic()
        return False

    def _skip_to(self, index: int) -> None:
        """Continue after entry `index`. That leaves a gap, unless the archive is new."""
        if self.last:
            self._say(f"warning: {missing(self.last, index)}, because the node has dropped them")
            self.lost_at = time.time()
        else:
            self._first_index = index
        self.last, self._term, self._unmerged = index, 0, []
        self._require_snapshot(index)

    def _fetch_outcomes(self, first: int, last: int) -> bytes:
        """Return the encoded outcomes of these entries, against which a restore checks itself."""
        # An entry has no outcome until the node has applied it. This read waits for that.
        self._client.command("RAFT.CLOCK")
        pieces = []
        for start in range(first, last + 1, EXPORTED_OUTCOMES_MAX):
            count = min(EXPORTED_OUTCOMES_MAX, last + 1 - start)
            pieces.append(raw(self._client.command("RAFT.ENTRIES", start, "OUTCOMES", count)))
        return b"".join(pieces)

    def _add(self, data: bytes, outcomes: bytes, last: int) -> None:
        """Write one poll's entries as a file, and merge the recent files once there are enough."""
        self._write([(data, outcomes)], last)
        self._log_bytes_left -= len(data)

        self._unmerged.append((data, outcomes))
        count, size = len(self._unmerged), sum(len(entries) for entries, _ in self._unmerged)
        if count >= MERGE_FILES or size >= FILE_BYTES:
            # Merging writes the data a second time, which pays only if the files are small.
            if size < count * MIB:
                with contextlib.suppress(StorageError):  # the small files will do
                    self._write(self._unmerged, last)
            self._unmerged = []

    def _write(self, parts: list[tuple[bytes, bytes]], last: int) -> None:
        """Write pairs of entries and outcomes as one file, with all the entries first."""
        entries, outcomes = zip(*parts, strict=True)
        name = entries_name(self.cluster, header(entries[0]).index, last)
        with replacing(os.path.join(self._folder, name), [b"".join(entries + outcomes)]):
            pass  # `replacing` writes the file, and gives it its name when the block ends

    def _fetch_snapshot(self) -> None:
        """Download a snapshot, check it, and add it to the archive. Raises RaftException."""

        def pieces() -> Iterator[bytes]:
            command = self._client.command
            for piece in download(command, command("RAFT.BACKUP"), silent):
                yield piece
                if time.monotonic() >= self._poll_at:
                    self._poll()
            # Store the entries up to the snapshot before it appears, or `log` would report a gap.
            self._poll()

        silent, incoming = ProgressLine(None), os.path.join(self._folder, INCOMING)
        meta = write_file(incoming, pieces())
        if f"{meta.cluster:016x}" != self.cluster:
            raise StorageError("it belongs to another cluster")
        if self._has_seen_groups and any(map(marks_part, read_items(incoming))):
            raise StorageError("the cluster now has groups, which cannot have an archive")

        path = os.path.join(self._folder, backup_name(self.cluster, meta.index, time.time()))
        with failing("write", path):
            # The node had not yet applied all committed entries, so a new archive would begin with
            # a gap after this snapshot. A later step fetches another.
            if meta.index < self._first_index:
                os.unlink(incoming)
                return
            os.rename(incoming, path)
            # With large data, wait until the log has grown by the size of a snapshot.
            self._log_bytes_left = max(SNAPSHOT_LOG_BYTES, os.path.getsize(path))

        self._snapshot_index = meta.index
        # Old files can go only up to a snapshot. With four snapshots in each period of --keep, the
        # archive reaches back about a quarter further than it must.
        self._snapshot_at = time.monotonic() + min(self._keep_seconds / 4, SNAPSHOT_SECONDS_MAX)
        self._say(f"{path}: {shown(path, meta)}")
