"""Describes all kinds of record classes in one way, so that one codec can handle them.

Dataclasses, attrs classes, pydantic models, msgspec structs, named tuples and typed dicts each
declare their fields and defaults differently. `list_fields` lists the fields of any of them as
`RecordField`s, and `hints_of` gives their types.

Only fields are stored. `checks_of` guards against the classes for which that is not enough, such as
a dataclass whose author has forgotten an annotation.

Most of these functions run when a class's codec is built. In the names of helpers here, a *slot* is
a `RecordField`, and has nothing to do with `__slots__`.
"""

from __future__ import annotations

import copy
import dataclasses
import inspect
from collections import Counter, abc, defaultdict, deque
from collections.abc import Callable, Iterator
from decimal import Decimal
from enum import Enum
from functools import lru_cache, partial
from typing import (
    Annotated,
    Any,
    Final,
    NamedTuple,
    get_args,
    get_origin,
    get_type_hints,
)

import msgspec

from pyraft_fast._native._records import new_object
from pyraft_fast._runtime.signatures import signature_of
from pyraft_fast.machines._values import models, notices
from pyraft_fast.machines._values.hints import bind, underlying
from pyraft_fast.machines._values.stored import Stored, split, split_metadata

# For each annotation of a collection, the class as which its values come back.
COLLECTIONS: Final = {
    list: list, set: set, frozenset: frozenset, tuple: tuple, abc.Collection: list,
    abc.Sequence: list, abc.MutableSequence: list, abc.Set: set, abc.MutableSet: set,
    deque: deque,
}  # fmt: skip
# The annotations that are stored as dicts. `OrderedDict` has two formats, so `revised` handles it.
MAPPINGS: Final = (dict, abc.Mapping, abc.MutableMapping, defaultdict, Counter)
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
    # those whose `NotRequired` is quoted. Legacy rules demand them all, so that 0.6 can read the
    # data.
    was_required: bool = False
    factory: Any = None  # as the class declares it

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


def is_frozen(cls: Any) -> bool:
    """Whether fields are known to refuse assignment. An attrs class always counts as mutable."""
    if issubclass(cls, msgspec.Struct):
        return bool(cls.__struct_config__.frozen)
    if models.is_model(cls):
        return bool(cls.model_config.get("frozen"))
    params = getattr(cls, "__dataclass_params__", None)
    return issubclass(cls, tuple) or bool(params and params.frozen)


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
        yield from _typed_dict_slots(cls)
    elif hasattr(cls, "__attrs_attrs__"):
        for declared in cls.__attrs_attrs__:
            yield _attrs_slot(cls, declared)
    elif models.is_model(cls):
        for name, declared in models.fields_of(cls).items():
            # pydantic makes the real default, through `default_of`. So `_field` gets a dummy, which
            # only decides `has_default`: None for yes, and UNSET for no. The answer is no if the
            # model's default is pydantic's marker MISSING, which means that the field stays absent.
            default = msgspec.UNSET if declared.default is models.missing() else None
            field = _field(name, declared.is_required(), default, declared.default_factory)
            yield field._replace(default=partial(models.default_of, declared))
    else:
        for declared in dataclasses.fields(cls):
            yield _dataclass_slot(declared)._replace(is_compared=declared.compare)


@lru_cache(maxsize=4096)
def attribute_fields(cls: Any) -> tuple[str, ...] | None:
    """The names of the fields that a record keeps in attributes. None for other classes."""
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


def has_hook(cls: Any) -> bool:
    """Whether each load of a record runs a hook that the program has written."""
    if models.is_model(cls):
        return models.has_own_hook(cls)
    return post_init_of(cls) is not None and not takes_init_vars(cls)


def fields_in(value: Any) -> dict[Any, Any]:
    """The fields of a record or a dict, by the names that msgspec would write."""
    if isinstance(value, dict) or models.is_model(type(value)):
        return dict(value)
    found = {
        field.stored_name: getattr(value, field.name, msgspec.UNSET)
        for field in list_fields(type(value))
    }
    return {name: item for name, item in found.items() if item is not msgspec.UNSET}


def _typed_dict_slots(cls: Any) -> Iterator[RecordField]:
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


