"""The WAL writer's thread, set up with a file to write to."""

from __future__ import annotations

import os
import select
from pathlib import Path

from pyraft_fast._pen import Pen


class Bench:
    """A pen, its bell and a file."""

    def __init__(self, folder: Path, blank_behind: bool = False) -> None:
        self.bell = os.eventfd(0, os.EFD_NONBLOCK | os.EFD_CLOEXEC)
        self.pen = Pen(self.bell, blank_behind)
        self.path = folder / "file"
        self.fd = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)

    def write(self, data: bytes, offset: int = 0, synced: bool = True, fd: int = -1) -> int:
        self.pen.write(self.fd if fd < 0 else fd, data, offset, synced)
        assert select.select([self.bell], [], [], 20)[0]
        assert os.eventfd_read(self.bell) == 1
        return self.pen.take()

    def write_here(self, data: bytes, offset: int = 0, synced: bool = True, fd: int = -1) -> int:
        self.pen.write_here(self.fd if fd < 0 else fd, data, offset, synced)
        assert not select.select([self.bell], [], [], 0)[0]
        return self.pen.take()

    def close(self) -> None:
        assert self.pen.stop(20)
        os.close(self.fd)
        os.close(self.bell)
