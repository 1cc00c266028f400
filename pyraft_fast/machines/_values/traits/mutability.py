"""Tells whether a write can change a fetched value in place, and how that can be noticed.

After `self.orders["a"].lines.append(line)`, the order must be stored, although nobody has assigned
it. The sure way to notice is to encode every fetched value again. There are two shortcuts. A value
that cannot change needs no check. And a loop over a table lists the objects in each value, and
compares that list afterwards, which works only for classes whose insides it knows.

    type                            flag                      a change is noticed by
    tuple[int, date], Path          none                      (it cannot change)
    list[int], a dataclass          is_mutable                comparing objects, or encoding
    a frozen dataclass              allows_setattr            comparing objects, or encoding
    an opaque class without a hash  is_mutable and is_opaque  encoding
    an opaque class with a hash     has_changing_hashables    encoding

The last row excludes the classes that `immutable` lists, such as `Path`.
"""

from msgspec import UnsetType

from pyraft_fast.machines._values.codecs import Codec
from pyraft_fast.machines._values.pydantic_classes.models import missing
from pyraft_fast.machines._values.traits.contents import TypeContents


class MutabilityTraits(TypeContents):
    """The ways in which a type's values can change."""

    def __init__(self, root: Codec) -> None:
        super().__init__(root)
        self.is_mutable = any(codec.is_mutable for codec in self.codecs)
        self.allows_setattr = any(map(_allows_setattr, self.classes))
        self.is_opaque = any(codec.is_mutable for codec in self.pseudo_scalars)

        # A hash makes an opaque class usable as a key, so it does not count as `is_mutable`. But it
        # may be hashed by its id, while its other attributes change.
        self.has_changing_hashables = any(codec.is_mutable_hashable for codec in self.opaque)

        # A loop that compares objects need not look inside these, or inside the standard scalars.
        # The list is valid only without `has_changing_hashables`.
        absence_markers = UnsetType, type(missing())  # msgspec's UNSET and pydantic's MISSING
        hashable_classes = [codec.cls for codec in self.opaque if not codec.is_mutable]
        self.immutable_classes: tuple[type, ...] = (*absence_markers, *hashable_classes)


def _allows_setattr(cls: type) -> bool:
    """Whether a record may be changed with `object.__setattr__`, even if it is frozen.

    That fails on a named tuple, and we never do it to the records of pyraft-fast itself.
    """
    return not issubclass(cls, tuple) and not cls.__module__.startswith("pyraft_fast.")
