"""Records the outcome of each log entry, and compares a replay with what was recorded.

An example: a node acknowledges `PAY a` at entry 50 and is killed. It starts again with another
`FEE` in its environment, so entry 50 stores 80 instead of 99. If all nodes do that, comparing them
reveals nothing. The record does, before the node answers anybody. The node then stalls
(`upgrades.apply_stall`): it fetches the data from another node, or asks its operator if no node has
them. A single node exits.

Under `pyraft-fast dev`, which restarts the nodes after each edit, the records have a second use: an
edited handler may replay the log for as long as its outcomes match them.

An outcome consists of two digests: `machines` for the commands of machines, and `keys` for all
others. A record also names the index of the record before it, and so states that the entries in
between had no outcome. A missing record only leaves its entries unchecked, so disk errors are
logged and never stop the node. `_storage.outcomes` has the file format. Below level 13, an entry
with a handler gets no record (`old_levels`).

Each turn calls `write` before it sends replies, so a reply does not leave before its record is in
the file.
"""

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial
from typing import Final, NoReturn, Protocol

from pyraft_fast._config.settings import Settings
from pyraft_fast._native._keyspace import Outcome
from pyraft_fast._output.development import is_under_dev
from pyraft_fast._server.digests.old_levels import has_old_outcome
from pyraft_fast._server.host import Host
from pyraft_fast._server.upgrades.apply_stall import ApplyStall
from pyraft_fast._server.upgrades.programs import CURE as EDIT_CURE
from pyraft_fast._server.upgrades.programs import CannotApply, has_command
from pyraft_fast._server.upgrades.versions import NAMES_SHOWN, Versions
from pyraft_fast._storage.disk import Disk
from pyraft_fast._storage.history import HistoryFiles
from pyraft_fast._storage.names import segments
from pyraft_fast._storage.outcomes import (
    OutcomeFiles,
    RecordedOutcomes,
    encode_outcomes,
)
from pyraft_fast._store.agreement import HandlerVersion
from pyraft_fast._store.rules import HANDLER_OUTCOMES
from pyraft_fast.future import run_serving_callback

SYNC_SECONDS: Final = 0.1  # from writing a record until it is synced
CURE: Final = (
    "The command probably depends on something outside the log that has changed, such as a "
    "module, a file, a setting, the time zone or the processor. Undo that change, start the node "
    "and stop it cleanly (Ctrl-C or SIGTERM), so that its commands need not run again"
)


HANDLER_CURE: Final = (
    "It may use the clock or random numbers in place of node.now() and node.random. Or it reads "
    "something that has changed, such as a setting, a file or the time zone. Undo that change, "
    "start the node and stop it cleanly (Ctrl-C or SIGTERM), so that its commands need not run "
    "again"
)


def _raise(error: CannotApply) -> NoReturn:
    raise error


class OutcomeCheck(Protocol):
    """The part of `OutcomeLog` that the applier uses. A restore has a simpler implementation."""

    recorded_index: int

    def skip_to(self, index: int) -> None:
        """Continue after `index`, because a snapshot of that entry has been loaded."""

    def check(self, index: int, term: int) -> None:
        """Look at the outcome of the entry that was just applied."""


