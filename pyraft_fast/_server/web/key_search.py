"""Fills a page of keys from the short steps of a search that the serving thread runs."""

import time
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._ipc.loop import value_of
from pyraft_fast.future import Future

PAGE_KEYS: Final = 10
REQUEST_SECONDS: Final = 0.5  # so a search ends soon after its reader has left


async def find_keys(
    step: Callable[[int, int], Future], cursor: int, count: int
) -> dict[str, Any] | Exception:
    """Call `step(cursor, count)` until it has found `count` keys, or the keys or the time run out.

    The result is like that of one step. If it has fewer rows and a `next` cursor, the page goes on
    with another request.
    """
    rows: list[dict[str, object]] = []
    scanned = 0
    end = time.monotonic() + REQUEST_SECONDS
    while True:
        found: Any = await value_of(step(cursor, count - len(rows)))
        if isinstance(found, Exception):
            return found
        rows += found["rows"]
        scanned += found["scanned"]
        cursor = found["next"]
        if found["next"] is None or len(rows) >= count or time.monotonic() > end:
            return {"rows": rows, "scanned": scanned, "next": cursor}
