"""Sorted ids, stored in blocks so that a change in the middle moves only a few of them."""

import sys
from bisect import bisect_left, bisect_right
from typing import Any, Final

ITEMS_MAX: Final = 512  # a block that grows beyond this by insertion is split


class Blocks:
    """`blocks` are lists that are never empty; `size` counts the items in all of them."""

    __slots__ = ("_near", "blocks", "size")

    def __init__(self) -> None:
        self.blocks: list[list[Any]] = []
        self.size = 0
        self._near = 0  # the block found last, which a sequential reader will need again

    def find(self, wanted: Any) -> tuple[int, int]:
        """The block number and index of the first item that is at least `wanted`."""
        blocks = self.blocks
        if not blocks:
            return 0, 0
        at = len(blocks) - 1  # most lookups are for the newest items
        if wanted < blocks[at][0]:
            near = self._near
            if near < at and blocks[near][0] <= wanted < blocks[near + 1][0]:
                at = near
            else:
                at = self._near = max(bisect_right(blocks, [wanted]) - 1, 0)
        place = bisect_left(blocks[at], wanted)
        return (at, place) if place < len(blocks[at]) else (at + 1, 0)

    def between(self, start: Any, stop: Any = None, count: int = sys.maxsize) -> list[Any]:
        """The first `count` items with `start` <= item < `stop`. None means no upper bound."""
        blocks = self.blocks
        at, place = self.find(start)
        last, end = (len(blocks), 0) if stop is None else self.find(stop)
        found: list[Any] = []
        while at < last and count > len(found):
            found += blocks[at][place : place + count - len(found)]
            at, place = at + 1, 0
        if at == last and end > place and count > len(found):
            found += blocks[at][place : min(end, place + count - len(found))]
        return found

    def add(self, item: Any) -> None:
        """Insert an item, which must not be present already."""
        blocks = self.blocks
        self.size += 1
        if not blocks or item > blocks[-1][-1]:
            if not blocks or len(blocks[-1]) >= ITEMS_MAX // 2:
                blocks.append([item])
            else:
                blocks[-1].append(item)
            return
        at = max(bisect_right(blocks, [item]) - 1, 0)
        block = blocks[at]
        block.insert(bisect_left(block, item), item)
        if len(block) > ITEMS_MAX:
            half = len(block) // 2
            blocks.insert(at + 1, block[half:])
            del block[half:]

    def discard(self, item: Any) -> bool:
        """Remove an item, and return whether it was present."""
        at, place = self.find(item)
        if at == len(self.blocks) or self.blocks[at][place] != item:
            return False
        block = self.blocks[at]
        del block[place]
        if not block:
            del self.blocks[at]
        self.size -= 1
        return True
