"""The log of a test cluster: all entries since the start, or since a snapshot.

It is one list in memory that all nodes read, with records in the format of a real log. Snapshots do
not shorten it, because it is replayed after the test. Only `Cluster.upgrade` begins a new one, on
top of a snapshot, since the old entries belong to the old program.
"""

from typing import Final, NamedTuple

from pyraft_fast._native import _entry
from pyraft_fast.errors import ConfigError

LOG_BYTES_MAX: Final = 1 << 30


class Checkpoint(NamedTuple):
    """A state from which a node can start: a snapshot, or by default the empty state."""

    path: str = ""  # the snapshot's file
    last: int = 0  # the index of the last entry that it includes
    command_count: int = 0  # how many commands of the `History` it includes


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
        """Return the entries after `index`, which must be at least `base.last`."""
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
        """Append an entry whose `payload` holds `count` commands.

        `session` identifies the batch, so that nodes apply it only once: the sender's incarnation
        (here its node number), how often that node has started, and the batch's number. `kind` is
        one of `_entry.KIND_*`. Raises ConfigError if the log has grown too large.
        """
        record = _entry.seal(kind, self.last + 1, term, time_ms, *session, count, payload)
        self._bytes += len(record)
        if self._bytes > LOG_BYTES_MAX:
            raise ConfigError(f"the test's log exceeds {LOG_BYTES_MAX >> 20} MiB; split the test")
        self.records.append(record)
