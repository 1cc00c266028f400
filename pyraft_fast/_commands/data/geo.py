"""Geo commands. A location is a sorted set member whose score is its `geohash`."""

import math
from collections.abc import Callable, Hashable, Iterator
from fractions import Fraction
from itertools import islice
from typing import Any, Final, NamedTuple

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data import costs, longdouble, trigonometry
from pyraft_fast._commands.data.geo_nearest import nearest
from pyraft_fast._commands.data.geohash import (
    LATITUDE_MAX,
    LONGITUDE_MAX,
    Area,
    Trigonometry,
    decode,
    distance,
    distance_within,
    encode,
    letters,
    ranges,
)
from pyraft_fast._commands.data.zsets import do_zadd, keeps_all_scores, zset
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.spec import LOG_LINEAR, Commands
from pyraft_fast._commands.syntax import Keys
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import SortedSet
from pyraft_fast._store.words import Handler, Reply, Words, integer, number, option, syntax_error
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import NIL_ARRAY, Digits

COMMANDS: Final = Commands("geo")

_METERS: Final = {"M": 1.0, "KM": 1000.0, "FT": 0.3048, "MI": 1609.34}
_SHOWN: Final = ("WITHDIST", "WITHHASH", "WITHCOORD")
SCANNED_MAX: Final = 250_000  # locations per search, which takes about two seconds
_TOO_MANY: Final = (
    f"there are more than {SCANNED_MAX} places around: search a smaller area, or use COUNT n ANY"
)
_SIZE_MAX: Final = 1e9  # meters; larger than the earth
_OPTION_WORDS_MAX: Final = 4
_STEP_MEMBERS: Final = 1024  # fetched from the sorted set at a time


class _Hit(NamedTuple):
    member: str
    score: float
    distance: float  # in the requested unit
    place: tuple[float, float]


class _Search:
    """The parameters of a search, filled in as its arguments are parsed."""

    def __init__(self, value: SortedSet | None, may_store: bool) -> None:
        self.value = value
        self.may_store = may_store
        self.given: set[str] = set()  # the options for center and shape seen so far
        self.place = (0.0, 0.0)
        self.width = self.height = 0.0  # meters
        self.is_box = False
        self.meters = 1.0  # per unit
        self.shown: set[str] = set()
        self.order = ""
        self.count = 0
        self.is_any = False
        self.target: Any = None
        self.stores_distance = False

    @property
    def wants_nearest(self) -> bool:
        """Whether the answer is the `count` nearest places."""
        return self.count > 0 and not self.is_any and self.order != "DESC" and self.target is None


def _unit(word: object) -> float:
    if option(word) not in _METERS:
        raise CommandError("unsupported unit provided. please use M, KM, FT, MI")
    return _METERS[option(word)]


def _point(words: Words) -> tuple[float, float]:
    longitude, latitude = number(words[0]), number(words[1])
    if abs(longitude) > LONGITUDE_MAX or abs(latitude) > LATITUDE_MAX:
        raise CommandError(f"invalid longitude,latitude pair {longitude:.6f},{latitude:.6f}")
    return longitude, latitude


def _point_of(value: SortedSet | None, member: str) -> tuple[float, float]:
    """A member's coordinates, or an arbitrary point if the key is missing."""
    if value is None:
        return 0.0, 0.0
    score = value.score(member)
    if score is None:
        raise CommandError("could not decode requested zset member")
    return decode(score)


def _show_place(place: tuple[float, float]) -> list[Digits]:
    return [Digits(longdouble.show(Fraction(part))) for part in place]


@COMMANDS.write(
    "GEOADD key [NX|XX] [CH] longitude latitude member ...",
    "3.2.0",
    "Adds locations.",
    idle=lambda context, words: keeps_all_scores(context, _as_zadd(words)),
    level=2,
    repeatable=True,
    events=events.added_scores,
)
def do_geoadd(context: Context, words: Words) -> int | float | None:
    return do_zadd(context, _as_zadd(words))


