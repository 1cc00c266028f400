"""Describes all kinds of record classes in one way, so that one codec can handle them.

Dataclasses, attrs classes, pydantic models, msgspec structs, named tuples and typed dicts each
declare their fields and defaults differently. `list_fields` lists the fields of any of them as
`RecordField`s, and `hints_of` gives their types.
"""

import copy
import dataclasses
import inspect
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Iterator
from decimal import Decimal
from enum import Enum
from functools import lru_cache, partial
from typing import Annotated, Any, Final, NamedTuple, get_args, get_origin, get_type_hints

import msgspec

from pyraft_fast._native._records import new_object
from pyraft_fast.machines._values.annotations.hints import bind, underlying
from pyraft_fast.machines._values.pydantic_classes import models
from pyraft_fast.machines._values.stored import Stored, split, split_metadata

# The built-in factories, which give the same value each time.
CONSTANT_FACTORIES: Final = (
    list, dict, set, frozenset, tuple, str, bytes, bytearray, int, float, bool, Decimal, deque,
    Counter, defaultdict,
)  # fmt: skip


class RecordField(NamedTuple):
    """One field of a class."""

    name: str
    stored_name: str
    is_required: bool
    # Makes the default, given the values of the earlier fields, on which a factory may depend.
    default: Callable[[dict[str, Any]], Any] | None = None
    has_default: bool = False  # a value stands in for the field if the data lack it
    is_generated: bool = False  # that value comes from the program's code, and may differ each time
    # If `Stored(name=...)` has replaced `stored_name`, this is the name that it would have had,
    # which Redis clients still use. It equals `name`, unless a struct uses msgspec's `rename`.
    own_name: str = ""
    missing: Any = msgspec.UNSET  # from `Stored(missing=...)`: the value for data that lack it
    is_compared: bool = True  # it counts for `==`
    # Whether release 0.6 requires this key of a TypedDict. It requires all that we do, and also
    # those whose `NotRequired` it overlooks because the annotation is a string. Below level 7, we
    # demand all these keys, so that 0.6 can read the data.
    was_required: bool = False
    factory: Any = None  # as the class declares it

    @property
    def shown_name(self) -> str:
        """The name that Redis clients and error messages use."""
        return self.own_name or self.stored_name

    def stored_as(self, stored: Stored | None) -> RecordField:
        """Return this field with the settings of its `Stored` annotation, if it has one."""
        field = self
        if stored is not None and stored.name:
            field = field._replace(stored_name=stored.name, own_name=self.stored_name)
        if stored is not None and stored.missing is not msgspec.UNSET:
            field = field._replace(
                missing=stored.missing,
                is_required=False,
                was_required=False,
                has_default=True,
                is_generated=False,
            )
        return field


def list_fields(cls: Any) -> Iterator[RecordField]:
    """Yield the fields of a record class, in the order of their declaration."""
    declared: Any
    if issubclass(cls, msgspec.Struct):
        for declared in msgspec.structs.fields(cls):
            has_factory = declared.default_factory is not msgspec.NODEFAULT
            factory = declared.default_factory if has_factory else None
            field = _field(declared.name, declared.required, declared.default, factory)
            yield field._replace(stored_name=declared.encode_name)
    elif issubclass(cls, tuple):
        defaults = getattr(cls, "_field_defaults", {})
        for name in getattr(cls, "_fields", ()):
            yield _field(name, name not in defaults, defaults.get(name), None)
    elif issubclass(cls, dict):
        yield from _typed_dict_fields(cls)
    elif hasattr(cls, "__attrs_attrs__"):
        for declared in cls.__attrs_attrs__:
            yield _attrs_field(cls, declared)
    elif models.is_model(cls):
        for name, declared in models.fields_of(cls).items():
            yield _model_field(name, declared)
    else:
        for declared in dataclasses.fields(cls):
            yield _dataclass_field(declared)._replace(is_compared=declared.compare)


@lru_cache(maxsize=4096)
def attribute_fields(cls: Any) -> tuple[str, ...] | None:
    """The names of a record's fields. None for TypedDicts, named tuples, enums and non-records."""
    if not models.is_record(cls) or issubclass(cls, dict | tuple | Enum):
        return None
    return tuple(field.name for field in list_fields(cls))


def force_field(record: Any, name: str, value: Any) -> None:
    """Set a field without any validation, even if the record is frozen."""
    if not isinstance(record, msgspec.Struct):
        object.__setattr__(record, name, value)
    elif record.__struct_config__.frozen:
        msgspec.structs.force_setattr(record, name, value)
    else:
        setattr(record, name, value)


