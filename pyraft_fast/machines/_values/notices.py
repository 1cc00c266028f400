"""Warnings about values that we must not refuse, each logged once for its class or field.

`losses` refuses a value that would lose something. These cases remain, because the program may
intend them, or because a refusal would keep it from its data or stop a rollout.
"""

from functools import cache
from typing import Any, Final
from weakref import WeakKeyDictionary, WeakSet

from pyraft_fast._output.loggers import get_logger

logger = get_logger(__name__)

UNDECLARED_MAX: Final = 8  # warnings for one class, since a dict in its place may have any keys
# These remember the warnings that were logged. They are weak, so that they keep no class alive.
_UNDECLARED: Final[WeakKeyDictionary[Any, set[Any]]] = WeakKeyDictionary()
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