def _as_zadd(words: Words) -> Words:
    at = 2
    while at < len(words) and option(words[at]) in ("NX", "XX", "CH"):
        at += 1
    options = set(map(option, words[2:at]))
    if (len(words) - at) % 3 or {"NX", "XX"} <= options:
        raise syntax_error()
    pairs: list[Any] = []
    for place in range(at, len(words), 3):
        pairs += (float(encode(*_point(words[place : place + 2]))), words[place + 2])
    return ["zadd", words[1], *words[2:at], *pairs]


@COMMANDS.read("GEOPOS key [member ...]", "3.2.0", "Returns longitudes and latitudes.")
def do_geopos(context: Context, words: Words) -> list[Reply]:
    value = zset(context.store.find(words[1])) or SortedSet()
    scores = map(value.score, words[2:])
    return [NIL_ARRAY if score is None else _show_place(decode(score)) for score in scores]


@COMMANDS.read("GEOHASH key [member ...]", "3.2.0", "Returns geohash strings.")
def do_geohash(context: Context, words: Words) -> list[str | None]:
    value = zset(context.store.find(words[1])) or SortedSet()
    return [None if score is None else letters(score) for score in map(value.score, words[2:])]


@COMMANDS.read(
    "GEODIST key member1 member2 [M|KM|FT|MI]",
    "3.2.0",
    "Returns the distance between two members.",
)
def do_geodist(context: Context, words: Words) -> str | None:
    if len(words) > 5:
        raise syntax_error()
    meters = _unit(words[4]) if len(words) == 5 else 1.0
    value = zset(context.store.find(words[1])) or SortedSet()
    first, second = value.score(words[2]), value.score(words[3])
    if first is None or second is None:
        return None
    return f"{distance(*decode(first), *decode(second), math) / meters:.4f}"


def _read_area(words: Words, request: _Search, is_box: bool) -> None:
    """Parse a radius, or a width and height, followed by the unit."""
    sizes = []
    for word, name in zip(words, ("width", "height") if is_box else ("radius",), strict=False):
        sizes.append(number(word, f"need numeric {name}"))
    if min(sizes) < 0:
        what = "height or width" if is_box else "radius"
        raise CommandError(f"{what} cannot be negative")
    request.meters = _unit(words[len(sizes)])
    sizes = [min(size * request.meters, _SIZE_MAX) for size in sizes]
    request.width, request.height = sizes[0], sizes[-1]
    request.is_box = is_box


def _read_option(request: _Search, words: Words) -> int:
    """Parse an option common to all searches. Returns the words consumed, or 0 for no match."""
    name, left = option(words[0]), len(words) - 1
    if name in _SHOWN:
        request.shown.add(name)
    elif name == "ANY":
        request.is_any = True
    elif name in ("ASC", "DESC"):
        request.order = name
    elif name == "COUNT" and left >= 1:
        request.count = integer(words[1])
        if request.count <= 0:
            raise CommandError("COUNT must be > 0")
        return 2
    else:
        return 0
    return 1


def _read_store(request: _Search, words: Words) -> int:
    """Like `_read_option`, for the options of GEORADIUS."""
    name = option(words[0])
    if name not in ("STORE", "STOREDIST") or len(words) < 2 or not request.may_store:
        return 0
    request.target, request.stores_distance = words[1], name == "STOREDIST"
    return 2


def _read_search(request: _Search, words: Words) -> int:
    """Like `_read_option`, for the options of GEOSEARCH."""
    name = option(words[0])
    if name == "STOREDIST" and request.may_store:
        request.stores_distance = True
        return 1
    size, other = _SEARCH_OPTIONS.get(name, (0, ""))
    if not size or len(words) < size or other in request.given:
        return 0
    request.given.add(name)
    if name == "FROMMEMBER":
        request.place = _point_of(request.value, words[1])
    elif name == "FROMLONLAT":
        request.place = _point(words[1:])
    else:
        _read_area(words[1:], request, name == "BYBOX")
    return size


_SEARCH_OPTIONS: Final = {  # each option's word count, and the option it conflicts with
    "FROMMEMBER": (2, "FROMLONLAT"),
    "FROMLONLAT": (3, "FROMMEMBER"),
    "BYRADIUS": (3, "BYBOX"),
    "BYBOX": (4, "BYRADIUS"),
}


