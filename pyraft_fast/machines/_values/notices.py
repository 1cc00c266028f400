"""Warnings about values that released programs may rely on, so that they cannot be refused."""

from __future__ import annotations

from functools import cache
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakSet

from pyraft_fast._loggers import get_logger

logger = get_logger(__name__)

_WARNED: Final[WeakSet[Any]] = WeakSet()
_UNDERIVED: Final[WeakSet[Any]] = WeakSet()
_FIELDS: Final[WeakKeyDictionary[Any, dict[str, Place]]] = WeakKeyDictionary()


class Place:
    """A field, parameter or machine attribute for which a program declares a type."""

    def __init__(self, title: str) -> None:
        self.title = title
        self._reported: set[str] = set()

    def warn_once(self, message: str, *args: object) -> None:
        """Log a message under this place's title, unless it has had one with the same format."""
        if message not in self._reported:
            self._reported.add(message)
            logger.warning("%s: %s", self.title, message % args)


UNNAMED: Final = Place("a value")  # for the codecs that no annotation stands for


def place_of(cls: Any, field: str) -> Place:
    """The place of a record's field, which all types that contain the record share."""
    places = _FIELDS.setdefault(cls, {})
    return places.setdefault(field, Place(f"{cls.__name__}.{field}"))


def warn_undeclared(cls: Any, names: set[Any]) -> None:
    """Report attributes that are not stored. Programs may rely on a type to strip them."""
    if names and cls not in _WARNED:
        _WARNED.add(cls)
        name = min(names, key=str)
        logger.warning("%s does not declare %.100r, so that is not stored", cls.__name__, name)


def warn_underived(cls: Any, error: Exception) -> None:
    """Report a hook that has raised. Nobody could repair the record if it could not be loaded."""
    if cls not in _UNDERIVED:
        _UNDERIVED.add(cls)
        logger.warning(
            "the post-init hook of %s raised %.200r for a stored value, which lacks the attributes "
            "that it sets after that: set them first, or make them properties",
            cls.__name__,
            error,
        )


@cache
def warn_as_text(place: Place, kind: str) -> None:
    """Report a value that becomes text. Programs may rely on `str` to spell out a UUID."""
    logger.warning(
        "%s: a %s is stored where str is declared, and comes back as text", place.title, kind
    )


@cache
def warn_unconverted(cls: Any) -> None:
    """Report converters that do not run. A program's clients may send converted values."""
    if any(field.converter for field in getattr(cls, "__attrs_attrs__", ())):
        logger.warning(
            "a Redis client has sent a %s, for which the converters of attrs do not run: it must "
            "send converted values",
            cls.__name__,
        )


@cache
def warn_lacking(name: str) -> None:
    """Report an answer without a field. A client may be upgraded before it is ever stored."""
    logger.warning(
        "an answer lacks the field %r, which gets its default. If the node runs an older release "
        "than this caller, the stored value may differ, and saving the record would overwrite it: "
        "upgrade the nodes first",
        name,
    )


def warn_as_plain(place: Place, kind: str, declared: str) -> None:
    """Report a value that fits its type, and comes back as plain data that do not equal it."""
    place.warn_once(
        "a %s is stored or sent where %s is declared, and comes back as plain data, such as a "
        "list, dict or string: declare its own type",
        kind,
        declared,
    )


def warn_parsed(place: Place, kind: str, declared: str) -> None:
    """Report a value that pydantic turns into another one, such as a text for an `HttpUrl`."""
    place.warn_once(
        "a %s is stored where %s is declared, and comes back as pydantic parses it: validate it "
        "first",
        kind,
        declared,
    )


def warn_used_up(place: Place, kind: str) -> None:
    """Report an iterator, of which only the remaining items are stored."""
    place.warn_once("a %s is an iterator, which storing uses up: declare a list", kind)


def warn_unchecked_records(place: Place, declared: str) -> None:
    """Report records whose fields the catalog does not list."""
    place.warn_once(
        "%s is stored as pydantic's JSON, so a release that changes its records is not checked, "
        "and Stored has no effect: a renamed field would read as its default, and records in a "
        "set would lose a newer release's fields. Keep records in a list or a dict",
        declared,
    )


def warn_deleted(place: Place) -> None:
    """Report a private attribute whose default a load would restore."""
    place.warn_once("it was deleted, but comes back with its default: make it a field")


def warn_zone_lost(place: Place, advice: str) -> None:
    """Report a time that keeps its instant, but no longer follows its zone into summer time."""
    place.warn_once("a datetime loses its time zone, and keeps only its instant: %s", advice)


def warn_if_rounded(place: Place, number: Any) -> None:
    """Report an int or a Decimal that no float equals, where it is about to become one."""
    try:
        is_exact = float(number) == number or number != number
    except (OverflowError, ValueError):  # such a number is refused
        return
    if not is_exact:
        place.warn_once(
            "a number is rounded, because float is declared: declare %s to keep all its digits",
            type(number).__name__,
        )


@cache
def warn_as_json(title: str) -> None:
    """Report a type that refuses many of its values."""
    logger.warning(
        "%s is stored and sent as pydantic's JSON, so values with secrets or excluded fields are "
        "refused: declare a list or a dict",
        title,
    )
