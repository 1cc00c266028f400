"""Hands committed entries to a client that archives the log; see RAFT.ENTRIES.

Such a client is no member, and nothing waits for it. While it keeps asking, the log is kept for it
as for a lagging follower, within the same limits. If it falls further behind, it misses entries.
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._base.limits import APPEND_BYTES_MAX, APPEND_ENTRIES_MAX, MIB
from pyraft_fast._raft.log import EntryLog

KEEP_SECONDS: Final = 30.0  # after the last request
PIECE_BYTES: Final = 16 * MIB  # one entry can exceed the longest string of a reply


class LogExport:
    """Reads the log for archives. `now` is a steady clock in seconds."""

    def __init__(self, log: EntryLog, now: Callable[[], float]) -> None:
        self._log = log
        self._now = now
        self._next = 0
        self._until = 0.0

    def read(self, cluster: int, index: int) -> list[object]:
        """Return [cluster, commit index, term of entry `index - 1` or -1, records in pieces].

        There are no records if entry `index` is not committed yet, or no longer in the log.
        """
        log = self._log
        end = min(log.commit + 1, index + APPEND_ENTRIES_MAX)
        entries = log.read(index, end, APPEND_BYTES_MAX) if index < end else ()
        if index <= log.commit + 1:  # a tool that asks for a later one only wants the cluster's id
            self._next = index if entries else log.commit + 1
            self._until = self._now() + KEEP_SECONDS
        data = b"".join(entry.record for entry in entries)
        pieces = [data[at : at + PIECE_BYTES] for at in range(0, len(data), PIECE_BYTES)]
        term = log.term(index - 1) if index - 1 <= log.commit else -1
        return [f"{cluster:016x}", log.commit, term, pieces]

    def keep_from(self, index: int) -> int:
        """The first entry to keep: `index`, or an earlier one that an archive still needs."""
        return min(index, self._next) if self._now() < self._until else index
