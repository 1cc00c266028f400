"""Finds the keys in which two states differ, without bringing both into one process.

Each side lists its keys with a checksum of their type, value and deadline, as a snapshot stores
them. The lists come in blocks, and in nearly the same order, so equal blocks are skipped without
being unpacked. An unmatched key is kept only until it turns up on the other side. Memory therefore
grows with the differences and not with the data.
"""

from collections.abc import Iterable, Iterator
from itertools import zip_longest
from typing import Any, Final

from pyraft_fast._native._entry import crc32c, packb, unpackb
from pyraft_fast._storage.parts import hashable
from pyraft_fast._storage.snapshot import read_items
from pyraft_fast._store.store import Store
from pyraft_fast._tools.replay.differences import by_database
from pyraft_fast.errors import CommandError

BLOCK_KEYS: Final = 1024
type KeyChecksum = tuple[Any, int]  # a key and its checksum


def checksum_of(data: bytes) -> int:
    """Return the length and the 32-bit CRC in one number, so that both must match."""
    return len(data) << 32 | crc32c(data)


def store_checksums(store: Store) -> Iterator[KeyChecksum]:
    """Yield each key of a live store with its checksum: first database 0, then all the rest."""
    items = store.dump_items()
    for key, value in items.data.items():
        try:
            code, plain = items.freeze(key, value)
        except CommandError as error:  # no snapshot could hold it, so use a code that none has
            code, plain = -1, str(error)
        yield key, checksum_of(packb([code, plain, items.deadlines.get(key)]))
    for key, code, plain, deadline_ms in by_database(items.rest()):
        yield key, checksum_of(packb([code, plain, deadline_ms]))


def snapshot_checksums(path: str) -> Iterator[KeyChecksum]:
    """Yield each key of a snapshot with its checksum. Raises StorageError or DamagedFile."""
    for key, code, plain, deadline_ms in by_database(read_items(path)):
        yield key, checksum_of(packb([code, plain, deadline_ms]))


def blocks(checksums: Iterable[KeyChecksum], keys: int = BLOCK_KEYS) -> Iterator[bytes]:
    """Pack keys and checksums into blocks that can be sent and compared without unpacking."""
    block: list[Any] = []
    for checksum in checksums:
        block += checksum  # the list is flat: key, checksum, key, checksum, ...
        if len(block) >= 2 * keys:
            yield packb(block)
            block = []
    yield packb(block)


def differing(before: Iterable[bytes], after: Iterable[bytes]) -> list[Any]:
    """Return the keys that have different checksums, or that only one of the states has."""
    old: dict[Any, int] = {}
    new: dict[Any, int] = {}
    for first, other in zip_longest(before, after, fillvalue=packb([])):
        if first != other:
            _match_block(first, old, new)
            _match_block(other, new, old)
    return [*old, *(key for key in new if key not in old)]


def _match_block(block: bytes, mine: dict[Any, int], theirs: dict[Any, int]) -> None:
    """Cancel a block's keys against the other side's unmatched ones, and add the rest to `mine`."""
    checksums = unpackb(block)
    for key, checksum in zip(checksums[::2], checksums[1::2], strict=True):
        key = hashable(key)
        if theirs.get(key) == checksum:
            del theirs[key]
        else:
            mine[key] = checksum
