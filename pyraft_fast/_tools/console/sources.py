"""Notices when a file of the program under `pyraft-fast dev` is saved.

The nodes report the modules that they import. So there are few files to poll, and saving a test or
a client's script restarts nothing. Polling by path also follows editors that save by renaming.
"""

import contextlib
import glob
import json
import os
import re
import time
from pathlib import Path
from typing import Final, NamedTuple

from pyraft_fast._output.development import STARTED_SUFFIX, is_program_source

SETTLE_SECONDS: Final = 0.15  # without a change, before a save counts as complete
# In a traceback, or in the parentheses of an ImportError.
NAMED_FILE: Final = re.compile(r'(?:File "|\()(/[^"]+?\.py)[")]')


class FileVersion(NamedTuple):
    """Changes with every save. All fields are 0 for a missing file."""

    inode: int = 0
    size_bytes: int = 0
    changed_ns: int = 0


def _version_of(path: Path) -> FileVersion:
    try:
        status = path.stat()
    except OSError, ValueError:
        return FileVersion()
    return FileVersion(status.st_ino, status.st_size, status.st_ctime_ns)


class SourceWatch:
    """The program's files. Nodes append their paths to the file `report`."""

    def __init__(self, report: Path) -> None:
        self._report = report
        self._read_bytes = 0
        self._versions: dict[Path, FileVersion] = {}
        # Watched only until the next start; see `add_neighbours`.
        self._neighbours: set[Path] = set()
        self._started_ns = 0
        self._changed_at = 0.0
        self.changed: set[Path] = set()

    def begin(self) -> None:
        """Take the files as they are. Call it just before the nodes start."""
        self.poll()
        for path in self.changed:
            _remove_bytecode(path)
        self.changed.clear()
        while self._neighbours:
            del self._versions[self._neighbours.pop()]
        self._report.write_bytes(b"")
        self._read_bytes = 0
        # Files are stamped by a clock that lags behind `time.time_ns`.
        self._started_ns = _version_of(self._report).changed_ns
        known = {str(path): version.changed_ns for path, version in self._versions.items()}
        Path(f"{self._report}{STARTED_SUFFIX}").write_text(json.dumps([self._started_ns, known]))

    def poll(self) -> None:
        with contextlib.suppress(OSError), self._report.open("rb") as file:
            file.seek(self._read_bytes)
            for line in file.read().split(b"\n")[:-1]:
                self._read_bytes += len(line) + 1
                self._add(Path(os.fsdecode(line)))
        for path, known in self._versions.items():
            version = _version_of(path)
            if version != known:
                self._versions[path] = version
                self._note_change(path)

    @property
    def is_saved(self) -> bool:
        """Whether files have changed, and the editor is done with them."""
        return bool(self.changed) and time.monotonic() - self._changed_at >= SETTLE_SECONDS

    def add_named(self, line: str) -> None:
        """Watch the files in a line of output, since a program that fails early reports none."""
        for path in NAMED_FILE.findall(line):
            if is_program_source(path):
                self._add(Path(path))

    def add_neighbours(self) -> None:
        """Watch all modules next to the known ones. One of them may mend a failed start."""
        folders = {path.parent for path in self._versions.keys() - self._neighbours}
        for folder in folders:
            for pattern in ("*.py", "*/__init__.py"):
                paths = {folder / name for name in glob.glob(pattern, root_dir=folder)}
                for path in paths - self._versions.keys():
                    self._add(path)
                    self._neighbours.add(path)

    def _add(self, path: Path) -> None:
        if path in self._versions:
            return
        version = self._versions[path] = _version_of(path)
        if version.changed_ns > self._started_ns:  # a node may have read it before that
            self._note_change(path)

    def _note_change(self, path: Path) -> None:
        self.changed.add(path)
        self._changed_at = time.monotonic()


def _remove_bytecode(source: Path) -> None:
    """Python would reuse it after a save that keeps the size, within the same second."""
    with contextlib.suppress(OSError):
        for cached in source.parent.glob(f"__pycache__/{glob.escape(source.stem)}.*.pyc"):
            cached.unlink()
