"""Reads an answer back right after it was encoded, and warns if it has changed.

A command without a return type may return a dataclass, which its caller gets as a dict. A return
type may also leave out a password on purpose. Neither loses data, and a write must not fail
because of its answer, so we only warn.

A node in production saves time by checking a sample, while the test cluster and `pyraft-fast dev`
check every answer. Messages name types, attributes and lost dict keys, but show no other data,
since those may be secret.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from decimal import Decimal
from typing import Any, Final

from pyraft_fast._output.development import is_under_dev
from pyraft_fast.machines._values import notices, record_classes
from pyraft_fast.machines._values.differences import ABSENT, Change, Comparison, Difference
from pyraft_fast.machines._values.losses import ZONE_ADVICE

# For each declared type, we check this many values, and then one in every SAMPLE_STRIDE. That is a
# prime, so that a regular pattern of calls does not always skip the same kind of value.
FIRST_VALUES: Final = 64
SAMPLE_STRIDE: Final = 509
SAMPLE_ITEMS_MAX: Final = 100  # of each container; comparing a record costs more than sending it
# The classes as which a value usually comes back if its own type is not declared, as in `Any`.
PLAIN: Final = (list, dict, str, int)


class ReadBack:
    """Checks the answers of the type that is declared at `place`.

    `has_iterables` says that the type contains an `Iterable[...]` or `Generator[...]` annotation.
    Any collection in an answer may then arrive as a list without a warning.
    """

    checks_all = is_under_dev()  # for the whole process

    def __init__(self, place: notices.Place, has_iterables: bool) -> None:
        self._place = place
        self._has_iterables = has_iterables
        self._count = 0

    def next_gap(self) -> int:
        """How many values to skip after the one that is checked now."""
        self._count += 1
        return 0 if self.checks_all or self._count < FIRST_VALUES else SAMPLE_STRIDE - 1

    def check(self, value: Any, read: Callable[[Any], Any], encoded: Any) -> None:
        """Compare an answer with `read(encoded)`, and warn about the differences."""
        items_max = None if self.checks_all else SAMPLE_ITEMS_MAX
        # The caller reports an answer that cannot be read. A program's `__eq__` may raise too.
        with suppress(Exception):
            for difference in Comparison(value, read(encoded), items_max).differences:
                if not self._is_expected(difference):
                    self._warn(difference)

    def _is_expected(self, difference: Difference) -> bool:
        """Whether a change is intended, and needs no warning."""
        change, owner, given, back = difference
        if change is Change.ATTRIBUTE and owner:  # a hook sets it anew for the caller
            return given is ABSENT or (back is not ABSENT and record_classes.has_hook(owner[0]))
        if change is not Change.CLASS:
            return False

        # A method may return a UUID as text, or an enum as a number. Becoming a float is not
        # excused, since an int counts as different from its float only if it was rounded.
        if type(given) in (str, int) and type(back) is not float:
            return True

        # It may also return any mapping for a dict, and `return a, b` for a list.
        if type(back) is not list:
            return isinstance(given, Mapping)
        return self._has_iterables or type(given) is tuple

    def _warn(self, difference: Difference) -> None:
        owner = difference.owner
        if owner and difference.change is Change.ATTRIBUTE:
            notices.warn_undeclared(*owner, "sent")
        else:
            place = self._place if owner is None else notices.place_of(*owner)
            place.warn_once(*_message(difference))


def _message(difference: Difference) -> tuple[Any, ...]:
    """The format of a warning, and its arguments."""
    change, _, given, back = difference
    name = type(given).__name__
    match change:
        case Change.KEY:
            return "its type does not declare %.100r, so that is left out", given
        case Change.ZONE:
            return "a datetime loses its time zone, and keeps only its instant: %s", ZONE_ADVICE
        case Change.VALUE:
            return "a %s comes back with another value: declare a type that holds all of it", name

    if type(back) is float and isinstance(given, int | Decimal):
        return (
            "a number is rounded, because float is declared: declare %s to keep all its digits",
            name,
        )
    if type(back) in PLAIN:
        return (
            "a %s comes back as %s: declare its own type, or convert it first",
            name,
            "text" if type(back) is str else f"plain data ({type(back).__name__})",
        )
    return (
        "a %s comes back as the declared %s: convert or validate it first",
        name,
        type(back).__name__,
    )
