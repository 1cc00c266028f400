"""Tells how a type's values can be sent as the answer to a command.

A connection would send True as `+OK`. So answers carry booleans as 1 and 0, and a Python caller
restores them from the declared type. That does not work for every type:

    type                 may_show_bools  hides_bools  the sender
    list[int]            no              no           need not search the data for booleans
    list[bool]           yes             no           replaces them with 1 and 0
    bool | int, or Any   yes             yes          marks them as booleans for a Python caller
"""

from typing import Final

from msgspec import inspect as msgspec_types

from pyraft_fast.machines._values.codecs import Codec, RecordCodec
from pyraft_fast.machines._values.pydantic_classes.models import is_model
from pyraft_fast.machines._values.special_codecs.members import Members
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar
from pyraft_fast.machines._values.traits.contents import TypeContents, has_own_tags

# msgspec's `CustomType` stands for a pseudo-scalar whose data need not be a string.
MAY_BE_BOOL: Final = {msgspec_types.BoolType, msgspec_types.AnyType, msgspec_types.CustomType}


class AnswerTraits(TypeContents):
    """The facts that matter if a type is returned, or shown to an operator."""

    def __init__(self, root: Codec) -> None:
        super().__init__(root)
        self.hides_bools = (
            any(scalar.hides_bools for scalar in self.scalars)
            or self.has_open_models  # their undeclared fields have no types
            or any(map(_may_hide_bools, self.pseudo_scalars))
        )
        self.may_show_bools = (
            self.hides_bools
            or bool(self.scalar_types & MAY_BE_BOOL)
            or any(map(_may_show_other_fields, self.records))
        )

        # `ValueType.pack_reply` is a shortcut for records, which spares building a dict for each.
        # It cannot mark booleans.
        self.packs_answers = bool(self.records) and not self.hides_bools

        self.is_shown_as_stored = all(map(_is_shown_as_stored, self.codecs))


def _may_show_other_fields(record: RecordCodec) -> bool:
    """Whether a record's output may differ from its declared fields, as with a serializer."""
    return record.has_custom_output or record.has_more_than_fields


def _is_shown_as_stored(codec: Codec) -> bool:
    """Whether an operator can be shown a codec's stored data as they are, without loading them."""
    if not isinstance(codec, RecordCodec):
        # Such data may hold markers of ours, like a deque's `maxlen` or the tag that we add to a
        # union's record (`has_own_tags`). They may also hold an unmasked secret.
        return not (codec.is_unknown_to_msgspec or has_own_tags(codec))
    is_renamed = any(field.name != field.stored_name for field, _ in codec.fields)
    # A model's data may list the fields that are set.
    may_list = is_model(codec.cls) and not all(field.is_required for field, _ in codec.fields)
    return not (is_renamed or may_list or codec.is_array or _may_show_other_fields(codec))


def _may_hide_bools(codec: PseudoScalar) -> bool:
    """Whether a codec's data may have a True, which it could not restore if it were sent as 1."""
    if isinstance(codec, Members):
        return any(isinstance(data, bool | list | dict) for data in codec.values)
    # A mutable opaque type may hold any JSON. We assume that a hashable one, like `Path`, has no
    # bools. A `TwoFormats` type is judged by the codecs inside it.
    return isinstance(codec, Opaque) and codec.is_mutable
