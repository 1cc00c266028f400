"""The names whose values `pyraft-fast log` and the status page hide, whatever their type."""

from __future__ import annotations

import re
from typing import Final

REDACTED: Final = "(redacted)"
SECRET_NAME: Final = re.compile(r"password|passphrase|secret", re.IGNORECASE)
SECRET_VALUE: Final = re.compile(rf"((?:{SECRET_NAME.pattern})\w*['\"]?\s*[=:]).*", re.I | re.S)


def without_secret_values(message: str) -> str:
    """Cut a message that quotes a record where it reaches a field such as `password_hash=`."""
    return SECRET_VALUE.sub(rf"\1 {REDACTED}", message)