def _attrs_slot(cls: Any, declared: Any) -> RecordField:
    default = declared.default
    factory: Any = getattr(default, "factory", None)
    # attrs marks the lack of a default with NOTHING. Comparing the text spares us its import.
    field = _field(declared.name, repr(default) == "NOTHING", default, factory)
    # Such a factory expects the instance, so it gets one that has only the earlier fields.
    if getattr(default, "takes_self", False):
        field = field._replace(default=lambda fields: factory(new_object(cls, fields)))
    return field._replace(is_compared=bool(declared.eq))


def _dataclass_slot(field: dataclasses.Field[Any]) -> RecordField:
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
        return RecordField(name, name, True)
    make = factory or partial(copy.copy, default)
    has_default = default is not msgspec.UNSET  # a field that is UNSET stays out of the data
    is_built_in = (get_origin(factory) or factory) in (None, *CONSTANT_FACTORIES)
    return RecordField(
        name, name, False, lambda _: make(), has_default, not is_built_in, factory=factory
    )


def hints_of(hint: Any) -> dict[str, Any]:
    """The types of the fields of a class, or of a generic class with its parameters."""
    cls = get_origin(hint) or hint
    if models.is_model(cls):
        return {name: field.annotation for name, field in models.fields_of(cls).items()}
    hints = get_type_hints(cls, include_extras=True)
    return {
        slot.name: bind(hints.get(slot.name, Any), hint, slot.name) for slot in list_fields(cls)
    }


def stated_names(cls: Any) -> dict[str, str]:
    """Map the name in each `Stored(name=...)` of a class to the attribute that it annotates."""
    if models.is_validated(cls):
        hows = {
            name: split_metadata(info.metadata)[1] for name, info in models.fields_of(cls).items()
        }
    else:
        hows = {name: split(underlying(hint))[1] for name, hint in hints_of(cls).items()}
    return {how.name: name for name, how in hows.items() if how and how.name}


def checks_of(cls: Any, rebuild: Any) -> tuple[Callable[[Any], None], ...]:
    """Return the checks to run on each instance before it is stored. Most classes need none.

    This also warns about mistakes in the class itself. `rebuild` makes an instance from a dict of
    its fields, as loading does.
    """
    if issubclass(cls, dict):
        return ()
    names = [field.name for field in list_fields(cls)]
    checks: list[Callable[[Any], None]] = []

    # A field may be a property or another descriptor. Those of `__slots__` change no value.
    declared = [inspect.getattr_static(cls, name, None) for name in names]
    has_setters = dataclasses.is_dataclass(cls) and any(
        hasattr(one, "__set__") and not inspect.ismemberdescriptor(one) for one in declared
    )
    if has_setters:
        checks.append(partial(_check_rebuilt, rebuild, names))

    if issubclass(cls, msgspec.Struct) and post_init_of(cls):
        checks.append(check_struct)
    if dataclasses.is_dataclass(cls):
        _warn_shared(cls)
    if constants := _constants_of(cls):
        checks.append(partial(_check_constants, constants))
    return tuple(checks)


def _warn_shared(cls: Any) -> None:
    """Report an empty container that lacks the annotation of a field, as in `guests = []`.

    All instances share that list, and it is not stored. `_check_constants` cannot catch
    `party.guests.append(...)`, since the instance and the class still have the same value.
    """
    for name, shared in vars(cls).items():
        is_empty = type(shared) in (list, dict, set) and not shared
        if is_empty and name[0] != "_" and name not in cls.__dataclass_fields__:
            notices.warn_undeclared(cls, name)


def check_struct(value: Any) -> None:
    """Let a struct's hook refuse a value that is being stored. It runs on a copy.

    A struct, unlike a dataclass, cannot be made without running its hook. So a value that the hook
    refuses would make the constructor raise at every load, and `hooks` would have to recover the
    struct from the traceback.
    """
    if isinstance(value, msgspec.Struct):
        type(value)(**copy.deepcopy(msgspec.structs.asdict(value)))


