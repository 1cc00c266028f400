"""Reads back the file that a child has written, and gives it a snapshot's name if it is intact.

Once a snapshot counts, the log before it may be deleted. Damage must therefore be found now, and
not at the next restart.
"""

import asyncio
import contextlib
from collections.abc import Callable

from pyraft_fast._storage.disk import Disk
from pyraft_fast._storage.snapshot import publish_snapshot
from pyraft_fast.errors import StorageError


class Verification:
    """The check of one file. Unless it is cancelled, the loop calls `on_done(error or None)`."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        disk: Disk,
        path: str,
        on_done: Callable[[StorageError | None], None],
    ) -> None:
        self._loop = loop
        self._disk = disk
        self._path = path
        self._on_done = on_done
        self._is_cancelled = False

    def run(self) -> None:
        """Verify and rename the file. This reads all of it, so call it in another thread."""
        failure = None
        try:
            publish_snapshot(self._path, self._disk, self._check_abort)
        except StorageError as error:
            failure = error
        except Exception as error:  # such as a MemoryError; the loop must hear of it
            failure = StorageError(f"cannot verify {self._path}: {error!r}")
        with contextlib.suppress(RuntimeError):  # the node has stopped, and closed its loop
            self._loop.call_soon_threadsafe(self._report, failure)

    def cancel(self) -> None:
        """Make the thread stop at its next record. Loop thread only."""
        self._is_cancelled = True

    def _check_abort(self) -> None:
        if self._is_cancelled:
            raise StorageError("the node has stopped")

    def _report(self, failure: StorageError | None) -> None:
        if not self._is_cancelled:
            self._on_done(failure)
