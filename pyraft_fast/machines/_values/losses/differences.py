"""Compares a value with what comes back for it, by classes and by all attributes.

`==` is not enough. It takes a Counter for a dict and True for 1, and overlooks time zones and
attributes that are not fields. But a value may become its declared type if that loses nothing:
1 may come back as 1.0, and a dict as the dataclass with the same fields.

Throughout, `given` is the program's value, and `back` is the result of encoding and decoding it.
`losses` turns the differences into refusals. A tagged union uses them to choose the alternative
that loses least.
"""

import inspect
import itertools
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Set
from datetime import datetime
from decimal import Decimal
from enum import Enum, auto
from types import ModuleType
from typing import Any, Final, NamedTuple
from uuid import UUID

from msgspec import UNSET

from pyraft_fast.machines._values.data import standard_values, times
from pyraft_fast.machines._values.dict_views import TableKeys, TableValues
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import record_fields
from pyraft_fast.machines._values.records.equality import is_comparable, is_same
from pyraft_fast.machines._values.records.undeclared_attributes import undeclared_attributes
from pyraft_fast.machines._values.table import Table

ATOMS: Final = frozenset({str, int, float, bool, bytes, Decimal, UUID, type(None)})
SEQUENCES: Final = (list, tuple, deque)
ABSENT: Final = sentinel("ABSENT")

# The class and the name of the innermost field around a value, if there is one.
type Owner = tuple[type, str] | None


class Change(Enum):
    """The way in which a value has changed."""

    CLASS = auto()
    VALUE = auto()
    ZONE = auto()
    KEY = auto()  # a dict has lost it
    ATTRIBUTE = auto()  # it is no field, and is lost or reset


class Difference(NamedTuple):
    """One inner value that has changed. `given` or `back` may be ABSENT.

    `owner` has the class and the attribute in which it lies, and is None outside any record.
    """

    change: Change
    owner: Owner
    given: Any
    back: Any
    record: Any = None  # the given one, for an attribute that is no field


