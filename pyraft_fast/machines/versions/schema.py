"""The types that a machine's state was stored with, and how a class differs from them.

A type is described as JSON: an object with one entry per alternative of the type. `int | None` is
`{"int": {}, "None": {}}`, and a dataclass is `{"record": {".price": {"int": {}}}}`. Names of
classes appear only where they are stored, so classes can be renamed and moved.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from msgspec import inspect as kinds

from pyraft_fast.machines.codecs import Choice, Codec, Items, Map, Record, Row, Scalar
from pyraft_fast.machines.forms import Form
from pyraft_fast.machines.shape import VERSION, Shape

Type = dict[str, Any]
Schema = dict[str, Type]  # by field of the machine
TABLE: Final = "table"
OPTIONAL: Final = "?"  # ends the name of a field that has a default


def schema_of(shape: Shape) -> Schema:
    """The schema that a class stores."""
    schema = {name: stored_type(form) for name, form in shape.fields.items() if name != VERSION}
    for name, (keys, values) in shape.tables.items():
        schema[name] = {TABLE: {".keys()": describe(keys.codec), "[]": stored_type(values)}}
    return schema


def stored_type(form: Form) -> Type:
    """The type of a whole value.

    An `int` is stored as it is, but as msgpack if a NewType, alias or type variable stands for it.
    """
    found = describe(form.codec)
    is_wrapped = _is_bare(found) and not form.is_simple
    return {f"NewType of {name}": {} for name in found} if is_wrapped else found


def describe(codec: Codec, outer: tuple[Codec, ...] = ()) -> Type:
    """One type; `outer` are the records that contain it."""
    match codec:
        case Scalar():
            return {name: {} for info in codec.infos for name in _names(info)}
        case Items():
            name = "set" if codec.cls in (set, frozenset) else "list"
            return {name: {"[]": describe(codec.item, outer)}}
        case Row():
            return {
                "tuple": {f"[{at}]": describe(one, outer) for at, one in enumerate(codec.items)}
            }
        case Map():
            keys, values = describe(codec.key, outer), describe(codec.item, outer)
            return {"dict": {".keys()": keys, "[]": values}}
        case Choice():
            return {
                " ".join([name, *map(str, codec.tags.get(one, {}).values())]): parts
                for one in codec.members
                for name, parts in describe(one, outer).items()
            }
        case Record() if codec not in outer:
            fields = {}
            for at, (slot, inner) in enumerate(codec.fields):
                name = f"[{at}]" * codec.is_array + f".{slot.stored_name}"
                fields[name + OPTIONAL * (not slot.is_required)] = describe(inner, (*outer, codec))
            return {"record": fields}
    return {f"enclosing record {outer.index(codec)}": {}}


def _names(info: Any) -> list[str]:
    if isinstance(info, kinds.EnumType):
        return [repr(member.value) for member in info.cls.__members__.values()]
    if isinstance(info, kinds.LiteralType):
        return [*map(repr, info.values)]
    name = type(info).__name__.removesuffix("Type")
    return [name if name in ("None", "Any", "Decimal", "UUID") else name.lower()]


def differences(where: str, old: Type, new: Type | None, may_grow: bool = True) -> Iterator[str]:
    """Why values stored as `old` cannot be used as `new`.

    With `may_grow`, new alternatives and new fields with a default do not count.
    """
    if new is None:
        yield f"{where} is stored, but no longer declared"
    elif old.keys() - new.keys() or (not may_grow and new.keys() - old.keys()):
        yield f"{where} is stored as {' | '.join(old)}, but declared as {' | '.join(new)}"
    else:
        for name, parts in old.items():
            stored = {part.removesuffix(OPTIONAL): one for part, one in parts.items()}
            declared = {part.removesuffix(OPTIONAL): one for part, one in new[name].items()}
            for part, one in stored.items():
                yield from differences(where + part, one, declared.get(part), may_grow)
            for part in declared:
                if part not in stored and not (may_grow and part + OPTIONAL in new[name]):
                    yield f"{where}{part} is declared, but not stored"


def losses(where: str, old: Type, new: Type | None, may_grow: bool = True) -> list[str]:
    """`differences` for a whole field, where an `int` is not stored like an `int | None`."""
    found = list(differences(where, old, new, may_grow))
    if not found and new is not None and _is_bare(old) != _is_bare(new):
        return list(differences(where, old, new, may_grow=False))
    return found


def _is_bare(field: Type) -> bool:
    values = field[TABLE]["[]"] if TABLE in field else field
    return " ".join(values) in ("str", "int", "float", "bool", "bytes")
