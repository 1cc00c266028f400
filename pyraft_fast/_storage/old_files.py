"""A queue of obsolete files to delete.

A deletion takes milliseconds on a busy disk, so it is kept off the write path. Files are deleted
oldest first, and the folder is synced after each one. A power failure therefore never leaves a gap
in the log.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable

from pyraft_fast._storage.disk import Disk, failed


class OldFiles:
    """Paths to delete, oldest first. Thread-safe; only one thread deletes at a time."""

    def __init__(self, disk: Disk, sync_folder: Callable[[], None]) -> None:
        self._disk = disk
        self._sync_folder = sync_folder
        self._paths: deque[str] = deque()
        self._deleting = threading.Lock()

    def add(self, paths: Iterable[str]) -> None:
        """Queue files, which must be newer than those already queued."""
        self._paths.extend(paths)

    @property
    def are_there(self) -> bool:
        """True while there is something to delete."""
        return bool(self._paths)

    def delete_all(self) -> None:
        """Delete all queued files. On StorageError, the remaining ones stay queued."""
        with self._deleting:
            while self._paths:
                path = self._paths[0]
                try:
                    self._disk.unlink(path)
                except FileNotFoundError:
                    pass  # another program was quicker
                except OSError as error:
                    raise failed("delete", path, error) from error
                self._paths.popleft()
                self._sync_folder()
