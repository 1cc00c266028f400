"""Finds and checks the converters that carry a machine's fields over from its previous version.

A converter must run once. If one that turns euros into cents ran again in the next version, prices
would be a hundred times too high. So we leave out the converters that a class inherits from its
earlier versions. The plan of a migration refuses those that it has copied from them.
"""

import inspect
from collections import ChainMap
from collections.abc import Callable, Iterator
from functools import partial
from types import FunctionType
from typing import Any, NamedTuple

from pyraft_fast._runtime.signatures import signature_of
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.converts import Converter
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.type_hints import hint_with_stored, hints_of
from pyraft_fast.machines._values.pydantic_classes.models import is_record
from pyraft_fast.machines._values.value_type import ValueType


class FieldMigration(NamedTuple):
    """The converter of one field. It takes the values of the field `source`, of the type `old`."""

    source: str
    old: ValueType
    function: Callable[[Any], Any]
    # The function is annotated to return a record. If it turns a value into None, the migration
    # takes that for a forgotten `return`, and fails.
    returns_record: bool

    # The path of the converted values, such as "orders[]". If it is set, a conversion fails when it
    # loses a stored field that `old` lacks, and the error names that field by its path.
    # `checked_converter` in `_versions` sets it. The conversions in old logs go unchecked.
    checked_path: str = ""


def field_migrations(
    machine_class: type[Machine], stored_names: dict[str, str], drops: list[str]
) -> dict[str, FieldMigration]:
    """Check a class's converters, and return them by the stored name of the field that they fill.

    `stored_names` has the stored name of each attribute, and `drops` the fields to delete.
    """
    migrations: dict[str, FieldMigration] = {}
    used = [*drops]
    for name, member in _converters(machine_class):
        where = f"{machine_class.__name__}.{name}"
        hints = hints_of(member.function, where)
        parameters = [*signature_of(member.function).parameters]
        if machine_class.machine_version < 2:
            raise ConfigError(f"{where}: a class that converts data needs version=2 or higher")
        if member.field not in stored_names or name in stored_names:
            raise ConfigError(f"{where} must convert a field, and have a name that no field has")
        if len(parameters) != 1 or parameters[0] not in hints:
            raise ConfigError(f"{where} must take only the old value, as in (old: OldType)")

        field = stored_names[member.field]
        # `converts` sets `source` to the attribute's name if none is given. The old values are then
        # under the field's stored name. Any other `source` is taken as a stored name.
        source = field if member.source == member.field else member.source
        old = hint_with_stored(member.function, parameters[0], hints[parameters[0]], where)
        migrations[field] = FieldMigration(
            source=source,
            old=ValueType(old, where, scope=(member.function,)),
            function=member.function,
            returns_record=is_record(hints.get("return")),
        )
        # This is a set, so that a converter that keeps its field's name counts only once.
        used += {field, source}

    for name in used:
        if used.count(name) > 1:
            raise ConfigError(f"{machine_class.__name__} converts or drops {name!r} more than once")
    return migrations


def _converters(machine_class: type[Machine]) -> Iterator[tuple[str, Converter]]:
    """Yield the converters that belong to a class's own version, with their names.

    In `class V3(V2)`, the converters of V2 and of its bases have run already, and must not run
    again. Those of a base with the same version do count, and so do those of a *mixin*: a base with
    another `machine_name` and no version.
    """
    version = machine_class.machine_version
    earlier = set[type]()
    for base in machine_class.__mro__[1:]:
        base_version = getattr(base, "machine_version", version)
        # A base is an earlier version if it states another one. A base that states none counts as
        # version 1 if it has our name, and otherwise as a mixin.
        has_our_name = getattr(base, "machine_name", "") == machine_class.machine_name
        if base_version != version and (base_version or has_our_name):
            earlier.update(base.__mro__)
    # A first version has nothing to convert, so it ignores inherited converters. We still yield
    # those in its own body, so that `field_migrations` refuses them.
    own = (
        [cls for cls in machine_class.__mro__ if cls not in earlier]
        if version > 1
        else [machine_class]
    )

    members = ChainMap(*[dict(vars(cls)) for cls in own])
    for name, member in members.items():
        # A bare `@converts` takes the function for the field's name, and so leaves its decorator, a
        # `partial`, in the class.
        if isinstance(member, partial) and member.func is Converter:
            raise ConfigError(
                f'{machine_class.__name__}.{name} names no field, as in @converts("seats")'
            )
        if isinstance(member, staticmethod | classmethod | FunctionType):
            member = inspect.unwrap(member)  # type: ignore[arg-type]  # a decorator above ours
        if isinstance(member, Converter):
            # A migration's plan reports the converters in `unclaimed` as never running. One under
            # another decorator is still in that set, since its `__set_name__` was not called.
            Converter.unclaimed.discard(member)
            yield name, member
