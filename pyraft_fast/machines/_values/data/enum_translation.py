"""Translates a member of one version of an enum to another version.

A migration may store `v1.State.PAID` in a field of type `v2.State`. Members are stored by value,
but `auto()` may have renumbered them, so PAID could come back as SHIPPED. We therefore match by
name.
"""

from collections.abc import Iterable
from enum import Enum, Flag
from typing import Any, cast


def translate_member(value: Enum, classes: Iterable[Any]) -> Enum:
    """Translate a member of another enum to one of the enums among `classes`.

    If the first enum lacks its name, `value` would be read as the member that has its value. That
    is right only for a renamed member, so we raise TypeError if it is an unrelated one. Otherwise
    we try the next enum. In the end `value` is returned, and the caller refuses it if no member has
    its value.
    """
    names = type(value).__members__
    enums = [cls for cls in classes if issubclass(cls, Enum)]
    # The first two tests concern a whole enum, so they take effect at its first member. Only the
    # last test needs each member.
    for member in [member for cls in enums for member in cls.__members__.values()]:
        cls = type(member)
        if value.name in cls.__members__:
            return cast(Enum, cls[value.name])

        # A combination such as READ | WRITE is translated flag by flag.
        if issubclass(cls, Flag) and value.name not in names and (flags := members_of(value)):
            bits = value.value - sum(flag.value for flag in flags)  # those without a name
            return cls(bits | sum(translate_member(flag, [cls]).value for flag in flags))

        # `member` may be `value` under a new name only if the old enum has no member of that name.
        # The enums must also be related: they share their own name or that of a member, or the two
        # members are equal, as those of two `IntEnum`s can be.
        is_related = cls.__name__ == type(value).__name__ or names.keys() & cls.__members__.keys()
        is_renamed = member.name not in names and (is_related or member == value)
        if member.value == value.value and not is_renamed:
            raise TypeError(f"{value!r} would come back as {member!r}")
    return value


def members_of(value: Enum) -> list[Any]:
    """The single flags in a `Flag`. Any other member stands for itself."""
    if not isinstance(value, Flag):
        return [value]
    return [flag for flag in type(value) if flag.value.bit_count() == 1 and flag in value]
