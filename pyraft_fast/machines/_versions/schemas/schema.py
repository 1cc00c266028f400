"""Describes the types with which a machine's state is stored.

The class that wrote the data may be gone, so the catalog describes its types as JSON. A type is an
object with one entry for each *alternative*, which maps that alternative's *parts* to their types:

    int | None         {"int": {}, "None": {}}
    list[str]          {"list": {"[]": {"str": {}}}}
    a dataclass        {"record": {".price": {"int": {}}, ".note?": {"str": {}}}}
    a machine's dict   {"table": {".keys()": {"str": {}}, "[]": {"int": {}}}}

A "?" marks a field with a default. Joining the parts gives a path. Names of classes appear only
where they are stored, so classes can be renamed and moved.

The descriptions are stored, and other releases of pyraft-fast compare theirs with them, so no name
in them may change.
"""

import re
from typing import Any, Final

from msgspec import inspect as kinds

from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._values.class_changes.places import FieldWalk, edges_of, places_in
from pyraft_fast.machines._values.codecs import (
    Choice,
    Codec,
    ItemsCodec,
    RecordCodec,
    Scalar,
    TupleCodec,
)
from pyraft_fast.machines._values.special_codecs.members import Members
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._values.special_codecs.rare_codecs import Backlink, Deque
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.schemas.alignment import CUSTOM, DEFINES, REFERS
from pyraft_fast.machines._versions.schemas.alignment import OPTIONAL as OPTIONAL
from pyraft_fast.machines._versions.schemas.alignment import Type as Type

Schema = dict[str, Type]  # by field of the machine
TABLE: Final = "table"


def schema_of(shape: Shape, is_legacy: bool = False) -> Schema:
    """The schema that a class stores."""
    schema = {
        name: stored_type(form, is_legacy) for name, form in shape.fields.items() if name != VERSION
    }
    for name, (keys, values) in shape.tables.items():
        schema[name] = {
            TABLE: {".keys()": describe(keys.codec), "[]": stored_type(values, is_legacy)}
        }
    return schema


def stored_type(form: ValueType, is_legacy: bool = False) -> Type:
    """The type of a whole value.

    An `int` is stored as it is (`is_simple`), but as msgpack if a NewType, alias or type variable
    stands for it. The second kind gets another name, so that `strict_losses` reports a change
    between them. `Evolution` allows that change, except for `bytes`: msgpack is bytes too, so old
    values could not be told from new ones.
    """
    found = describe(form.codec, is_legacy)
    is_wrapped = is_bare(found) and not form.is_simple
    return {f"NewType of {name}": {} for name in found} if is_wrapped else found


def describe(root: Codec, is_legacy: bool = False) -> Type:
    """Return the JSON description of the type that a codec handles."""
    return _describe(root, "", (), FieldWalk(root, is_legacy))


def _describe(codec: Codec, where: str, outer: tuple[Codec, ...], walk: FieldWalk) -> Type:
    """Describe the type at the path `where`, which lies inside the records `outer`.

    `walk` decides where a record is written out. Elsewhere it becomes a reference, which
    `alignment` resolves.
    """
    number = walk.numbers.get(codec)
    if isinstance(codec, RecordCodec):
        if not walk.enters(codec, where, outer):
            if number is None:
                return {f"enclosing record {outer.index(codec)}": {}}
            return {"record": {f"{REFERS}{number}": {}}}
        outer = (*outer, codec)

    parts = [
        (child, _describe(child.codec, where + child.label, outer, walk))
        for child in edges_of(codec)
    ]
    by_path = {child.path: inner for child, inner in parts}

    match codec:
        # An enum whose values msgspec cannot store, such as Decimals.
        case Members():
            return {repr(data): {} for data in codec.allowed_values()}
        # CUSTOM is a class whose structure we cannot see. If it is a container, it has parts.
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
                " ".join([name, *map(str, codec.tags.get(child.codec, {}).values())]): inner
                for child, member in parts
                for name, inner in member.items()
            }
        case RecordCodec():
            # A TypedDict's extra items come last, as one more part that is optional.
            required = {at for at, (field, _) in enumerate(codec.fields) if field.is_required}
            fields = {
                child.path + OPTIONAL * (at not in required): inner
                for at, (child, inner) in enumerate(parts)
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


def plain_strings_in(root: Codec, is_legacy: bool) -> dict[str, bool]:
    """The paths of a type's texts, with False for a class that may rewrite them, like `HttpUrl`.

    A text is any value that is stored as a string. `Opaque` types are those that only pydantic
    knows. Of these we trust only secrets like `SecretStr`, which keep their string as it is.
    """
    return {
        path: not isinstance(codec, Opaque) or hasattr(codec.cls, "get_secret_value")
        for path, codec, _ in places_in(root, is_legacy)
        if isinstance(codec, Scalar) and codec.allows(kinds.StrType)
    }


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


def declared_paths(schema: Schema) -> frozenset[str]:
    """The fields of a machine, and the paths of the fields of all its records."""
    return frozenset(schema).union(*(record_fields(*pair) for pair in schema.items()))


def alternatives_by_path(where: str, described: Type) -> dict[str, list[str]]:
    """The names of the alternatives at each path in a type, as {"seats[].price": ["int"]}."""
    found = {where: sorted(described)}
    for parts in described.values():
        for part, inner in parts.items():
            if not part.startswith((DEFINES, REFERS)):
                found |= alternatives_by_path(where + part.removesuffix(OPTIONAL), inner)
    return found


def field_of_path(path: str) -> str:
    """The machine's field in which a path lies: "users" for "users[].phone"."""
    return re.split(r"[.[]", path)[0]


def is_bare(field: Type) -> bool:
    """Whether a field's values are stored as they are, and not as msgpack."""
    values = field[TABLE]["[]"] if TABLE in field else field
    # Only a lone alternative matches: `int | None` gives "int None", and is stored as msgpack.
    return " ".join(values) in ("str", "int", "float", "bool", "bytes")
