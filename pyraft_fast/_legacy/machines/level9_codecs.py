"""The codecs of release 0.9, for the few types that it treats differently.

A write that a handler calls runs on every node, and again in each replay. So below level 10 it has
to repeat these mistakes:

- A union chooses its alternative by `==`, even if records then lose their class.
- A union does not convert the elements of a list or dict that comes without a tag.
- A class that only pydantic can store counts as immutable if it has a hash.
- In a key, a set of sets is written in the order of its hashes.
- The check for NaN in a key takes an escaped quote for the end of a string.
- A record whose fields have no codecs is stored without them.
"""

from typing import Any, Final
from weakref import WeakKeyDictionary

from pyraft_fast._legacy.machines.level11_codecs import Level11Builder, level11_type
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.method import Parameter
from pyraft_fast.machines._values.arguments import WordReader, intake_of
from pyraft_fast.machines._values.building.tree import TreeBuilder
from pyraft_fast.machines._values.codecs import RecordCodec
from pyraft_fast.machines._values.losses.differences import Comparison
from pyraft_fast.machines._values.purpose import Purpose
from pyraft_fast.machines._values.special_codecs.tagged import Tagged
from pyraft_fast.machines._values.traits import Traits
from pyraft_fast.machines._values.value_type import ValueType

# By the traits of the current type, since a compiled `ValueType` has no weak references.
_TYPES: Final[WeakKeyDictionary[Traits, ValueType]] = WeakKeyDictionary()


class Level9Tagged(Tagged):
    """Overlooks the classes of the records inside a value, and the elements of untagged data."""

    def keeps_untagged(self, data: Any, readings: list[Any], purpose: Purpose) -> bool:
        return True

    def flaws(self, value: Any, back: Any) -> tuple[int, ...]:
        is_unequal = back != value
        changed = len(Comparison(value, back).differences) if is_unequal else 0
        return type(back) is not type(value), is_unequal, changed


class Level9Builder(Level11Builder):
    """Builds the codecs of that release."""

    tagged_codec: type[Tagged] = Level9Tagged

    def abandon(self, codec: RecordCodec, error: TypeError) -> None:
        """Let the codec store empty records."""


class Level9ValueType(ValueType):
    """Overlooks escaped quotes in keys."""

    def without_strings(self, json: str) -> str:
        return "".join(json.split('"')[::2])


def level9_type(form: ValueType) -> ValueType:
    """A type as release 0.9 has it."""
    return _rebuilt_once(form) if form.traits.differs_at_level_9 else level11_type(form)


def with_old_nan_check(keys: ValueType) -> ValueType:
    """The type of a table's keys, which needs that check even if its codecs have not changed."""
    return keys if keys.is_simple or isinstance(keys, Level9ValueType) else _rebuilt_once(keys)


def with_old_unions(command: str, parameter: Parameter) -> Parameter:
    """A parameter that reads the unions in its arguments as release 0.9 does."""
    if not any(isinstance(codec, Tagged) for codec in parameter.form.traits.codecs):
        return parameter
    form, where = _rebuilt_once(parameter.form), f"{command}: {parameter.name}"
    return parameter._replace(
        form=form, reader=WordReader(form, where), intake=intake_of(form, where)
    )


def _rebuilt_once(form: ValueType) -> ValueType:
    if form.traits not in _TYPES:
        try:
            _TYPES[form.traits] = rebuilt(form, Level9Builder)
        except ConfigError:  # that release cannot have stored this type
            return form
    return _TYPES[form.traits]


def rebuilt(form: ValueType, builder: type[TreeBuilder]) -> ValueType:
    """A type with an earlier release's codecs, which relies on hashes. Raises ConfigError."""
    old = Level9ValueType(*form.declaration, new_builder=builder)
    traits = old.traits
    traits.has_changing_hashables = traits.has_unsortable_sets = traits.differs_at_level_9 = False
    traits.dropped = form.traits.dropped
    old.is_fixed = old.is_frozen and not traits.allows_setattr
    return old
