"""Geo commands. A location is a sorted set member whose score encodes its coordinates (`_geo`)."""

from collections.abc import Callable, Hashable
from operator import itemgetter
from typing import Any, Final

from pyraft_fast._base import event_classes
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.data import costs
from pyraft_fast._commands.data.geo_nearest import nearest
from pyraft_fast._commands.data.zsets import (
    Ranked,
    do_zadd,
    keeps_all_scores,
    ranks_of,
    score_of,
    scores_of,
    zset_or_view,
)
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.documentation import LOG_LINEAR
from pyraft_fast._commands.notifications import events
from pyraft_fast._commands.syntax import Keys
from pyraft_fast._native._geo import (
    LATITUDE_MAX,
    LONGITUDE_MAX,
    Area,
    decode,
    distance,
    encode,
    letters,
)
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import SortedSet
from pyraft_fast._store.words import Handler, Words, integer, number, option, syntax_error
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import NIL_ARRAY, Digits

COMMANDS: Final = Commands("geo")

_METERS: Final = {"M": 1.0, "KM": 1000.0, "FT": 0.3048, "MI": 1609.34}
_SEARCH_OPTION_WORDS: Final = {"FROMMEMBER": 2, "FROMLONLAT": 3, "BYRADIUS": 3, "BYBOX": 4}
SCANNED_MAX: Final = 250_000  # locations per search
_TOO_MANY: Final = (
    f"there are more than {SCANNED_MAX} places around: search a smaller area, or use COUNT n ANY"
)
_SIZE_MAX: Final = 1e9  # meters; larger than the earth
_STEP_MEMBERS: Final = 1024  # fetched from the sorted set at a time
_DISTANCE: Final = itemgetter(0)

Hit = Any  # a member's distance in the requested unit, its name, and its score


class _Search:
    """The parameters of a search, filled in as its arguments are parsed."""

    def __init__(self, value: Ranked | None, may_store: bool) -> None:
        self.value = value
        self.may_store = may_store
        self.center_option = self.shape_option = ""  # those that GEOSEARCH has been given
        self.place = (0.0, 0.0)
        self.width = self.height = 0.0  # meters
        self.is_box = False
        self.meters = 1.0  # per unit
        self.shown: list[str] = []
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
    meters = _METERS.get(option(word))
    if meters is None:
        raise CommandError("unsupported unit provided. please use M, KM, FT, MI")
    return meters


def _point(words: Words, at: int) -> tuple[float, float]:
    longitude, latitude = number(words[at]), number(words[at + 1])
    if abs(longitude) > LONGITUDE_MAX or abs(latitude) > LATITUDE_MAX:
        raise CommandError(f"invalid longitude,latitude pair {longitude:.6f},{latitude:.6f}")
    return longitude, latitude


def _point_of(value: Ranked | None, member: object) -> tuple[float, float]:
    """A member's coordinates, or an arbitrary point if the key is missing."""
    if value is None:
        return 0.0, 0.0
    score = score_of(value, member)
    if score is None:
        raise CommandError("could not decode requested zset member")
    return decode(score)


def _show_place(score: float) -> list[Digits]:
    return [Digits(f"{part:.17f}".rstrip("0").rstrip(".")) for part in decode(score)]


def _keeps_all_places(context: Context, words: Words) -> object:
    return keeps_all_scores(context, _as_zadd(words))


@COMMANDS.write(
    "GEOADD key [NX|XX] [CH] longitude latitude member ...",
    "3.2.0",
    "Adds locations.",
    noop=_keeps_all_places,
    level=2,
    repeatable=True,
    events=events.added_scores,
)
def do_geoadd(context: Context, words: Words) -> object:
    return do_zadd(context, _as_zadd(words))


def _as_zadd(words: Words) -> Words:
    at = 2
    options: list[str] = []
    while at < len(words) and option(words[at]) in ("NX", "XX", "CH"):
        options.append(option(words[at]))
        at += 1
    if (len(words) - at) % 3 or ("NX" in options and "XX" in options):
        raise syntax_error()
    zadd: list[Any] = ["zadd", words[1], *options]
    for place in range(at, len(words), 3):
        longitude, latitude = _point(words, place)
        # A packed set takes only texts. A score is a whole number, which its digits give exactly.
        zadd += [str(int(encode(longitude, latitude))), words[place + 2]]
    return zadd


@COMMANDS.read("GEOPOS key [member ...]", "3.2.0", "Returns longitudes and latitudes.")
def do_geopos(context: Context, words: Words) -> list[object]:
    scores = scores_of(context.store, words, len(words))
    return [NIL_ARRAY if score is None else _show_place(score) for score in scores]


