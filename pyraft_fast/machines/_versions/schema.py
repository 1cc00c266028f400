"""The types that a machine's state was stored with, and how a class differs from them.

A type is described as JSON: an object with one entry per alternative of the type. `int | None` is
`{"int": {}, "None": {}}`, and a dataclass is `{"record": {".price": {"int": {}}}}`. Names of
classes appear only where they are stored, so classes can be renamed and moved.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from msgspec import inspect as kinds

from pyraft_fast.machines._classes.shape import VERSION, Shape
from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    MapCodec,
    RecordCodec,
    Scalar,
    TupleCodec,
)
from pyraft_fast.machines._values.foreign import Foreign
from pyraft_fast.machines._values.places import places_in
from pyraft_fast.machines._values.rare_codecs import Deque
from pyraft_fast.machines._values.value_type import ValueType

Type = dict[str, Any]
Schema = dict[str, Type]  # by field of the machine
# What the names in a program stand for in the data, by path and name: {"[].state": {"PAID": "2"}}.
Labels = dict[str, dict[str, str]]
KEY_FIELDS: Final = "the list of fields"
FIELD: Final = "the field "  # starts the label of a field in an argument
TABLE: Final = "table"
REDECLARE: Final = "declare that member again, and put the new ones after it"
OPTIONAL: Final = "?"  # ends the name of a field that has a default


def schema_of(shape: Shape) -> Schema:
    """The schema that a class stores."""
    schema = {name: stored_type(form) for name, form in shape.fields.items() if name != VERSION}
    for name, (keys, values) in shape.tables.items():
        schema[name] = {TABLE: {".keys()": describe(keys.codec), "[]": stored_type(values)}}
    return schema


def stored_type(form: ValueType) -> Type:
    """The type of a whole value.

    An `int` is stored as it is, but as msgpack if a NewType, alias or type variable stands for it.
    """
    found = describe(form.codec)
    is_wrapped = is_bare(found) and not form.is_simple
    return {f"NewType of {name}": {} for name in found} if is_wrapped else found


def describe(codec: Codec, outer: tuple[Codec, ...] = ()) -> Type:
    """One type; `outer` are the records that contain it."""
    match codec:
        case Scalar():
            return {name: {} for info in codec.infos for name in _names(info)}
        case ItemsCodec():
            name = "set" if codec.cls in (set, frozenset) else "list"
            name = "deque" if isinstance(codec, Deque) else name
            return {name: {"[]": describe(codec.item, outer)}}
        case TupleCodec():
            return {
                "tuple": {f"[{at}]": describe(item, outer) for at, item in enumerate(codec.items)}
            }
        case MapCodec():
            keys, values = describe(codec.key, outer), describe(codec.item, outer)
            return {"dict": {".keys()": keys, "[]": values}}
        case Choice():
            return {
                " ".join([name, *map(str, codec.tags.get(member, {}).values())]): parts
                for member in codec.members
                for name, parts in describe(member, outer).items()
            }
        case RecordCodec() if codec not in outer:
            fields = {}
            for at, (field, inner) in enumerate(codec.fields):
                name = f"[{at}]" * codec.is_array + f".{field.stored_name}"
                fields[name + OPTIONAL * (not field.is_required)] = describe(inner, (*outer, codec))
            return {"record": fields}
    return {f"enclosing record {outer.index(codec)}": {}}


def _names(info: Any) -> list[str]:
    if isinstance(info, kinds.EnumType):
        return [repr(member.value) for member in info.cls.__members__.values()]
    if isinstance(info, kinds.LiteralType):
        return [*map(repr, info.values)]
    name = type(info).__name__.removesuffix("Type")
    return [name if name in ("None", "Any", "Decimal", "UUID") else name.lower()]


def labels_of(shape: Shape) -> dict[str, Labels]:
    """The labels of each field of a class that has any."""
    found = {name: labels(form.codec) for name, form in shape.fields.items()}
    for name, (keys, values) in shape.tables.items():
        found[name] = labels(keys.codec, ".keys()") | labels(values.codec, "[]")
    return {name: names for name, names in found.items() if names}


def labels(root: Codec, start: str = "", is_argument: bool = False) -> Labels:
    """The members of the enums in a type, and the fields that are stored under another name.

    A timer's arguments have no schema, so their labels also tell how each part is read.
    """
    found: Labels = {}
    for path, codec, is_outermost in places_in(root, start):
        own: dict[str, str] = {}
        if isinstance(codec, Scalar):
            enums = [info.cls for info in codec.infos if isinstance(info, kinds.EnumType)]
            own = {name: repr(one.value) for cls in enums for name, one in cls.__members__.items()}
        elif isinstance(codec, RecordCodec) and is_outermost:
            slots = [field for field, _ in codec.fields]
            own = {slot.name: slot.stored_name for slot in slots if slot.name != slot.stored_name}
            if path.startswith(".keys()"):  # a key is found by its JSON, to the letter
                own[KEY_FIELDS] = f"({', '.join(slot.stored_name for slot in slots)})"
        own |= _readings(codec) if is_argument else {}
        if own:
            found[path] = found.get(path, {}) | own
    return found


def texts_in(root: Codec) -> dict[str, bool]:
    """The paths of a type's texts, with False for a class that may rewrite them, like `HttpUrl`."""
    return {
        path: not isinstance(codec, Foreign) or hasattr(codec.cls, "get_secret_value")
        for path, codec, _ in places_in(root)
        if isinstance(codec, Scalar) and codec.allows(kinds.StrType)
    }


