"""Tells whether one worker runs newer code than another, as it does after a reload."""

from __future__ import annotations

import contextlib
import os
import sys
import time
from typing import NamedTuple


class CodeStamp(NamedTuple):
    """The files of a process's modules, by module name, and when it looked at them."""

    files: dict[str, str]
    taken_at: float

    def replaces(self, other: CodeStamp) -> bool:
        """Whether this is a later stamp, and a module that both have was changed in between."""
        is_changed = any(other.files.get(name, file) != file for name, file in self.files.items())
        return is_changed and self.taken_at > other.taken_at


def stamp_code() -> CodeStamp:
    """Describe the modules that this process has imported."""
    files = {}
    for name, module in list(sys.modules.items()):
        if name.partition(".")[0] not in sys.stdlib_module_names:
            with contextlib.suppress(AttributeError, KeyError, OSError, TypeError):
                # An ordinary look at a lazy module would import it.
                found = os.stat(object.__getattribute__(module, "__dict__")["__file__"])
                files[name] = f"{found.st_ino} {found.st_size} {found.st_mtime_ns}"
    return CodeStamp(files, time.monotonic())
