"""The names whose values `pyraft-fast log` and the status page hide, whatever their type."""

import re
from typing import Final

REDACTED: Final = "(redacted)"
MASK: Final = "**********"  # as pydantic writes a secret
SECRET_NAME: Final = re.compile(
    r"""
    password | passwd | passphrase | credential
    | secret (?!ar[iy])  # but not a secretary
    # A plain key or token is seldom secret: think of a dict's key, or a lock's token.
    | (?:access|api|auth|bearer|encryption|private|refresh|session|signing) [_-]? (?:key|token)
    """,
    re.IGNORECASE | re.VERBOSE,
)
SECRET_VALUE: Final = re.compile(
    rf"((?:{SECRET_NAME.pattern})\w*['\"]?\s*[=:]).*", SECRET_NAME.flags | re.DOTALL
)


def without_secret_values(message: str) -> str:
    """Cut a message that quotes a record where it reaches a field such as `password_hash=`."""
    return SECRET_VALUE.sub(rf"\1 {REDACTED}", message)
