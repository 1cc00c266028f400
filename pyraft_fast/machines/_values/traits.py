"""Facts about a type as a whole, which its users need before they see any value.

Many steps are needed only for some types. If no datetime occurs anywhere in `list[Order]`, no call
has to look for time zones. `Traits` walks the graph of codecs once, so that each such question
costs only a look at a flag.
"""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network
from pathlib import PurePath

from msgspec import UnsetType
from msgspec import inspect as kinds

from pyraft_fast.machines._values.codecs import TAG, Choice, Codec, ItemsCodec, RecordCodec, Scalar
from pyraft_fast.machines._values.foreign import Custom, Foreign
from pyraft_fast.machines._values.foreign_records import names_by_alias
from pyraft_fast.machines._values.members import Members
from pyraft_fast.machines._values.model_codecs import PydanticCodec
from pyraft_fast.machines._values.models import missing
from pyraft_fast.machines._values.rare_codecs import Backlink, Tagged
from pyraft_fast.machines._values.revised import Revised

# The kinds whose values may be bytes.
BYTES = (kinds.BytesType, kinds.ByteArrayType, kinds.MemoryViewType, kinds.AnyType)
# Of the types that pydantic stores, these have the same text in every version.
FIXED_TEXTS = (str, int, PurePath, IPv4Address, IPv4Network)
# Equal values of these kinds may have different texts, as the decimals 1.5 and 1.50 do.
SPELLED = {kinds.DateTimeType, kinds.DecimalType, kinds.FloatType}
USUAL_ORDERS = (vars(object)["__lt__"], tuple.__lt__)  # no `<`, or that of tuples


