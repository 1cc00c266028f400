"""One way in which a class would lose or misread stored data, as comparisons of types report it."""

from enum import Enum, auto
from typing import Final, NamedTuple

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
    NO_MEMBER = auto()  # a text that the enum lacks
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
