"""Reads the annotations of a machine's class, and turns them into forms.

Each annotation is read twice: as a bare *hint*, such as `int`, and *annotated* with its metadata,
such as `Annotated[int, Gt(0)]`. Throughout, `where` names the annotation's place for errors.
"""

from types import EllipsisType, SimpleNamespace
from typing import Annotated, Any, Union, get_args, get_origin, get_type_hints

from msgspec import UnsetType

from pyraft_fast._runtime.signatures import with_annotations
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._values.annotations.constraints import annotate
from pyraft_fast.machines._values.annotations.hints import (
    Resolved,
    Scope,
    bind,
    resolve,
    scope_of,
    underlying,
    without_metadata,
)
from pyraft_fast.machines._values.pydantic_classes.models import missing
from pyraft_fast.machines._values.stored import has_stored
from pyraft_fast.machines._values.value_type import ValueType


def hints_of(source: Any, where: str, has_extras: bool = False) -> dict[str, Any]:
    """Return the hints of a class or function; with `has_extras`, the annotated ones."""
    try:
        return get_type_hints(with_annotations(source), include_extras=has_extras)
    except NameError as error:
        raise ConfigError(
            f"{where}: {error}: a machine's types must be available in its module at run time"
        ) from None


def hint_with_stored(function: Any, name: str, hint: Any, where: str) -> Any:
    """Return `hint`, or the full annotation of `name` if that has a `Stored`.

    Constraints do not apply to answers or to old values, so the bare `hint` usually suffices. But a
    `Stored(name=...)` sets the name by which the data identify a class in a union.
    """
    annotated = hints_of(function, where, has_extras=True).get(name)
    return annotated if has_stored(annotated) else hint


def field_form(
    machine_class: type[Machine], attribute: str, hint: Any, annotated: Any, where: str
) -> ValueType:
    """Return the form of a field, or of its keys or values. Raises ConfigError.

    The field may be inherited. So the class fills in the type variables of a generic base, and the
    scope says where to look up quoted names.
    """
    scope = scope_of(machine_class, attribute)
    return ValueType(hint, where, annotated, scope=scope, member=(machine_class, attribute))


def resolved_field(machine_class: type[Machine], attribute: str, annotated: Any) -> Resolved:
    """Return the type that a field's annotation stands for, behind its aliases and variables.

    Metadata around that type are left out. Those inside it stay.
    """
    bound = bind(annotated, machine_class, attribute)
    resolved = resolve(bound, scope_of(machine_class, attribute))
    while get_origin(resolved.hint) is Annotated:
        resolved = resolve(without_metadata(resolved.hint), resolved.scope)
    return resolved


def form_of_part(annotated: Any, where: str, scope: Scope) -> ValueType:
    """Return the form of a type that was found inside a `resolved_field`. Raises ConfigError."""
    holder: Any = SimpleNamespace(__annotations__={"bare": annotated})
    try:
        bare = get_type_hints(holder)["bare"]
    except NameError:  # only the scope knows a quoted name in it
        bare = annotated
    return ValueType(bare, where, annotated, scope=scope)


def unsent_default(default: Any) -> Any:
    """Return a parameter's default if it only marks an absent argument, and otherwise None."""
    is_marker = isinstance(default, sentinel | UnsetType | EllipsisType) or type(default) is object
    return default if is_marker else None


def without_marker(hint: Any, marker: Any) -> Any:
    """Return a parameter's type without its `unsent_default`: `str` for `str | KEEP`."""
    if not isinstance(marker, sentinel) or marker is missing():  # pydantic's has a codec
        return hint
    inner = underlying(hint)
    first, *rest = get_args(inner) or [None]
    if get_origin(inner) is Annotated:
        return annotate(without_marker(first, marker), rest)
    if get_origin(inner) is not Union:
        return hint
    others = tuple(without_marker(arg, marker) for arg in get_args(inner) if arg is not marker)
    return hint if others == get_args(inner) else Union[others]  # noqa: UP007
