"""The codecs of release 0.8, which store all values below level 9.

It leaves whatever msgspec does not know to pydantic, including containers and quoted names.
"""

from collections import deque
from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import Any, get_args, get_origin

import msgspec

from pyraft_fast._legacy.machines.hooks import CopyingModel, rebuild_derived
from pyraft_fast._legacy.machines.level9_codecs import (
    Level9Builder,
    Level9Tagged,
    level9_type,
    rebuilt,
)
from pyraft_fast._legacy.machines.level11_codecs import defaults_for
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._values.annotations.hints import Resolved, is_alias, unwrapped
from pyraft_fast.machines._values.codecs import Codec, ItemsCodec, Scalar
from pyraft_fast.machines._values.data.times import real_class
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.records import class_behaviour
from pyraft_fast.machines._values.records.hooks import rebuilder
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._values.special_codecs.rare_codecs import Deque
from pyraft_fast.machines._values.value_type import ValueType


class FormerTagged(Level9Tagged):
    """Takes the first alternative if none is exact."""

    def tags_none(self) -> bool:
        return False

    def may_lack_tag(self, data: Any, purpose: Purpose) -> bool:
        return not purpose.is_strict

    def flaws(self, value: Any, back: Any) -> tuple[int, ...]:
        return type(back) is not type(value), back != value


class FormerBuilder(Level9Builder):
    """See the base class for what its methods mean."""

    model_codec = CopyingModel
    tagged_codec = FormerTagged

    def resolve(self, hint: Any) -> Resolved:
        origin, args = get_origin(hint) or hint, get_args(hint)
        if is_alias(origin):
            if origin.__name__ == "JsonValue":
                return Resolved(Any, ())
            return self.resolve(origin.__value__[args] if args else origin.__value__)
        inner = unwrapped(hint, fills_all=False)
        return Resolved(real_class(hint), ()) if inner is hint else self.resolve(inner)

    def collection(self, cls: type, item: Codec) -> Codec:
        return Deque(item) if cls is deque else ItemsCodec(cls, item)

    def build_key(self, hint: Any) -> Codec:
        return self.build(hint)

    def link_to(self, resolved: Resolved) -> None:
        return None

    def build_other(self, hint: Any) -> Codec:
        return self.or_opaque(hint, partial(Scalar, hint))

    def two_formats(self, hint: Any, exact: Codec, json_codec: Opaque | None) -> Codec:
        return json_codec or exact

    def rebuilder(self, cls: Any) -> Callable[[dict[str, Any]], Any] | None:
        is_special = models.is_model(cls) or issubclass(cls, (msgspec.Struct, Enum, dict, tuple))
        if is_special or not class_behaviour.has_hook(cls):
            return rebuilder(cls)
        return partial(rebuild_derived, cls, class_behaviour.post_init_of(cls))

    def stored_tags(self, names: list[str]) -> list[str]:
        return names


def former_type(form: ValueType) -> ValueType:
    """A type with those codecs. If that release cannot even start with it, it gets 0.9's."""
    if form.level8_type is None:
        try:
            former = rebuilt(form, FormerBuilder)
        except ConfigError:
            former = level9_type(form)
        form.level8_type = former.level8_type = former
    return form.level8_type


def former_shape(shape: Shape) -> Shape:
    """A class with those codecs for all its types."""
    fields = {name: former_type(form) for name, form in shape.fields.items()}
    return shape._replace(
        tables={
            name: (former_type(keys), former_type(values))
            for name, (keys, values) in shape.tables.items()
        },
        fields=fields,
        defaults=defaults_for(shape, fields),
        methods={name: method.with_types(former_type) for name, method in shape.methods.items()},
        converters={
            name: step._replace(old=former_type(step.old))
            for name, step in shape.converters.items()
        },
    )
