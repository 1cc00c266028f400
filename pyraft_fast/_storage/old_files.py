"""A queue of obsolete segments to delete, or to move into the history.

A deletion takes milliseconds on a busy disk, so it is kept off the write path. Files are deleted
oldest first, and the folder is synced after each one. A power failure therefore never leaves a gap
in the log.
"""

import threading
from collections import deque
from collections.abc import Callable

from pyraft_fast._storage.disk import Disk, failed
from pyraft_fast._storage.history import Contents, HistoryFiles


class OldFiles:
    """Paths to delete, oldest first. Thread-safe; only one thread deletes at a time."""

    def __init__(self, disk: Disk, sync_folder: Callable[[], None]) -> None:
        self._disk = disk
        self._sync_folder = sync_folder
        self._paths: deque[tuple[str, Contents]] = deque()
        self._history: HistoryFiles | None = None
        self._deleting = threading.Lock()

    def retire_into(self, history: HistoryFiles) -> None:
        """From now on, move the files into `history`."""
        self._history = history

    def add(self, path: str, contents: Contents) -> None:
        """Queue a file, which must be newer than those already queued."""
        self._paths.append((path, contents))

    @property
    def are_there(self) -> bool:
        """True while there is something to delete."""
        return bool(self._paths)

    def delete_all(self) -> None:
        """Delete all queued files. On StorageError, the remaining ones stay queued."""
        with self._deleting:
            while self._paths:
                path, contents = self._paths[0]
                try:
                    if self._history is None:
                        self._disk.unlink(path)
                    else:
                        self._history.retire(path, contents)
                except FileNotFoundError:
                    pass  # another program was quicker
                except OSError as error:
                    raise failed("delete", path, error) from error
                self._paths.popleft()
                self._sync_folder()
