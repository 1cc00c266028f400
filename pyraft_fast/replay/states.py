"""Where two states of the data differ: keys as words of 64 bits, in blocks that mostly are equal.

A key's word stands for its type, value and deadline, as a snapshot holds them. Both states come in
their own order, which is nearly the same: what lies behind a difference waits until it shows up on
the other side, so memory is needed for what differs, not for all there is.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import zip_longest
from typing import Any, Final, TypeAlias

from pyraft_fast._entry import crc32c, packb, unpackb
from pyraft_fast.errors import CommandError
from pyraft_fast.replay.showing import by_database
from pyraft_fast.storage.parts import hashable
from pyraft_fast.storage.snapshot import read_items
from pyraft_fast.worker.data.store import Store

BLOCK_KEYS: Final = 1024
Word: TypeAlias = tuple[Any, int]  # of a key


def word_of(data: bytes) -> int:
    """Stands for these bytes."""
    return len(data) << 32 | crc32c(data)


def words_of(store: Store) -> Iterator[Word]:
    """Every key of the data."""
    items = store.dump_items()
    for key, value in items.data.items():
        try:
            code, plain = items.freeze(key, value)
        except CommandError as error:  # no snapshot could hold it
            code, plain = -1, str(error)
        yield key, word_of(packb([code, plain, items.deadlines.get(key)]))
    for key, code, plain, deadline_ms in by_database(items.rest()):
        yield key, word_of(packb([code, plain, deadline_ms]))


def words_in(path: str) -> Iterator[Word]:
    """Every key of a snapshot. Raises StorageError, DamagedFile."""
    for key, code, plain, deadline_ms in by_database(read_items(path)):
        yield key, word_of(packb([code, plain, deadline_ms]))


def blocks(words: Iterable[Word], keys: int = BLOCK_KEYS) -> Iterator[bytes]:
    """The words in blocks of so many keys, to be sent and compared as they are."""
    block: list[Any] = []
    for word in words:
        block += word
        if len(block) >= 2 * keys:
            yield packb(block)
            block = []
    yield packb(block)


def differing(before: Iterable[bytes], after: Iterable[bytes]) -> list[Any]:
    """The keys that are not alike on both sides."""
    old: dict[Any, int] = {}
    new: dict[Any, int] = {}
    for one, other in zip_longest(before, after, fillvalue=packb([])):
        if one != other:
            _settle(one, old, new)
            _settle(other, new, old)
    return [*old, *(key for key in new if key not in old)]


def _settle(block: bytes, mine: dict[Any, int], theirs: dict[Any, int]) -> None:
    words = unpackb(block)
    for key, word in zip(words[::2], words[1::2], strict=True):
        key = hashable(key)
        if theirs.get(key) == word:
            del theirs[key]
        else:
            mine[key] = word
