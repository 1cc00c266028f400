"""`Stored`, which lets a class change while its stored data stay as they are.

`Stored` is only a marker inside `Annotated`. The code that builds a field's codec takes it out with
`split` or `split_metadata`, and applies it.
"""

from dataclasses import dataclass
from typing import Annotated, Any, get_args, get_origin

from msgspec import UNSET


# With `eq=False`, markers are hashed and compared by identity. So `missing` may be a list, and the
# cache of `Annotated` cannot mix up `missing=1` and `missing=True`.
@dataclass(frozen=True, eq=False, kw_only=True)
class Stored:
    """How a field is stored, so that releases before and after a change can share the data.

        subject: Annotated[str, Stored(name="title")]       # it was called `title`
        channel: Annotated[str, Stored(missing="mail")]     # values without it get this
        pet: Annotated[Dog, Stored(name="Hound")] | Cat     # the class was called `Hound`

    It applies to the fields of records and of machines, and to the classes in a union. On a
    command's parameter, `name` says that a renamed parameter still means the same.

    A field's own name in `name` declares that the field is new, and is not a removed one renamed.
    Unlike a default, `missing` does not apply in a record's constructor, so the field can stay
    required there. If a record's field has both, stored values that lack it get `missing`.

    While a renamed field is rolled out, a Redis client's replies may have either name. It can keep
    sending the old name to a dataclass. A pydantic model needs `AliasChoices` for that.
    """

    name: str | None = None
    missing: Any = UNSET

    def __post_init__(self) -> None:
        if self.name is not None and not (isinstance(self.name, str) and self.name.isidentifier()):
            raise TypeError(f"Stored(name=...) takes a field's former name, not {self.name!r}")


def split(hint: Any) -> tuple[Any, Stored | None]:
    """Return an annotation without the `Stored` markers around it, and their merged settings.

    Markers on inner types stay, as in `Annotated[Dog, Stored(name="Hound")] | Cat`.
    """
    if get_origin(hint) is not Annotated:
        return hint, None
    bare, *metadata = get_args(hint)
    rest, stored = split_metadata(metadata)
    if stored is None:
        return hint, None
    arguments = bare, *rest
    return (Annotated[arguments] if rest else bare), stored


def split_metadata(metadata: list[Any]) -> tuple[list[Any], Stored | None]:
    """Return an annotation's other metadata, and its `Stored` markers merged into one, or None.

    For each setting, the first marker that has it wins. Python flattens nested `Annotated`, so that
    is the innermost marker.
    """
    found = [one for one in metadata if isinstance(one, Stored)]
    name = next((one.name for one in found if one.name), None)
    missing = next((one.missing for one in found if one.missing is not UNSET), UNSET)
    rest = [one for one in metadata if not isinstance(one, Stored)]
    return rest, Stored(name=name, missing=missing) if found else None


def has_stored(hint: Any) -> bool:
    """Whether an annotation has a `Stored` at any depth, other than inside a class or an alias."""
    return isinstance(hint, Stored) or any(map(has_stored, get_args(hint)))


def misplaced() -> ValueError:
    """The error for a `Stored` that would have no effect."""
    return ValueError(
        "Stored(...) belongs around the whole type of a field, as in Annotated[str | None, "
        "Stored(...)], or around one of several classes in a union. A parameter takes a default "
        "instead"
    )
