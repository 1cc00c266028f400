"""Decides when to take a snapshot, and tracks who is waiting for one. `snapshot` writes it."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from pyraft_fast._commands.state.store import Store
from pyraft_fast._config.settings import Settings
from pyraft_fast._ipc.system import System
from pyraft_fast._loggers import get_logger
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.dispatch.table import DispatchTable
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.snapshots.backups import Backups
from pyraft_fast._server.snapshots.snapshot import SnapshotWriter, Waiter, fail_all
from pyraft_fast._server.state import ShardState
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast.errors import TryAgain
from pyraft_fast.future import Future

logger = get_logger(__name__)

LATER_SECONDS: Final = 0.05  # before checking again whether a snapshot can start


class SnapshotScheduler:
    """The snapshots of one shard. Loop thread only."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, settings: Settings, store: Store,
        rows: DispatchTable, applier: Applier, link: Link, state: ShardState, system: System,
        make_writer: Callable[..., SnapshotWriter], on_taken: Callable[[int], None],
    ) -> None:  # fmt: skip
        self._system = system
        self._loop = loop
        self._settings = settings
        self._store = store
        self._rows = rows
        self._applier = applier
        self._link, self._state, self._on_taken = link, state, on_taken
        self.writer = make_writer(loop, settings.folder, settings.nid, self._taken, system.disk)
        self._aside = make_writer(loop, settings.folder, settings.nid, lambda *_: None, system.disk)
        self.backups = Backups(loop, self.want)
        self.index = 0  # the last entry in the newest snapshot
        self.seconds = 0  # when this process last wrote a snapshot
        self.check_at_bytes = 0  # none is due while the applier's `log_bytes` are fewer
        self._inside = (0, 0)  # commands and log bytes of the one being written
        self._wanted: list[Waiter] = []  # need a snapshot that starts after their request

    def write_if_due(self) -> None:
        """Start a snapshot if the log has grown enough since the last one."""
        left = self.writer.bytes_left(*self._applier.behind(self.index), self._settings.log_max)
        self.check_at_bytes = self._applier.log_bytes + left
        is_due = left <= 0 and self.writer.may_start
        if is_due and not (self._state.is_partial() or self._state.is_ending()):
            self.write([])

    def write(self, waiters: list[Waiter]) -> None:
        """Start a snapshot, and notify `waiters` when it is done. None may be in progress."""
        self.writer.wait(waiters)
        self._rows.used_anew()
        self._inside = self._applier.commands, self._applier.log_bytes
        self.writer.start(self._applier.meta(self._link.cluster), self._store.dump_items)

    def write_aside(self, path: str) -> None:
        """Write the data to a file that the node never loads."""
        if not (self._aside.busy or self._state.is_ending()):
            with contextlib.suppress(OSError):  # left by a crash
                self._system.disk.unlink(path + TEMPORARY)
            self._aside.target = path
            self._aside.start(self._applier.meta(self._link.cluster), self._store.dump_items)

    def ask(self) -> None:
        """Handle consensus' request for a snapshot, to send to a peer or to free disk space."""
        if self.writer.may_start:
            self.want(Future(("snapshot",)), None)

    def want(self, future: Future, copy_to: str | None) -> None:
        """Request a fresh snapshot. It starts after the one in progress, if any."""
        self._wanted.append((future, copy_to))
        if len(self._wanted) == 1:
            self._write_wanted()

    def save_copy(self, saved: Future, path: str) -> bool:
        """Like `want`. Returns whether the snapshot has started at once."""
        is_free = not self.writer.busy
        self.want(saved, path)
        return is_free and self.writer.busy

    def _write_wanted(self) -> None:
        """Start one snapshot for all waiters, as soon as none is being written or loaded."""
        if self._state.is_ending():
            error = TryAgain("the node is stopping; no snapshot was written")
        elif self._applier.index == 0:
            error = TryAgain("there is nothing to write yet")
        elif self.writer.busy or self._state.is_partial():
            self._loop.call_later(LATER_SECONDS, self._write_wanted)
            return
        else:
            wanted, self._wanted = self._wanted, []
            self.write(wanted)
            return
        wanted, self._wanted = self._wanted, []
        fail_all(wanted, error)

    def _taken(self, path: str, index: int, term: int) -> None:
        self._applier.discount(*self._inside)
        self.known(index)
        self.seconds = self._system.wall_ms() // 1000
        logger.debug("snapshot of entry %d written to %s", index, path)
        if self._link.process is not None:
            self._link.process.snapshot_taken(path, index, term)
        self._on_taken(index)

    def known(self, index: int) -> None:
        """Record that a snapshot exists at this index."""
        self.index, self.check_at_bytes = max(self.index, index), 0

    def loaded(self) -> None:
        """Record that the data were loaded from a snapshot, at startup or from a peer."""
        self._inside = 0, 0  # the new counts include nothing from a snapshot in progress
        self.known(self._applier.index)

    def stop(self) -> None:
        """Stop taking snapshots, and notify the waiters."""
        self.writer.stop()
        self._aside.stop()
        self.backups.stop()
        self._write_wanted()