def _check_rebuilt(rebuild: Any, names: list[str], value: Any) -> None:
    """Raise TypeError if a setter would change its field, since setters run at every load."""
    fields = {name: getattr(value, name) for name in names}
    made = rebuild(dict(fields))
    for name, item in fields.items():
        # Unlike `!=`, `not in` accepts the very same object, even a NaN.
        if getattr(made, name) not in (item,):
            raise TypeError(f"the setter of {type(value).__name__}.{name} changes it at every load")


def _constants_of(cls: Any) -> tuple[str, ...]:
    """Return the class attributes of a dataclass that may have been meant as fields.

    `state = "new"` has no annotation, so it is a constant of the class, and is not stored. That is
    harmless until an instance assigns another value, which `_check_constants` refuses.
    """
    if not dataclasses.is_dataclass(cls) or post_init_of(cls):  # a hook may derive them
        return ()
    fields = {field.name for field in dataclasses.fields(cls)}
    return tuple(
        name
        for name in dir(cls)
        if name[0].islower()  # neither `_private` nor a `CONSTANT`
        and name not in fields
        and not callable(getattr(cls, name, cls))
        and not hasattr(getattr(cls, name), "__get__")  # such as a property
    )


def _check_constants(names: tuple[str, ...], value: Any) -> None:
    """Raise TypeError if an instance overrides one of these class attributes."""
    for name in names:
        if getattr(value, name) not in (getattr(type(value), name),):
            advice = "annotate it in a class with @dataclass"
            raise TypeError(f"{type(value).__name__}.{name} would not be stored: {advice}")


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


def has_custom_output(cls: Any) -> bool:
    """Whether a class customizes its output, so that Redis clients must not get its raw fields."""
    is_private = any(field.name[0] == "_" for field in getattr(cls, "__attrs_attrs__", ()))
    config = getattr(cls, "__struct_config__", None)
    return is_private or bool(config and config.omit_defaults) or models.has_own_output(cls)


def post_init_of(cls: Any) -> Any:
    """The hook that runs after `__init__`, or None."""
    return getattr(cls, "__post_init__", None) or getattr(cls, "__attrs_post_init__", None)


def takes_init_vars(cls: Any) -> bool:
    """Whether a dataclass's hook needs arguments. Those are not stored, so no load can run it."""
    hook = post_init_of(cls)
    if hook is None or not dataclasses.is_dataclass(cls):
        return False
    try:
        signature_of(hook).bind(None)
    except TypeError:
        return True
    return False


def init_vars_in(cls: Any, data: dict[str, Any]) -> Iterator[Any]:
    """Yield a dataclass's `InitVar` values from a Redis client's JSON. Raises ValidationError."""
    for name, hint in get_type_hints(cls).items():
        if not (isinstance(hint, dataclasses.InitVar) or hint is dataclasses.InitVar):
            continue
        default = cls.__dataclass_fields__[name].default
        if name in data:
            kind = hint.type if isinstance(hint, dataclasses.InitVar) else Any
            yield msgspec.convert(data[name], kind, strict=False)
        elif default is dataclasses.MISSING:
            raise msgspec.ValidationError(f"Object missing required field `{name}`")
        else:
            yield default


def has_fields_in_dict(cls: Any) -> bool:
    """Whether a dataclass's fields are simply the entries of an instance's `__dict__`.

    Codecs then read and fill that dict directly, which is faster. Any code that could take part in
    creating an instance, or in accessing its fields, rules that out.
    """
    # `__dictoffset__` is 0 if the instances have no `__dict__`.
    if not dataclasses.is_dataclass(cls) or not isinstance(cls, type) or not cls.__dictoffset__:
        return False
    if inspect.isabstract(cls):
        return False

    # A class with its own `__new__` or `__getattribute__` takes part. This test also rules out
    # built-in bases such as `list`, which all define one of the two. Only `object` is skipped.
    for base in cls.__mro__[:-1]:
        if vars(base).keys() & {"__new__", "__getattribute__"}:
            return False
        # The class has replaced Python's own `__dict__`, as with a property.
        if "__dict__" in vars(base) and not inspect.isgetsetdescriptor(vars(base)["__dict__"]):
            return False

    declared = [inspect.getattr_static(cls, field.name, None) for field in list_fields(cls)]
    return not any(map(inspect.isdatadescriptor, declared))
