"""The codecs of release 0.8, which store all values below level 9.

While a cluster is below level 9, a node of release 0.8 may read what we store, and a replayed write
must store what it did then. So each type gets a second graph of codecs, built as 0.8 built it.

That release leaves whatever msgspec does not know to pydantic, including containers and quoted
names, and it checks less. The classes here inherit the habits of releases 0.9 and 0.11, which 0.8
shares. Each override says how 0.8 differs from today.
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
    """Release 0.8's codec for a union such as `UUID | str`, stored as a pair of tag and data."""

    def tags_none(self) -> bool:
        """Never store None with a tag. Today it gets one if an alternative takes None."""
        return False

    def may_lack_tag(self, data: Any, purpose: Purpose) -> bool:
        """Try data with an unknown tag as an alternative's bare data, even if they are stored.

        So ["date", "2027-05-01"] may load as a `list[str]`. Today such a stored pair is refused.
        """
        return not purpose.is_strict

    def flaws(self, value: Any, back: Any) -> tuple[int, ...]:
        """Rank an alternative only by whether the value comes `back` in its class, and equal.

        If several alternatives fail in the same way, the first one wins. Later releases count the
        differences, and take the closest.
        """
        return type(back) is not type(value), back != value


class FormerBuilder(Level9Builder):
    """Chooses the codec that release 0.8 has for each annotation."""

    model_codec = CopyingModel  # runs `model_post_init` on a copy of the model
    tagged_codec = FormerTagged

    def resolve(self, hint: Any) -> Resolved:
        """Unwrap aliases, type variables and qualifiers, but look up no quoted name.

        An alias gets its arguments by a plain subscript, and pydantic's `JsonValue` counts as
        `Any`. Today a quoted name is looked up in the module that declares it.
        """
        origin, args = get_origin(hint) or hint, get_args(hint)
        if is_alias(origin):
            if origin.__name__ == "JsonValue":
                return Resolved(Any, ())
            return self.resolve(origin.__value__[args] if args else origin.__value__)
        inner = unwrapped(hint, fills_all=False)
        return Resolved(real_class(hint), ()) if inner is hint else self.resolve(inner)

    def collection(self, cls: type, item: Codec) -> Codec:
        """Build a list, set or deque without today's checks on its elements.

        Those refuse a deque whose first element looks like a stored `maxlen`, for example, and a
        set's element that would not come back hashable.
        """
        return Deque(item) if cls is deque else ItemsCodec(cls, item)

    def build_key(self, hint: Any) -> Codec:
        """Treat a dict's key like any other value.

        Today, a `str | Point` key is refused if it is a string that would load as a point.
        """
        return self.build(hint)

    def link_to(self, resolved: Resolved) -> None:
        """Make no link from an alias to itself, as today's codec of a recursive type has.

        In `Json = int | list["Json"]`, the quoted name stays unresolved, and is left to pydantic.
        """
        return

    def build_other(self, hint: Any) -> Codec:
        """Leave any remaining type to msgspec as a scalar, or else to pydantic.

        Today `Iterable`, `OrderedDict`, `object` and enums with unusual values have our own codecs.
        """
        return self.or_opaque(hint, partial(Scalar, hint))

    def two_formats(self, hint: Any, exact: Codec, json_codec: Opaque | None) -> Codec:
        """Use pydantic's format alone if it has one. Today's codec reads both, and writes ours."""
        return json_codec or exact

    def rebuilder(self, cls: Any) -> Callable[[dict[str, Any]], Any] | None:
        """Load a dataclass or an attrs class by running its hook on copies of its fields.

        Today the hook, such as `__post_init__`, runs on the real fields.
        """
        is_special = models.is_model(cls) or issubclass(cls, (msgspec.Struct, Enum, dict, tuple))
        if is_special or not class_behaviour.has_hook(cls):
            return rebuilder(cls)
        return partial(rebuild_derived, cls, class_behaviour.post_init_of(cls))

    def stored_tags(self, names: list[str]) -> list[str]:
        """Tag a union's alternatives with the names of their types, unchanged.

        Today the tag "UnionType" is respelled as "Union".
        """
        return names


def former_type(form: ValueType) -> ValueType:
    """Return a type with 0.8's codecs, or with 0.9's if 0.8 cannot even start with it."""
    if form.level8_type is None:
        try:
            former = rebuilt(form, FormerBuilder)
        except ConfigError:
            former = level9_type(form)
        form.level8_type = former.level8_type = former
    return form.level8_type


def former_shape(shape: Shape) -> Shape:
    """Return a machine's fields, commands and converters, with `former_type` for every type."""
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