class Comparison:
    """Compares two values when it is created, and holds the results.

    `differences` lists the inner values that have changed. `attributes` has the attributes of the
    records in `given` that are not fields. `conversions` has the pairs of classes of which one
    became the other.
    """

    def __init__(self, given: Any, back: Any) -> None:
        self.differences: list[Difference] = []
        self.attributes: dict[Owner, list[Any]] = {}
        self.conversions: set[tuple[type, type]] = set()  # of classes, even if nothing is lost
        self._seen: dict[int, Any] = {}  # by id; holding an object keeps its id from being reused
        self._fields: dict[int, Any] = {}  # the objects in fields, once all of them are compared
        self._undeclared: list[Difference] = []  # candidates, which may turn out to be alike

        # First compare the fields. Other attributes are only collected, in `_undeclared`.
        self._compare(given, back, None)

        # Then compare those attributes. They often refer to objects in the fields, as an index of
        # an order's lines does. Such objects are skipped now, or their differences would count
        # twice. So `_fields` is empty during the first phase, and filled during the second.
        self._fields = self._seen
        for attribute in self._undeclared:
            self.attributes.setdefault(attribute.owner, []).append(attribute.given)
            if not self.matches(attribute.given, attribute.back):
                self.differences.append(attribute)

    def matches(self, given: Any, other: Any) -> bool:
        """Whether two values of an attribute are alike, apart from objects in the fields.

        This adds nothing to `differences`. Records inside the values are compared by fields alone.
        """
        before = self.differences, self._undeclared
        self.differences, self._undeclared, self._seen = [], [], {}
        self._compare(given, other, None)
        is_alike = not self.differences
        self.differences, self._undeclared = before
        return is_alike

    def _note(self, change: Change, owner: Owner, given: Any, back: Any) -> None:
        self.differences.append(Difference(change, owner, given, back))

    def _compare(self, given: Any, back: Any, owner: Owner) -> None:
        cls: Any = type(given)
        if given is back or id(given) in self._fields:
            return
        if type(given) is not type(back):
            self._compare_converted(given, back, owner)
        elif cls in ATOMS:
            if given != back and given == given:  # NaN equals nothing
                self._note(Change.VALUE, owner, given, back)
        elif cls is datetime:
            self._compare_scalars(given, back, owner)
        elif (
            record_fields.attribute_fields(cls) is not None
        ):  # None for named tuples and TypedDicts
            self._compare_records(given, back)
        elif isinstance(given, Mapping):
            self._compare_entries(given, back, owner)
        elif isinstance(given, (*SEQUENCES, set, frozenset)):
            self._compare_items(given, back, owner)
            if getattr(given, "__dict__", None):  # as in a subclass of a named tuple
                self._collect_undeclared(given, back)
        else:
            self._compare_scalars(given, back, owner)

    def _is_new(self, given: Any) -> bool:
        """Whether a compound object comes for the first time. Attributes may form cycles."""
        is_new = id(given) not in self._seen
        self._seen[id(given)] = given
        return is_new

    def _compare_converted(self, given: Any, back: Any, owner: Owner) -> None:
        """Compare values of different classes."""
        # Conversions count only in the first phase, since other attributes are not stored.
        if not self._fields:
            self.conversions.add((type(given), type(back)))

        # A machine's table, or a view of it, is meant to become a plain container. Encoding has
        # looped over it once, and a second loop could fetch and decode its items again.
        if isinstance(given, Table | TableKeys | TableValues):
            return
        # Any two enums pass. The codec translates `v1.State.PAID` to `v2.State.PAID` on purpose,
        # and `translate_member` has refused a member that would become an unrelated one.
        if isinstance(given, Enum) and isinstance(back, Enum):
            return
        # The type declares an iterator, and comparing its items would use it up.
        if isinstance(back, Iterator):
            return

        may_become_record = isinstance(given, (dict, *SEQUENCES)) or models.is_record(type(given))
        if may_become_record and models.is_record(type(back)):
            self._compare_with_record(given, back)
        elif isinstance(given, Mapping) and isinstance(back, Mapping):
            if not isinstance(back, type(given)):  # a dict may become a Counter, but not vice versa
                self._note(Change.CLASS, owner, given, back)
            self._compare_entries(given, back, owner)
        elif isinstance(given, SEQUENCES) and isinstance(back, SEQUENCES):
            if type(given) is not list:  # a list may stand for any declared sequence
                self._note(Change.CLASS, owner, given, back)
            self._compare_items(given, back, owner)
        elif _is_equivalent(standard_values.standard(given), back):
            self._compare_zones(given, back, owner)
        else:
            self._note(Change.CLASS, owner, given, back)

    def _compare_with_record(self, given: Any, record: Any) -> None:
        """Compare a dict, a tuple or another class's instance with the record that it became."""
        cls = type(record)
        fields = [*record_fields.list_fields(cls)]
        if isinstance(given, SEQUENCES):
            names = [field.name for field in fields]
            entries = {
                names[at] if at < len(names) else f"[{at}]": it for at, it in enumerate(given)
            }
        else:
            entries = record_fields.fields_in(given)

        # A key may be msgspec's name for a field, pydantic's alias, or the name in a
        # `Stored(name=...)`. These three lines map each of them to the attribute.
        attribute_names = {field.stored_name: field.name for field in fields}
        attribute_names |= {alias: name for name, alias in models.aliases_of(cls).items()}
        attribute_names |= record_fields.stated_names(cls)
        # These keys only name the record's class, so nothing is lost with them.
        tags = "@type", getattr(getattr(cls, "__struct_config__", None), "tag_field", None)

        for key, item in entries.items():
            name = str(key) if hasattr(record, str(key)) else attribute_names.get(key)
            if name is not None:
                self._compare(item, getattr(record, name, ABSENT), (cls, name))
            elif key not in tags:
                self._note(Change.ATTRIBUTE, (cls, key), item, ABSENT)

    def _compare_records(self, given: Any, back: Any) -> None:
        """Compare the fields of two records of one class, and collect their other attributes."""
        cls: Any = type(given)
        # pyraft-fast's own records are skipped. A `Timer`, for example, does not declare the types
        # of its call's arguments, so a record among them is meant to come back as a dict.
        if not self._is_new(given) or cls.__module__.startswith("pyraft_fast."):
            return

        is_model = models.is_model(cls)
        for name in record_fields.attribute_fields(cls) or ():
            # Asking a model for a deprecated field would warn.
            item = vars(given).get(name, UNSET) if is_model else getattr(given, name, UNSET)
            other = vars(back).get(name, UNSET) if is_model else getattr(back, name, UNSET)
            if item is not other and item is not UNSET:  # an absent field may get its default
                self._compare(item, other, (cls, name))
        if is_model and given.model_extra:
            self._compare(given.model_extra, back.model_extra or {}, (cls, "model_extra"))
        self._collect_undeclared(given, back)

    def _collect_undeclared(self, given: Any, back: Any) -> None:
        ours, theirs = undeclared_attributes(given), undeclared_attributes(back)
        for name in ours | theirs:
            pair = ours.get(name, ABSENT), theirs.get(name, ABSENT)
            self._undeclared.append(Difference(Change.ATTRIBUTE, (type(given), name), *pair, given))

    def _compare_entries(self, given: Mapping[Any, Any], back: Any, owner: Owner) -> None:
        if not self._is_new(given):
            return

        # Keys that were converted cannot be looked up, so we pair the entries by position.
        if len(given) == len(back) and given.keys() != back.keys():
            self._compare_items([*given.items()], [*back.items()], owner)
            return

        # Added keys count only in the second phase, when `_fields` is filled. In the first they
        # lose nothing: they are defaults that decoding has supplied, as for a key of a TypedDict
        # with `Stored(missing=...)`.
        if self._fields and len(back) > len(given):
            self._note(Change.VALUE, owner, given, back)
        for key, item in given.items():
            if key in back:
                self._compare(item, back[key], owner)
            else:
                self._note(Change.KEY, owner, key, ABSENT)

    def _compare_items(self, given: Any, back: Any, owner: Owner) -> None:
        if not self._is_new(given):
            return
        if len(given) != len(back):
            self._note(Change.VALUE, owner, given, back)
            return
        for item, other in _pairs(given, back):
            self._compare(item, other, owner)

    def _compare_scalars(self, given: Any, back: Any, owner: Owner) -> None:
        """Compare two objects of one class that is neither a record nor a container."""
        if isinstance(given, datetime) and given.utcoffset() is not None:
            # We subtract, because `==` is always false across zones during the hour that repeats
            # when summer time ends.
            is_equal = back.utcoffset() is not None and not given - back
        elif isinstance(given, datetime):
            is_equal = (given, given.fold) == (back, back.fold)
        elif isinstance(given, Enum | type | ModuleType):
            # These are compared by identity, and the caller has found that they differ.
            is_equal = False
        elif inspect.isroutine(given) and hasattr(given, "__self__"):  # as `self.lines.append`
            self._compare(given.__self__, back.__self__, owner)
            return
        elif isinstance(given, itertools.count):  # its repr shows its position
            is_equal = repr(given) == repr(back)
        elif inspect.isroutine(given) or isinstance(given, Iterator):
            is_equal = True  # they cannot be compared, so we report nothing
        elif is_comparable(given):  # its class defines `__eq__`
            is_equal = is_same(given, back)  # like `==`, but copes with NaN and numpy's arrays
        else:
            if self._is_new(given):
                self._compare_entries(
                    undeclared_attributes(given), undeclared_attributes(back), owner
                )
            return

        if is_equal:
            self._compare_zones(given, back, owner)
        else:
            self._note(Change.VALUE, owner, given, back)

    def _compare_zones(self, given: Any, back: Any, owner: Owner) -> None:
        if not (isinstance(given, datetime) and isinstance(back, datetime)):
            return
        has_lost_name = times.has_named_zone(given) and not times.has_named_zone(back)
        if has_lost_name or given.utcoffset() != back.utcoffset():
            self._note(Change.ZONE, owner, given, back)


def _is_equivalent(given: Any, back: Any) -> bool:
    """Whether scalars of different classes are equal, like 1 and 1.0, or a member and its value."""
    # None never counts as an enum's member whose value is None, nor True as 1.
    if given is None or (type(given) is bool) != (type(back) is bool):
        return False
    if isinstance(back, Enum):
        back = back.value
    if (given == back) is True:  # the `==` of an array gives no bool
        return True
    return (given != given) is True and (back != back) is True  # both are NaN


def _pairs(given: Any, back: Any) -> Iterable[tuple[Any, Any]]:
    """The items of two containers of the same length, each with its counterpart."""
    if not isinstance(given, Set):
        return zip(given, back, strict=True)

    # Sets have no order. Pair the equal elements first, and the rest by their text.
    members = {item: item for item in back}
    pairs = [(item, members.pop(item)) for item in given if item in back]
    changed = sorted((item for item in given if item not in back), key=str)
    return [*pairs, *zip(changed, sorted(members, key=str), strict=True)]