class Traits:
    """The facts about one type. Most flags are true if they hold for any part of it.

    Pass `has_validators` if pydantic checks one of its `Annotated` parts.
    """

    def __init__(self, codec: Codec, has_validators: bool) -> None:
        self.parts = [*codec.walk(set())]
        self.records = [part for part in self.parts if isinstance(part, RecordCodec)]
        self._fields = [field for record in self.records for field, _ in record.fields]
        self._scalars = [part for part in self.parts if isinstance(part, Scalar)]

        # `Foreign` codecs leave a type to pydantic. `Revised` ones, as for `Iterable`, read both
        # pydantic's format of release 0.8 and our own. `Custom` is the base of both, and of
        # `Members`, the codec of enums whose values msgspec refuses.
        self._custom = [part for part in self.parts if isinstance(part, Custom)]
        self._foreign = [part for part in self.parts if isinstance(part, Foreign)]
        self._revised = [part for part in self.parts if isinstance(part, Revised)]

        # Each step may use the results of those before it.
        self._describe_leaves()
        self._describe_records()
        self._describe_mutability()
        self._describe_keys()
        self._describe_storage()
        self._describe_arguments(codec, has_validators)
        self._describe_answers()

    def _describe_leaves(self) -> None:
        infos = [info for scalar in self._scalars for info in scalar.infos]
        self.kinds = {type(info) for info in infos}  # such as msgspec's `IntType`
        self.has_zones = kinds.DateTimeType in self.kinds
        self.has_secrets = any(map(_is_secret, self.parts))
        self.enums = {info.cls for info in infos if isinstance(info, kinds.EnumType)}
        # An enum with its own `_missing_` may read another release's member as one of ours.
        self.has_fallbacks = any(cls._missing_.__module__ != "enum" for cls in self.enums)

    def _describe_records(self) -> None:
        # `all_classes` and `field_names` also cover the records in types that pydantic stores.
        foreign_classes = {cls for part in self._foreign for cls in part.classes}
        self.classes = tuple(record.cls for record in self.records)
        self.all_classes = {*self.classes, *foreign_classes}
        self.has_records = bool(self.all_classes)
        # An open model has `extra="allow"`.
        self.has_open_models = any(record.takes_any_field for record in self.records)

        fields = self._fields
        self.field_names = {field.stored_name for field in fields}
        self.field_names.update(*map(names_by_alias, foreign_classes))
        # The fields with a `Stored(name=...)`, by that name.
        self.stated = {field.stored_name: field.own_name for field in fields if field.own_name}
        # The paths of removed fields to delete, such as ".lines[].note". `shape` fills this in.
        self.dropped: set[str] = set()

        # This tells the leader to rewrite stored values in the background, so that they have all
        # their defaults. Records inside a `Revised` type count even without defaults, since the
        # rewrite moves them from pydantic's format to ours.
        self.has_defaults = any(field.has_default for field in fields)
        self.has_defaults |= any(part.records for part in self._revised)
        self.has_generated = any(field.is_generated for field in fields)

    def _describe_mutability(self) -> None:
        """Find out whether a write can change a fetched value in place, and how we could tell."""
        self.is_mutable = any(part.is_mutable for part in self.parts)

        # A program can change even frozen records with `object.__setattr__`, so a write must look
        # for changes in them. Named tuples are exempt, since that fails on them. So are the records
        # of pyraft-fast itself, on which we never use it.
        self.allows_setattr = any(
            not issubclass(cls, tuple) and not cls.__module__.startswith("pyraft_fast.")
            for cls in self.classes
        )

        # We cannot look inside a custom class, so its changes show only when it is encoded.
        self.is_opaque = any(part.is_mutable for part in self._custom)
        # A foreign class with its own hash does not count as `is_mutable`, and so can be a key. A
        # write may still change it in place, unless the module `immutable` knows otherwise.
        self.has_changing_hashables = any(part.is_mutable_hashable for part in self._foreign)

        # A loop over a table takes these classes for immutable, besides the scalars. They are the
        # markers of absent fields, and hashable foreign classes like `Path`. With
        # `has_changing_hashables`, that is not safe, so the loop must ask that flag first.
        self.leaves = (
            UnsetType,
            type(missing()),
            *(part.cls for part in self._foreign if not part.is_mutable),
        )

    def _describe_keys(self) -> None:
        """Find the ways in which equal keys could get different texts, or different keys one.

        A table stores each item under the text of its key. With `has_spellings`,
        `has_changing_text` or `has_unsortable_sets`, it must also look for the item under other
        texts. With `has_sets`, elements are sorted for the text. With `has_mixed_scalars`, two keys
        may share a text, as 7 and "7" do.
        """
        # Records that differ only in a field with `compare=False` are equal, but their texts
        # differ.
        compares_all_fields = all(field.is_compared for field in self._fields)
        self.has_spellings = bool(self.kinds & SPELLED) or not compares_all_fields
        self.has_changing_text = any(map(_has_changing_text, self._foreign))
        self.has_sets = any(map(_is_set, self.parts))
        self.has_unsortable_sets = any(map(_is_unsortable_set, self.parts))
        self.has_mixed_scalars = any(map(_is_mixed, self._scalars))

    def _describe_storage(self) -> None:
        self.has_two_forms = bool(self._revised)  # our own format, and pydantic's
        self.has_iterables = any(part.is_iterable for part in self._revised)
        # msgspec could not decode the type by itself.
        self.is_foreign = any(part.is_foreign or _has_own_tags(part) for part in self.parts)

        # Values may be nested to any depth.
        self.is_recursive = (
            kinds.AnyType in self.kinds
            or any(record.is_recursive for record in self.records)
            or any(isinstance(part, Backlink) for part in self.parts)  # an alias inside itself
        )

        # Release 0.9 misses changes to hashable objects, and orders unsortable sets differently. In
        # a tagged union whose classes can be confused, it may choose another alternative. Below
        # level 10 we must do the same, with the codecs in `_legacy.machines.level9_codecs`.
        self.differs_at_level_9 = (
            self.has_changing_hashables
            or self.has_unsortable_sets
            or any(record.unstorable_reason for record in self.records)
            or any(isinstance(part, Tagged) and part.confusable_classes for part in self.parts)
        )

    def _describe_arguments(self, codec: Codec, has_validators: bool) -> None:
        has_pydantic_records = any(isinstance(record, PydanticCodec) for record in self.records)
        self.has_validators = has_validators or has_pydantic_records

        # These three concern only the outermost type, and decide how a word is read. With
        # `has_parts`, a text that begins with "[" or "{" is taken for JSON. With `takes_text` or
        # `takes_bytes`, a string or bytes may also be a value of the type as they are.
        self.has_parts = not isinstance(codec, Scalar)
        self.takes_text = _takes_text(codec)
        self.takes_bytes = any(
            isinstance(part, Scalar) and part.allows(*BYTES)
            for part in getattr(codec, "members", [codec])
        )

    def _describe_answers(self) -> None:
        parts, records = self.parts, self.records
        # Such records may be shown with other than their declared fields. `has_extras` marks a
        # model with extra fields, private attributes, a hook or `use_enum_values`.
        has_own_output = any(record.has_custom_output or record.has_extras for record in records)

        # Answers carry True as 1. With `may_show_bools` there may be some to convert. With
        # `hides_bools` the receiver cannot convert them back by the type, as for `bool | int`.
        self.hides_bools = (
            any(scalar.hides_bools for scalar in self._scalars)
            or self.has_open_models
            or any(map(_may_hide_bools, self._custom))
        )
        has_bool_leaves = bool(self.kinds & {kinds.BoolType, kinds.AnyType, kinds.CustomType})
        self.may_show_bools = has_bool_leaves or self.hides_bools or has_own_output
        # Answers may be written straight to msgpack, which always turns True into 1.
        self.packs_answers = bool(records) and not self.hides_bools

        # The stored data can be shown to an operator as they are, without a pass of the codec. A
        # model has `is_foreign` too, but is stored field by field, so that flag does not count for
        # records.
        self.is_shown_as_stored = not (
            any((part.is_foreign and part not in records) or _has_own_tags(part) for part in parts)
            or has_own_output
            or any(record.is_array for record in records)
            or any(field.name != field.stored_name for field in self._fields)
        )


