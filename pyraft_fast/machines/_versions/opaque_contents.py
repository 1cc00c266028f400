"""Describes and compares the records inside a type that pydantic stores, such as `Secret[Card]`.

Their description is a label, and no part of the schema, because `Stored`, `drops` and the writing
of defaults do not reach them. So they get the strict comparison: a release may add a field with a
default, or widen a type. Any other edit takes a migration.
"""

import json
from functools import lru_cache
from typing import Final

from msgspec.inspect import EnumType

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._values.codecs import Choice, Codec, RecordCodec
from pyraft_fast.machines._values.opaque import Opaque
from pyraft_fast.machines._values.opaque_records import names_by_alias
from pyraft_fast.machines._values.places import edges_of
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.alignment import CUSTOM, OPTIONAL, Type
from pyraft_fast.machines._versions.losses import Loss
from pyraft_fast.machines._versions.schema import describe
from pyraft_fast.machines._versions.strict_comparison import differences

CONTENTS: Final = "its records"  # the name of the label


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
