"""The names whose values our output hides, whatever their type, and errors that may quote one."""

import re
import traceback
from pathlib import Path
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


def without_message(error: BaseException) -> str:
    """Describe an error of code that had a secret at hand, by its class and the program's line."""
    frames = [
        f" at {Path(frame.f_code.co_filename).name}:{line}"
        for frame, line in traceback.walk_tb(error.__traceback__)
        if frame.f_globals.get("__name__", "").partition(".")[0] != "pyraft_fast"
    ]
    return f"{type(error).__name__}{''.join(frames[:1])}, whose message may quote a secret"
