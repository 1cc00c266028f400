"""Tells the tool how far a forecast is, which takes a minute for a million items."""

from collections.abc import Callable, Collection, Iterator
from typing import Final

STEP_ITEMS: Final = 5000  # between two reports

# Takes the work at hand, the number of items that are done, and their total or 0.
type Progress = Callable[[str, int, int], object]


def ignored(work: str, done: int, total: int) -> None:
    """Report nothing, for a caller that has no terminal."""


def counted[T](items: Collection[T], work: str, progress: Progress) -> Iterator[T]:
    """Yield the items, and report on the way."""
    for done, item in enumerate(items):
        if done % STEP_ITEMS == 0:
            progress(work, done, len(items))
        yield item
