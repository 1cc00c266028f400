"""Names the machine's command that a serving process is running, in case it hangs or crashes.

The mark is a small file that both processes map. So consensus can read it while the program keeps
the GIL or after it has died, and the next start finds it too. Writing it takes no system call.
"""

import mmap
import os
from typing import Final, NamedTuple

from pyraft_fast._base.serialization import convert, packb
from pyraft_fast._native._entry import unpackb
from pyraft_fast._native._system import MARK_BYTES, CallMark

KIND: Final = "running"
PREFIX: Final = packb([KIND, 0, 0])[:-1]
GUILTY_KIND: Final = "guilty"  # the note with the verdicts of `_server.time_limits.suspects`
GUILTY_PREFIX: Final = packb([GUILTY_KIND, 0, 0])[:-1]

type Memory = mmap.mmap | bytearray


class RunningCall(NamedTuple):
    """A call in a mark, and in the note with which consensus tells the other nodes of it."""

    command: str = ""  # "" in the note which says that the call has ended
    checksum: int = 0  # of its arguments
    ran_ms: int = 0
    limit_ms: int = 0  # 0 for a read
    has_crashed: bool = False  # its process is gone
    term: int = 0  # in which it began

    @property
    def is_read(self) -> bool:
        """Whether it is a read, or the validation of a write's arguments."""
        return bool(self.command) and not self.limit_ms

    def encode(self) -> bytes:
        """Return the note."""
        return packb([KIND, 0, [*self]])


def decode(note: bytes) -> RunningCall | None:
    """Return the call in `note`, or None for another kind of note. Raises ProtocolError."""
    if not note.startswith(PREFIX):
        return None
    return convert(unpackb(note)[2], RunningCall, "a note about a call")


def map_mark(path: str, creates: bool) -> Memory:
    """Map a mark's file. Raises OSError."""
    fd = os.open(path, os.O_RDWR | os.O_CREAT * creates, 0o644)
    try:
        if os.fstat(fd).st_size < MARK_BYTES:
            os.pwrite(fd, bytes(MARK_BYTES), 0)  # a hole could not be filled on a full disk
        return mmap.mmap(fd, MARK_BYTES)
    finally:
        os.close(fd)


def read_mark(mark: CallMark) -> tuple[int, RunningCall]:
    """The serial number of the running call, or 0, and that call."""
    serial, command, checksum, ran_ms, limit_ms, has_crashed = mark.read()
    return serial, RunningCall(command, checksum, ran_ms, limit_ms, has_crashed)
