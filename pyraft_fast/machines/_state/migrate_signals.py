"""The exceptions with which a transaction stops a program's `migrate` method.

The migration in `_versions` catches them. They must get past the program's `except Exception`, so
they derive from BaseException.
"""

from typing import NamedTuple


class TooManyItems(BaseException):
    """`migrate` scans a table whose changes might not fit into one log entry.

    The migration then refuses the machine's writes, and runs `migrate` again without the limit.
    """


class Mismatch(NamedTuple):
    """One way in which the new class would misread a field. `reason` is the text for `Misread`."""

    reason: str
    is_in_keys: bool  # even a loop over the table's keys would meet it


class Misread(BaseException):
    """`migrate` reads a field that was stored with a type which the new class would misread."""


class MetUnknownFields(BaseException):
    """`migrate` meets unknown fields while their tracking is off, and must run again with it."""
