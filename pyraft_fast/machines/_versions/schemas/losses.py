"""The ways in which a class would lose or misread stored data, and the strict comparison."""

from collections.abc import Iterator
from enum import Enum, auto
from typing import Final, NamedTuple

from pyraft_fast.machines._versions.schemas.alignment import (
    CUSTOM,
    OPTIONAL,
    Type,
    aligned,
    in_terms_of,
)
from pyraft_fast.machines._versions.schemas.schema import is_bare

KEYS: Final = ".keys()"  # the step in a path that leads from a dict to its keys


class Cause(Enum):
    """The kind of a loss, which decides on its remedy, and on whether the data can disprove it."""

    NARROWED = auto()  # a value outside the declared type cannot be read
    REQUIRED = auto()  # a record without this field cannot be read
    UNDECLARED = auto()  # the class lacks a field, whose data stay
    RENAMED = auto()  # a removed field may live on as `Loss.other`
    REINTERPRETED = auto()  # values can be read, but would mean something else
    RESHAPED = auto()  # any other change

    # These concern only some values, and so are mere doubts until `evidence` finds one.
    ROUNDED = auto()  # an int that a float cannot hold
    NO_MEMBER = auto()  # a value that the enum lacks
    UNSTORED = auto()  # a default that has been read but not stored, and that a factory replaces
    UNFILLED = auto()  # a None in a field that is to replace the removed `Loss.other`


class Loss(NamedTuple):
    """A `problem` at `path`, with the `advice` that resolves it, if the comparison knows any."""

    cause: Cause
    path: str
    problem: str
    advice: str = ""
    other: str = ""  # a second path
    was_opaque: bool = False  # the stored type is one whose structure we could not see

    def is_in_keys_of(self, field: str) -> bool:
        """Whether it concerns the keys of a machine's dict, and not the values."""
        return self.path.startswith(field + KEYS)

    def __str__(self) -> str:
        joint = ". " if self.cause is Cause.RENAMED else "; "
        return f"{self.problem}{joint}{self.advice}" if self.advice else self.problem


# The strict comparison reports all that the new type lacks. `evolution` lets a class remove a
# field, because the data stay in the store. That is not so for a converter, whose result replaces
# the old value, or for a key, which must keep its exact text. Those get this comparison, as do the
# types of calls between releases, and classes in old logs. `where` is the path of the type, for
# messages, and a `new` of None is not declared at all.


def strict_losses(where: str, old: Type, new: Type | None, may_grow: bool = True) -> list[Loss]:
    """`differences` for a whole field, where an `int` is not stored like an `int | None`."""
    found = list(differences(where, old, new, may_grow))
    # One is stored as it is and the other as msgpack, so here a wider type is a loss too.
    if not found and new is not None and is_bare(old) != is_bare(new):
        return list(differences(where, old, new, may_grow=False))
    return found


def differences(where: str, old: Type, new: Type | None, may_grow: bool = True) -> Iterator[Loss]:
    """Why values stored as `old` cannot be used as `new`.

    With `may_grow`, new alternatives and new fields with a default do not count.
    """
    if new is not None:
        # Very large types refer to their records by number. This expands those references.
        old, new = aligned(old, new)
    return _differences(where, old, new, may_grow)


def _differences(where: str, old: Type, new: Type | None, may_grow: bool) -> Iterator[Loss]:
    # Another release of pyraft-fast, msgspec or Python may have described the same type in other
    # words. This translates them, so that they do not count as a difference.
    old = in_terms_of(old, new or {})
    if new is None:
        yield undeclared(where)
    elif old.keys() - new.keys() or (not may_grow and new.keys() - old.keys()):
        yield retyped(where, old, new)
    else:
        for name, parts in old.items():
            # A field that gains or loses its default is still the same field, so we ignore the "?".
            stored = {part.removesuffix(OPTIONAL): schema for part, schema in parts.items()}
            declared = {part.removesuffix(OPTIONAL): schema for part, schema in new[name].items()}
            for part, schema in stored.items():
                yield from _differences(where + part, schema, declared.get(part), may_grow)
            for part in declared:
                if part not in stored and not (may_grow and part + OPTIONAL in new[name]):
                    yield unstored(where + part)


def undeclared(path: str) -> Loss:
    """The loss for a stored field that the class lacks."""
    return Loss(Cause.UNDECLARED, path, f"{path} is stored, but no longer declared")


def unstored(path: str) -> Loss:
    """The loss for a declared field that stored records lack."""
    return Loss(Cause.REQUIRED, path, f"{path} is declared, but not stored")


def retyped(path: str, old: Type, new: Type) -> Loss:
    """The loss for a path with other alternatives. A wider type is one only for its encoding."""
    cause = Cause.NARROWED if old.keys() - new.keys() else Cause.RESHAPED
    problem = f"{path} is stored as {' | '.join(old)}, but declared as {' | '.join(new)}"
    return Loss(cause, path, problem, was_opaque=CUSTOM in old.keys() - new.keys())
