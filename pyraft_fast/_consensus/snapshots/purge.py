"""The two steps of a purge that touch a node's files; `_server.snapshots.purge` calls them.

`cut` ends the current segment, so that old entries share no file with new ones. Once a snapshot
covers them, `drop` deletes everything before the cut. Neither keeps any state.
"""

import asyncio
from functools import partial
from typing import Final

from pyraft_fast._consensus.log.between_writes import between_writes
from pyraft_fast._consensus.parts import MemberParts
from pyraft_fast._consensus.snapshots.keeper import SnapshotKeeper
from pyraft_fast._storage.history import delete_history
from pyraft_fast._storage.leftovers import delete_leftovers
from pyraft_fast._storage.snapshot import prune
from pyraft_fast.errors import TryAgain

COMMIT_SECONDS_MAX: Final = 2.0
POLL_SECONDS: Final = 0.02


class FilePurge:
    """Loop thread only."""

    def __init__(self, parts: MemberParts, keeper: SnapshotKeeper) -> None:
        self._log = parts.raft.log
        self._publisher = parts.publisher
        self._disk = parts.system.disk
        self._folder, self._nid = parts.folder, parts.host.identity.nid
        self._wal = parts.wal
        self._writer = parts.writer
        self._newest = parts.newest_snapshot
        self._pool = parts.pool
        self._keeper = keeper

    async def cut(self) -> int:
        """Begin a new segment, and return the last entry before it. Raises RaftException."""
        sequence = await between_writes(self._writer, self._wal, self._wal.begin_segment)
        # Until the entries before it are committed, a new leader may replace them with fewer.
        for _ in range(round(COMMIT_SECONDS_MAX / POLL_SECONDS)):
            last = self._wal.last_before(sequence)
            if last <= self._log.commit:
                return last
            await asyncio.sleep(POLL_SECONDS)
        raise TryAgain("its last writes are not committed; it needs a leader and a majority")

    async def drop(self, last: int) -> bool:
        """Delete the log up to a cut, and all snapshots but the newest. Raises RaftException.

        Returns False while a member, an archiver or the serving process still needs any of that.
        """
        newest = self._newest.place
        if newest.index < last or self._newest.is_damaged:
            raise TryAgain("its new snapshot was lost")
        self._keeper.drop_old_files(last)
        if self._log.first <= last or self._publisher.named not in ("", newest.path):
            return False
        await between_writes(self._writer, self._wal, partial(self._wal.compact, last + 1))
        await asyncio.get_running_loop().run_in_executor(self._pool, self._delete, newest.path)
        self._keeper.disk_space.check(is_due=True)
        return True

    def _delete(self, newest: str) -> None:
        self._wal.delete_old()
        prune(self._folder, self._nid, [newest], 1, self._disk)
        delete_history(self._disk, self._folder, self._nid)
        delete_leftovers(self._disk, self._folder, self._nid)  # last, as it syncs the folder
