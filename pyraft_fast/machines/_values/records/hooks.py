"""Makes records from their stored fields, and runs their `__post_init__` at each load.

Attributes that are not fields are not stored, so the hook must derive them again. It runs on the
real fields. So after `self.by_sku = Lookup(self.lines)`, a change through `by_sku` is a change to
`lines`, however `Lookup` keeps them.

But the hook has had its effect on the fields before they were stored. If it adds tax to a price, it
must not do so again at each load. So we undo its edits to the fields. That happens in place, which
leaves all references to those objects valid.

The builder calls `rebuilder` once for each class, and the codec calls its result at each load. A
model's codec then calls `derive_private`. `new_object` and `ModelMaker` create an instance from its
fields without `__init__`. `new_object_with` is faster, since it takes over the given dict.
"""

import copy
import operator
import traceback
from collections import deque
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from functools import partial
from typing import Any, Final
from uuid import UUID

import msgspec
from msgspec import UNSET

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._records import ModelMaker, new_object, new_object_with
from pyraft_fast._store.rules import WHOLE_VALUES
from pyraft_fast.machines._values.pydantic_classes import models, pydantic_internals
from pyraft_fast.machines._values.records.class_behaviour import (
    caches_hash,
    has_fields_in_dict,
    post_init_of,
    takes_init_vars,
)
from pyraft_fast.machines._values.records.equality import is_same
from pyraft_fast.machines._values.records.record_fields import (
    attribute_fields,
    fields_in,
    force_field,
    list_fields,
)
from pyraft_fast.machines._values.records.undeclared_attributes import withhold_attributes

IMMUTABLE: Final = frozenset(
    {str, int, float, bool, bytes, type(None), date, datetime, time, timedelta, Decimal, UUID}
)


def rebuilder(cls: Any) -> Callable[[dict[str, Any]], Any] | None:
    """Return a function that makes an instance with exactly the given fields, as `copy` would.

    It bypasses `__init__` and validators where the class allows that. Returns None for a TypedDict,
    whose dict of fields is the instance. A named tuple's fields must come in their declared order.
    """
    names, hook = frozenset(field.name for field in list_fields(cls)), post_init_of(cls)
    if models.is_model(cls):
        return ModelMaker(cls, names, pydantic_internals.SLOTS).make
    if issubclass(cls, Enum):
        return partial(_member_with, cls)
    if issubclass(cls, dict):
        return None
    if issubclass(cls, msgspec.Struct) and hook:
        return partial(_rebuild_struct, cls)
    if issubclass(cls, tuple):  # a subclass may have a `__new__` that changes its arguments
        return lambda fields: tuple.__new__(cls, fields.values())
    if issubclass(cls, msgspec.Struct):
        return lambda fields: cls(**fields)
    make: Any = partial(new_object_with if has_fields_in_dict(cls) else new_object, cls)
    if hook and not takes_init_vars(cls):  # `InitVar`s are not stored, so such a hook cannot run
        make = partial(_rebuild_derived, cls, hook)
    return partial(_with_hash_cache, make) if caches_hash(cls) else make


def _with_hash_cache(make: Callable[[dict[str, Any]], Any], fields: dict[str, Any]) -> Any:
    """An instance of an attrs class with `cache_hash`, whose `__init__` would set this."""
    record = make(fields)
    object.__setattr__(record, "_attrs_cached_hash", None)
    return record


def _member_with(cls: type[Enum], fields: dict[str, Any]) -> Enum:
    """The member with these fields, in an enum that is also a dataclass or a named tuple."""
    for member in cls:
        if fields_in(member) == fields:
            return member
    raise msgspec.ValidationError(f"{cls.__name__} has no member with {fields!r:.100}")


def _rebuild_derived(cls: type, hook: Callable[[Any], None], fields: dict[str, Any]) -> Any:
    """An instance with exactly these fields, and the other attributes that its hook sets."""
    backup = FieldBackup(fields)
    record = new_object(cls, fields)
    try:
        hook(record)
    except Exception as error:
        _load_despite(record, error)

    # Undo the hook's edits inside the fields, and then its assignments to them.
    backup.restore(fields)
    # A field may keep an equal copy if a derived attribute could refer to that copy.
    has_derived = _may_refer_to_fields(getattr(record, "__dict__", {}), fields)
    for name, value in fields.items():
        if not (has_derived and _is_equal_copy(getattr(record, name, None), value)):
            object.__setattr__(record, name, value)
    return record


def derive_private(model: Any) -> None:
    """Let a pydantic model's hook set its private attributes, and nothing else."""
    fields = {**vars(model)}
    # These are the model's extra fields and its `model_fields_set`.
    others = {name: getattr(model, name) for name in models.OTHER_CONTENTS}
    backup, other_backup = FieldBackup(fields), FieldBackup(others)
    try:
        model.model_post_init(None)
    except Exception as error:
        _load_despite(model, error)

    # Undo all else, except for copies of fields to which a private attribute may refer.
    backup.restore(fields)
    other_backup.restore(others)
    if _may_refer_to_fields(models.private_of(model), {}):
        for name, value in vars(model).items():
            if _is_equal_copy(value, fields.get(name)):
                fields[name] = value
    for name, value in (("__dict__", fields), *others.items()):
        if getattr(model, name) is not value:
            object.__setattr__(model, name, value)


