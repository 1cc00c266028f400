"""Warnings about values that lose something when they are stored or sent.

We cannot refuse these values, because existing programs may rely on them. The same loss tends to
recur in every call, so each warning is logged once for its class or field.
"""

from functools import cache
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakSet

from pyraft_fast._output.loggers import get_logger

logger = get_logger(__name__)

UNDECLARED_MAX: Final = 8  # warnings for one class, since a dict in its place may have any keys
# These remember the warnings that were logged. They are weak, so that they keep no class alive.
_UNDECLARED: Final[WeakKeyDictionary[Any, set[Any]]] = WeakKeyDictionary()
_CONVERTED: Final[WeakKeyDictionary[type, WeakSet[type]]] = WeakKeyDictionary()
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


def place_of(cls: Any, field: str) -> Place:
    """The place of a record's field, which all types that contain the record share."""
    places = _FIELDS.setdefault(cls, {})
    return places.setdefault(field, Place(f"{cls.__name__}.{field}"))


def warn_undeclared(cls: Any, name: Any, verb: str = "stored") -> None:
    """Report an attribute that is dropped because its class has no such field.

    That may be intended, as when a return type leaves out a password.
    """
    reported = _UNDECLARED.setdefault(cls, set())
    if name not in reported and len(reported) < UNDECLARED_MAX:
        reported.add(name)
        logger.warning("%s does not declare %.100r, so that is not %s", cls.__name__, name, verb)


def warn_other_class(given: type, declared: type) -> None:
    """Report a record that becomes one of the declared class, which has fields of the same names.

    A class of the same name is taken for an earlier version, whose conversion is intended.
    """
    if not are_namesakes(given, declared) and given not in _CONVERTED.get(declared, ()):
        _CONVERTED.setdefault(declared, WeakSet()).add(given)
        logger.warning(
            "a %s comes back as the declared %s: convert it first, or declare a union of both",
            given.__name__,
            declared.__name__,
        )


def are_namesakes(one: type, other: type) -> bool:
    """Whether two classes have one name, apart from the arguments in pydantic's `Page[int]`."""
    return one.__name__.partition("[")[0] == other.__name__.partition("[")[0]


def warn_underived(cls: Any, error: Exception) -> None:
    """Report a hook that has raised while a stored record was loaded.

    The load goes on, since no write could repair a record that cannot be loaded.
    """
    if cls not in _UNDERIVED:
        _UNDERIVED.add(cls)
        logger.warning(
            "the post-init hook of %s raised %.200r for a stored value, which lacks the attributes "
            "that it sets after that: set them first, or make them properties",
            cls.__name__,
            error,
        )


@cache
def warn_unconverted(cls: Any) -> None:
    """Report that the converters of an attrs class do not run on a Redis client's argument.

    Running them could convert twice, since existing clients may send converted values.
    """
    if any(field.converter for field in getattr(cls, "__attrs_attrs__", ())):
        logger.warning(
            "a Redis client has sent a %s, for which the converters of attrs do not run: it must "
            "send converted values",
            cls.__name__,
        )


@cache
def warn_lacking(name: str) -> None:
    """Report an answer that lacks a field, as when the caller is newer than the node."""
    logger.warning(
        "an answer lacks the field %r, which gets its default. If the node runs an older release "
        "than this caller, the stored value may differ, and saving the record would overwrite it: "
        "upgrade the nodes first",
        name,
    )


def warn_used_up(place: Place, class_name: str) -> None:
    """Report an iterator, of which only the remaining items are stored."""
    place.warn_once("a %s is an iterator, which storing uses up: declare a list", class_name)


def warn_unchecked_records(place: Place, declared: str) -> None:
    """Report records inside a type that pydantic stores, whose changes no schema can detect."""
    place.warn_once(
        "%s is stored as pydantic's JSON, so a release that changes its records is not checked, "
        "and Stored has no effect: a renamed field would read as its default, and records in a "
        "set would lose a newer release's fields. Keep records in a list or a dict",
        declared,
    )


def warn_json_key(key: str) -> None:
    """Report a string key in an argument or answer that looks like the JSON of another key.

    Every call is logged. The dict's codec remembers that it has warned.
    """
    logger.warning("the key %.100r will be read as JSON when it arrives: use only str as keys", key)
