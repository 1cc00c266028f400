"""Places on the globe as numbers of 52 bits, and the squares that a search has to look at.

Halves of the world are told apart by the first bits, halves of those by the next ones: bits of
latitude and longitude take turns. So a square is a range of numbers. Squares are chosen as Redis
chooses them, since that decides the order of what is found.

Functions that need an angle's sine take `functions`: `math`, or where something is to be stored,
`trigonometry`.
"""

from __future__ import annotations

from math import pi, sqrt
from typing import Any, Final, NamedTuple

LONGITUDE_MAX: Final = 180.0
LATITUDE_MAX: Final = 85.05112878  # of the Mercator projection's square
STEPS: Final = 26  # bits of each
_EARTH_RADIUS: Final = 6372797.560856  # meters
_MERCATOR_MAX: Final = 20037726.37
_LETTERS: Final = "0123456789bcdefghjkmnpqrstuvwxyz"
_DEGREE: Final = pi / 180.0
# How to pull every other bit together, in steps: shift, mask
_SQUEEZES: Final = (
    (1, 0x3333333333333333),
    (2, 0x0F0F0F0F0F0F0F0F),
    (4, 0x00FF00FF00FF00FF),
    (8, 0x0000FFFF0000FFFF),
    (16, 0x00000000FFFFFFFF),
)
_NEIGHBORS: Final = (  # steps east and north, in the order in which Redis looks at them
    (0, 0), (0, 1), (0, -1), (1, 0), (-1, 0), (1, 1), (-1, 1), (1, -1), (-1, -1),
)  # fmt: skip


class Area(NamedTuple):
    """What a search covers: a circle of `width` around a point, or a box."""

    longitude: float
    latitude: float
    width: float  # meters
    height: float  # the same, or 0.0 for a circle
    is_box: bool


def _spread(value: int) -> int:
    """A zero in front of each bit."""
    return int(f"{value:b}", 4)


def _squeezed(value: int) -> int:
    """Every other bit, from the last one."""
    value &= 0x5555555555555555
    for shift, mask in _SQUEEZES:
        value = (value | value >> shift) & mask
    return value


def _square(longitude: float, latitude: float, steps: int, north: float) -> tuple[int, int]:
    """Which square has a point, from the west and from the south, of 2 ** steps each way."""
    count = 1 << steps
    return (
        int((longitude + LONGITUDE_MAX) / (2 * LONGITUDE_MAX) * count),
        int((latitude + north) / (2 * north) * count),
    )


def encode(longitude: float, latitude: float, north: float = LATITUDE_MAX) -> int:
    """The number of a point, where the world ends `north` and south of the equator."""
    east, up = _square(longitude, latitude, STEPS, north)
    return _spread(east) << 1 | _spread(up)


def decode(score: float) -> tuple[float, float]:
    """Longitude and latitude in the middle of the square that a number stands for."""
    bits = int(score) if abs(score) < 1 << 63 else 0  # any score may be in a sorted set
    places = _squeezed(bits >> 1), _squeezed(bits)
    found = []
    for place, most in zip(places, (LONGITUDE_MAX, LATITUDE_MAX), strict=True):
        low = -most + place / (1 << STEPS) * (2 * most)
        high = -most + (place + 1) / (1 << STEPS) * (2 * most)
        found.append(max(-most, min(most, (low + high) / 2)))
    return found[0], found[1]


def letters(score: float) -> str:
    """The geohash that others use: 11 letters, the last one always 0."""
    bits = encode(*decode(score), north=90.0)
    return "".join(_LETTERS[bits >> shift & 31] for shift in range(47, -1, -5)) + _LETTERS[0]


def distance(
    longitude: float, latitude: float, longitude2: float, latitude2: float, functions: Any
) -> float:
    """Meters between two points."""
    v = functions.sin((longitude2 * _DEGREE - longitude * _DEGREE) / 2)
    if v == 0:
        return _north_distance(latitude, latitude2)
    first, second = latitude * _DEGREE, latitude2 * _DEGREE
    u = functions.sin((second - first) / 2)
    a = u * u + functions.cos(first) * functions.cos(second) * v * v
    return float(2.0 * _EARTH_RADIUS * functions.asin(min(1.0, sqrt(a))))


def _north_distance(latitude: float, latitude2: float) -> float:
    return _EARTH_RADIUS * abs(latitude2 * _DEGREE - latitude * _DEGREE)


def distance_within(area: Area, longitude: float, latitude: float, functions: Any) -> float | None:
    """Meters from the middle of an area to a point in it; None for a point outside."""
    if area.is_box:
        if _north_distance(latitude, area.latitude) > area.height / 2:
            return None
        east = distance(longitude, latitude, area.longitude, latitude, functions)
        if east > area.width / 2:
            return None
    found = distance(area.longitude, area.latitude, longitude, latitude, functions)
    return found if area.is_box or found <= area.width else None


def _steps_for(radius: float, latitude: float) -> int:
    """How small squares may be of which nine cover a circle."""
    if radius == 0:
        return STEPS
    steps = -1
    while radius < _MERCATOR_MAX:
        radius *= 2
        steps += 1
    steps -= (abs(latitude) > 66) + (abs(latitude) > 80)  # meridians are closer there
    return max(1, min(STEPS, steps))


def _bounds(area: Area, functions: Any) -> tuple[float, float, float, float]:
    """West, south, east and north of what an area covers, in degrees."""
    width = area.width / 2 if area.is_box else area.width
    height = area.height / 2 if area.is_box else area.width
    up = height / _EARTH_RADIUS / _DEGREE
    edge = area.latitude - up if area.latitude < 0 else area.latitude + up
    side = width / _EARTH_RADIUS / functions.cos(edge * _DEGREE) / _DEGREE
    return area.longitude - side, area.latitude - up, area.longitude + side, area.latitude + up


def ranges(area: Area, functions: Any) -> list[tuple[int, int]]:
    """The ranges of numbers, from one to before another, in which the points of an area are."""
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
        if square not in found[-1:]:  # of a very large area two neighbors may be one
            found.append(square)
    return found