@COMMANDS.read("GEOHASH key [member ...]", "3.2.0", "Returns geohash strings.")
def do_geohash(context: Context, words: Words) -> list[str | None]:
    scores = scores_of(context.store, words, len(words))
    return [None if score is None else letters(score) for score in scores]


@COMMANDS.read(
    "GEODIST key member1 member2 [M|KM|FT|MI]",
    "3.2.0",
    "Returns the distance between two members.",
)
def do_geodist(context: Context, words: Words) -> str | None:
    if len(words) > 5:
        raise syntax_error()
    meters = _unit(words[4]) if len(words) == 5 else 1.0
    first, second = scores_of(context.store, words, 4)
    if first is None or second is None:
        return None
    return f"{distance(first, second) / meters:.4f}"


def _read_area(request: _Search, words: Words, at: int, is_box: bool) -> None:
    """Parse a radius, or a width and height, followed by the unit."""
    width = number(words[at], "need numeric width" if is_box else "need numeric radius")
    height = number(words[at + 1], "need numeric height") if is_box else width
    if width < 0 or height < 0:
        what = "height or width" if is_box else "radius"
        raise CommandError(f"{what} cannot be negative")
    request.meters = _unit(words[at + (2 if is_box else 1)])
    request.width = min(width * request.meters, _SIZE_MAX)
    request.height = min(height * request.meters, _SIZE_MAX)
    request.is_box = is_box


def _read_option(request: _Search, name: str, words: Words, at: int) -> int:
    """Parse an option common to all searches. Returns the words consumed, or 0 for no match."""
    if name in ("WITHDIST", "WITHHASH", "WITHCOORD"):
        request.shown.append(name)
    elif name == "ANY":
        request.is_any = True
    elif name in ("ASC", "DESC"):
        request.order = name
    elif name == "COUNT" and at + 1 < len(words):
        request.count = integer(words[at + 1])
        if request.count <= 0:
            raise CommandError("COUNT must be > 0")
        return 2
    else:
        return 0
    return 1


def _read_store(request: _Search, name: str, words: Words, at: int) -> int:
    """Like `_read_option`, for the options of GEORADIUS."""
    if name not in ("STORE", "STOREDIST") or at + 1 == len(words) or not request.may_store:
        return 0
    request.target, request.stores_distance = words[at + 1], name == "STOREDIST"
    return 2


def _read_search(request: _Search, name: str, words: Words, at: int) -> int:
    """Like `_read_option`, for the options of GEOSEARCH."""
    if name == "STOREDIST" and request.may_store:
        request.stores_distance = True
        return 1
    size = _SEARCH_OPTION_WORDS.get(name, 0)
    if not size or at + size > len(words):
        return 0

    if name in ("FROMMEMBER", "FROMLONLAT"):
        if request.center_option not in ("", name):
            return 0
        request.center_option = name
        is_member = name == "FROMMEMBER"
        request.place = (
            _point_of(request.value, words[at + 1]) if is_member else _point(words, at + 1)
        )
    else:
        if request.shape_option not in ("", name):
            return 0
        request.shape_option = name
        _read_area(request, words, at + 1, name == "BYBOX")
    return size


def _read_options(request: _Search, words: Words, at: int, is_radius: bool) -> None:
    while at < len(words):
        name = option(words[at])
        taken = _read_option(request, name, words, at)
        if not taken and is_radius:
            taken = _read_store(request, name, words, at)
        elif not taken:
            taken = _read_search(request, name, words, at)
        if not taken:
            raise syntax_error()
        at += taken


def _check(request: _Search, who: str) -> None:
    if request.target is not None and request.shown:
        raise CommandError(f"{who} is not compatible with WITHDIST, WITHHASH and WITHCOORD options")


def _check_count(request: _Search) -> None:
    if request.is_any and not request.count:
        raise CommandError("the ANY argument requires COUNT argument")


def _hits(ranks: Any, request: _Search, area: Area) -> list[Hit]:
    """The members in an area, or enough of them. Raises CommandError if there are too many."""
    squares = area.squares()
    spans: list[tuple[int, int]] = []
    total = 0
    for low, high in squares:
        start: int = ranks.place_of_score(low, False)
        stop: int = ranks.place_of_score(high, False)
        if start < stop:
            spans.append((start, stop))
            total += stop - start
    if not request.is_any and total > SCANNED_MAX:
        raise CommandError(_TOO_MANY)  # refuse before doing any work
    if request.wants_nearest and total > thresholds.geo_nearest_share * request.count:
        return area.hits(nearest(ranks, squares, area, request.count), request.meters)

    found: list[Hit] = []
    left = SCANNED_MAX
    for start, stop in spans:
        for at in range(start, stop, _STEP_MEMBERS):
            end = min(stop, at + _STEP_MEMBERS)
            left -= end - at
            if left < 0:
                raise CommandError(_TOO_MANY)
            found += area.hits(ranks.flat(at, end), request.meters)
            if request.is_any and len(found) >= request.count:
                return found[: request.count]
    return found


