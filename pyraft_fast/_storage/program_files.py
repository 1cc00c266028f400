"""Remembers which files a program had loaded when its handlers ran.

A replay that gives another outcome has two usual causes. A handler calls `time.time()`, which
programs written for pyraft do, and their nodes must keep starting. Or somebody has deployed other
code, and the replay would rewrite acknowledged data. A handler's source cannot tell these apart,
because the edit may be in any package that it uses. The files of all its modules can.

We compare contents by module name. Paths and times change with every build of an image.
"""

from __future__ import annotations

import contextlib
import json
import os
import sys
from functools import cache
from typing import Final

from pyraft_fast._limits import MIB
from pyraft_fast._native._entry import crc32c
from pyraft_fast._storage.disk import Disk, read_file, replace_file

# Only compiled libraries are larger. Their first pages hold a build id, and we add their size.
READ_BYTES_MAX: Final = MIB
OUR_PACKAGE: Final = "pyraft_fast"


def module_checksums() -> dict[str, int]:
    """A checksum for the file of each loaded module, except Python's and ours."""
    checksums = {}
    for name, module in sys.modules.copy().items():
        if name.partition(".")[0] in sys.stdlib_module_names or name.startswith("_sysconfigdata"):
            continue
        with contextlib.suppress(AttributeError, KeyError, OSError, TypeError, ValueError):
            # An ordinary look at a lazy module would import it.
            variables = object.__getattribute__(module, "__dict__")
            if (variables.get("__package__") or name).partition(".")[0] != OUR_PACKAGE:
                checksums[name] = _checksum(os.fspath(variables["__file__"]))
    return checksums


@cache  # a deploy may replace the file, but this process goes on running what it has loaded
def _checksum(path: str) -> int:
    with open(path, "rb") as file:
        return os.fstat(file.fileno()).st_size << 32 | crc32c(file.read(READ_BYTES_MAX))


def write_checksums(disk: Disk, path: str, checksums: dict[str, int]) -> None:
    """Record them in a node's folder, unless they are there already. Raises OSError."""
    if checksums != _read(disk, path):
        replace_file(disk, path, [json.dumps(checksums).encode()])


def changed_modules(disk: Disk, path: str, checksums: dict[str, int]) -> list[str]:
    """The loaded modules that were recorded with other contents. Release 0.9 has recorded none."""
    recorded = _read(disk, path)
    return sorted(name for name, now in checksums.items() if recorded.get(name, now) != now)


def _read(disk: Disk, path: str) -> dict[str, int]:
    try:
        return dict(json.loads(read_file(disk, path)))
    except (OSError, TypeError, ValueError):
        return {}
