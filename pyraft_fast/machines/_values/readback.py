"""Reads a value back right after it was encoded, and warns if it has changed.

Some losses raise no error. A tuple in an `Any` field comes back as a list, and an attribute that is
not a field is gone. The programmer should learn of that before it causes a bug.

The check only warns, and never changes what is stored. So a node in production can save time by
checking a sample, while the test cluster and `pyraft-fast dev` check every value. Messages name
types, attributes and lost dict keys, but show no other data, since those may be secret.

`ValueType` calls `check`, and then skips as many values as `next_gap` says. An attribute is
*derived* if it is no field, and a hook sets it at each load.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from decimal import Decimal
from enum import Enum, auto
from typing import Any, Final

from pyraft_fast._output.development import is_under_dev
from pyraft_fast.machines._values import models, notices, record_classes
from pyraft_fast.machines._values.differences import ABSENT, Change, Comparison, Difference

# For each declared type, we check this many values, and then one in every SAMPLE_STRIDE. That is a
# prime, so that a regular pattern of calls does not always skip the same kind of value.
FIRST_VALUES: Final = 64
SAMPLE_STRIDE: Final = 509
# `_changed_by_program` compares attributes with at most this many earlier values in one check.
EARLIER_VALUES_MAX: Final = 1000
# The classes as which a value usually comes back if its own type is not declared, as in `Any`.
PLAIN: Final = (list, dict, str, int)


class Destination(Enum):
    """Where a value is going."""

    STATE = auto()
    ARGUMENT = auto()
    ANSWER = auto()


class ReadBack:
    """Checks the values of the type that is declared at `place`.

    `has_iterables` says that the type contains an `Iterable[...]` or `Generator[...]` annotation.
    Any collection in an argument or answer may then arrive as a list without a warning.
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

    def check(
        self,
        destination: Destination,
        value: Any,
        read: Callable[[Any], Any],
        encoded: Any,
        before: Any = None,
    ) -> None:
        """Compare a value with `read(encoded)`, and warn about the differences.

        If a write has loaded the value from the state, `before` has the bytes that it loaded.
        """
        try:
            back = read(encoded)
        except Exception as error:
            # The receiver of an argument or answer reports the error at once.
            if destination is Destination.STATE:
                self._place.warn_once(
                    "a stored value cannot be read back (%s): declare the type of each part",
                    type(error).__name__,
                )
            return

        with suppress(Exception):  # a program's `__eq__` may raise
            # A model in an argument must also keep its `model_fields_set`, since the method may ask
            # which fields its caller has set. The state and answers do not preserve that.
            comparison = Comparison(value, back, counts_set=destination is Destination.ARGUMENT)
            derived = []
            for difference in comparison.differences:
                if _is_derived(difference):
                    derived.append(difference)
                elif not self._is_expected(destination, difference):
                    self._warn(destination, difference)

            # A hook sets these attributes anew at each load, so a difference need not be a loss.
            # The earlier value is compared with itself only to collect its attributes as they were
            # loaded.
            if derived:
                earlier = None if before is None else Comparison(read(before), read(before))
                for difference in _changed_by_program(derived, comparison, earlier):
                    self._warn(destination, difference)

    def _is_expected(self, destination: Destination, difference: Difference) -> bool:
        """Whether a change of class in an argument or answer is intended, and needs no warning."""
        change, _, given, back = difference
        if change is not Change.CLASS or destination is Destination.STATE:
            return False

        # A caller may pass a value as a Redis client would: a UUID as text, or an enum as a number.
        # Becoming a float is not excused, since an int counts as different from its float only if
        # it was rounded.
        if type(given) in (str, int) and type(back) is not float:
            return True

        # A method may return any mapping for a dict, and `return a, b` for a list.
        if type(back) is not list:
            return destination is Destination.ANSWER and isinstance(given, Mapping)
        return self._has_iterables or (destination is Destination.ANSWER and type(given) is tuple)

    def _warn(self, destination: Destination, difference: Difference) -> None:
        change, owner, given, _ = difference
        if owner and change is Change.ATTRIBUTE and given is not ABSENT:
            notices.warn_undeclared(
                *owner, "stored" if destination is Destination.STATE else "sent"
            )
        else:
            place = self._place if owner is None else notices.place_of(*owner)
            place.warn_once(*_message(difference))


def _is_derived(difference: Difference) -> bool:
    """Whether a difference is in an attribute that a hook sets at each load."""
    change, owner, _, back = difference
    if change is not Change.ATTRIBUTE or owner is None or back is ABSENT:
        return False
    cls, name = owner

    # If a model's private attribute comes back with its declared default, the hook has not set it.
    # The program's value is then simply lost.
    return record_classes.has_hook(cls) and not (
        models.is_model(cls) and models.is_initial(cls, name, back)
    )


def _changed_by_program(
    derived: list[Difference], comparison: Comparison, earlier: Comparison | None
) -> Iterable[Difference]:
    """Yield the derived attributes that the program has changed itself, and so will lose.

    Suppose a hook sets `self.total`, and a write adds a line. `total` now differs from what the
    next load computes, but it is merely stale: it still equals its `earlier` value.

    A new record has no earlier value. There, and when the comparisons grow too many, we report only
    attributes that the hook leaves empty, such as `self.history = []`.
    """
    budget = EARLIER_VALUES_MAX
    for difference in derived:
        loaded = earlier.attributes.get(difference.owner, []) if earlier else []
        budget -= len(loaded)
        # The program's value lacks the attribute, so it has no data to lose.
        if difference.given is ABSENT:
            continue
        if not loaded or budget < 0:
            if not difference.back:
                yield difference
        elif not any(comparison.matches(difference.given, other) for other in loaded):
            yield difference


def _message(difference: Difference) -> tuple[Any, ...]:
    """The format of a warning, and its arguments."""
    change, _, given, back = difference
    name = type(given).__name__
    match change:
        case Change.ATTRIBUTE:
            return ("it was deleted, but comes back with its default: make it a field",)
        case Change.KEY:
            return "its type does not declare %.100r, so that is left out", given
        case Change.ZONE:
            return (
                "a datetime loses its time zone, and keeps only its instant: declare datetime "
                "itself, and use zoneinfo.ZoneInfo(name) as its tzinfo",
            )
        case Change.FIELDS_SET:
            return ("other fields count as set when it arrives: send what model_dump gives",)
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
