# cython: language_level=3, auto_pickle=False, autotestdict=False, cdivision=True
# distutils: extra_compile_args = -ffp-contract=off
"""Coordinates as 52-bit numbers, their distances, and the squares that a search has to cover.

Longitude and latitude bits alternate, and each bit halves the remaining area, so a square is a
range of numbers. We choose squares as Redis does, because that determines the order of results.

Scores and stored distances must be the same on every processor. The flag above keeps the compiler
from fusing a multiplication and an addition, which would round once instead of twice.
"""

cimport cython
from libc cimport math
from libc.math cimport M_PI, fabs, sqrt
from libc.stdint cimport int64_t, uint64_t

include "_geo_trigonometry.pxi"

cdef extern from *:
    """
    #define GEO_LONGITUDE_MAX 180.0
    #define GEO_LATITUDE_MAX 85.05112878 /* the edge of the square Mercator map */
    #define EARTH_METERS 6372797.560856 /* its radius */
    #define MERCATOR_METERS 20037726.37
    #define ROUNDING_METERS 1.0 /* more than any distance is off */
    #define DEGREE (M_PI / 180.0)
    """
    const double GEO_LONGITUDE_MAX, GEO_LATITUDE_MAX, DEGREE
    const double EARTH_METERS, MERCATOR_METERS, ROUNDING_METERS

cdef enum:
    STEPS = 26  # bits per coordinate

LONGITUDE_MAX = GEO_LONGITUDE_MAX
LATITUDE_MAX = GEO_LATITUDE_MAX

cdef const char* LETTERS = b"0123456789bcdefghjkmnpqrstuvwxyz"
# The offsets of a square's neighbors, in the order that Redis searches them.
cdef int[9] EASTWARD = [0, 0, 0, 1, -1, 1, -1, 1, -1]
cdef int[9] NORTHWARD = [0, 1, -1, 0, 0, 1, 1, -1, -1]

cdef struct Point:
    double longitude
    double latitude


# Scores

cdef uint64_t spread(uint64_t bits) noexcept:
    """Insert a zero before each bit."""
    bits = (bits | bits << 16) & 0x0000FFFF0000FFFFULL
    bits = (bits | bits << 8) & 0x00FF00FF00FF00FFULL
    bits = (bits | bits << 4) & 0x0F0F0F0F0F0F0F0FULL
    bits = (bits | bits << 2) & 0x3333333333333333ULL
    return (bits | bits << 1) & 0x5555555555555555ULL


cdef uint64_t squeezed(uint64_t bits) noexcept:
    """Extract every other bit, starting with the lowest."""
    bits &= 0x5555555555555555ULL
    bits = (bits | bits >> 1) & 0x3333333333333333ULL
    bits = (bits | bits >> 2) & 0x0F0F0F0F0F0F0F0FULL
    bits = (bits | bits >> 4) & 0x00FF00FF00FF00FFULL
    bits = (bits | bits >> 8) & 0x0000FFFF0000FFFFULL
    return (bits | bits >> 16) & 0x00000000FFFFFFFFULL


cdef inline int64_t square_of(double degrees, double most, int steps) noexcept:
    """A coordinate's column or row, from the southwest, in a grid of 2 ** steps squares a side."""
    return <int64_t> ((degrees + most) / (2 * most) * (1 << steps))


cdef inline double edge_of(int64_t square, double most, int steps) noexcept:
    """The coordinate at which a column or row begins."""
    return -most + <double> square / (1 << steps) * (2 * most)


cdef uint64_t bits_of(Point point, double north) noexcept:
    """Encode a point on a map that extends `north` degrees either side of the equator."""
    cdef uint64_t column = square_of(point.longitude, GEO_LONGITUDE_MAX, STEPS)
    return spread(column) << 1 | spread(square_of(point.latitude, north, STEPS))


cdef inline double middle_of(int64_t square, double most) noexcept:
    cdef double middle = (edge_of(square, most, STEPS) + edge_of(square + 1, most, STEPS)) / 2
    return max(-most, min(most, middle))


cdef Point point_of(double score) noexcept:
    return point_at(<int64_t> score if fabs(score) < 2.0**63 else 0)  # ZADD stores any score


cdef Point point_at(uint64_t bits) noexcept:
    return Point(
        middle_of(squeezed(bits >> 1), GEO_LONGITUDE_MAX),
        middle_of(squeezed(bits), GEO_LATITUDE_MAX),
    )


def encode(double longitude, double latitude, /):
    """The score of a point on the map."""
    return <double> bits_of(Point(longitude, latitude), GEO_LATITUDE_MAX)


def decode(double score, /):
    """The longitude and latitude of the center of a score's square."""
    cdef Point point = point_of(score)
    return point.longitude, point.latitude


def letters(double score, /):
    """The standard geohash: 11 characters, the last of which is always 0."""
    cdef uint64_t bits = bits_of(point_of(score), 90.0)
    cdef char text[11]
    cdef int at
    for at in range(10):
        text[at] = LETTERS[bits >> (47 - 5 * at) & 31]
    text[10] = LETTERS[0]
    return text[:11].decode("ascii")


# Distances

cdef inline double north_meters(Point one, Point other) noexcept:
    return EARTH_METERS * fabs(other.latitude * DEGREE - one.latitude * DEGREE)


cdef double meters_between(Point one, Point other, const Trigonometry* functions) noexcept:
    cdef double v = functions.sin((other.longitude * DEGREE - one.longitude * DEGREE) / 2)
    if v == 0:
        return north_meters(one, other)
    cdef double first = one.latitude * DEGREE, second = other.latitude * DEGREE
    cdef double u = functions.sin((second - first) / 2)
    cdef double a = u * u + functions.cos(first) * functions.cos(second) * v * v
    return 2.0 * EARTH_METERS * functions.asin(min(1.0, sqrt(a)))


