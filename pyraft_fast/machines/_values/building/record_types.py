"""Builds the codec of a record, and those of its fields.

All uses of a record within one graph share its codec. That is registered before its fields are
built, so a record that contains itself makes a cycle in the graph, and no endless descent.
"""

from annotationlib import Format, get_annotations
from contextlib import suppress
from functools import partial
from itertools import takewhile
from typing import Any, Final, get_args

from pyraft_fast.machines._values import stored
from pyraft_fast.machines._values.annotations import constraints
from pyraft_fast.machines._values.annotations.hints import scope_of
from pyraft_fast.machines._values.building.annotated import build_annotated
from pyraft_fast.machines._values.building.builder import Builder
from pyraft_fast.machines._values.codecs import Codec, RecordCodec
from pyraft_fast.machines._values.pydantic_classes import models, pydantic_internals
from pyraft_fast.machines._values.pydantic_classes.pydantic_internals import EXTRA
from pyraft_fast.machines._values.records import class_behaviour, record_fields
from pyraft_fast.machines._values.special_codecs.model_codecs import Dataclass, Model
from pyraft_fast.machines._values.special_codecs.rare_codecs import OpenDict

UNSTORABLE: Final = (TypeError, NameError, ValueError)


def build_record(builder: Builder, hint: Any, cls: Any) -> Codec:
    """The codec of a record, built on first use. For the hint `Page[int]`, `cls` is `Page`."""
    if models.is_base_model(cls):
        raise ValueError(
            "BaseModel has no fields, so a model in its place would come back empty: declare "
            "the model's own class, or a union of such classes"
        )

    # pydantic checks all that is inside its records when they are arguments. A class may occur
    # both inside such a record and outside, and then needs two codecs.
    is_left_to_pydantic = builder.is_argument and models.is_validated(cls)
    has_checks = builder.context.has_checks and not is_left_to_pydantic
    key = (hint, has_checks)

    outer_classes = (*builder.context.outer_classes, cls)
    with builder.within(
        has_checks=has_checks, self_type=hint, outer_classes=outer_classes, is_hashed=False
    ):
        if key not in builder.record_codecs:
            make = partial(_new_record, builder, hint, cls)
            # A model's serializers may write a field whose class we refuse. `or_opaque` then
            # leaves the whole model to pydantic.
            may_write = models.is_model(cls) and models.has_serializers(cls)
            builder.record_codecs[key] = builder.or_opaque(hint, make) if may_write else make()
        # We make records without `__init__`, where attrs would run its validators. So we run them
        # whenever limits are checked.
        return builder.checked(builder.record_codecs[key], constraints.attrs_check(cls))


def build_self(builder: Builder) -> Codec:
    """The codec of `Self`."""
    codec = builder.build(builder.context.self_type)
    # Release 0.6 does not know `Self`, so it may have left a model with this record to pydantic.
    # This note lets `or_opaque` read pydantic's format too.
    builder.records_with_self.add(codec.bare)
    return codec


def _new_record(builder: Builder, hint: Any, cls: Any) -> Codec:
    """Build and register a record's codec."""
    extra_items = builder.extra_items(hint) if issubclass(cls, dict) else None
    codec = _without_fields(builder, cls, has_extra_items=extra_items is not None)
    builder.record_codecs[hint, builder.context.has_checks] = codec

    try:
        hints = builder.field_hints(hint)
        infos = models.fields_of(cls)  # empty unless the class is pydantic's
        fields = []
        for field in record_fields.list_fields(cls):
            scope = (*scope_of(cls, field.name), *builder.context.scope)
            # A cycle through a record ends at its registered codec, so it needs no `Backlink` to
            # the annotations outside.
            with builder.within(scope=scope, annotations=()):
                if field.name in infos:
                    inner, storage = _pydantic_field(builder, cls, field.name, infos[field.name])
                else:
                    inner, storage = _plain_field(builder, hints[field.name])
            fields.append((field.stored_as(storage), inner))
    except TypeError as error:
        builder.abandon(codec, error)
        raise

    if len({field.stored_name for field, _ in fields}) < len(fields):
        raise ValueError(f"two fields of {cls.__name__} are stored under the same name")
    codec.set_fields(fields)
    if isinstance(codec, Model) and codec.takes_any_field:
        _set_extras(builder, codec)
    if isinstance(codec, OpenDict):
        with builder.within(scope=(cls, *builder.context.scope), annotations=()):
            codec.set_extras(builder.build(extra_items))
    codec.is_recursive = any(codec in child.walk(set()) for child in codec.children())
    return codec


def _set_extras(builder: Builder, codec: Model) -> None:
    """Build the codec of a model's extra fields, if it declares a type that we can store."""
    for cls in takewhile(lambda cls: not models.is_base_model(cls), codec.cls.__mro__):
        if hint := get_annotations(cls, format=Format.FORWARDREF).get(EXTRA):
            scope = (*scope_of(cls, EXTRA), *builder.context.scope)
            # Extras of any other type must be plain data.
            with builder.within(scope=scope, annotations=()), suppress(*UNSTORABLE):
                _, value_hint = get_args(builder.resolve(hint).hint)
                codec.set_extras(builder.build(value_hint))
            return


def _without_fields(builder: Builder, cls: Any, has_extra_items: bool) -> RecordCodec:
    """Create a record's codec, with the settings that follow from its class alone."""
    is_model = models.is_model(cls)
    codec_class = OpenDict if has_extra_items else RecordCodec
    if models.is_validated(cls):
        pydantic_internals.check_pydantic()
        codec_class = builder.model_codec if is_model else Dataclass
    codec = codec_class(cls, builder.rebuilder(cls))

    config = getattr(cls, "__struct_config__", None)  # of a msgspec `Struct`
    codec.is_array = issubclass(cls, tuple) or bool(config and config.array_like)
    codec.tag = {config.tag_field: config.tag} if config and config.tag is not None else {}

    codec.is_mutable = not class_behaviour.is_frozen(cls)
    codec.is_unknown_to_msgspec = is_model
    codec.has_more_than_fields = has_extra_items or (is_model and not models.has_only_fields(cls))
    codec.post_init = class_behaviour.post_init_of(cls)
    codec.has_custom_output = class_behaviour.has_custom_output(cls)
    return codec


def _plain_field(builder: Builder, hint: Any) -> tuple[Codec, stored.Stored | None]:
    """A field's codec, and the `Stored` with which the program may have renamed or added it."""
    rest, storage = stored.split(builder.resolve(hint).hint)
    # Without a `Stored`, pass the hint unresolved, so that `build` sees its quotes and the
    # scope of its alias.
    return builder.build(rest if storage else hint), storage


def _pydantic_field(
    builder: Builder, cls: Any, name: str, info: Any
) -> tuple[Codec, stored.Stored | None]:
    """Like `_plain_field`, for a `FieldInfo`, in which pydantic has split the `Annotated`."""
    metadata, storage = stored.split_metadata(info.metadata)
    # A validator's result need not meet the limits of its input, so a field with a validator
    # gets none, even under legacy rules.
    limits = () if constraints.is_converted(cls, name, info) else metadata
    return build_annotated(builder, info.annotation, metadata, limits, info.default), storage
