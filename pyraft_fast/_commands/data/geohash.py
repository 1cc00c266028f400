"""Coordinates as 52-bit numbers, and the squares that a search has to cover.

Longitude and latitude bits alternate, and each bit halves the remaining area, so a square is a
range of numbers. We choose squares as Redis does, because that determines the order of results.
"""

import math
from math import pi, sqrt
from typing import Final, NamedTuple, Protocol

LONGITUDE_MAX: Final = 180.0
LATITUDE_MAX: Final = 85.05112878  # the edge of the square Mercator map
STEPS: Final = 26  # bits per coordinate
_EARTH_RADIUS: Final = 6372797.560856  # meters
_MERCATOR_MAX: Final = 20037726.37
_ROUNDING_METERS: Final = 1.0  # more than any distance is off
_LETTERS: Final = "0123456789bcdefghjkmnpqrstuvwxyz"
_DEGREE: Final = pi / 180.0
# The (shift, mask) steps that gather every other bit.
_SQUEEZES: Final = (
    (1, 0x3333333333333333),
    (2, 0x0F0F0F0F0F0F0F0F),
    (4, 0x00FF00FF00FF00FF),
    (8, 0x0000FFFF0000FFFF),
    (16, 0x00000000FFFFFFFF),
)
_NEIGHBORS: Final = (  # offsets east and north, in the order that Redis searches them
    (0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1),
)  # fmt: skip


class Trigonometry(Protocol):
    """The module `math`, or `trigonometry` if the result will be stored."""

    def sin(self, x: float, /) -> float: ...
    def cos(self, x: float, /) -> float: ...
    def asin(self, x: float, /) -> float: ...


class Area(NamedTuple):
    """The area of a search: a box, or a circle whose radius is `width`."""

    longitude: float
    latitude: float
    width: float  # meters
    height: float  # meters; 0.0 for a circle
    is_box: bool


def _spread(value: int) -> int:
    """Insert a zero before each bit."""
    return int(f"{value:b}", 4)


def _squeezed(value: int) -> int:
    """Extract every other bit, starting with the lowest."""
    value &= 0x5555555555555555
    for shift, mask in _SQUEEZES:
        value = (value | value >> shift) & mask
    return value


def _square(longitude: float, latitude: float, steps: int, north: float) -> tuple[int, int]:
    """A point's column and row, from the southwest, in a grid with 2 ** steps squares per side."""
    count = 1 << steps
    return (
        int((longitude + LONGITUDE_MAX) / (2 * LONGITUDE_MAX) * count),
        int((latitude + north) / (2 * north) * count),
    )


def encode(longitude: float, latitude: float, north: float = LATITUDE_MAX) -> int:
    """Encode a point on a map that extends `north` degrees either side of the equator."""
    east, up = _square(longitude, latitude, STEPS, north)
    return _spread(east) << 1 | _spread(up)


def decode(score: float) -> tuple[float, float]:
    """The longitude and latitude of the center of a score's square."""
    bits = int(score) if abs(score) < 1 << 63 else 0  # ZADD can store any score
    places = _squeezed(bits >> 1), _squeezed(bits)
    found = []
    for place, most in zip(places, (LONGITUDE_MAX, LATITUDE_MAX), strict=True):
        low = -most + place / (1 << STEPS) * (2 * most)
        high = -most + (place + 1) / (1 << STEPS) * (2 * most)
        found.append(max(-most, min(most, (low + high) / 2)))
    return found[0], found[1]


def letters(score: float) -> str:
    """The standard geohash: 11 characters, the last of which is always 0."""
    bits = encode(*decode(score), north=90.0)
    return "".join(_LETTERS[bits >> shift & 31] for shift in range(47, -1, -5)) + _LETTERS[0]


def distance(
    longitude: float, latitude: float, longitude2: float, latitude2: float, functions: Trigonometry
) -> float:
    """The distance between two points, in meters."""
    v = functions.sin((longitude2 * _DEGREE - longitude * _DEGREE) / 2)
    if v == 0:
        return _north_distance(latitude, latitude2)
    first, second = latitude * _DEGREE, latitude2 * _DEGREE
    u = functions.sin((second - first) / 2)
    a = u * u + functions.cos(first) * functions.cos(second) * v * v
    return float(2.0 * _EARTH_RADIUS * functions.asin(min(1.0, sqrt(a))))


