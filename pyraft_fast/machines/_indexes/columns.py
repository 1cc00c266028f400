"""Works out from a value's type how one indexed field is sorted.

`Index("users", "address.city", "age")` has two columns. Each follows its path through the type's
codecs, so a field that is missing or has no order is refused before any data exist. At the end of
the path, a codec's `infos` are msgspec's descriptions of the types that it allows.
"""

from collections import deque
from collections.abc import Callable, Iterator
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from numbers import Number
from typing import Any, Final

import msgspec
from msgspec import inspect as type_info

from pyraft_fast._native._index import comparable, follow
from pyraft_fast.machines._indexes.properties import property_type
from pyraft_fast.machines._values.codecs import Codec, ItemsCodec, RecordCodec, Scalar
from pyraft_fast.machines._values.data.standard_values import standard
from pyraft_fast.machines._values.purpose import ANSWER
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar

NUMBERS: Final = (type_info.IntType, type_info.FloatType, type_info.BoolType)
# Values of these classes have a sort key without any conversion.
ORDERED: Final = frozenset({str, int, bool, bytes, date, timedelta, type(None)})
# Classes whose text has the wrong order, since "10" comes before "9".
NUMERALS: Final = (Number, IPv4Address, IPv4Network, IPv6Address, IPv6Network)
# For each kind of field, a value as `comparable` would give it. That function turns a UUID into an
# int, and a datetime into the time since the epoch. The sort key of a bound must begin with the
# same byte as that of the example. Kinds that are not listed sort as strings.
EXAMPLES: Final[dict[type, Any]] = {
    **dict.fromkeys((int, bool, type_info.DecimalType, type_info.UUIDType), 0),
    **dict.fromkeys((type_info.DateTimeType, type_info.TimeDeltaType), timedelta()),
    **dict.fromkeys((type_info.BytesType, type_info.ByteArrayType), b""),
    type_info.DateType: date.min, type_info.TimeType: time.min,
}  # fmt: skip
# The names of the kinds for messages, unless msgspec's name in lower case will do.
TITLES: Final = {int: "number", type_info.DecimalType: "Decimal", type_info.UUIDType: "UUID"}


class Column:
    """One indexed field, such as "address.city". Raises TypeError if it has no order.

    The path may lead through one collection, and `list_depth` counts the names up to there. For
    "lines.sku", where `lines` is a list, it is 1. Without a collection it is None. `codec` belongs
    to the table's values, and `title` names their type.
    """

    def __init__(self, codec: Codec, title: str, field: str) -> None:
        self.path = tuple(field.split(".")) if field else ()
        self.has_property = False
        self.getters: list[Callable[..., object]] = []  # of the properties on the path

        # In a union, all alternatives that have the field must agree on its kind.
        leaves = [*self._leaves(codec, 0, None)]
        self._codecs = [leaf for leaf, _ in leaves]
        found = {(kind, list_depth) for leaf, list_depth in leaves for kind in _kinds(leaf)}
        if not found:
            raise TypeError(f"{title} has no field {field!r}, and no such property")
        (kind, self.list_depth), *others = found
        if others or kind is type_info.AnyType:
            raise TypeError(
                f"{field or title} cannot be ordered: index a field with one simple type, "
                "such as a number, a string or a date, or a list of these"
            )

        # An opaque class is one that msgspec does not know, such as a type of pydantic. Its codec
        # is a `PseudoScalar`. Unless it is an int, we can sort only its text.
        self._opaque = next((leaf for leaf, _ in leaves if isinstance(leaf, PseudoScalar)), None)
        is_number = self._opaque is not None and _is_integer(self._opaque)
        self.is_sorted_as_text = self._opaque is not None and not is_number
        # The text of a time does not sort as its instant does, so the node refuses such an index.
        self.is_time_as_text = self._opaque is not None and _is_time(self._opaque)
        self.kind_title = TITLES.get(kind, kind.__name__.removesuffix("Type").lower())

        # Whether an item in which this field is unreadable can be ignored by a query for one value.
        # That holds for an enum, a literal or a str: a newer enum member equals none that we can
        # read. A number has equal values in several types. And a nested field such as
        # "address.city" may be unreadable only because the address's `zip` is.
        is_top_level = len(self.path) <= 1 and self.list_depth is None and not self.has_property
        self.unreadable_is_unequal = is_top_level and all(
            _is_enum_or_text(leaf) for leaf, _ in leaves
        )

        self.example = 0 if is_number else EXAMPLES.get(kind, "")  # of a comparable value
        # Values of the classes in `sortable_classes` have a sort key as they are. `comparable`
        # converts the others.
        self.sortable_classes = ORDERED if self._opaque is None else frozenset()
        self.comparable = comparable if self._opaque is None else self._comparable

    def _leaves(
        self, codec: Codec, at: int, list_depth: int | None
    ) -> Iterator[tuple[Codec, int | None]]:
        """Yield each type to which `path[at:]` may lead, with its `list_depth`."""
        for member in getattr(codec, "members", [codec]):  # only a union has `members`
            if isinstance(member, ItemsCodec) and list_depth is None:
                yield from self._leaves(member.item, at, at)
            elif at == len(self.path):
                yield member, list_depth
            elif isinstance(member, RecordCodec):
                codecs = {field.name: field_codec for field, field_codec in member.fields}
                inner = codecs.get(self.path[at])
                if inner is None and (computed := property_type(member.cls, self.path[at])):
                    inner = computed.codec
                    self.has_property = True
                    self.getters.append(getattr(member.cls, self.path[at]).fget)
                if inner is not None:
                    yield from self._leaves(inner, at + 1, list_depth)

    def values_in(self, part: Any, at: int = 0) -> Iterator[Any]:
        """Yield this field's values in an item's indexed part, with `...` for a failed property."""
        if type(part) in (list, tuple, set, frozenset, deque):
            for element in part:
                yield from self.values_in(element, at)
        elif at == len(self.path) or part is None or part is ...:
            yield part
        else:
            yield from self.values_in(follow(part, self.path[at : at + 1]), at + 1)

    def misorders(self, bound: object) -> bool:
        """Whether the field is sorted as text, although it or `bound` is a number or an address."""
        if self._opaque is None or not self.is_sorted_as_text:
            return False
        cls = self._opaque.cls
        return isinstance(bound, NUMERALS) or (isinstance(cls, type) and issubclass(cls, NUMERALS))

    def _comparable(self, value: Any) -> Any:
        """Convert a value of the column's opaque class to the int or str by which it sorts."""
        if self._opaque is None or value is None:
            return None
        if _is_integer(self._opaque):
            return int(value)
        data = self._opaque.lower(value, ANSWER)  # pydantic's types are ordered by their text
        return data if type(data) is str else msgspec.json.encode(data).decode()


