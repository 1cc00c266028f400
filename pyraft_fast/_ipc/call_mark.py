"""Names the machine's command that a serving process is running, in case it hangs or crashes.

The mark is a small file that both processes map. So consensus can read it while the program keeps
the GIL or after it has died, and the next start finds it too. Writing it takes no system call.
"""

import mmap
import os
from typing import NamedTuple

from pyraft_fast._base.serialization import convert, packb
from pyraft_fast._ipc.notes import NoteKind
from pyraft_fast._native._entry import unpackb
from pyraft_fast._native._system import MARK_BYTES, CallMark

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
        return packb([*NoteKind.RUNNING_CALL, [*self]])


def decode(note: bytes) -> RunningCall:
    """Return the call in a note about one. Raises ProtocolError."""
    return convert(unpackb(note)[2:3], tuple[RunningCall], "a note about a call")[0]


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
