"""Sealed memory files, also on Python builds that lack `os.memfd_create`."""

import ctypes
import fcntl
import os

MFD_CLOEXEC, MFD_ALLOW_SEALING = 1, 2
F_ADD_SEALS, F_SEAL_SHRINK, F_SEAL_GROW = 1033, 2, 4
SEALS = F_SEAL_SHRINK | F_SEAL_GROW


def memory_file(content: bytes, length: int, seals: int) -> int:
    """Return the descriptor of a new file of `length` bytes that starts with `content`."""
    fd = ctypes.CDLL(None).memfd_create(b"test", MFD_CLOEXEC | MFD_ALLOW_SEALING)
    os.ftruncate(fd, length)
    os.pwrite(fd, content, 0)
    fcntl.fcntl(fd, F_ADD_SEALS, seals)
    return fd
