"""Tells which extra work a type's values need in a machine's state."""

from msgspec import inspect as msgspec_types

from pyraft_fast.machines._values.codecs import Codec
from pyraft_fast.machines._values.special_codecs.rare_codecs import Backlink
from pyraft_fast.machines._values.special_codecs.two_formats import TwoFormats
from pyraft_fast.machines._values.traits.contents import TypeContents, has_own_tags


class StorageTraits(TypeContents):
    """The facts that matter when values are stored, loaded or rewritten."""

    def __init__(self, root: Codec) -> None:
        super().__init__(root)
        in_two_formats = [codec for codec in self.codecs if isinstance(codec, TwoFormats)]
        self.has_two_formats = bool(in_two_formats)
        self.has_iterables = any(codec.is_iterable for codec in in_two_formats)
        # msgspec alone could not convert such values. An example is a deque, or a union whose
        # records are told apart by a tag that we add, and not by msgspec's (`has_own_tags`).
        self.is_unknown_to_msgspec = any(
            codec.is_unknown_to_msgspec or has_own_tags(codec) for codec in self.codecs
        )

        # With `has_defaults`, the leader rewrites older values in the background, so that they hold
        # all their fields, and a later change of a default cannot change them. That also moves
        # records from pydantic's format to ours, so those count even without defaults.
        may_have_json_records = any(codec.records for codec in in_two_formats)
        self.has_defaults = may_have_json_records or any(field.has_default for field in self.fields)
        # A generated default comes from a factory such as `uuid4`, and may differ each time.
        self.has_generated = any(field.is_generated for field in self.fields)

        # Such values may be nested too deeply to be loaded, so storing checks their depth.
        self.is_recursive = (
            msgspec_types.AnyType in self.scalar_types
            or any(record.is_recursive for record in self.records)
            or any(isinstance(codec, Backlink) for codec in self.codecs)  # an alias inside itself
        )
