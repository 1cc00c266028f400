"""The entries of a node's folder or an archive, with their wall-clock times.

Operators name a moment by the wall clock, but entries are stamped with the log clock, which never
goes back. The difference between the two is the *shift*. Agreement entries change it, and each
snapshot's header has the shift of its time. `log` and `restore` both use this module, so a time
that one prints means the same to the other. It also finds what they need to know about gaps.
"""

import argparse
import os
import re
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any, Final, NamedTuple

from pyraft_fast._native._entry import KIND_COMMANDS, Header, decode_record, header
from pyraft_fast._storage import names
from pyraft_fast._storage.inputs import redacted
from pyraft_fast._storage.snapshot import Meta, verify_snapshot
from pyraft_fast._store.agreement import AGREE, Agreement, read_agreement
from pyraft_fast._store.repairs import REPAIR
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._tools.data.archive import Archive, ArchiveHistory
from pyraft_fast._tools.replay.history import BEGINNING, History, NodeHistory, StartingPoint
from pyraft_fast.errors import ConfigError, StorageError

TIME_HELP: Final = "as in '2026-03-01 14:30:05' (local time) or 2026-03-01T13:30:05.250Z"
UTC_SUFFIX: Final = re.compile(r" ?(Z|UTC)$", re.IGNORECASE)


class TimedEntry(NamedTuple):
    """An entry and its time. `gap` names the entries that are missing in front of it, if any."""

    head: Header
    wall_ms: int
    record: bytes
    gap: str
    # False means "not known": a node's files record a commit only with its next write.
    is_committed: bool


def open_history(folder: str, nid: str | None) -> History:
    """Open an archive or a node's folder. `nid` chooses among several nodes in it."""
    if not os.path.isdir(folder):
        raise ConfigError(f"{redacted(folder)} is not a folder; name a node's folder or an archive")
    if Archive(folder).cluster:
        return ArchiveHistory(folder)
    nids = names.nids(os.listdir(folder))
    if not nids:
        raise ConfigError(f"{folder} holds neither a node's log nor an archive")
    return NodeHistory([folder], nid if len(nids) > 1 else None, has_history=True)


def walk(history: History, after: int) -> Iterator[TimedEntry]:
    """Yield the entries after index `after`, each with the shift that applied to it added in.

    `after` must be 0 or the index of a snapshot, since only there is the shift known.
    """
    agreement = Agreement()
    if history.snapshots and history.first > 1:
        # The log's beginning is gone. For entries before the first snapshot, that snapshot's
        # agreement is the best guess.
        agreement = _agreement_of(history.metas[history.snapshots[0].index])

    last = after or history.first - 1
    for record in history.entries(after):
        head = header(record)

        # A snapshot has the right agreement even if its entry was lost in a gap.
        if (meta := history.metas.get(head.index - 1)) is not None:
            agreement = _agreement_of(meta)
        for words in system_commands(record, AGREE):
            # The words are [AGREE, index of the agreement to replace, new agreement]. The nodes
            # ignore the command if another agreement has come in between.
            if words[1] >= agreement.index:
                agreement = read_agreement(words[2])._replace(index=head.index)

        gap = missing(last, head.index - 1) if head.index > last + 1 else ""
        yield TimedEntry(
            head, head.time_ms + agreement.shift_ms, record, gap, not history.uncommitted
        )
        last = head.index


def missing(after: int, last: int) -> str:
    """Describe a gap that begins after entry `after`, and ends with entry `last`."""
    return f"entries {after + 1} to {last} are missing"


def system_commands(record: bytes, name: str) -> list[list[Any]]:
    """Return the commands of this name that the nodes themselves have put into an entry."""
    # Searching the bytes first saves decoding most entries.
    if name.encode() not in record or header(record).kind != KIND_COMMANDS:
        return []
    found = decode_record(record)
    return [words for target, words in found if (target, words[0]) == (SYSTEM_TARGET, name)]


def _agreement_of(meta: Meta) -> Agreement:
    return read_agreement(meta.agreement) if meta.agreement else Agreement()


def wall_ms_of(meta: Meta) -> int:
    """The time of a snapshot's last entry."""
    return meta.time_ms + _agreement_of(meta).shift_ms


def starts(history: History) -> list[tuple[StartingPoint, int]]:
    """The states that a restore can begin with, oldest first, each with its time."""
    found = [(start, wall_ms_of(history.metas[start.index])) for start in history.snapshots]
    return [(BEGINNING, 0), *found] if history.first == 1 else found


def surely_before(history: History, wall_ms: int) -> int:
    """Return the index from which a search for the time `wall_ms` can begin, or 0.

    That is the newest snapshot whose entries are all earlier. If the clocks were set back, a
    snapshot of 14:28 may include an entry of 14:31, so we reckon with the largest known shift.
    """
    shift_ms = max(shifts(history), default=0)
    earlier = (at for at, meta in history.metas.items() if meta.time_ms + shift_ms < wall_ms)
    return max(earlier, default=0)


def shifts(history: History) -> set[int]:
    """How far the wall clock was ahead of the log's at each snapshot."""
    return {_agreement_of(meta).shift_ms for meta in history.metas.values()}


def verify_archive(history: ArchiveHistory) -> Iterator[str]:
    """Yield a message for each problem that would stop a restore, and that `walk` does not see.

    These are damaged snapshots, entries missing at either end of the log, and a repair after the
    newest snapshot. Damaged snapshots are removed from `history`.
    """
    for start in history.snapshots[:]:
        try:
            verify_snapshot(start.path)
        except StorageError as error:
            history.snapshots.remove(start)
            if os.path.exists(start.path):  # a running archiver may have removed it as obsolete
                yield str(error)

    indexes = [start.index for start, _ in starts(history)]
    if not indexes:
        yield "nothing can be restored until `backup --follow` has fetched a snapshot"
        return

    if history.first > indexes[0] + 1:
        yield missing(indexes[0], history.first - 1)
    if (end := max(history.last, indexes[0])) < indexes[-1]:
        yield missing(end, indexes[-1])
    for record in history.entries(indexes[-1]):
        if system_commands(record, REPAIR):
            yield f"entry {header(record).index} is a repair, and no snapshot follows it yet"


def describe_reach(history: History) -> str:
    """Say how far back a restore can go."""
    for start, wall_ms in starts(history):
        if start == BEGINNING:
            return "it reaches back to the cluster's first entry"
        return f"it reaches back to entry {start.index} of {shown_time(wall_ms)}"
    return "it has no intact snapshot to begin with"


def shown_time(wall_ms: int) -> str:
    """Format a time so that `read_time` accepts it."""
    seconds, ms = divmod(wall_ms, 1000)
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{ms:03d}Z"


def read_time(text: str) -> int:
    """Parse a flag's time, and return it in milliseconds since the epoch."""
    try:
        time = datetime.fromisoformat(UTC_SUFFIX.sub("+00:00", text.strip()))
        return round(time.timestamp() * 1000)
    except ValueError, OverflowError:
        raise argparse.ArgumentTypeError(f"give a date and a time, {TIME_HELP}") from None