def _north_distance(latitude: float, latitude2: float) -> float:
    return _EARTH_RADIUS * abs(latitude2 * _DEGREE - latitude * _DEGREE)


def distance_within(
    area: Area, longitude: float, latitude: float, functions: Trigonometry
) -> float | None:
    """A point's distance in meters from the center of an area, or None if it is outside."""
    if area.is_box:
        if _north_distance(latitude, area.latitude) > area.height / 2:
            return None
        east = distance(longitude, latitude, area.longitude, latitude, functions)
        if east > area.width / 2:
            return None
    found = distance(area.longitude, area.latitude, longitude, latitude, functions)
    return found if area.is_box or found <= area.width else None


def least_distance(area: Area, low: int, high: int) -> float:
    """Meters that every point of a square, given by its scores, is away from an area's center."""
    (west, south), (east, north) = decode(low), decode(high - 1)
    middle = (west + east) / 2, (south + north) / 2
    # No point is farther from the middle than half the square's width plus half its height.
    reach = _EARTH_RADIUS * _DEGREE * (east - west + north - south) / 2
    return distance(area.longitude, area.latitude, *middle, math) - reach - _ROUNDING_METERS


def _steps_for(radius: float, latitude: float) -> int:
    """The finest grid in which nine squares cover a circle."""
    if radius == 0:
        return STEPS
    steps = -1
    while radius < _MERCATOR_MAX:
        radius *= 2
        steps += 1
    steps -= (abs(latitude) > 66) + (abs(latitude) > 80)  # meridians converge near the poles
    return max(1, min(STEPS, steps))


def _bounds(area: Area, functions: Trigonometry) -> tuple[float, float, float, float]:
    """The west, south, east and north bounds of an area, in degrees."""
    width = area.width / 2 if area.is_box else area.width
    height = area.height / 2 if area.is_box else area.width
    up = height / _EARTH_RADIUS / _DEGREE
    edge = area.latitude - up if area.latitude < 0 else area.latitude + up
    side = width / _EARTH_RADIUS / functions.cos(edge * _DEGREE) / _DEGREE
    return area.longitude - side, area.latitude - up, area.longitude + side, area.latitude + up


def ranges(area: Area, functions: Trigonometry) -> list[tuple[int, int]]:
    """The half-open score ranges that contain all points of an area."""
    west, south, east, north = _bounds(area, functions)
    radius = sqrt((area.width / 2) ** 2 + (area.height / 2) ** 2) if area.is_box else area.width
    steps = _steps_for(radius, area.latitude)

    def edge(place: int, most: float) -> float:
        return -most + place / (1 << steps) * (2 * most)

    def place_of(x: int, y: int) -> tuple[int, int]:
        return (column + x) % (1 << steps), (row + y) % (1 << steps)

    column, row = _square(area.longitude, area.latitude, steps, LATITUDE_MAX)
    if steps > 1 and (
        edge(place_of(0, 1)[1] + 1, LATITUDE_MAX) < north
        or edge(place_of(0, -1)[1], LATITUDE_MAX) > south
        or edge(place_of(1, 0)[0] + 1, LONGITUDE_MAX) < east
        or edge(place_of(-1, 0)[0], LONGITUDE_MAX) > west
    ):
        steps -= 1
        column, row = _square(area.longitude, area.latitude, steps, LATITUDE_MAX)
    useless = set()
    if steps >= 2:
        useless |= {(0, -1)} if edge(row, LATITUDE_MAX) < south else set()
        useless |= {(0, 1)} if edge(row + 1, LATITUDE_MAX) > north else set()
        useless |= {(-1, 0)} if edge(column, LONGITUDE_MAX) < west else set()
        useless |= {(1, 0)} if edge(column + 1, LONGITUDE_MAX) > east else set()
    found: list[tuple[int, int]] = []
    shift = 2 * (STEPS - steps)
    for x, y in _NEIGHBORS:
        if (x, 0) in useless or (0, y) in useless:
            continue
        column_at, row_at = place_of(x, y) if x or y else (column, row)
        bits = _spread(column_at) << 1 | _spread(row_at)
        square = bits << shift, (bits + 1) << shift
        if square not in found[-1:]:  # neighbors can coincide if the area is very large
            found.append(square)
    return found
