"""The types that a machine's state was stored with, and how a class differs from them.

The class that wrote the data may be gone, so the catalog describes its types as JSON. A type is an
object with one entry for each *alternative*, which maps that alternative's *parts* to their types:

    int | None         {"int": {}, "None": {}}
    list[str]          {"list": {"[]": {"str": {}}}}
    a dataclass        {"record": {".price": {"int": {}}, ".note?": {"str": {}}}}
    a machine's dict   {"table": {".keys()": {"str": {}}, "[]": {"int": {}}}}

A "?" marks a field with a default. Joining the parts gives a path. Names of classes appear only
where they are stored, so classes can be renamed and moved.

Types are not enough: if PAID = 1 and HELD = 2 swap their numbers, the type stays the same. So the
catalog also has *labels*, which say what each name in the program stands for in the data. Their
texts are both stored and shown in messages, so they must not be reworded.

With `is_former`, a function gives what pyraft-fast 0.8 records. That release sees less of some
types: to it, `Iterable[Order]` is just "custom". A catalog entry of that kind must be compared with
a description of the same kind, or an unchanged class would seem changed.

We describe a type by walking its *codec*, a tree that mirrors the annotation. `steps_of` gives a
codec's children, each with its part of the `path`, and with a second spelling for the paths of
labels, which also names a union's alternative: ".pet(Dog).name". `places_in` yields each codec of
the tree with that spelling, and with `is_outermost`, which is False where a record only repeats. A
`Scalar` is a leaf, whose `infos` have msgspec's description of each alternative. CUSTOM names a
class whose structure we cannot see.

Before a comparison, `aligned` resolves references. At each path, `in_terms_of` then translates the
names that another release of pyraft-fast or Python has given to the same alternatives.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from enum import Enum
from typing import Any, Final

from msgspec import ValidationError
from msgspec import inspect as kinds

from pyraft_fast.machines._classes.shape import VERSION, Shape
from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    RecordCodec,
    Scalar,
    TupleCodec,
)
from pyraft_fast.machines._values.foreign import Foreign
from pyraft_fast.machines._values.members import Members
from pyraft_fast.machines._values.places import FieldWalk, places_in, steps_of
from pyraft_fast.machines._values.plain import plain, to_json
from pyraft_fast.machines._values.purpose import ENCODE
from pyraft_fast.machines._values.rare_codecs import Backlink, Deque, Tagged
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.alignment import (
    CUSTOM,
    DEFINES,
    REFERS,
    aligned,
    in_terms_of,
)
from pyraft_fast.machines._versions.alignment import OPTIONAL as OPTIONAL
from pyraft_fast.machines._versions.alignment import Type as Type

Schema = dict[str, Type]  # by field of the machine
# The stored data for each name in a program, by path and name: {"[].state": {"PAID": "2"}}.
Labels = dict[str, dict[str, str]]
# The label that lists the fields of a record which is used as a key, in their order.
KEY_FIELDS: Final = "the list of fields"
FIELD: Final = "the field "  # starts the label of a field in an argument
TABLE: Final = "table"
REDECLARE: Final = "declare that member again, and put the new ones after it"


def schema_of(shape: Shape, is_former: bool = False) -> Schema:
    """The schema that a class stores."""
    schema = {
        name: stored_type(form, is_former) for name, form in shape.fields.items() if name != VERSION
    }
    for name, (keys, values) in shape.tables.items():
        schema[name] = {
            TABLE: {".keys()": describe(keys.codec), "[]": stored_type(values, is_former)}
        }
    return schema


def stored_type(form: ValueType, is_former: bool = False) -> Type:
    """The type of a whole value.

    An `int` is stored as it is (`is_simple`), but as msgpack if a NewType, alias or type variable
    stands for it. The second kind gets another name, so that the strict `losses` reports a change
    between them. `Evolution` allows that change, except for `bytes`: msgpack is bytes too, so old
    values could not be told from new ones.
    """
    found = describe(form.codec, is_former)
    is_wrapped = is_bare(found) and not form.is_simple
    return {f"NewType of {name}": {} for name in found} if is_wrapped else found


def describe(root: Codec, is_former: bool = False) -> Type:
    """Return the JSON description of the type that a codec handles."""
    return _describe(root, "", (), FieldWalk(root, is_former))


def _describe(codec: Codec, label: str, outer: tuple[Codec, ...], unfolding: FieldWalk) -> Type:
    """Describe the type at the path `label`, which lies inside the records `outer`.

    `unfolding` decides where a record is written out. Elsewhere it becomes a reference, which
    `alignment` resolves.

    A record inside itself is "enclosing record 0", by its place in `outer`. In a very large type,
    records have numbers instead: the part "#3" marks the definition, and "=3" refers to it.
    """
    number = unfolding.numbers.get(codec)
    if isinstance(codec, RecordCodec):
        if not unfolding.enters(codec, label, outer):
            if number is None:
                return {f"enclosing record {outer.index(codec)}": {}}
            return {"record": {f"{REFERS}{number}": {}}}
        outer = (*outer, codec)

    parts = [
        (step, _describe(step.codec, label + step.label, outer, unfolding))
        for step in steps_of(codec)
    ]
    by_path = {step.path: inner for step, inner in parts}

    match codec:
        # An enum whose values msgspec cannot store, such as Decimals.
        case Members():
            return {repr(data): {} for data in codec.values + [None] * codec.is_optional}
        case Scalar():
            return {
                name: by_path if name == CUSTOM else {}
                for info in codec.infos
                for name in _names(info)
            }
        # An alias inside itself, as in `Json = int | list["Json"]`.
        case Backlink():
            return {f"enclosing type {codec.distance}": {}}
        case Deque():
            return {"deque": by_path}
        case ItemsCodec():
            return {"set" if codec.cls in (set, frozenset) else "list": by_path}
        # A union. An alternative that is stored with a tag has that in its name: "record Dog".
        case Choice():
            return {
                " ".join([name, *map(str, codec.tags.get(step.codec, {}).values())]): inner
                for step, member in parts
                for name, inner in member.items()
            }
        case RecordCodec():
            fields = {
                step.path + OPTIONAL * (not field.is_required): inner
                for (field, _), (step, inner) in zip(codec.fields, parts, strict=True)
            }
            return {"record": fields if number is None else fields | {f"{DEFINES}{number}": {}}}
    return {"tuple" if isinstance(codec, TupleCodec) else "dict": by_path}


def _names(info: Any) -> list[str]:
    """Return the alternatives of a scalar. Each value of an enum or a Literal is one."""
    if isinstance(info, kinds.EnumType):
        return [repr(member.value) for member in info.cls.__members__.values()]
    if isinstance(info, kinds.LiteralType):
        return [*map(repr, info.values)]
    name = type(info).__name__.removesuffix("Type")
    return [name if name in ("None", "Any", "Decimal", "UUID") else name.lower()]


def labels_of(shape: Shape, is_former: bool = False) -> dict[str, Labels]:
    """The labels of each field of a class that has any."""
    found = {name: labels(form.codec, "", is_former) for name, form in shape.fields.items()}
    for name, (keys, values) in shape.tables.items():
        key_labels = labels(keys.codec, ".keys()", is_former)
        found[name] = key_labels | labels(values.codec, "[]", is_former)
    return {name: names for name, names in found.items() if names}


def labels(
    root: Codec, start: str = "", is_former: bool = False, is_argument: bool = False
) -> Labels:
    """The members of the enums in a type, and the fields that are stored under another name.

    A timer's arguments have no schema, so their labels also tell how each part is read.
    """
    found: Labels = {}
    for label, codec, is_outermost in places_in(root, is_former):
        path = start + label
        own: dict[str, str] = {}
        if isinstance(codec, Scalar):
            enums = [info.cls for info in codec.infos if isinstance(info, kinds.EnumType)]
            own = {name: repr(one.value) for cls in enums for name, one in cls.__members__.items()}
        elif isinstance(codec, RecordCodec) and is_outermost:
            slots = [field for field, _ in codec.fields]
            own = {slot.name: slot.stored_name for slot in slots if slot.name != slot.stored_name}
            # A key is looked up by its exact JSON text, so even the order of its fields matters.
            if path.startswith(".keys()"):
                own[KEY_FIELDS] = f"({', '.join(slot.stored_name for slot in slots)})"
        if not is_former:
            own |= _meanings(codec)
        if is_argument:
            own |= _readings(codec)
        if own:
            found[path] = found.get(path, {}) | own
    return found


def _meanings(codec: Codec) -> dict[str, str]:
    """Return the labels that release 0.8 lacks.

    They cover enums whose values are not plain, such as Decimals or records. They also cover
    `Tagged` unions, whose alternatives look alike when stored, and so get a tag.
    """
    if isinstance(codec, Members):
        return {name: repr(data) for name, data in codec.names.items()}
    if isinstance(codec, RecordCodec) and issubclass(codec.cls, Enum):
        members = codec.cls.__members__.items()
        with suppress(TypeError, ValueError, ValidationError):  # then no member can be stored
            return {name: to_json(plain(codec.lower(member, ENCODE))) for name, member in members}
    return _positions(codec) if isinstance(codec, Tagged) else {}


def _positions(union: Tagged) -> dict[str, str]:
    """Label the alternatives of a union by their positions, so that reordering them is noticed.

    In `list[Payment] | list[Refund]`, the stored tag "list+" says only that it is the second list.
    """
    found: dict[str, str] = {}
    for tag, codec in union.alternatives.items():
        kind = tag.rstrip("+")
        # A record's tag is already the name of its class, so only other alternatives get labels.
        for inner in () if isinstance(codec, RecordCodec) else _class_names(codec):
            found.setdefault(f"the {kind} of {inner}", f"{kind} number {tag.count('+') + 1}")
    return found


def _class_names(codec: Codec) -> list[str]:
    """The names of the outermost records and of the enums in a type."""
    if isinstance(codec, RecordCodec):
        return [codec.cls.__name__.partition("[")[0]]
    enums = [
        info.cls.__name__
        for info in getattr(codec, "infos", ())
        if isinstance(info, kinds.EnumType)
    ]
    return [*enums, *(name for child in codec.children() for name in _class_names(child))]


def positions_in(form: ValueType) -> list[dict[str, str]]:
    """The meanings of the tags in those unions of a type that number their alternatives."""
    unions = (part for part in form.traits.parts if isinstance(part, Tagged))
    return [_positions(union) for union in unions if any("+" in tag for tag in union.alternatives)]


def texts_in(root: Codec, is_former: bool) -> dict[str, bool]:
    """The paths of a type's texts, with False for a class that may rewrite them, like `HttpUrl`.

    A text is any value that is stored as a string. `Foreign` types are those that only pydantic
    knows. Of these we trust only secrets like `SecretStr`, which keep their string as it is.
    """
    return {
        path: not isinstance(codec, Foreign) or hasattr(codec.cls, "get_secret_value")
        for path, codec, _ in places_in(root, is_former)
        if isinstance(codec, Scalar) and codec.allows(kinds.StrType)
    }


def relabelings(where: str, old: Labels, new: Labels, kept: str = "stored") -> list[str]:
    """Return a loss for each name that would stand for other data, as when PAID goes from 1 to 2.

    Renaming a member of an enum is no such change. `kept` is the verb for the message.
    """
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
        before = {name for name in old[path] if name.startswith(FIELD)}
        after = {name for name in new[path] if name.startswith(FIELD)}
        if before - after and after - before:
            gone, came = min(before - after), min(after - before)
            found.append(f"{where}{path} has {gone}, but its class has {came} instead")
    return sorted(found)


def renamings(old: Labels, new: Labels) -> list[str]:
    """The stored data that would get another name, as in "CANCELED to CANCELLED".

    These are not losses. The check of a release only lists them among its changes.
    """
    return [
        f"{name} to {other}"
        for path, names in old.items()
        for name, stored in names.items()
        for other, declared in new.get(path, {}).items()
        if declared == stored and name not in new[path] and other not in names
    ]


def withdrawn(old: list[Labels], new: Labels) -> Labels:
    """Return the numbered enum members in `old` whose numbers `new` lacks. Data may hold them.

    If a release with REFUNDED = 4 is rolled back, orders may still hold a 4. The catalog remembers
    that member, so that `reuses` can refuse a later HELD = 4, which would misread those orders.
    """
    found: Labels = {}
    for path, names in (pair for labels in old for pair in labels.items()):
        for name, stored in names.items():
            if stored.lstrip("-").isdigit() and stored not in new.get(path, {}).values():
                found.setdefault(path, {})[name] = stored
    return found


def reuses(where: str, lost: Labels, new: Labels) -> list[str]:
    """Return a loss for each `withdrawn` member whose number `new` gives to another."""
    return [
        f"{where}{path} may hold {name} as {stored}, from a release that was rolled back; "
        f"{REDECLARE}"
        for path, names in lost.items()
        for name, stored in names.items()
        if stored in new.get(path, {}).values() and new[path].get(name) != stored
    ]


def _readings(codec: Codec) -> dict[str, str]:
    """Return the labels that stand in for an argument's schema.

    They name a record's fields, and tell numbers from times. If `hours: int` became a timedelta, a
    waiting timer's 24 would be read as seconds, without any error.
    """
    if isinstance(codec, RecordCodec):
        # A record that is stored as an array is read by position, so its fields' order matters.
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
    if new is not None:
        old, new = aligned(old, new)
    return _differences(where, old, new, may_grow)


def _differences(where: str, old: Type, new: Type | None, may_grow: bool) -> Iterator[str]:
    old = in_terms_of(old, new or {})
    if new is None:
        yield f"{where} is stored, but no longer declared"
    elif old.keys() - new.keys() or (not may_grow and new.keys() - old.keys()):
        yield f"{where} is stored as {' | '.join(old)}, but declared as {' | '.join(new)}"
    else:
        for name, parts in old.items():
            # A field that gains or loses its default is still the same field, so we ignore the "?".
            stored = {part.removesuffix(OPTIONAL): schema for part, schema in parts.items()}
            declared = {part.removesuffix(OPTIONAL): schema for part, schema in new[name].items()}
            for part, schema in stored.items():
                yield from _differences(where + part, schema, declared.get(part), may_grow)
            for part in declared:
                if part not in stored and not (may_grow and part + OPTIONAL in new[name]):
                    yield f"{where}{part} is declared, but not stored"


def losses(where: str, old: Type, new: Type | None, may_grow: bool = True) -> list[str]:
    """`differences` for a whole field, where an `int` is not stored like an `int | None`."""
    found = list(differences(where, old, new, may_grow))
    # One is stored as it is and the other as msgpack, so here a wider type is a loss too.
    if not found and new is not None and is_bare(old) != is_bare(new):
        return list(differences(where, old, new, may_grow=False))
    return found


def record_fields(where: str, described: Type) -> set[str]:
    """The paths of the fields of all records in a type, such as "tickets[].title"."""
    found: set[str] = set()
    for name, parts in described.items():
        for part, inner in parts.items():
            if part.startswith((DEFINES, REFERS)):
                continue
            path = where + part.removesuffix(OPTIONAL)
            found |= record_fields(path, inner)
            if name.startswith("record"):
                found.add(path)
    return found


def is_bare(field: Type) -> bool:
    """Whether a field's values are stored as they are, and not as msgpack."""
    values = field[TABLE]["[]"] if TABLE in field else field
    # Only a lone alternative matches: `int | None` gives "int None", and is stored as msgpack.
    return " ".join(values) in ("str", "int", "float", "bool", "bytes")
