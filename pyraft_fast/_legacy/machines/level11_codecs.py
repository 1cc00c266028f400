"""The codecs of release 0.11, for the few types that it treats differently.

Below level 12 its nodes may read what we store, and a write that a handler calls must do as it did
there. So we repeat these mistakes:

- A frozendict counts as a scalar, which msgspec writes and reads.
- Some type variables count as `Any`; see `_values.annotations.hints`.
- A TypedDict has no extra items.
- A Redis client's word is base64 for any bytes that are not spelled `bytes`.
- A dict behind an alias is stored as one value.
"""

from contextlib import suppress
from typing import Any, Final
from weakref import WeakKeyDictionary

import msgspec

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.method import Parameter
from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._values.arguments import WordReader, intake_of
from pyraft_fast.machines._values.building.tree import UnfilledBuilder
from pyraft_fast.machines._values.codecs import Codec, Scalar
from pyraft_fast.machines._values.data.plain import encode
from pyraft_fast.machines._values.purpose import STORE
from pyraft_fast.machines._values.traits import Traits
from pyraft_fast.machines._values.value_type import ValueType

# By the traits of the current type, since a compiled `ValueType` has no weak references.
_TYPES: Final[WeakKeyDictionary[Traits, ValueType]] = WeakKeyDictionary()


class Level11Builder(UnfilledBuilder):
    """Builds the codecs of that release."""

    def extra_items(self, hint: Any) -> None:
        return None

    def build_other(self, hint: Any) -> Codec:
        return self.scalar_or_two_formats(hint)

    def scalar(self, hint: Any) -> Codec:
        return Scalar(hint)


def level11_type(form: ValueType) -> ValueType:
    """A type as release 0.11 has it. If that cannot even start with it, it stays as it is."""
    if not form.differs_at_level_11:
        return form
    if form.traits not in _TYPES:
        try:
            old = ValueType(*form.declaration, new_builder=Level11Builder)
        except ConfigError:
            return form
        old.traits.dropped = form.traits.dropped
        old.hides_changes = old.is_fixed and not form.is_fixed
        _TYPES[form.traits] = old
    return _TYPES[form.traits]


def level11_parameter(command: str, parameter: Parameter) -> Parameter:
    """A parameter that reads its arguments as release 0.11 does."""
    form, where = level11_type(parameter.form), f"{command}: {parameter.name}"
    if form is parameter.form:
        return parameter
    return parameter._replace(
        form=form, reader=WordReader(form, where), intake=intake_of(form, where)
    )


def level11_shape(shape: Shape) -> Shape:
    """A class with the fields of that release, or `shape` itself if they are the same."""
    # That release would not start with an index on an aliased dict, so that is always a table.
    indexed = {index.table for index in shape.indexes.values()}
    fields = {
        name: level11_type(form)
        for name, form in shape.former_fields.items()
        if shape.attribute(name) not in indexed
    }
    tables = {
        name: (level11_type(keys), level11_type(values))
        for name, (keys, values) in shape.tables.items()
        if name not in fields
    }
    if (fields, tables) == (shape.fields, shape.tables):
        return shape

    whole = fields.keys() - shape.fields.keys()
    defaults = {name: encode({}) for name in whole} | defaults_for(shape, fields)
    # A frozendict without a default has no value there.
    unset = {name for name in shape.empties if isinstance(fields[name].codec, Scalar)}
    return shape._replace(
        fields=fields,
        tables=tables,
        defaults={name: stored for name, stored in defaults.items() if name not in unset},
        empties=(shape.empties | whole) - unset,
    )


def defaults_for(shape: Shape, fields: dict[str, ValueType]) -> dict[str, Any]:
    """A class's defaults as the types of an earlier release store them."""
    defaults = dict(shape.defaults)
    for name, stored in shape.defaults.items():
        if fields[name] is not shape.fields[name] and not fields[name].is_simple:
            # That release would not start. pydantic has a RuntimeError for a quoted name.
            with suppress(msgspec.ValidationError, TypeError, RuntimeError):
                default = shape.fields[name].fetch(stored)
                defaults[name] = encode(fields[name].root.lower(default, STORE))
    return defaults
