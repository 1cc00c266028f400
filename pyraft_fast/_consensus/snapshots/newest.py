"""The newest snapshot on this node's disk."""

import logging
from collections.abc import Callable

from pyraft_fast._consensus.publisher import SnapshotPlace
from pyraft_fast._consensus.transport.snapshots import SnapshotFile


class NewestSnapshot:
    """Knows the newest snapshot, and whether it has turned out to be damaged.

    A damaged one stays the newest until another replaces it. Meanwhile no log may be dropped for
    it, and no follower is sent it to catch up.
    """

    def __init__(self, log: Callable[[int, str], None]) -> None:
        self.file: SnapshotFile | None = None
        self.is_damaged = False  # or gone
        self._log = log

    @property
    def intact(self) -> SnapshotFile | None:
        """The file, unless it is damaged."""
        return None if self.is_damaged else self.file

    @property
    def place(self) -> SnapshotPlace:
        """Its path, index and term. Without a snapshot, these are "", 0 and 0."""
        file = self.file
        if file is None:
            return SnapshotPlace("", 0, 0)
        return SnapshotPlace(file.path, file.index, file.term)

    def replace(self, file: SnapshotFile) -> None:
        """Take a snapshot that was written, received or found at the start."""
        self.file = file
        self.is_damaged = False

    def damage_found(self, path: str, error: BaseException) -> None:
        """Stop relying on the snapshot at `path`. Damage to an older one does not matter."""
        if self.intact is not None and self.intact.path == path:
            self._log(logging.ERROR, f"{error}; a new one will be written")
            self.is_damaged = True