def relabelings(where: str, old: Labels, new: Labels, kept: str = "stored") -> list[str]:
    """The names that would stand for other data. Renaming a member of an enum changes none."""
    return [
        f"{where}{path} has {name} {kept} as {stored}, but declared as {new[path][name]}"
        for path, names in old.items()
        for name, stored in names.items()
        if new.get(path, {}).get(name, stored) != stored
    ]


def replacements(where: str, old: Labels, new: Labels) -> list[str]:
    """The records in arguments that have lost one field and gained another, as euros for cents."""
    found = []
    for path in old.keys() & new.keys():
        before, after = (
            {name for name in one[path] if name.startswith(FIELD)} for one in (old, new)
        )
        if before - after and after - before:
            gone, came = min(before - after), min(after - before)
            found.append(f"{where}{path} has {gone}, but its class has {came} instead")
    return sorted(found)


def renamings(old: Labels, new: Labels) -> list[str]:
    """The stored data that would get another name, as in "CANCELED to CANCELLED"."""
    return [
        f"{name} to {other}"
        for path, names in old.items()
        for name, stored in names.items()
        for other, declared in new.get(path, {}).items()
        if declared == stored and name not in new[path] and other not in names
    ]


def withdrawn(old: list[Labels], new: Labels) -> Labels:
    """The numbered members that `new` lacks, with or without their field. Data may hold them."""
    found: Labels = {}
    for path, names in (pair for labels in old for pair in labels.items()):
        for name, stored in names.items():
            if stored.lstrip("-").isdigit() and stored not in new.get(path, {}).values():
                found.setdefault(path, {})[name] = stored
    return found


def reuses(where: str, lost: Labels, new: Labels) -> list[str]:
    """The numbers of withdrawn members that would stand for others."""
    return [
        f"{where}{path} may hold {name} as {stored}, from a release that was rolled back; "
        f"{REDECLARE}"
        for path, names in lost.items()
        for name, stored in names.items()
        if stored in new.get(path, {}).values() and new[path].get(name) != stored
    ]


def _readings(codec: Codec) -> dict[str, str]:
    """Labels for the fields of a record, or for how 24 is read: msgspec may take it for a time."""
    if isinstance(codec, RecordCodec):
        return {
            FIELD + field.stored_name: f"number {at}" if codec.is_array else "named"
            for at, (field, _) in enumerate(codec.fields, 1)
        }
    if isinstance(codec, Scalar) and codec.allows(kinds.IntType, kinds.FloatType):
        return {"its value": "a number"}
    is_time = isinstance(codec, Scalar) and codec.allows(kinds.DateTimeType, kinds.TimeDeltaType)
    return {"its value": "a time"} if is_time else {}


def differences(where: str, old: Type, new: Type | None, may_grow: bool = True) -> Iterator[str]:
    """Why values stored as `old` cannot be used as `new`.

    With `may_grow`, new alternatives and new fields with a default do not count.
    """
    if new is not None and "typeddict" in old and "record" in new:
        # Release 0.5 recorded no fields for a TypedDict of typing_extensions.
        old = {name: old[name] for name in old if name != "typeddict"} | {"record": new["record"]}
    if new is None:
        yield f"{where} is stored, but no longer declared"
    elif old.keys() - new.keys() or (not may_grow and new.keys() - old.keys()):
        yield f"{where} is stored as {' | '.join(old)}, but declared as {' | '.join(new)}"
    else:
        for name, parts in old.items():
            stored = {part.removesuffix(OPTIONAL): schema for part, schema in parts.items()}
            declared = {part.removesuffix(OPTIONAL): schema for part, schema in new[name].items()}
            for part, schema in stored.items():
                yield from differences(where + part, schema, declared.get(part), may_grow)
            for part in declared:
                if part not in stored and not (may_grow and part + OPTIONAL in new[name]):
                    yield f"{where}{part} is declared, but not stored"


def losses(where: str, old: Type, new: Type | None, may_grow: bool = True) -> list[str]:
    """`differences` for a whole field, where an `int` is not stored like an `int | None`."""
    found = list(differences(where, old, new, may_grow))
    if not found and new is not None and is_bare(old) != is_bare(new):
        return list(differences(where, old, new, may_grow=False))
    return found


def record_fields(where: str, described: Type) -> set[str]:
    """The paths of the fields of all records in a type, such as "tickets[].title"."""
    found: set[str] = set()
    for name, parts in described.items():
        for part, inner in parts.items():
            path = where + part.removesuffix(OPTIONAL)
            found |= record_fields(path, inner) | ({path} if name.startswith("record") else set())
    return found


def is_bare(field: Type) -> bool:
    """Whether a field's values are stored as they are, and not as msgpack."""
    values = field[TABLE]["[]"] if TABLE in field else field
    return " ".join(values) in ("str", "int", "float", "bool", "bytes")
