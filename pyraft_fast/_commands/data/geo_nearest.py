"""Finds the places that are nearest to a point, without looking at all others in the area.

A square is a range of scores, and its quarters are the quarters of that range. We open the nearest
square first, and stop when no square that is left can hold a nearer place than those that we have.
"""

import heapq
from typing import Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._geo import Area


def nearest(ranks: Any, squares: list[tuple[float, float]], area: Area, count: int) -> list[Any]:
    """Members and their scores, which include the `count` nearest in the area and all that tie.

    They are in the order in which a scan of `squares` meets them, since that decides ties.
    """
    unopened = [(0.0, order, int(low), int(high)) for order, (low, high) in enumerate(squares)]
    opened: list[tuple[int, int, list[Any]]] = []
    best: list[float] = []  # the smallest distances so far, in order
    while unopened:
        meters_min, order, low, high = heapq.heappop(unopened)
        if len(best) == count and meters_min > best[-1]:
            break

        start, stop = ranks.place_of_score(low, False), ranks.place_of_score(high, False)
        quarter = (high - low) // 4
        if stop - start > thresholds.geo_square_members_max and quarter:
            for first in range(low, high, quarter):
                end = first + quarter
                heapq.heappush(unopened, (area.least_distance(first, end), order, first, end))
            continue

        flat = ranks.flat(start, stop)
        opened.append((order, start, flat))
        best += [hit[0] for hit in area.hits(flat, 1.0)]
        best.sort()
        del best[count:]
    return [part for _, _, flat in sorted(opened) for part in flat]
