"""Merges one snapshot of each group into an ordinary backup.

The result says nothing about groups, so it can be restored into any number of them, and a restored
cluster never contacts the one that it came from. Group 0 supplies everything that is not a key.
"""

from collections.abc import Iterable, Iterator
from itertools import product
from operator import attrgetter
from pathlib import Path
from typing import Any

from pyraft_fast._base.limits import SLOTS
from pyraft_fast._native._routing import slot_of
from pyraft_fast._server.groups.codec import decode
from pyraft_fast._server.groups.slots import ALL, NONE, Slots
from pyraft_fast._server.groups.state import KEY, STORE, Claim, State, merged
from pyraft_fast._storage.names import parse_segment
from pyraft_fast._storage.snapshot import Item, Meta, read_items, read_meta, write_snapshot
from pyraft_fast._store.agreement import read_agreement
from pyraft_fast._store.codes import (
    ALIAS,
    DATABASE,
    KEYLESS,
    SCRIPT,
    WATCH,
    shift_clock,
    shifted,
)
from pyraft_fast.errors import StorageError, TryAgain


def marks_part(item: Item) -> bool:
    """Whether an item shows that its snapshot is that of one group."""
    return item.code == DATABASE and item.key == STORE


def refuse_part(path: str, items: Iterable[Item]) -> Iterator[Item]:
    """Yield a snapshot's items. Raises StorageError if it turns out to be that of one group."""
    for item in items:
        if marks_part(item):
            raise StorageError(
                f"{path} holds only one group of a cluster; use a file from pyraft-fast backup"
            )
        yield item


def group_logs(folder: str) -> Iterator[Path]:
    """The log files that `--groups` has written for groups other than 0."""
    return (path for path in Path(folder).glob("group-*/raft_*") if parse_segment(path.name))


def refuse_old_groups(folder: str) -> None:
    """Raise StorageError if a folder holds groups that would serve a restored cluster's slots."""
    for log in group_logs(folder):
        raise StorageError(f"{log.parent} holds a group of the old cluster; move it away first")


class BackupParts:
    """Snapshots that were all taken after the backup began. The first is that of group 0."""

    def __init__(self) -> None:
        self._parts: list[tuple[str, State, list[int]]] = []

    def add(self, path: str) -> None:
        """Take in a snapshot. Raises StorageError."""
        self._parts.append((path, *_survey(path)))

    def _shares(self) -> tuple[list[Slots], list[Claim]]:
        """The slots to take from each snapshot, and the claims on those that none can supply.

        A slot comes from its latest known owner. An earlier one may still show it, frozen, while
        its successor has acknowledged writes.
        """
        newest = merged(claim for _, state, _ in self._parts for claim in state.claims)
        shares, left = [], ALL
        for _, state, _ in self._parts:
            share = NONE
            for own, latest in product(state.claims, newest):
                if (own.epoch, own.owner) == (latest.epoch, latest.owner):
                    share |= own.slots & latest.slots & state.owned & left
            shares.append(share)
            left -= share
        return shares, [claim for claim in newest if claim.slots & left]

    def wanted(self) -> list[int]:
        """The groups that have received slots since their snapshots, and must give another."""
        return sorted({claim.owner for claim in self._shares()[1]})

    def merge(self, path: str) -> None:
        """Write the backup. Raises TryAgain if snapshots are still wanted."""
        shares, missing = self._shares()
        if missing:
            raise TryAgain("slots kept moving during the backup; try again when they have arrived")
        first, count = self._parts[0][0], 0
        meta = read_meta(first)
        for (_, _, counts), share in zip(self._parts, shares, strict=True):
            count += sum(sum(counts[low : high + 1]) for low, high in share.ranges)

        def items() -> Iterator[Item]:
            for (part, _, _), share in zip(self._parts, shares, strict=True):
                ahead_ms = _shift_ms(read_meta(part)) - _shift_ms(meta)
                yield Item(0, DATABASE, None, None)
                yield from _kept(part, share, ahead_ms, is_first=part == first)

        # The file's version must cover the values of every group.
        level = max(read_meta(part).level for part, _, _ in self._parts)
        write_snapshot(path, meta._replace(keys=count, level=level), items())


def merge_saved(snapshots: Iterable[str], path: str) -> None:
    """Write a backup from one snapshot of each group, given in any order. Raises StorageError."""
    states = {snapshot: _survey(snapshot)[0] for snapshot in snapshots}
    if len({state.cluster for state in states.values()}) > 1:
        raise StorageError("these snapshots belong to different clusters")
    listed = max((state.directory for state in states.values()), key=attrgetter("version")).groups
    if missing := listed.keys() - {state.number for state in states.values()}:
        raise StorageError(f"the snapshot of group {min(missing)} is missing")

    parts = BackupParts()
    for snapshot in sorted(states, key=lambda snapshot: states[snapshot].number):
        parts.add(snapshot)
    if parts.wanted():
        raise StorageError("slots have moved between these snapshots; restore an earlier backup")
    parts.merge(path)


def _shift_ms(meta: Meta) -> int:
    return read_agreement(meta.agreement).shift_ms


def _by_store(path: str) -> Iterator[tuple[object, Item]]:
    store: Any = 0
    for item in read_items(path):
        if item.code == DATABASE:
            store = item.key
        yield store, item


def _survey(path: str) -> tuple[State, list[int]]:
    """Return the state of a snapshot's group, and how many keys it has in each slot."""
    counts = [0] * SLOTS
    for store, item in _by_store(path):
        if item.code == DATABASE or item.code in KEYLESS:
            continue
        if isinstance(store, int):
            counts[slot_of(item.key)] += 1
        elif (store, item.key) == (STORE, KEY):  # named stores follow the databases
            return decode(item.value, State), counts
    raise StorageError(f"the snapshot {path} does not belong to a group")


def _kept(path: str, owned: Slots, ahead_ms: int, is_first: bool) -> Iterator[Item]:
    for store, item in _by_store(path):
        # An alias may name a key that is left out.
        if store == STORE or item.code in (WATCH, ALIAS):
            continue
        if isinstance(store, str) or item.code in KEYLESS:
            if is_first or item.code == SCRIPT:
                yield item
        elif item.code == DATABASE:
            yield item
        elif owned.flags[slot_of(item.key)]:
            shift_clock(item.code, item.value, ahead_ms)
            yield item._replace(deadline_ms=shifted(item.deadline_ms, ahead_ms))
