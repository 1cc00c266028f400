"""The log of a test cluster: all entries since the start, or since a snapshot."""

from __future__ import annotations

from typing import Final, NamedTuple

from pyraft_fast._native import _entry
from pyraft_fast.errors import ConfigError

LOG_BYTES_MAX: Final = 1 << 30


class Checkpoint(NamedTuple):
    """A snapshot, its last entry, and how many commands of the history are in it."""

    path: str = ""  # empty for the start of the log
    last: int = 0
    done: int = 0


class RecordedEntries:
    """The entries that follow the snapshot `base`."""

    def __init__(self, base: Checkpoint = Checkpoint()) -> None:  # noqa: B008
        self.base = base
        self.records: list[bytes] = []
        self._bytes = 0

    @property
    def last(self) -> int:
        """The index of the newest entry."""
        return self.base.last + len(self.records)

    def after(self, index: int) -> list[bytes]:
        """The entries after this index."""
        return self.records[index - self.base.last :]

    def add(
        self,
        kind: int,
        term: int,
        time_ms: int,
        count: int = 0,
        payload: bytes = b"",
        session: tuple[int, int, int] = (0, 0, 0),
    ) -> None:
        """Append an entry. `session` is its (origin, start, batch)."""
        record = _entry.seal(kind, self.last + 1, term, time_ms, *session, count, payload)
        self._bytes += len(record)
        if self._bytes > LOG_BYTES_MAX:
            raise ConfigError(f"the test's log exceeds {LOG_BYTES_MAX >> 20} MiB; split the test")
        self.records.append(record)