def _search(request: _Search) -> list[Hit]:
    """Find the members in an area, in the requested order."""
    if request.value is None:
        return []
    longitude, latitude = request.place
    is_stored = request.target is not None
    area = Area(longitude, latitude, request.width, request.height, request.is_box, is_stored)
    found = _hits(ranks_of(request.value), request, area)
    if request.order or (request.count and not request.is_any):
        found.sort(key=_DISTANCE, reverse=request.order == "DESC")
    return found[: request.count] if request.count else found


def _answer(store: Store, request: _Search) -> list[object] | int:
    """Run a search, and return or store its result."""
    found = _search(request)
    if request.target is None:
        return [_show(hit, request.shown) for hit in found]
    scores = [(hit[1], hit[0 if request.stores_distance else 2]) for hit in found]
    return store.put_result(request.target, SortedSet(scores))


def _show(hit: Hit, shown: list[str]) -> object:
    if not shown:
        return hit[1]
    reply = [hit[1]]
    if "WITHDIST" in shown:
        reply.append(f"{hit[0]:.4f}")
    if "WITHHASH" in shown:
        reply.append(int(hit[2]))
    if "WITHCOORD" in shown:
        reply.append(_show_place(hit[2]))
    return reply


def _searched(store: Store, words: Words, target: Hashable = None) -> list[object] | int:
    """Run GEOSEARCH on the key in `words[1]`, storing the result if there is a `target`."""
    request = _Search(zset_or_view(store.peek(words[1], words)), target is not None)
    request.target = target
    _read_options(request, words, 2, is_radius=False)
    name = str(words[0])
    _check(request, "GEOSEARCHSTORE")
    if not request.center_option:
        raise CommandError(f"exactly one of FROMMEMBER or FROMLONLAT can be specified for {name}")
    if not request.shape_option:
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
def do_geosearch(context: Context, words: Words) -> list[object] | int:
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
def do_geosearchstore(context: Context, words: Words) -> list[object] | int:
    return _searched(context.store, [words[0], *words[2:]], words[1])


def _read_radius(store: Store, words: Words, by_member: bool, may_store: bool = True) -> _Search:
    """Parse the arguments of GEORADIUS and its variants."""
    request = _Search(zset_or_view(store.peek(words[1], words)), may_store)
    at = 3 if by_member else 4
    if not by_member:
        request.place = _point(words, 2)
    if request.value is not None or not by_member:
        request.place = _point_of(request.value, words[2]) if by_member else request.place
        _read_area(request, words, at, is_box=False)
    _read_options(request, words, at + 2, is_radius=True)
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
        return [(str(words[1]), "R"), *[(str(key), "W") for key in stored]]

    return find


@COMMANDS.write(
    f"GEORADIUS key longitude latitude {_RADIUS} {_STORE}",
    "3.2.0",
    "Returns or stores the members in a circle around a point.",
    keys=Keys(1, 1, 1),
    level=2,
    noop=_without_store(by_member=False),
    access="R W",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.area,
    find_keys=_keys_from(6),
    events=events.may_store(event_classes.ZSET, "georadiusstore"),
)
def do_georadius(context: Context, words: Words) -> list[object] | int:
    return _answer(context.store, _read_radius(context.store, words, by_member=False))


@COMMANDS.write(
    f"GEORADIUSBYMEMBER key member {_RADIUS} {_STORE}",
    "3.2.0",
    "Returns or stores the members in a circle around one of them.",
    keys=Keys(1, 1, 1),
    level=2,
    noop=_without_store(by_member=True),
    access="R W",
    key_flags="OW update",
    complexity=LOG_LINEAR,
    price=costs.area,
    find_keys=_keys_from(5),
    events=events.may_store(event_classes.ZSET, "georadiusstore"),
)
def do_georadiusbymember(context: Context, words: Words) -> list[object] | int:
    return _answer(context.store, _read_radius(context.store, words, by_member=True))


@COMMANDS.read(
    f"GEORADIUS_RO key longitude latitude {_RADIUS}",
    "3.2.10",
    "Returns the members in a circle around a point.",
    complexity=LOG_LINEAR,
    price=costs.area,
)
def do_georadius_ro(context: Context, words: Words) -> list[object] | int:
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
def do_georadiusbymember_ro(context: Context, words: Words) -> list[object] | int:
    return _answer(
        context.store, _read_radius(context.store, words, by_member=True, may_store=False)
    )