def _read_options(
    request: _Search, words: Words, read_own: Callable[[_Search, Words], int]
) -> None:
    at = 0
    while at < len(words):
        rest = words[at : at + _OPTION_WORDS_MAX]
        taken = _read_option(request, rest) or read_own(request, rest)
        if not taken:
            raise syntax_error()
        at += taken


def _check(request: _Search, who: str) -> None:
    if request.target is not None and request.shown:
        raise CommandError(f"{who} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")


def _check_count(request: _Search) -> None:
    if request.is_any and not request.count:
        raise CommandError("the ANY argument requires COUNT argument")


def _members(
    value: SortedSet, request: _Search, area: Area, squares: list[tuple[int, int]]
) -> Iterator[tuple[str, float]]:
    """Yield the members that may be in the result. Raises CommandError if there are too many."""
    spans = [
        [value.place_of_score(float(score), above=False) for score in square] for square in squares
    ]
    left = SCANNED_MAX
    total = sum(stop - start for start, stop in spans)
    if not request.is_any and total > left:
        raise CommandError(_TOO_MANY)  # refuse before doing any work
    if request.wants_nearest and total > thresholds.geo_nearest_share * request.count:
        yield from nearest(value, squares, area, request.count)
        return
    for start, stop in spans:
        for at in range(start, stop, _STEP_MEMBERS):
            members = value.slice(at, min(stop, at + _STEP_MEMBERS))
            left -= len(members)
            if left < 0:
                raise CommandError(_TOO_MANY)
            yield from members


def _search(request: _Search) -> list[_Hit]:
    """Find the members in an area. Stored results must not depend on the local math library."""
    if request.value is None:
        return []
    functions: Trigonometry = math if request.target is None else trigonometry
    area = Area(*request.place, request.width, request.height, request.is_box)

    def found_in(value: SortedSet) -> Iterator[_Hit]:
        for member, score in _members(value, request, area, ranges(area, functions)):
            place = decode(score)
            meters = distance_within(area, *place, functions)
            if meters is not None:
                yield _Hit(member, score, meters / request.meters, place)

    found = list(islice(found_in(request.value), request.count if request.is_any else None))
    if request.order or (request.count and not request.is_any):
        found.sort(key=lambda one: one.distance, reverse=request.order == "DESC")
    return found[: request.count or None]


def _answer(store: Store, request: _Search) -> list[Reply] | int:
    """Run a search, and return or store its result."""
    found = _search(request)
    if request.target is None:
        return [_show(point, request.shown) for point in found]
    is_far = request.stores_distance
    scores = [(point.member, point.distance if is_far else point.score) for point in found]
    return store.put_result(request.target, SortedSet(scores))


def _show(one: _Hit, shown: set[str]) -> Reply:
    if not shown:
        return one.member
    reply: list[Any] = [one.member]
    if "WITHDIST" in shown:
        reply.append(f"{one.distance:.4f}")
    if "WITHHASH" in shown:
        reply.append(int(one.score))
    if "WITHCOORD" in shown:
        reply.append(_show_place(one.place))
    return reply


def _searched(store: Store, words: Words, target: Hashable = None) -> list[Reply] | int:
    """Run GEOSEARCH on the key in `words[1]`, storing the result if there is a `target`."""
    request = _Search(zset(store.find(words[1])), target is not None)
    request.target = target
    _read_options(request, words[2:], _read_search)
    name = str(words[0])
    _check(request, "GEOSEARCHSTORE")
    if not request.given & {"FROMMEMBER", "FROMLONLAT"}:
        raise CommandError(f"exactly one of FROMMEMBER or FROMLONLAT can be specified for {name}")
    if not request.given & {"BYRADIUS", "BYBOX"}:
        raise CommandError(f"exactly one of BYRADIUS and BYBOX can be specified for {name}")
    _check_count(request)
    return _answer(store, request)


_AREA: Final = (
    "<FROMMEMBER member|FROMLONLAT longitude latitude> "
    "<BYRADIUS radius unit|BYBOX width height unit> [ASC|DESC] [COUNT count] [ANY]"
)


