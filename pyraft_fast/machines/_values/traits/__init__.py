"""Facts about a type as a whole, which its users need before they see any value.

Much work is needed only for some types. If no datetime occurs anywhere in `list[Order]`, no call
has to look for time zones. So we inspect a type once, and each such question then costs a look at a
flag. A flag is usually true if it holds anywhere inside the type. Each module adds the flags for
one topic.

We inspect a type through its codecs, all of which `Codec.walk` yields.
"""

from pyraft_fast.machines._values.codecs import Codec
from pyraft_fast.machines._values.special_codecs.model_codecs import PydanticCodec
from pyraft_fast.machines._values.special_codecs.tagged import Tagged
from pyraft_fast.machines._values.traits.answers import AnswerTraits
from pyraft_fast.machines._values.traits.keys import KeyTraits
from pyraft_fast.machines._values.traits.mutability import MutabilityTraits
from pyraft_fast.machines._values.traits.storage import StorageTraits
from pyraft_fast.machines._values.traits.words import WordTraits


class Traits(MutabilityTraits, KeyTraits, StorageTraits, WordTraits, AnswerTraits):
    """All facts about one type.

    `walk` does not see the metadata of `Annotated`, so the caller says whether those have limits
    such as `Gt(0)`, or validators of pydantic's.
    """

    def __init__(self, root: Codec, has_limits: bool, has_validators: bool) -> None:
        super().__init__(root)
        self.has_limits = has_limits
        self.has_pydantic_records = any(
            isinstance(record, PydanticCodec) for record in self.records
        )
        self.has_validators = has_validators or self.has_pydantic_records

        # The paths of removed fields whose data are to be deleted, such as ".lines[].note". The
        # machine that declares this type adds them from its `drops`.
        self.dropped: set[str] = set()

        # Release 0.9 makes a mistake in each of these cases. It misses changes to a hashable
        # opaque value, writes a key's set of sets in hash order, stores a record without its
        # fields if they have no codecs, and may confuse the classes in a union such as
        # `list[Payment] | list[Refund]`. All nodes must store the same bytes, so below level 10 we
        # repeat these mistakes, with `_legacy.machines.level9_codecs`.
        self.differs_at_level_9 = (
            self.has_changing_hashables
            or self.has_unsortable_sets
            or any(record.unstorable_reason for record in self.records)
            or any(isinstance(codec, Tagged) and codec.confusable_classes for codec in self.codecs)
        )
