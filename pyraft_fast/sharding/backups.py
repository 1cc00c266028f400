"""Merges one snapshot of each group into an ordinary backup.

The result says nothing about groups, so it can be restored into any number of them, and a restored
cluster never contacts the one that it came from. Group 0 supplies everything that is not a key.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any

from pyraft_fast._routing import slot_of
from pyraft_fast.errors import StorageError, TryAgain
from pyraft_fast.limits import SLOTS
from pyraft_fast.sharding.codec import decode
from pyraft_fast.sharding.edits import shifted
from pyraft_fast.sharding.slots import ALL, Slots
from pyraft_fast.sharding.state import KEY, STORE, State
from pyraft_fast.storage.snapshot import Item, Meta, read_items, read_meta, write_snapshot
from pyraft_fast.worker.data.agreement import read_agreement
from pyraft_fast.worker.data.codes import DATABASE, KEYLESS, SCRIPT, STREAM, WATCH
from pyraft_fast.worker.data.stream_codes import shift_times


def refuse_part(path: str, items: Iterable[Item]) -> Iterator[Item]:
    """Yield a snapshot's items. Raises StorageError if it turns out to be that of one group."""
    for item in items:
        if item.code == DATABASE and item.key == STORE:
            raise StorageError(
                f"{path} holds only one group of a cluster; use a file from pyraft-fast backup"
            )
        yield item


def refuse_old_groups(folder: str) -> None:
    """Raise StorageError if a folder holds groups that would serve a restored cluster's slots."""
    for log in Path(folder).glob("group-*/raft_*.log"):
        raise StorageError(f"{log.parent} holds a group of the old cluster; move it away first")


def merge(parts: Sequence[str], path: str) -> None:
    """Write the backup. The first part is that of group 0.

    Raises TryAgain if a move ended between two snapshots, so that they have a slot twice or never.
    """
    surveys = [_survey(part) for part in parts]
    missing = ALL
    for owned, _ in surveys:
        missing -= owned
    if missing or sum(len(owned) for owned, _ in surveys) != SLOTS:
        raise TryAgain("slots moved during the backup; try again when they have arrived")
    meta = read_meta(parts[0])

    def items() -> Iterator[Item]:
        for part, (owned, _) in zip(parts, surveys, strict=True):
            ahead_ms = _shift_ms(read_meta(part)) - _shift_ms(meta)
            yield Item(0, DATABASE, None, None)
            yield from _kept(part, owned, ahead_ms, is_first=part == parts[0])

    write_snapshot(path, meta._replace(keys=sum(count for _, count in surveys)), items())


def _shift_ms(meta: Meta) -> int:
    return read_agreement(meta.agreement).shift_ms


def _by_store(path: str) -> Iterator[tuple[Any, Item]]:
    store: Any = 0
    for item in read_items(path):
        if item.code == DATABASE:
            store = item.key
        yield store, item


def _survey(path: str) -> tuple[Slots, int]:
    """Return the slots that a snapshot owns, and how many keys it has in them."""
    counts = [0] * SLOTS
    for store, item in _by_store(path):
        if item.code == DATABASE or item.code in KEYLESS:
            continue
        if isinstance(store, int):
            counts[slot_of(item.key)] += 1
        elif (store, item.key) == (STORE, KEY):  # named stores follow the databases
            owned = decode(item.value, State).owned
            return owned, sum(sum(counts[first : last + 1]) for first, last in owned.ranges)
    raise StorageError("a node sent a snapshot that does not belong to a group")


def _kept(path: str, owned: Slots, ahead_ms: int, is_first: bool) -> Iterator[Item]:
    for store, item in _by_store(path):
        if store == STORE or item.code == WATCH:
            continue
        if isinstance(store, str) or item.code in KEYLESS:
            if is_first or item.code == SCRIPT:
                yield item
        elif item.code == DATABASE:
            yield item
        elif owned.flags[slot_of(item.key)]:
            if item.code == STREAM:
                shift_times(item.value, ahead_ms)
            yield item._replace(deadline_ms=shifted(item.deadline_ms, ahead_ms))
