"""Lets a filtered page resume behind rejected items, without telling which they were.

A cursor goes to a browser, so it names only items that its pages have had. If `where` has rejected
more items since, it begins with a *bookmark*: roughly how many, and a keyed hash of the last entry.

    B 0000002 5f0c... POSITION    resume behind this hash, 2,000 to 2,999 entries behind POSITION

A bookmark only saves work. Its entry may be gone or have moved far, and a new leader changes the
key. The next page then starts at the position, and `where` rejects the same items again.
"""

import re
from hashlib import blake2b
from typing import Final, NamedTuple

BLOCK_ENTRIES: Final = 1000  # the unit of the count, and by how much the entry may have moved
_CURSOR: Final = re.compile("B([0-9a-f]{7})([0-9a-f]{32})(.*)")  # no position begins with B


class Bookmark(NamedTuple):
    """A hash, and the range of entries behind the cursor's position in which to look for it."""

    start: int
    end: int
    digest: str

    def passed_in(self, entries: list[bytes], seed: bytes) -> int:
        """How many of the entries have been tried already; 0 if that is unknown."""
        for at in range(self.start, min(self.end, len(entries))):
            if _digest(entries[at], seed) == self.digest:
                return at + 1
        return 0


NO_BOOKMARK: Final = Bookmark(0, 0, "")


def _digest(entry: bytes, seed: bytes) -> str:
    """Without the cluster's seed as its key, a visitor could test guesses against the hash."""
    return blake2b(entry, digest_size=16, key=seed, person=b"bookmark").hexdigest()


def with_bookmark(position: str, count: int, last: bytes, seed: bytes) -> str:
    """The cursor for `count` rejected entries, up to `last`, behind a position or the start."""
    return f"B{count // BLOCK_ENTRIES:07x}{_digest(last, seed)}{position}"


def split_cursor(cursor: str) -> tuple[str, Bookmark]:
    """A cursor's position, which may be "", and its bookmark. Raises TypeError if it is no str."""
    found = _CURSOR.fullmatch(cursor)
    if found is None:
        return cursor, NO_BOOKMARK
    count = int(found[1], 16) * BLOCK_ENTRIES
    return found[3], Bookmark(max(count - BLOCK_ENTRIES, 0), count + 2 * BLOCK_ENTRIES, found[2])
