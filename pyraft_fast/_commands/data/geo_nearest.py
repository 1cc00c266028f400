"""Finds the places that are nearest to a point, without looking at all others in the area.

A square is a range of scores, and its quarters are the quarters of that range. We open the nearest
square first, and stop when no square that is left can hold a nearer place than those that we have.
"""

import heapq
import math

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data.geohash import Area, decode, distance_within, least_distance
from pyraft_fast._store.types import SortedSet


def nearest(
    value: SortedSet, squares: list[tuple[int, int]], area: Area, count: int
) -> list[tuple[str, float]]:
    """Members with their scores, which include the `count` nearest in the area and all that tie.

    They are in the order in which a scan of `squares` meets them, since that decides ties.
    """
    unopened = [(0.0, order, low, high) for order, (low, high) in enumerate(squares)]
    opened: list[tuple[int, int, list[tuple[str, float]]]] = []
    best: list[float] = []  # the smallest distances so far, negated, so the largest is on top
    while unopened:
        meters_min, order, low, high = heapq.heappop(unopened)
        if len(best) == count and meters_min > -best[0]:
            break

        start = value.place_of_score(float(low), above=False)
        stop = value.place_of_score(float(high), above=False)
        quarter = (high - low) // 4
        if stop - start > thresholds.geo_square_members_max and quarter:
            for first in range(low, high, quarter):
                end = first + quarter
                heapq.heappush(unopened, (least_distance(area, first, end), order, first, end))
            continue

        members = value.slice(start, stop)
        opened.append((order, start, members))
        for _, score in members:
            meters = distance_within(area, *decode(score), math)
            if meters is not None:
                heapq.heappush(best, -meters)
            if len(best) > count:
                heapq.heappop(best)
    return [pair for _, _, members in sorted(opened) for pair in members]