class OutcomeLog:
    """The recorded outcomes of one replica. Loop thread only."""

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        settings: Settings,
        versions: Versions,
        stall: ApplyStall,
        disk: Disk,
        wall_ms: Callable[[], int],
    ) -> None:
        self._history = HistoryFiles(disk, settings.folder, host.nid, wall_ms)
        self._disk = disk
        self._host = host
        self._loop = loop
        self._settings = settings
        self._versions, self._stall = versions, stall
        self._outcome: Outcome = host.store.outcome
        self._files: OutcomeFiles | None = None
        self._incarnation = 0
        self._recorded = RecordedOutcomes()  # of the entries still to be replayed
        self.recorded_index = 0  # the last entry that an earlier run has recorded
        self._since = 0  # entries after this one are not in any record yet
        self.unwritten: list[bytes] = []  # encoded records, for `write`
        self._will_sync = False  # a sync is scheduled or running
        self._warned: set[str] = set()
        stall.know_earlier_runs(self._may_have_run)

    def _may_have_run(self, index: int) -> bool:
        """Whether an earlier run may have applied this entry. Without records, any may have."""
        return index <= self.recorded_index or self._host.store.level < HANDLER_OUTCOMES

    def open(self, incarnation: int, snapshot_index: int) -> None:
        """Load what earlier runs have recorded, each time that consensus starts on new files."""
        if self._files is not None and incarnation == self._incarnation:
            return
        self.close()

        self._incarnation = incarnation
        self._files = OutcomeFiles(self._settings.folder, self._host.nid, incarnation, self._disk)
        try:
            for record in self._files.read(snapshot_index):
                self._recorded.add(record)
                self.recorded_index = max(self.recorded_index, record.index)
        except OSError as error:
            self._warn_of_disk(error)

        self._versions.refresh()
        self._versions.chooser.set_comparing(
            is_under_dev() and snapshot_index < self.recorded_index
        )

    def skip_to(self, index: int) -> None:
        """Continue after `index`, because a snapshot of that entry has been loaded."""
        self._since = index
        if index >= self.recorded_index:
            self._versions.chooser.set_comparing(False)

    def check(self, index: int, term: int) -> None:
        """Compare the outcome of the entry that was just applied, or else record it.

        Call it for each entry that has an outcome, and for every entry up to `recorded_index`.
        If the outcome differs and the node must not go on, it stalls after the entry.
        """
        machines, keys = self._outcome.machines, self._outcome.keys
        must_record = not has_old_outcome(self._host.store)
        if index <= self.recorded_index:
            must_record = must_record and self._check_replayed(index, term, machines, keys)
            if index == self.recorded_index:
                # From here on, no record would catch an edited handler.
                self._versions.chooser.set_comparing(False)

        if must_record and self._files is not None:
            self.unwritten.append(self._files.encode(self._since, index, term, machines, keys))
        self._since = index

    def _check_replayed(self, index: int, term: int, machines: int, keys: int) -> bool:
        """Compare a replayed entry with its record. Return whether it needs a new record."""
        has_outcome = bool(machines or keys)
        # This is (machines, keys), or None if no record covers the entry in this term.
        recorded = self._recorded.take(index, term, has_outcome)
        if recorded is not None and recorded != (machines, keys):
            return self._excuse_or_stall(index)
        return recorded is None and has_outcome

    def _stall_after(self, index: int, text: str, cure: str) -> None:
        """Make the node stall as soon as the applier has finished the current entry.

        `cure` is advice for the operator. The two flags say that the entry has changed the data and
        has run to its end, so the node could go on from there if the operator accepts the results.
        """
        error = CannotApply(text, index, is_begun=True, is_applied=True, cure=cure)
        self._stall.defer(partial(_raise, error))

    def _excuse_or_stall(self, index: int) -> bool:
        """Handle an outcome that differs from the record. Return whether the node may go on.

        If so, this logs a warning, and the caller records the new outcome. If not, the node stalls
        after the entry.
        """
        names = sorted(set(self._outcome.log[::2]))  # the list alternates names and digests
        what = " or ".join(map(repr, names[:NAMES_SHOWN])) or "a built-in command"
        text = f"in entry {index} of the log, {what} has another outcome than when it first ran"
        versions = self._versions

        if not versions.chooser.may_accept:
            if any(has_command(versions.chooser.on_probation, name) for name in names):
                self._stall_after(index, text, EDIT_CURE)
            elif names and all(map(self._is_unchanged_handler, names)):
                text += "; its code has not changed, so the handler is not deterministic"
                self._stall_after(index, text, HANDLER_CURE)
            else:
                self._stall_after(index, text, CURE)
            return False

        if what not in self._warned:
            self._warned.add(what)
            self._host.log_warn(f"{text}; accepting the new results")
        return True

    def _is_unchanged_handler(self, name: str) -> bool:
        """Whether a command is a plain handler, and has the code that the agreement names."""
        commands = self._host.store.agreement.commands
        agreed = {key: version for key, version in commands.items() if has_command([key], name)}
        has_code = self._versions.announcer.functions.has_code
        return bool(agreed) and all(
            isinstance(version, HandlerVersion) and has_code(key, version)
            for key, version in agreed.items()
        )

    def export(self, first: int, last: int) -> bytes:
        """Encode the outcomes of applied entries, so that a restore can check its replay.

        Entries without an outcome are left out.
        """
        if self.unwritten:
            self.write()
        try:
            records = () if self._files is None else self._files.read_range(first, last)
            return encode_outcomes(record for record in records if record.machines or record.keys)
        except OSError as error:
            self._warn_of_disk(error)
            return b""

    def write(self) -> None:
        """Write the new records, before the replies to their entries are sent."""
        if self._append() and not self._will_sync and self._settings.fsync != "never":
            self._will_sync = True
            self._loop.call_later(SYNC_SECONDS, self._sync)

    def _append(self) -> bool:
        """Append the new records without a sync. After a disk error, drop them and return False."""
        records = b"".join(self.unwritten)
        self.unwritten.clear()
        try:
            if self._files is not None:
                self._files.append(records)
        except OSError as error:
            self._warn_of_disk(error)
            return False
        return True

    def _sync(self) -> None:
        """Sync in a thread, one sync at a time. Records written meanwhile need another one."""
        files = self._files
        if files is None:
            return
        since = self._since

        def synced(done: asyncio.Future[None]) -> None:
            error = None if done.cancelled() else done.exception()
            if isinstance(error, OSError):
                self._warn_of_disk(error)
            self._will_sync = self._since != since
            if self._will_sync:
                self._loop.call_later(SYNC_SECONDS, self._sync)

        try:
            syncing = self._loop.run_in_executor(None, files.sync)
            syncing.add_done_callback(partial(run_serving_callback, synced))
        except RuntimeError:  # no threads are available once the main thread has ended
            self._will_sync = False
            with contextlib.suppress(OSError):
                files.sync()

    def tick(self, index: int, term: int) -> None:
        """Record that the entries since the last record, up to `index`, had no outcome.

        A replay in which one of them has an outcome then counts as different. We do not sync for
        this record alone.
        """
        if self._outcome.is_on and self._files is not None and index > self._since:
            self.unwritten.append(self._files.encode(self._since, index, term, 0, 0))
            self._since = index
            self._append()

    def snapshot_taken(self, index: int) -> None:
        """Retire the records that no restart can need any more.

        There are two files. The current one replaces the previous one when the log has dropped all
        entries of the latter.
        """
        if index >= self.recorded_index:
            self._recorded = RecordedOutcomes()
        if self._files is None:
            return
        try:
            log = segments(self._disk.listdir(self._settings.folder), self._host.nid)
            # A restore may replay any entry that the log still has, even one before the snapshot.
            dropped_index = min([index, *(segment.first_index - 1 for segment in log)])
            if self._files.previous_index() <= dropped_index:
                self._files.rotate(self._history if self._settings.undo_seconds else None)
        except OSError as error:
            self._warn_of_disk(error)

    def close(self) -> None:
        """Write what is left, and record nothing further."""
        if self.unwritten:
            self._append()
        files, self._files = self._files, None
        if files is not None:
            with contextlib.suppress(OSError):
                files.close()

    def _warn_of_disk(self, error: OSError) -> None:
        reason = error.strerror or str(error)
        if reason not in self._warned and self._files is not None:
            self._warned.add(reason)
            self._host.log_warn(
                f"cannot use {self._files.path}: {reason}; a replay after a crash may not be "
                "checked in full"
            )
