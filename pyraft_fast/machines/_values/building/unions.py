"""Builds the codec of a union, whose data must show which alternative they belong to.

We take the first of these ways that works:

    union            codec   data
    int | str        Scalar  7                     msgspec tells scalars apart
    int | list[int]  Choice  [7]                   a scalar, an array and a map look different
    Cat | Dog        Choice  {"@type": "Dog", ...} records name their class in the field TAG
    UUID | str       Tagged  ["UUID", "0b1c..."]   a pair, with the name of the alternative

The first three are *merged* unions. The functions that try them raise TypeError if pairs are
needed.
"""

import io
import operator
import typing
from functools import reduce
from typing import Any, get_origin

import msgspec

from pyraft_fast.machines._values import stored
from pyraft_fast.machines._values.annotations import constraints
from pyraft_fast.machines._values.annotations.constraints import Check
from pyraft_fast.machines._values.annotations.hints import without_metadata
from pyraft_fast.machines._values.building.builder import Builder
from pyraft_fast.machines._values.codecs import TAG, Checked, Choice, Codec, Scalar
from pyraft_fast.machines._values.special_codecs.model_codecs import Model, ModelChoice
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar
from pyraft_fast.machines._values.special_codecs.rare_codecs import Backlink


def build_union(builder: Builder, args: tuple[Any, ...]) -> Codec:
    """Return the codec of a union of `args`."""
    alternatives = [hint for hint in args if _may_occur(builder, hint)]
    if not alternatives:
        raise ValueError("no alternative of this union can be stored")

    hints = []
    members = []
    names: dict[Codec, Any] = {}  # the tags that the program has chosen with `Stored`
    for hint, storage in map(stored.split, alternatives):
        member = builder.build(hint)
        hints.append(hint)
        members.append(member)
        if storage:
            names[member.bare] = storage.name

    try:
        _check_mergeable(builder, hints, members)
        union = _merged([member.bare for member in members], names)

        # A name from `Stored` is a mistake unless it has become its alternative's tag.
        # `misplaced` is a ValueError, so it is not caught below.
        tags = union.tags if isinstance(union, Choice) else {}
        if any(tags.get(member) != {TAG: name} for member, name in names.items()):
            raise stored.misplaced()
    except TypeError:
        union = _tagged(builder, hints, members, names)

    # The union holds its alternatives without their limits, so it checks those itself.
    check = constraints.union_check(hints, [_checks(one, is_legacy=False) for one in members])
    legacy = constraints.union_check(hints, [_checks(one, is_legacy=True) for one in members])
    return builder.checked(union, check, legacy)


def _may_occur(builder: Builder, alternative: Any) -> bool:
    """Whether an alternative of a union needs a codec.

    msgspec's UNSET needs none, since it only marks an absent field. Nor does a file inside a
    `TwoFormats` container. Release 0.8 accepts the type `Iterable[str | IO[bytes]]`, and refuses
    only an actual file, so a program with that type must still start.
    """
    cls = get_origin(alternative) or alternative
    is_file = isinstance(cls, type) and issubclass(cls, (typing.IO, io.IOBase))
    return cls is not msgspec.UnsetType and not (is_file and builder.context.is_in_two_formats)


def _check_mergeable(builder: Builder, hints: list[Any], members: list[Codec]) -> None:
    """Raise TypeError if a union needs pairs, whatever its alternatives look like."""
    # A link has no target yet, so we cannot tell whether its data are scalars, arrays or maps.
    if any(isinstance(member.bare, Backlink) for member in members):
        raise TypeError("an alternative is not built yet")

    # Release 0.8 could not see through a quoted alternative, as in `int | "Order"`, and so used
    # pairs. It needed none for `"Order" | None`, or for a union with `Any`.
    others = [without_metadata(hint) for hint in hints if hint is not type(None)]
    if (
        len(others) > 1
        and Any not in others
        and any(builder.resolve(hint).was_text for hint in others)
    ):
        raise TypeError("a quoted alternative is stored with tags")


def _tagged(
    builder: Builder, hints: list[Any], members: list[Codec], names: dict[Codec, Any]
) -> Codec:
    """The codec of a union whose alternatives look alike."""
    alternatives: dict[str, Codec] = {}
    for hint, member in zip(hints, members, strict=True):
        if hint is type(None):
            continue
        bare = without_metadata(hint)
        name = names.get(member.bare) or getattr(get_origin(bare) or bare, "__name__", "type")
        while name in alternatives:  # `list[UUID] | list[str]` gets "list" and "list+"
            name += "+"
        alternatives[name] = member.bare

    tags = builder.stored_tags([*alternatives])
    return builder.tagged_codec(
        dict(zip(tags, alternatives.values(), strict=True)),
        is_optional=type(None) in hints,
    )


def _merged(given: list[Codec], names: dict[Codec, Any]) -> Codec:
    """One codec for the alternatives of a union. Raises TypeError if they look alike.

    Inner unions are flattened, and all scalars become one, which msgspec tells apart. An opaque
    type counts as a scalar whose data we do not know, so None is the only other one it allows.
    """
    flat: list[Codec] = []
    for codec in given:
        flat += codec.members if isinstance(codec, Choice) else [codec]

    # `PseudoScalar` derives from `Scalar`, so opaque types are among these, with `str` in their
    # `hint`.
    scalars = [member for member in flat if isinstance(member, Scalar)]
    members: list[Codec] = [member for member in flat if member not in scalars]
    hints = [scalar.hint for scalar in scalars]
    if Any in hints:  # it covers all other alternatives
        return scalars[hints.index(Any)]

    opaque = [member for member in flat if isinstance(member, PseudoScalar)]
    if opaque:
        scalar_count = sum(hint is not type(None) for hint in hints)
        # An opaque type that is written as a string can still be told from arrays and maps.
        if scalar_count > 1 or (members and not opaque[0].is_string):
            raise TypeError("pydantic's data cannot be told from the other alternatives")
        # After that test, a second hint can only be None.
        members.append(opaque[0].or_none() if len(hints) > 1 else opaque[0])
    elif hints:
        members.append(Scalar(reduce(operator.or_, hints)))
        members[-1].is_unknown_to_msgspec = any(scalar.is_unknown_to_msgspec for scalar in scalars)

    if len(members) == 1:
        return members[0]

    union: Choice = Choice(members, names)
    # `maps` are the alternatives whose data are dicts. If all are models, `ModelChoice` lets
    # pydantic pick one for an argument that has no tag.
    are_models = len(union.maps) > 1 and all(isinstance(codec, Model) for codec in union.maps)
    return ModelChoice(members, names) if are_models else union


def _checks(codec: Codec, is_legacy: bool) -> list[Check]:
    """The checks that are wrapped around a codec, innermost first."""
    if not isinstance(codec, Checked):
        return []
    return [*_checks(codec.inner, is_legacy), codec.legacy_check if is_legacy else codec.check]
