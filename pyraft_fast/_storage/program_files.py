"""Remembers which files a program had loaded when its handlers ran.

A replay that gives another outcome has two usual causes. A handler calls `time.time()`, which
programs written for pyraft do, and their nodes must keep starting. Or somebody has deployed other
code, and the replay would rewrite acknowledged data. A handler's source cannot tell these apart,
because the edit may be in any package that it uses. The files of all its modules can.

We compare contents by module name. Paths and times change with every build of an image.
"""

import contextlib
import json
import os
import sys
from collections.abc import Callable
from functools import cache
from typing import Final

from pyraft_fast._base.limits import MIB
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


class ProgramFiles:
    """The checksums in a node's folder. `take_checksums` gives those of this process.

    A handler may import a module at its first call, so we look again after any import.
    """

    def __init__(self, disk: Disk, path: str, take_checksums: Callable[[], dict[str, int]]) -> None:
        self._disk = disk
        self._path = path
        self._take_checksums = take_checksums
        self._recorded: dict[str, int] = {}
        self._loaded: dict[str, int] = {}
        self._module_count = 0  # when those were taken

    def read(self) -> None:
        """Load what an earlier run has recorded. Release 0.9 has recorded nothing."""
        try:
            self._recorded = dict(json.loads(read_file(self._disk, self._path)))
        except OSError, TypeError, ValueError:
            self._recorded = {}

    def loaded(self) -> dict[str, int]:
        """The checksums of this process. It is the same dict until the next import."""
        if len(sys.modules) != self._module_count:
            self._module_count = len(sys.modules)
            self._loaded = self._take_checksums()
        return self._loaded

    def changed(self) -> list[str]:
        """The loaded modules that were recorded with other contents."""
        loaded = self.loaded().items()
        return sorted(name for name, now in loaded if self._recorded.get(name, now) != now)

    def record(self) -> None:
        """Write the checksums of this process, if they are new. Raises OSError, but only once."""
        if self._recorded is self._loaded and len(sys.modules) == self._module_count:
            return  # this runs after every batch of writes
        before, self._recorded = self._recorded, self.loaded()
        if before != self._recorded:
            replace_file(self._disk, self._path, [json.dumps(self._recorded).encode()])