def distance(double score, double other_score, /):
    """The meters between two locations, by the host's math library."""
    return meters_between(point_of(score), point_of(other_score), &HOSTS)


cdef int steps_for(double radius, double latitude) noexcept:
    """The finest grid in which nine squares cover a circle."""
    cdef int steps = -1
    if radius == 0:
        return STEPS
    while radius < MERCATOR_METERS:
        radius *= 2
        steps += 1
    steps -= (fabs(latitude) > 66) + (fabs(latitude) > 80)  # meridians converge near the poles
    return max(1, min(<int> STEPS, steps))


@cython.final
cdef class Area:
    """The area of a search: a box, or a circle whose radius is `width`. Sizes are in meters.

    If the results will be stored, `is_portable` makes them independent of the host's math library.
    """

    cdef Point center
    cdef double width
    cdef double height
    cdef bint is_box
    cdef const Trigonometry* functions

    def __cinit__(
        self, double longitude, double latitude, double width, double height, bint is_box,
        bint is_portable, /,
    ):
        self.center, self.width, self.height = Point(longitude, latitude), width, height
        self.is_box = is_box
        self.functions = &PORTABLE if is_portable else &HOSTS

    def hits(self, list flat not None, double unit_meters, /):
        """Return (distance, member, score) for those members that are inside, in their order.

        In `flat`, each member is followed by its score.
        """
        cdef Py_ssize_t at
        cdef double meters
        cdef list found = []
        for at in range(1, len(flat), 2):
            meters = self.meters_within(point_of(flat[at]))
            if meters >= 0:
                found.append((meters / unit_meters, flat[at - 1], flat[at]))
        return found

    cdef double meters_within(self, Point point) noexcept:
        """A point's distance from the center, or -1 if it is outside."""
        cdef Point abreast = Point(self.center.longitude, point.latitude)
        if self.is_box and (
            north_meters(point, self.center) > self.height / 2
            or meters_between(point, abreast, self.functions) > self.width / 2
        ):
            return -1
        cdef double meters = meters_between(self.center, point, self.functions)
        return meters if self.is_box or meters <= self.width else -1

    def least_distance(self, uint64_t low, uint64_t high, /):
        """Meters that every point of a square, given by its scores, is away from the center."""
        cdef Point first = point_at(low), last = point_at(high - 1)
        cdef Point middle = Point(
            (first.longitude + last.longitude) / 2, (first.latitude + last.latitude) / 2
        )
        # No point is farther from the middle than half the square's width plus half its height.
        cdef double degrees = last.longitude - first.longitude + last.latitude - first.latitude
        cdef double reach = EARTH_METERS * DEGREE * degrees / 2
        return meters_between(self.center, middle, self.functions) - reach - ROUNDING_METERS

    def squares(self, /):
        """The half-open score ranges that contain all points of the area."""
        cdef Point center = self.center
        cdef double across = self.width / 2 if self.is_box else self.width
        cdef double along = self.height / 2 if self.is_box else self.width
        cdef double up = along / EARTH_METERS / DEGREE
        cdef double widest = center.latitude - up if center.latitude < 0 else center.latitude + up
        cdef double side = across / EARTH_METERS / self.functions.cos(widest * DEGREE) / DEGREE

        cdef double radius = sqrt(across * across + along * along) if self.is_box else self.width
        cdef int steps = steps_for(radius, center.latitude)
        if steps > 1 and not (
            neighbors_cover(center.longitude, side, GEO_LONGITUDE_MAX, steps)
            and neighbors_cover(center.latitude, up, GEO_LATITUDE_MAX, steps)
        ):
            steps -= 1

        cdef int64_t column, row
        cdef int at, shift = 2 * (STEPS - steps)
        cdef uint64_t bits, last_bits = 0
        cdef list found = []
        for at in range(9):
            column = neighbor(center.longitude, side, GEO_LONGITUDE_MAX, steps, EASTWARD[at])
            row = neighbor(center.latitude, up, GEO_LATITUDE_MAX, steps, NORTHWARD[at])
            if column < 0 or row < 0:
                continue
            if at:  # neighbors wrap around the map
                column, row = column & ((1 << steps) - 1), row & ((1 << steps) - 1)
            bits = spread(column) << 1 | spread(row)
            if at == 0 or bits != last_bits:  # they can coincide if the area is very large
                found.append((<double> (bits << shift), <double> ((bits + 1) << shift)))
            last_bits = bits
        return found


cdef bint neighbors_cover(double degrees, double reach, double most, int steps) noexcept:
    """Whether a coordinate's column or row and its two neighbors extend `reach` to both sides."""
    cdef int64_t square = square_of(degrees, most, steps), mask = (1 << steps) - 1
    return (
        edge_of(((square + 1) & mask) + 1, most, steps) >= degrees + reach
        and edge_of((square - 1) & mask, most, steps) <= degrees - reach
    )


cdef int64_t neighbor(double degrees, double reach, double most, int steps, int offset) noexcept:
    """The column or row at an offset from a coordinate's own, or -1 if that is out of reach."""
    cdef int64_t square = square_of(degrees, most, steps)
    if offset < 0:
        if steps > 1 and edge_of(square, most, steps) < degrees - reach:
            return -1
        return square - 1 + (1 << steps)
    if offset > 0 and steps > 1 and edge_of(square + 1, most, steps) > degrees + reach:
        return -1
    return square + offset