def holds_secret(codec: Codec) -> bool:
    """Whether a type is or contains a secret such as `SecretStr`, without looking into records."""
    records = {part for part in codec.walk(set()) if isinstance(part, RecordCodec)}
    # `walk` skips the records, since we pass them as already seen.
    return any(map(_is_secret, codec.walk({*records})))


def _is_set(codec: Codec) -> bool:
    return isinstance(codec, ItemsCodec) and codec.cls in (set, frozenset)


def _is_unsortable_set(codec: Codec) -> bool:
    """Whether `sorted` may leave a set's elements in the order of their hashes, without an error.

    For sets, `<` means "is a subset", so neither {"a"} nor {"b"} comes first. A record's own `<`
    may have ties too.
    """
    if not _is_set(codec):
        return False
    return any(
        _is_set(part) or (isinstance(part, RecordCodec) and part.cls.__lt__ not in USUAL_ORDERS)
        for child in codec.children()
        for part in child.walk(set())
    )


def _is_mixed(scalar: Scalar) -> bool:
    """Whether it has values of several classes besides None, like `Decimal | float`."""
    classes: set[type] = set()
    for info in scalar.infos:
        classes.update(map(type, info.values if isinstance(info, kinds.LiteralType) else [info]))
    return len(classes - {kinds.NoneType, type(None)}) > 1


def _is_secret(codec: Codec) -> bool:
    return isinstance(codec, Foreign) and hasattr(codec.cls, "get_secret_value")


def _may_hide_bools(codec: Custom) -> bool:
    """Whether a codec's data may have a True, which it could not restore if it were sent as 1."""
    if isinstance(codec, Members):
        return any(isinstance(data, bool | list | dict) for data in codec.values)
    # A mutable foreign type may hold any JSON. We assume that a hashable one, like `Path`, has no
    # bools. A `Revised` type is judged by its parts, which `Traits` visits too.
    return isinstance(codec, Foreign) and codec.is_mutable


def _has_changing_text(codec: Foreign) -> bool:
    """Whether another Python or library may write the same value differently, as for IPv6."""
    return not (isinstance(codec.cls, type) and issubclass(codec.cls, FIXED_TEXTS))


def _takes_text(codec: Codec) -> bool:
    """Whether a string may be a value of this type, and not just the JSON for one."""
    if isinstance(codec, Custom):
        return True
    if isinstance(codec, Scalar):
        return codec.allows(kinds.StrType, kinds.LiteralType, kinds.EnumType, kinds.AnyType)
    return any(_takes_text(member.bare) for member in getattr(codec, "members", ()))


def _has_own_tags(codec: Codec) -> bool:
    """Whether a codec is a union that uses our tags, which msgspec does not know."""
    return isinstance(codec, Choice) and any(TAG in tag for tag in codec.tags.values())
