"""Records what the names in a program stand for in the stored data, and notices when that changes.

If PAID = 1 and HELD = 2 swap their numbers, a field's type stays the same, but all paid orders seem
to be held. So beside the types, the catalog has *labels*, by path and name:

    {"[].state": {"PAID": "1", "HELD": "2"}}    the members of an enum
    {"[]": {"subject": "title"}}                an attribute that is stored under another name

Unlike a schema's paths, these also name the alternative of a union, as in ".pet(Dog).name".
`places` calls that spelling `label`. All texts inside `Labels` are stored and compared as well as
shown in messages, so they must not be reworded.
"""

import json
from contextlib import suppress
from enum import Enum
from functools import lru_cache
from typing import Final

from msgspec import ValidationError
from msgspec import inspect as kinds
from msgspec.inspect import EnumType

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.shape import Shape
from pyraft_fast.machines._values.class_changes.places import edges_of, places_in
from pyraft_fast.machines._values.codecs import Choice, Codec, RecordCodec, Scalar
from pyraft_fast.machines._values.data.plain import plain, to_json
from pyraft_fast.machines._values.purpose import ENCODE
from pyraft_fast.machines._values.special_codecs.members import Members
from pyraft_fast.machines._values.special_codecs.opaque import Opaque
from pyraft_fast.machines._values.special_codecs.records_in_opaque import names_by_alias
from pyraft_fast.machines._values.special_codecs.tagged import Tagged
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.schemas.alignment import CUSTOM, OPTIONAL, Type
from pyraft_fast.machines._versions.schemas.losses import Cause, Loss, differences
from pyraft_fast.machines._versions.schemas.schema import describe

Labels = dict[str, dict[str, str]]
# The label that lists the fields of a record which is used as a key, in their order.
CONTENTS: Final = "its records"  # the name of the label
KEY_FIELDS: Final = "the list of fields"
FIELD: Final = "the field "  # starts the label of a field in an argument
TAGGED: Final = "one of several types that look alike"  # the label of a `Tagged` in an argument


# Collecting labels


def labels_of(shape: Shape, is_legacy: bool = False) -> dict[str, Labels]:
    """The labels of each field of a class that has any."""
    found = {name: labels(form.codec, "", is_legacy) for name, form in shape.fields.items()}
    for name, (keys, values) in shape.tables.items():
        key_labels = labels(keys.codec, ".keys()", is_legacy)
        found[name] = key_labels | labels(values.codec, "[]", is_legacy)
    return {name: names for name, names in found.items() if names}


def labels(
    root: Codec, start: str = "", is_legacy: bool = False, is_argument: bool = False
) -> Labels:
    """Return the labels of a type, under paths that begin with `start`.

    They cover enum members, fields that are stored under another name, the order of a key's fields,
    and the order of a union's alternatives. `is_legacy` gives only those that release 0.8 records.
    `is_argument` adds `_argument_labels`, because a timer's stored arguments have no schema.
    """
    found: Labels = {}
    for inner_path, codec, is_outermost in places_in(root, is_legacy):
        path = start + inner_path
        here: dict[str, str] = {}
        if isinstance(codec, Scalar):
            enums = [info.cls for info in codec.infos if isinstance(info, kinds.EnumType)]
            here = {
                name: repr(member.value)
                for cls in enums
                for name, member in cls.__members__.items()
            }
        # A record's fields are not listed again inside itself, or elsewhere in a very large type.
        elif isinstance(codec, RecordCodec) and is_outermost:
            fields = [field for field, _ in codec.fields]
            here = {
                field.name: field.stored_name for field in fields if field.name != field.stored_name
            }
            # A key is looked up by its exact JSON text, so even the order of its fields matters.
            if path.startswith(".keys()"):
                here[KEY_FIELDS] = f"({', '.join(field.stored_name for field in fields)})"
        if not is_legacy:
            here |= _labels_since_level_9(codec)
        if isinstance(codec, Opaque) and codec.is_compared:
            here[CONTENTS] = contents_of(codec)
        if is_argument:
            here |= _argument_labels(codec)
        if is_argument and not is_legacy:
            here |= _tag_labels(codec)
        if here:
            found[path] = found.get(path, {}) | here
    return found


def _labels_since_level_9(codec: Codec) -> dict[str, str]:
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


def _argument_labels(codec: Codec) -> dict[str, str]:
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


def _tag_labels(codec: Codec) -> dict[str, str]:
    """Say whether an argument is stored with a tag. As a `Decimal | str`, "1.50" would be text."""
    if isinstance(codec, Tagged):
        return {"its data": TAGGED}
    is_none = isinstance(codec, Scalar) and codec.hint is type(None)  # it shares its union's path
    return {} if is_none else {"its data": "one type"}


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
    unions = (part for part in form.traits.codecs if isinstance(part, Tagged))
    return [_positions(union) for union in unions if any("+" in tag for tag in union.alternatives)]


# Comparing them. `where` begins each message, and is the name of a field or a call.


def _misread(path: str, finding: str, advice: str = "") -> Loss:
    return Loss(Cause.REINTERPRETED, path, f"{path} {finding}", advice)


def numbered(found: Labels) -> Labels:
    """Keep the labels that are integers, like PAID's "2"."""
    numbers = {
        path: {name: value for name, value in names.items() if value.lstrip("-").isdigit()}
        for path, names in found.items()
    }
    return {path: names for path, names in numbers.items() if names}


