"""The WAL writer's thread, set up with a file to write to."""

import os
import select
from pathlib import Path

from pyraft_fast._native._wal_writer import WalWriter


class WriterWithFile:
    """A WAL writer, its wakeup and a file."""

    def __init__(self, folder: Path, blank_behind: bool = False) -> None:
        self.wakeup = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self.writer = WalWriter(self.wakeup, blank_behind)
        self.path = folder / "file"
        self.fd = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)

    def write(self, data: bytes, offset: int = 0, synced: bool = True, fd: int = -1) -> int:
        self.writer.write(self.fd if fd < 0 else fd, data, offset, synced)
        assert select.select([self.wakeup], [], [], 20)[0]
        assert os.eventfd_read(self.wakeup) == 1
        return self.writer.take()

    def write_here(self, data: bytes, offset: int = 0, synced: bool = True, fd: int = -1) -> int:
        self.writer.write_here(self.fd if fd < 0 else fd, data, offset, synced)
        assert not select.select([self.wakeup], [], [], 0)[0]
        return self.writer.take()

    def close(self) -> None:
        assert self.writer.stop(20)
        os.close(self.fd)
        os.close(self.wakeup)