def fields_in(value: Any) -> dict[Any, Any]:
    """The fields of a record or a dict, by the names that msgspec would write."""
    if isinstance(value, dict) or models.is_model(type(value)):
        return dict(value)
    found = {
        field.stored_name: getattr(value, field.name, msgspec.UNSET)
        for field in list_fields(type(value))
    }
    return {name: item for name, item in found.items() if item is not msgspec.UNSET}


def _typed_dict_fields(cls: Any) -> Iterator[RecordField]:
    """Yield the keys of a TypedDict as fields.

    `__required_keys__` overlooks `NotRequired` in annotations that are text, so we look ourselves.
    """
    for name, hint in get_type_hints(cls, include_extras=True).items():
        is_listed = name in cls.__required_keys__
        is_required = is_listed and not _says_not_required(hint)
        yield RecordField(name, name, is_required, was_required=is_listed)


def _says_not_required(hint: Any) -> bool:
    """Whether a hint has `NotRequired`, perhaps inside `Annotated` or `ReadOnly`."""
    qualifier = getattr(get_origin(hint), "_name", "")
    if get_origin(hint) is Annotated or qualifier == "ReadOnly":
        return _says_not_required(get_args(hint)[0])
    return qualifier == "NotRequired"


def _model_field(name: str, info: Any) -> RecordField:
    # pydantic makes the real default, through `default_of`. So `_field` gets a dummy, which only
    # decides `has_default`. A default of pydantic's MISSING means that the field stays absent.
    dummy_default = msgspec.UNSET if info.default is models.missing() else None
    field = _field(name, info.is_required(), dummy_default, info.default_factory)
    return field._replace(default=partial(models.default_of, info))


def _attrs_field(cls: Any, declared: Any) -> RecordField:
    default = declared.default
    factory: Any = getattr(default, "factory", None)
    # attrs marks the lack of a default with NOTHING. Comparing the text spares us its import.
    field = _field(declared.name, repr(default) == "NOTHING", default, factory)
    # Such a factory expects the instance, so it gets one that has only the earlier fields.
    if getattr(default, "takes_self", False):
        field = field._replace(default=lambda fields: factory(new_object(cls, fields)))
    return field._replace(is_compared=bool(declared.eq))


def _dataclass_field(field: dataclasses.Field[Any]) -> RecordField:
    default: Any = field.default
    if models.is_pydantic(default) and hasattr(default, "is_required"):  # its `Field(...)`
        record_field = _field(
            field.name, default.is_required(), default.default, default.default_factory
        )

        # `dataclasses` takes the `Field(...)` object itself for a default, even if it has none.
        # Existing schemas therefore list the field as optional, and ours must match them.
        return record_field._replace(is_required=False)

    factory = None if field.default_factory is dataclasses.MISSING else field.default_factory
    return _field(field.name, not factory and default is dataclasses.MISSING, default, factory)


def _field(name: str, is_required: bool, default: Any, factory: Any) -> RecordField:
    """Describe a field. Its default is generated if it has a factory outside CONSTANT_FACTORIES."""
    if is_required:
        return RecordField(name, stored_name=name, is_required=True)
    make = factory or partial(copy.copy, default)
    has_default = default is not msgspec.UNSET  # a field that is UNSET stays out of the data
    is_built_in = (get_origin(factory) or factory) in (None, *CONSTANT_FACTORIES)
    return RecordField(
        name,
        stored_name=name,
        is_required=False,
        default=lambda _: make(),
        has_default=has_default,
        is_generated=not is_built_in,
        factory=factory,
    )


def hints_of(hint: Any, fills_all: bool = True) -> dict[str, Any]:
    """The types of the fields of a class, or of a generic class with its parameters."""
    cls = get_origin(hint) or hint
    if models.is_model(cls):
        return {name: field.annotation for name, field in models.fields_of(cls).items()}
    hints = get_type_hints(cls, include_extras=True)
    return {
        field.name: bind(hints.get(field.name, Any), hint, field.name, fills_all)
        for field in list_fields(cls)
    }


def stated_names(cls: Any) -> dict[str, str]:
    """Map the name in each `Stored(name=...)` of a class to the attribute that it annotates."""
    if models.is_validated(cls):
        markers = {
            name: split_metadata(info.metadata)[1] for name, info in models.fields_of(cls).items()
        }
    else:
        markers = {name: split(underlying(hint))[1] for name, hint in hints_of(cls).items()}
    return {marker.name: name for name, marker in markers.items() if marker and marker.name}


def own_attributes(value: Any) -> set[str]:
    """The public attributes of an instance, without cached properties and its class's constants."""
    names = set()
    for name, item in vars(value).items():
        shared = getattr(type(value), name, msgspec.UNSET)
        # A method has `__get__` too, but an attribute that hides one is the instance's own.
        is_cached = hasattr(shared, "__get__") and not inspect.isfunction(shared)
        if not (name.startswith("_") or shared is item or is_cached):
            names.add(name)
    return names
