"""Lists the codecs in a type, and the scalars and records that they stand for.

The other groups of traits are derived from these lists.
"""

from msgspec import inspect as msgspec_types

from pyraft_fast.machines._values.codecs import TAG, Choice, Codec, RecordCodec, Scalar
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._values.special_codecs.pseudo_scalar import PseudoScalar


class TypeContents:
    """The contents of the type whose outermost codec is `root`, at any depth."""

    def __init__(self, root: Codec) -> None:
        self.codecs = [*root.walk(set())]
        self.records = [codec for codec in self.codecs if isinstance(codec, RecordCodec)]
        self.fields = [field for record in self.records for field, _ in record.fields]
        self.scalars = [codec for codec in self.codecs if isinstance(codec, Scalar)]
        self.pseudo_scalars = [codec for codec in self.codecs if isinstance(codec, PseudoScalar)]
        self.opaque = [codec for codec in self.codecs if isinstance(codec, Opaque)]

        self._describe_scalars()
        self._describe_records()

    def _describe_scalars(self) -> None:
        infos = [info for scalar in self.scalars for info in scalar.infos]
        self.scalar_types = {type(info) for info in infos}  # such as msgspec's `IntType`
        self.has_zones = msgspec_types.DateTimeType in self.scalar_types
        self.has_secrets = any(map(is_secret, self.codecs))

        self.enums = {info.cls for info in infos if isinstance(info, msgspec_types.EnumType)}
        # An enum with its own `_missing_` may read another release's member as one of ours.
        self.has_fallbacks = any(cls._missing_.__module__ != "enum" for cls in self.enums)

    def _describe_records(self) -> None:
        self.classes = tuple(record.cls for record in self.records)
        # An open model has `extra="allow"`, and so accepts undeclared fields.
        self.has_open_models = any(record.takes_any_field for record in self.records)

        # These also cover the records inside opaque types, which have no codecs.
        opaque_classes = {cls for codec in self.opaque for cls in codec.classes}
        self.all_classes = {*self.classes, *opaque_classes}
        self.has_records = bool(self.all_classes)

        # For `subject: Annotated[str, Stored(name="title")]`, this maps "title" to "subject".
        self.stated = {field.stored_name: field.own_name for field in self.fields if field.own_name}


def holds_secret(codec: Codec) -> bool:
    """Whether a type is or contains a secret such as `SecretStr`, without looking into records."""
    records = {inner for inner in codec.walk(set()) if isinstance(inner, RecordCodec)}
    # `walk` skips the records, since we pass them as already seen.
    return any(map(is_secret, codec.walk({*records})))


def is_secret(codec: Codec) -> bool:
    """Whether a type is a secret such as `SecretStr`."""
    return isinstance(codec, Opaque) and hasattr(codec.cls, "get_secret_value")


def has_own_tags(codec: Codec) -> bool:
    """Whether a codec is a union whose tags are added by us, and so are unknown to msgspec.

    In a union of dataclasses, for example, we store the class's name under the key TAG ("@type").
    """
    return isinstance(codec, Choice) and any(TAG in tag for tag in codec.tags.values())
