"""Reads the annotations of a machine's class, and turns them into forms.

Each annotation is read twice: as a bare *hint*, such as `int`, and *annotated* with its metadata,
such as `Annotated[int, Gt(0)]`. Throughout, `where` names the annotation's place for errors.
"""

from typing import Any, get_type_hints

from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._values.hints import bind, scope_of
from pyraft_fast.machines._values.value_type import ValueType


def hints_of(source: Any, where: str, has_extras: bool = False) -> dict[str, Any]:
    """Return the hints of a class or function; with `has_extras`, the annotated ones."""
    try:
        return get_type_hints(source, include_extras=has_extras)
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
    return annotated if "Stored(" in repr(annotated) else hint


def field_form(
    machine_class: type[Machine], attribute: str, hint: Any, annotated: Any, where: str
) -> ValueType:
    """Return the form of a field, or of its keys or values. Raises ConfigError.

    The field may be inherited. So `bind` fills in the type variables of a generic base class, and
    the scope says where to look up quoted names.
    """
    bound_hint = bind(hint, machine_class, attribute)
    bound_annotated = bind(annotated, machine_class, attribute)
    scope = scope_of(machine_class, attribute)
    return ValueType(bound_hint, where, hint, bound_annotated, scope=scope)