def relabelings(where: str, old: Labels, new: Labels, verb: str = "stored") -> list[Loss]:
    """Return a loss for each name that would stand for other data, as when PAID goes from 1 to 2.

    Renaming a member of an enum is no such change.
    """
    return [
        loss
        for path, names in old.items()
        for name, stored in names.items()
        if (declared := new.get(path, {}).get(name, stored)) != stored
        for loss in (
            edits_inside(where + path, stored, declared)
            if name == CONTENTS
            else [
                _misread(where + path, f"has {name} {verb} as {stored}, but declared as {declared}")
            ]
        )
    ]


def possible_shifts(where: str, old: Labels, new: Labels) -> list[Loss]:
    """Return a loss for each enum in which a number gets another name, among other changes.

    `A B` and `A X C` may differ by a rename and a new last member, or X may have been inserted.
    An alias settles that, since it keeps the old name with its number.
    """
    found = []
    for path, before in numbered(old).items():
        after = numbered(new).get(path, {})
        renamed = {
            number: (name, other)
            for name, number in before.items()
            for other, declared in after.items()
            if declared == number and other not in before
        }
        for name in before.keys() & after.keys():
            renamed.pop(before[name], None)
        if len(renamed) > 1 or (renamed and {*before.values()} != {*after.values()}):
            pairs = renamed.values()
            finding = "would read " + ", ".join(f"{name} as {other}" for name, other in pairs)
            aliases = " and ".join(f"`{name} = {other}`" for name, other in pairs)
            advice = (
                f"if that is only a new name, end the enum with {aliases}; otherwise give new "
                "members numbers that none has had"
            )
            found.append(_misread(where + path, finding, advice))
    return found


def replacements(where: str, old: Labels, new: Labels) -> list[Loss]:
    """Return a loss for each record in an argument that has lost one field and gained another.

    If `cents` replaces `euros`, a waiting timer's amount would no longer reach the method.
    """
    found = []
    for path in old.keys() & new.keys():
        before = {name for name in old[path] if name.startswith(FIELD)}
        after = {name for name in new[path] if name.startswith(FIELD)}
        if before - after and after - before:
            gone, came = min(before - after), min(after - before)
            found.append(_misread(where + path, f"has {gone}, but its class has {came} instead"))
    return sorted(found, key=str)


def renamings(old: Labels, new: Labels) -> list[str]:
    """Return a text like "CANCELED to CANCELLED" for each new name of the same stored data.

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


def reuses(where: str, lost: Labels, new: Labels) -> list[Loss]:
    """Return a loss for each `withdrawn` member whose number `new` gives to another."""
    return [
        _misread(
            where + path,
            f"may hold {name} as {stored}, from a release that had that member",
            "declare that member again, and put the new ones after it",
        )
        for path, names in lost.items()
        for name, stored in names.items()
        if stored in new.get(path, {}).values() and new[path].get(name) != stored
    ]


# The records inside a type that pydantic stores, such as `Secret[Card]`, are described in a label.
# `Stored`, `drops` and the writing of defaults do not reach them, so they are compared strictly: a
# release may add a field with a default, or widen a type. Any other edit takes a migration.


@lru_cache(maxsize=1024)
def contents_of(codec: Opaque) -> str:
    """Return the description of the outermost records, as JSON."""
    forms = {cls: _form_of(cls) for cls in sorted(codec.classes, key=lambda cls: cls.__name__)}
    inner = {cls: form.traits.classes if form else () for cls, form in forms.items()}
    described = [
        _describe(form.codec, ()) if form else _names_only(cls)
        for cls, form in forms.items()
        if not any(cls in inner[other] and other not in inner[cls] for other in forms)
    ]
    # The first record adds nothing to a path.
    parts = {f"({at})" if at else "": one for at, one in enumerate(described)}
    return json.dumps({CUSTOM: parts}, sort_keys=True)


def edits_inside(where: str, stored: str, declared: str) -> list[Loss]:
    """Return a loss for each edit between two descriptions that pydantic could misread."""
    return [
        Loss(loss.cause, where, f"{loss.problem}, inside a type that pydantic stores as a whole")
        for loss in differences(where, json.loads(stored), json.loads(declared))
    ]


def _form_of(cls: type) -> ValueType | None:
    """A class with our codecs, or None if we have none for its fields."""
    try:
        form = ValueType(cls, cls.__name__)
    except ConfigError:
        return None
    return form if form.traits.records else None


def _names_only(cls: type) -> Type:
    return {"record": {f".{name}{OPTIONAL}": {CUSTOM: {}} for name in names_by_alias(cls)}}


def _describe(codec: Codec, outer: tuple[Codec, ...]) -> Type:
    """Like `schema.describe`, with the names of fields that pydantic writes."""
    if codec in outer:
        return {f"enclosing record {outer.index(codec)}": {}}
    if isinstance(codec, RecordCodec):
        aliases = {name: alias for alias, name in names_by_alias(codec.cls).items()}
        fields = {}
        for field, inner in codec.fields:
            name = aliases.get(field.name, field.name) + OPTIONAL * (not field.is_required)
            fields[f".{name}"] = _describe(inner, (*outer, codec))
        return {"record": fields}

    parts = [(edge, _describe(edge.codec, outer)) for edge in edges_of(codec)]
    if isinstance(codec, Choice):
        return {name + edge.label: one[name] for edge, one in parts for name in one}
    if parts:
        return {" ".join(describe(codec)): {edge.path: one for edge, one in parts}}
    # The names of numbered members count too, since two of them may swap their numbers.
    enums = [info.cls for info in getattr(codec, "infos", ()) if isinstance(info, EnumType)]
    numbered = [one for cls in enums for one in cls if type(one.value) is int]
    return describe(codec) | {f"{one.name} = {one.value}": {} for one in numbered}
