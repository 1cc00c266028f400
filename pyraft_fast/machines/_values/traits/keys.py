"""Finds the ways in which equal keys could get different texts, or different keys the same.

A table stores each item under the text of its key, but must behave like a dict, which compares keys
with `==`. For these types, the two can disagree:

    flag                 example                             so the table
    has_sets             {1, 2} and {2, 1}                   sorts the elements
    has_spellings        Decimal("1.5") and Decimal("1.50")  also looks under other texts
    has_changing_text    an IPv6 address, in another Python  also looks under other texts
    has_unsortable_sets  a set of sets                       also looks under other texts
    has_mixed_scalars    7 and "7"                           refuses a key that would change
    escapes_null         None and "null"                     escapes the string
"""

from ipaddress import IPv4Address, IPv4Network
from pathlib import PurePath
from typing import Any, Final

from msgspec import inspect as msgspec_types

from pyraft_fast.machines._values.codecs import Codec, ItemsCodec, RecordCodec, Scalar
from pyraft_fast.machines._values.codecs.maps import needs_null_escape
from pyraft_fast.machines._values.data.plain import to_json
from pyraft_fast.machines._values.special_codecs.members import Members
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._values.special_codecs.rare_codecs import FrozenMap
from pyraft_fast.machines._values.traits.contents import TypeContents

# These opaque types have the same text in every version of Python and pydantic.
FIXED_TEXTS: Final = (str, int, PurePath, IPv4Address, IPv4Network)
VARIOUSLY_SPELLED: Final = {
    msgspec_types.DateTimeType,
    msgspec_types.DecimalType,
    msgspec_types.FloatType,
}
USUAL_ORDERS: Final = (vars(object)["__lt__"], tuple.__lt__)  # no `<`, or that of tuples


class KeyTraits(TypeContents):
    """The facts that matter if a type is that of a table's keys."""

    def __init__(self, root: Codec) -> None:
        super().__init__(root)
        # Records that differ only in a field with `compare=False` are equal, but their texts
        # differ.
        ignores_fields = not all(field.is_compared for field in self.fields)
        self.has_frozendicts = any(isinstance(codec, FrozenMap) for codec in self.codecs)
        self.has_spellings = (
            bool(self.scalar_types & VARIOUSLY_SPELLED) or ignores_fields or self.has_frozendicts
        )

        self.has_sets = any(map(_is_set, self.codecs))
        self.has_changing_text = any(map(_has_changing_text, self.opaque))
        self.has_unsortable_sets = any(map(_is_unsortable_set, self.codecs))
        has_alike_members = any(map(_has_alike_members, self.codecs))
        self.has_mixed_scalars = has_alike_members or any(map(_is_mixed, self.scalars))
        self.escapes_null = needs_null_escape(root)


def _is_set(codec: Codec) -> bool:
    return isinstance(codec, ItemsCodec) and codec.cls in (set, frozenset)


def _has_changing_text(codec: Opaque) -> bool:
    """Whether another Python or library may write the same value differently, as for IPv6."""
    return not (isinstance(codec.cls, type) and issubclass(codec.cls, FIXED_TEXTS))


def _is_unsortable_set(codec: Codec) -> bool:
    """Whether `sorted` may leave a set's elements in the order of their hashes, without an error.

    For sets, `<` means "is a subset", so neither {"a"} nor {"b"} comes first. A record's own `<`
    may have ties too.
    """
    if not _is_set(codec):
        return False
    return any(
        _is_set(inner) or (isinstance(inner, RecordCodec) and inner.cls.__lt__ not in USUAL_ORDERS)
        for child in codec.children()
        for inner in child.walk(set())
    )


def _has_alike_members(codec: Codec) -> bool:
    """Whether one member of an enum or a `Literal` is the text of another, as "1.5" is of 1.5."""
    members = _members_of(codec)
    texts = {data for data in members if type(data) is str}
    return any(to_json(data) in texts for data in members if type(data) is not str)


def _members_of(codec: Codec) -> list[Any]:
    """The values that a type lists. A mixed `Literal` has either codec, by msgspec's version."""
    if isinstance(codec, Members):
        return codec.allowed_values()
    if not isinstance(codec, Scalar):
        return []

    members: list[Any] = []
    for info in codec.infos:
        if isinstance(info, msgspec_types.LiteralType):
            members += info.values
        elif isinstance(info, msgspec_types.NoneType):
            members.append(None)
    return members


def _is_mixed(scalar: Scalar) -> bool:
    """Whether it has values of several classes besides None, like `Decimal | float`."""
    classes: set[type] = set()
    for info in scalar.infos:
        classes.update(
            map(type, info.values if isinstance(info, msgspec_types.LiteralType) else [info])
        )
    return len(classes - {msgspec_types.NoneType, type(None)}) > 1