@COMMANDS.read(
    f"GEOSEARCH key {_AREA} [WITHCOORD] [WITHDIST] [WITHHASH]",
    "6.2.0",
    "Returns the members in a circle or box.",
    complexity=LOG_LINEAR,
    price=costs.area,
)
def do_geosearch(context: Context, words: Words) -> list[Reply] | int:
    return _searched(context.store, words)


@COMMANDS.write(
    f"GEOSEARCHSTORE destination source {_AREA} [STOREDIST]",
    "6.2.0",
    "Stores the members in a circle or box.",
    level=2,
    access="W R",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.area,
    events=events.stores("geosearchstore"),
)
def do_geosearchstore(context: Context, words: Words) -> list[Reply] | int:
    return _searched(context.store, [words[0], *words[2:]], words[1])


def _read_radius(store: Store, words: Words, by_member: bool, may_store: bool = True) -> _Search:
    """Parse the arguments of GEORADIUS and its variants."""
    request = _Search(zset(store.find(words[1])), may_store)
    at = 3 if by_member else 4
    if not by_member:
        request.place = _point(words[2:4])
    if request.value is not None or not by_member:
        request.place = _point_of(request.value, words[2]) if by_member else request.place
        _read_area(words[at:], request, is_box=False)
    _read_options(request, words[at + 2 :], _read_store)
    _check(request, "STORE option in GEORADIUS")
    _check_count(request)
    return request


def _without_store(by_member: bool) -> Handler:
    """Build the handler for calls without STORE, which change nothing."""

    def answer(context: Context, words: Words) -> object:
        request = _read_radius(context.store, words, by_member)
        return _answer(context.store, request) if request.target is None else NotImplemented

    return answer


_RADIUS: Final = "radius unit [WITHCOORD] [WITHDIST] [WITHHASH] [COUNT count] [ANY] [ASC|DESC]"
_STORE: Final = "[STORE key|STOREDIST key]"


def _keys_from(first: int) -> Callable[[Words], list[tuple[str, str]]]:
    """Find the keys of a command whose options begin at word `first`."""

    def find(words: Words) -> list[tuple[str, str]]:
        places = range(first, len(words) - 1)
        stored = [words[at + 1] for at in places if option(words[at]) in ("STORE", "STOREDIST")]
        return [(str(words[1]), "R"), *((str(key), "W") for key in stored)]

    return find


@COMMANDS.write(
    f"GEORADIUS key longitude latitude {_RADIUS} {_STORE}",
    "3.2.0",
    "Returns or stores the members in a circle around a point.",
    keys=Keys(1, 1, 1),
    level=2,
    idle=_without_store(by_member=False),
    access="R W",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.area,
    find_keys=_keys_from(6),
    events=events.may_store(events.ZSET, "georadiusstore"),
)
def do_georadius(context: Context, words: Words) -> list[Reply] | int:
    return _answer(context.store, _read_radius(context.store, words, by_member=False))


@COMMANDS.write(
    f"GEORADIUSBYMEMBER key member {_RADIUS} {_STORE}",
    "3.2.0",
    "Returns or stores the members in a circle around one of them.",
    keys=Keys(1, 1, 1),
    level=2,
    idle=_without_store(by_member=True),
    access="R W",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.area,
    find_keys=_keys_from(5),
    events=events.may_store(events.ZSET, "georadiusstore"),
)
def do_georadiusbymember(context: Context, words: Words) -> list[Reply] | int:
    return _answer(context.store, _read_radius(context.store, words, by_member=True))


@COMMANDS.read(
    f"GEORADIUS_RO key longitude latitude {_RADIUS}",
    "3.2.10",
    "Returns the members in a circle around a point.",
    complexity=LOG_LINEAR,
    price=costs.area,
)
def do_georadius_ro(context: Context, words: Words) -> list[Reply] | int:
    return _answer(
        context.store, _read_radius(context.store, words, by_member=False, may_store=False)
    )


@COMMANDS.read(
    f"GEORADIUSBYMEMBER_RO key member {_RADIUS}",
    "3.2.10",
    "Returns the members in a circle around one of them.",
    complexity=LOG_LINEAR,
    price=costs.area,
)
def do_georadiusbymember_ro(context: Context, words: Words) -> list[Reply] | int:
    return _answer(
        context.store, _read_radius(context.store, words, by_member=True, may_store=False)
    )
