"""Decides which files of a node's history stay. This module does no I/O.

A restore loads a snapshot and replays the log behind it. So the history is one *base*, which is a
snapshot or the empty state before entry 1, and all the log from there on. At 15:00, with an hour:

    snapshots   13:10     13:50     14:20     14:40     14:55
    log         ----------==========================================
                deleted   base                the two that a node keeps anyway

The base is the newest snapshot that is an hour old. If it does not fit with its log, a later one
takes its place. The snapshots after the base get only the space that is left, so that taking more
of them never shortens the history. They are worth keeping, because each is a future base, and a
replay cannot get past a repair or a change of handlers.

A member that was sent a snapshot in place of entries has a gap in its log. What it had before the
gap stays, since all other members may have gaps of their own. So does the snapshot after the gap.

If there was no room for any of them, a base may have no successor of the right age. It goes all
the same once it has been retired for twice the duration, because it holds deleted data.
"""

from collections.abc import Mapping, Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from pyraft_fast._base.limits import HISTORY_BYTES, HISTORY_SEGMENTS_MAX, HISTORY_SNAPSHOTS_MAX
from pyraft_fast._storage.history import SEGMENT, SNAPSHOT, RetiredFile
from pyraft_fast._storage.names import SnapshotName

OVERDUE_FACTOR: Final = 2


class Base(NamedTuple):
    """The state after entry `last`, as of `seconds`. `file` is None unless it is retired."""

    last: int
    seconds: int
    file: RetiredFile | None = None


BEGINNING: Final = Base(0, 0)


class Inventory(NamedTuple):
    """A node's files. The log that is in use begins at entry `first` of segment `sequence`."""

    retired: Sequence[RetiredFile]
    snapshots: Sequence[SnapshotName]
    sizes: Mapping[str, int]  # of both, in bytes, by name
    first: int
    sequence: int


class RetentionPlan(NamedTuple):
    """The files that stay, their size, and the oldest state that a restore then reaches."""

    kept: list[RetiredFile]
    size_bytes: int
    reach: Base | None


def cap_bytes(found: Inventory) -> int:
    """The most that a history may take, however large the disk is.

    It depends on the largest snapshot, because the newest one is tiny after a FLUSHALL.
    """
    retired = [file.name for file in found.retired if file.contents.kind == SNAPSHOT]
    in_use = [snapshot.name for snapshot in found.snapshots]
    return HISTORY_BYTES + 2 * max((found.sizes[name] for name in retired + in_use), default=0)


def plan(
    found: Inventory, now_seconds: int, duration_seconds: int, room_bytes: int
) -> RetentionPlan:
    """Choose the files that reach back `duration_seconds`, or as far as `room_bytes` allow."""
    room_bytes = min(room_bytes, cap_bytes(found))
    log = _retired_log(found)
    bases = _bases(found, log[0].contents.first if log else found.first)
    aged = [at for at, base in enumerate(bases) if base.seconds <= now_seconds - duration_seconds]
    overdue_seconds = now_seconds - OVERDUE_FACTOR * duration_seconds
    outcomes = [file for file in found.retired if file.contents.kind not in (SEGMENT, SNAPSHOT)]

    kept: list[RetiredFile] = []
    for at in range(max(aged, default=0), len(bases)):
        base = bases[at]
        segments = [file for file in log if file.contents.last > base.last]
        resumed = _after_gaps(bases[at:], segments, found.first)
        needed = [*([base.file] if base.file else []), *resumed, *segments]
        count_left = HISTORY_SNAPSHOTS_MAX - len(resumed)
        is_overdue = any(file.retired_seconds <= overdue_seconds for file in needed)
        if len(segments) > HISTORY_SEGMENTS_MAX or count_left < 0 or is_overdue:
            continue
        needed = needed + [file for file in outcomes if file.contents.last > base.last]
        left_bytes = room_bytes - _size(found, needed)
        if left_bytes >= 0:
            others = [one for one in bases[at:] if one.file not in resumed]
            kept = needed + _thinned(found, others, left_bytes, count_left)
            break

    first = min([found.first, *(f.contents.first for f in kept if f.contents.kind == SEGMENT)])
    usable = (b for b in bases if b.last + 1 >= first and (b.file is None or b.file in kept))
    return RetentionPlan(kept, _size(found, kept), next(usable, None))


def _retired_log(found: Inventory) -> list[RetiredFile]:
    """The retired segments that directly precede the log in use, oldest first.

    One is missing if the history was closed, or if the node ran an older release.
    """
    by_sequence = {f.contents.number: f for f in found.retired if f.contents.kind == SEGMENT}
    log: list[RetiredFile] = []
    while file := by_sequence.get(found.sequence - 1 - len(log)):
        log.append(file)
    return log[::-1]


def _after_gaps(bases: list[Base], segments: list[RetiredFile], first: int) -> list[RetiredFile]:
    """The retired snapshots with which a restore goes on after the gaps that follow `bases[0]`.

    The log in use begins at entry `first`.
    """
    spans = [(file.contents.first, file.contents.last) for file in segments]
    resumed: dict[RetiredFile, None] = {}
    for (_, last), (following, _) in pairwise([(0, bases[0].last), *spans, (first, 0)]):
        if following > last + 1:
            base = next((base for base in bases if base.last + 1 >= following), BEGINNING)
            if base.file is not None:
                resumed[base.file] = None
    return [*resumed]


def _bases(found: Inventory, first: int) -> list[Base]:
    """The states from which a log that begins at entry `first` leads on, oldest first."""
    bases = [BEGINNING, *(Base(one.index, one.epoch_seconds) for one in found.snapshots)]
    bases += [
        Base(file.contents.last, file.contents.number, file)
        for file in found.retired
        if file.contents.kind == SNAPSHOT
    ]
    return sorted((base for base in bases if base.last + 1 >= first), key=lambda base: base[:2])


def _thinned(
    found: Inventory, bases: list[Base], room_bytes: int, count_max: int
) -> list[RetiredFile]:
    """Choose as many of the retired snapshots after `bases[0]` as fit, spread over the time.

    The oldest goes last. Under frequent SAVEs, no other would get old enough to become the base.
    """
    bases = bases[:]

    def gap_seconds(at: int) -> int:
        return bases[min(at + 1, len(bases) - 1)].seconds - bases[at - 1].seconds

    while True:
        files = {at: base.file for at, base in enumerate(bases) if at and base.file is not None}
        kept = [*files.values()]
        if len(kept) <= count_max and _size(found, kept) <= room_bytes:
            return kept
        del bases[min([*files][1:] or files, key=gap_seconds)]


def _size(found: Inventory, files: Sequence[RetiredFile]) -> int:
    return sum(found.sizes[file.name] for file in files)
