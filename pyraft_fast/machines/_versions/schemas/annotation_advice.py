"""Words the losses that a `Stored` annotation would resolve, and quotes that annotation.

`evolution` refuses a class that replaces `title` by `subject`, since only its author knows whether
that is a rename. The author should be able to paste the answer from the message:

    subject: Annotated[str, Stored(name="title")]      it is the same field
    subject: Annotated[str, Stored(name="subject")]    it is a new one
"""

import re
from collections.abc import Callable, Mapping
from itertools import count
from typing import Final

from pyraft_fast.machines._values.class_changes.places import fields_at
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.schemas.losses import Cause, Loss, undeclared, unstored
from pyraft_fast.machines._versions.schemas.schema import Type

# Our suggested annotations come from the schema, which knows no limits or validators.
KEEP_LIMITS: Final = " (keep any limits and validators in that annotation)"
# The alternatives whose names are valid annotations, so that advice can quote them.
PYTHON_NAMES: Final = {
    "str", "int", "float", "bool", "bytes", "None", "Any", "Decimal", "UUID", "datetime", "date",
}  # fmt: skip


# Takes a field's path, and returns its name in the program if it has a `Stored(name=...)`, or "".
type Stated = Callable[[str], str]


def none_stated(path: str) -> str:
    """The `Stated` of a type whose annotations do not matter."""
    return ""


def stated_in(form: ValueType, start: str) -> Stated:
    """The annotations of a type whose paths begin with `start`."""

    def own_name(path: str) -> str:
        fields = fields_at(form.codec, path.removeprefix(start))
        return min((field.own_name for field in fields), default="")

    return own_name


def is_stated_new(path: str, stated: Stated) -> bool:
    """Whether `Stored` calls a field new, by giving it its own name or that with a number.

    Any other name may be a mistake. If `title` became `subject` and then `topic`, its data are
    still under "title", and `Stored(name="subject")` on `topic` would hide them.
    """
    # A `Struct` with `rename="camel"` knows its `is_open` as "isOpen".
    own, given = (name.lower().replace("_", "") for name in (stated(path), last_name(path)))
    return bool(own and re.fullmatch(rf"{re.escape(own)}\d*", given))


class AnnotationAdvice:
    """Suggests annotations that do not collide with the data of removed fields.

    `left_behind` has the types of those fields, by path. Paths end with stored names.
    """

    def __init__(self, left_behind: Mapping[str, Type], stated: Stated) -> None:
        self._left_behind = left_behind
        self._stated = stated

    def possible_rename(
        self, old_path: str, new_path: str, new: Type, *, is_ambiguous: bool
    ) -> Loss:
        """Return the loss for a removed field that may live on as the new one.

        `is_ambiguous` says that other pairs of fields are possible too.
        """
        attribute_path = self._with_attribute(new_path)
        attribute = last_name(attribute_path)
        old_name = f'name="{last_name(old_path)}"'
        if is_ambiguous:  # a line for the wrong field would swap their data
            advice = f"give its new name `Stored({old_name})`; if {attribute} is a new field"
        else:
            advice = f"declare `{_declaration(attribute, new, old_name)}`; if that is another field"

        # If `subject` is stored under another name now, and a removed field has left data under
        # "subject", we suggest "subject2".
        is_taken = attribute_path != new_path and attribute_path in self._left_behind
        new_name = self._unused_name(attribute_path) if is_taken else attribute
        as_new = _declaration(attribute, new, f'name="{new_name}"')
        advice = f"If it was renamed, {advice}, `{as_new}`{KEEP_LIMITS}"
        return undeclared(old_path)._replace(cause=Cause.RENAMED, advice=advice, other=new_path)

    def name_is_taken(self, path: str, new: Type, cause: Cause) -> Loss:
        """Return the loss for a new field under whose name a removed one has left data."""
        attribute_path = self._with_attribute(path)
        line = _declaration(attribute_path, new, f'name="{self._unused_name(attribute_path)}"')
        problem = f"{path} still holds the {' | '.join(self._left_behind[path])} of a removed field"
        return Loss(cause, path, problem, f"store the new one apart, with `{line}`{KEEP_LIMITS}")

    def _with_attribute(self, path: str) -> str:
        """Replace the stored name at the end of a path by the field's name in the program."""
        stored_name = last_name(path)
        return path.removesuffix(stored_name) + (self._stated(path) or stored_name)

    def _unused_name(self, path: str) -> str:
        """The field's name with a number, under which no removed field has left data."""
        numbered = (f"{path}{number}" for number in count(2))
        return last_name(next(other for other in numbered if other not in self._left_behind))


def lacks_default(path: str, new: Type) -> Loss:
    """Return the loss for a record's new field that has no value for the stored records."""
    line = _declaration(path, new, "missing=...")
    advice = f"say what the stored values get, as in `{line}`{KEEP_LIMITS}"
    return unstored(path)._replace(advice=advice)


def declaration_apart(path: str, described: Type) -> str:
    """Return the annotation by which a program says that a field is new, and not renamed."""
    return _declaration(path, described, f'name="{last_name(path)}"')


def renamed_class_advice(old: str, new: str, is_only: bool) -> str:
    """Return advice for a class in a union that seems renamed, or "" for any other change.

    `old` and `new` are alternatives with a tag, like "record Hound" and "record Dog". They begin
    with "tuple" if the union stores pairs of a tag and a value. `is_only` says that no other
    alternative has changed.
    """
    (kind, _, old_tag) = old.partition(" ")
    (new_kind, _, name) = new.partition(" ")
    if not (old_tag and name and kind == new_kind and kind in ("record", "tuple")):
        return ""
    name = name if is_only else "ItsNewName"
    return f'if {old_tag} was renamed, declare `Annotated[{name}, Stored(name="{old_tag}")]`'


def _declaration(path: str, described: Type, argument: str) -> str:
    """The declaration of a field with a `Stored`. Dots stand for a type outside PYTHON_NAMES."""
    title = " | ".join(described) if described.keys() <= PYTHON_NAMES else "..."
    return f"{last_name(path)}: Annotated[{title}, Stored({argument})]"


def last_name(path: str) -> str:
    """The field at the end of a path: "phone" for "users[].phone"."""
    return path.rpartition(".")[2]