def _load_despite(record: Any, error: Exception) -> None:
    """Let a record load with its fields alone, since its hook has refused it; see `withheld`."""
    if entry_allows(WHOLE_VALUES):
        withhold_attributes(record, error)


def is_constant(value: Any) -> bool:
    """Whether a value is a scalar that cannot be changed in place."""
    return type(value) in IMMUTABLE or isinstance(value, Enum)


def _may_refer_to_fields(attributes: dict[str, Any], fields: dict[str, Any]) -> bool:
    """Whether `attributes` has a mutable object besides the `fields`, which might refer to one."""
    # The `__dict__` of a record normally has all its fields, so only a longer one has more.
    if len(attributes) > len(fields):
        for name, item in attributes.items():
            if type(item) not in IMMUTABLE and name not in fields:
                return True
    return False


def _is_equal_copy(assigned: Any, loaded: Any) -> bool:
    """Whether the hook has only copied a field, as in `self.lines = list(self.lines)`.

    The copy must then stay in the record, because attributes that the hook has derived afterwards
    refer to it.
    """
    if assigned is loaded or type(loaded) in IMMUTABLE or type(assigned) is not type(loaded):
        return False
    # `is_same` is like `==`, but also matches NaNs, and objects without `__eq__`. `repr` tells
    # Decimal("1.50") from Decimal("1.5"), which `==` does not.
    return is_same(loaded, assigned) and repr(loaded) == repr(assigned)


def _rebuild_struct(cls: Any, fields: dict[str, Any]) -> Any:
    """A struct with exactly these fields. It cannot be made without running its hook.

    Unlike `_rebuild_derived`, this keeps no copy that the hook has made of a field.
    """
    backup = FieldBackup(fields)
    try:
        struct = cls(**fields)
    except Exception as error:
        struct = _refused_struct(cls, error)
        _load_despite(struct, error)
    backup.restore(fields)
    for name, value in fields.items():
        force_field(struct, name, value)
    return struct


def _refused_struct(cls: type, error: Exception) -> Any:
    """Recover the struct whose hook has raised `error`. The caller sets all its fields.

    The constructor has returned nothing, but the traceback still holds the hook's `self`.
    """
    for frame, _ in traceback.walk_tb(error.__traceback__):
        for value in frame.f_locals.values():
            if type(value) is cls:
                return copy.copy(value)
    raise error


class FieldBackup:
    """A backup of all containers and records in some fields, to undo a hook's edits in place."""

    def __init__(self, fields: dict[str, Any]) -> None:
        self._containers: list[tuple[Any, Any]] = []  # each with a shallow copy
        self._records: list[tuple[Any, dict[str, Any]]] = []  # each with its fields
        self._opaque: list[tuple[str, Any]] = []  # deep copies of fields for which `_save` failed
        self._seen: set[int] = set()
        for name, value in fields.items():
            if type(value) not in IMMUTABLE and not self._save(value):
                self._opaque.append((name, copy.deepcopy(value)))

    def _save(self, value: Any) -> bool:
        """Back up a value and all objects inside it.

        Returns False if it has an object that we cannot restore in place, such as a numpy array.
        """
        is_known = True
        pending = [value]
        while pending:
            current = pending.pop()
            cls: Any = type(current)
            if cls in IMMUTABLE or id(current) in self._seen:
                continue
            self._seen.add(id(current))

            if (names := attribute_fields(cls)) is not None:
                fields = {}
                for name in names:
                    item = fields[name] = getattr(current, name, UNSET)
                    if type(item) not in IMMUTABLE:
                        pending.append(item)
                self._records.append((current, fields))
                # The first test quickly skips plain classes, since models have a metaclass.
                if type(cls) is not type and models.is_model(cls):
                    pending.extend([getattr(current, name) for name in models.OTHER_CONTENTS])
            elif isinstance(current, dict):
                self._containers.append((current, dict(current)))
                pending.extend(current.values())
            elif isinstance(current, (list, set, bytearray, deque)):
                self._containers.append((current, list(current)))
                pending.extend(current)
            elif isinstance(current, (tuple, frozenset)):
                pending.extend(current)
            elif not isinstance(current, Enum):
                is_known = False
        return is_known

    def restore(self, fields: dict[str, Any]) -> None:
        """Undo all edits. A field that cannot be restored is replaced in `fields`."""
        for record, saved in self._records:
            for name, value in saved.items():
                if getattr(record, name, UNSET) is not value:
                    force_field(record, name, value)
        for container, items in self._containers:
            if not _has_items(container, items):
                container.clear()
                if isinstance(container, (dict, set)):
                    container.update(items)
                else:
                    container.extend(items)
        for name, backup in self._opaque:
            if not is_same(backup, fields[name]):
                fields[name] = backup


def _has_items(container: Any, saved: Any) -> bool:
    """Whether a container still holds the very same objects, in the same order."""
    if len(container) != len(saved) or not all(map(operator.is_, container, saved)):
        return False
    # Only dicts are not saved as lists. For those, we have compared just the keys so far.
    return type(saved) is list or all(map(operator.is_, container.values(), saved.values()))