class Summand(Column):
    """A field that an index adds up. Raises TypeError unless its sums can be exact."""

    def __init__(self, codec: Codec, title: str, field: str) -> None:
        super().__init__(codec, title, field)
        self.title = field or title
        if self.list_depth is not None:
            raise TypeError(
                f"{self.title} has several values in one item, so it cannot be in `sums`. Name a "
                "property that returns their sum"
            )
        infos = [info for leaf in self._codecs for info in getattr(leaf, "infos", ())]
        kinds = {type(info) for info in infos} - {type_info.NoneType}
        if self._opaque is not None or kinds not in ({type_info.IntType}, {type_info.DecimalType}):
            raise TypeError(
                f"{self.title} cannot be in `sums`, since only those of an int or a Decimal are "
                "exact. Declare one of these, or name a property that returns one"
            )
        self.is_decimal = type_info.DecimalType in kinds

    def text_of(self, value: Any) -> str:
        """A value as an entry has it. One of another type, such as a wrong default, has no sum."""
        number = standard(value)
        if number is None or isinstance(number, int):
            return str(int(number or 0))
        return str(number) if type(number) is Decimal else "NaN"


def _kinds(codec: Codec) -> Iterator[type]:
    """The kinds of a type's values; AnyType for those without an order."""
    for info in codec.infos if isinstance(codec, Scalar) else [type_info.AnyType()]:
        if isinstance(info, type_info.LiteralType):
            yield from map(type, info.values)
        elif isinstance(info, type_info.EnumType):
            yield from (type(member.value) for member in info.cls)
        elif not isinstance(info, type_info.NoneType):
            yield int if isinstance(info, NUMBERS) else type(info)


def _is_enum_or_text(codec: Codec) -> bool:
    if not isinstance(codec, Scalar) or isinstance(codec, PseudoScalar):
        return False
    allowed = type_info.EnumType, type_info.LiteralType, type_info.StrType, type_info.NoneType
    return all(isinstance(info, allowed) for info in codec.infos)


def _is_integer(codec: PseudoScalar) -> bool:
    return isinstance(codec.cls, type) and issubclass(codec.cls, int)


def _is_time(codec: PseudoScalar) -> bool:
    return isinstance(codec.cls, type) and issubclass(codec.cls, datetime)
