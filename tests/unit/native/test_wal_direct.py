"""Writes that bypass the page cache leave the same file as buffered writes."""

import ctypes
import errno
import mmap
import os
import random
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.platform import LINUX_ONLY
from tests.support.wal_writer import WriterWithFile

BLOCK = 4096
AT_FDCWD = -100
CLOCK_REALTIME_COARSE = 5
STATX_DIOALIGN = 0x2000
FILE_BYTES = 1 << 20


class Log(WriterWithFile):
    """A WAL writer, and a zero-filled file that is written from the start."""

    def __init__(self, folder: Path) -> None:
        super().__init__(folder, blank_behind=True)
        self.folder = folder
        self.files = 0
        self.begin()

    def begin(self, size_bytes: int = FILE_BYTES) -> None:
        """Continue in a new file, under the same descriptor."""
        self.files += 1
        self.path = self.folder / str(self.files)
        made = os.open(self.path, os.O_RDWR | os.O_CREAT, 0o600)
        os.write(made, bytes(size_bytes))
        os.fsync(made)
        os.dup2(made, self.fd)
        os.close(made)
        self.size_bytes = size_bytes
        self.written = bytearray()

    def send(self, data: bytes) -> None:
        self.writer.write(self.fd, data, len(self.written), True)
        self.written += data

    def append(self, data: bytes) -> None:
        self.write(data, len(self.written))
        self.written += data

    def append_here(self, data: bytes) -> None:
        self.write_here(data, len(self.written))
        self.written += data

    def append_through_cache(self, data: bytes) -> None:
        """Append with a buffered write, as the helper thread does."""
        os.pwrite(self.fd, data, len(self.written))
        self.written += data

    def is_as_written(self) -> bool:
        blank = bytes(max(self.size_bytes - len(self.written), 0))
        return self.path.read_bytes() == self.written + blank


@pytest.fixture
def log(tmp_path: Path) -> Iterator[Log]:
    made = Log(tmp_path)
    yield made
    made.close()


def passes_the_cache(folder: Path) -> bool:
    """Return whether the kernel reports direct I/O for files here (STATX_DIOALIGN, Linux 6.1)."""
    found = (ctypes.c_uint32 * 64)()
    statx = getattr(ctypes.CDLL(None), "statx", None)
    if statx is None or statx(AT_FDCWD, os.fsencode(folder / "1"), 0, STATX_DIOALIGN, found) != 0:
        return False
    return bool(found[0] & STATX_DIOALIGN) and found[38] != 0


@pytest.mark.parametrize("seed", range(8))
def test_all_ways_of_writing_give_the_same_file(log: Log, seed: int) -> None:
    """Lengths around blocks and sectors, three ways to write, and a new file now and then."""
    rng = random.Random(seed)
    for _ in range(120):
        length = rng.choice(
            [1, 8, 511, 512, 513, BLOCK - 1, BLOCK, BLOCK + 1, rng.randint(1, 3 * BLOCK)]
        )
        if len(log.written) + length > log.size_bytes or rng.random() < 0.02:
            assert log.is_as_written()
            log.begin()
        way = rng.choice([log.append, log.append, log.append_here, log.append_through_cache])
        way(rng.randbytes(length))
    assert log.is_as_written()


def test_a_write_to_the_very_end_fits_and_one_byte_more_makes_the_file_longer(log: Log) -> None:
    log.begin(3 * BLOCK - 100)
    log.append(b"a" * BLOCK)
    log.append(b"b" * (2 * BLOCK - 100))
    assert log.is_as_written() and log.path.stat().st_size == 3 * BLOCK - 100
    log.append(b"c")
    log.append_here(b"d")
    assert log.is_as_written() and log.path.stat().st_size == 3 * BLOCK - 98


def test_a_block_that_was_filled_exactly_is_left_alone(log: Log) -> None:
    for letter in b"abc":
        log.append(bytes([letter]) * BLOCK)
    log.append_here(b"d")
    assert log.is_as_written()


def test_a_file_that_was_written_before_keeps_what_stands_before(log: Log) -> None:
    """As after a restart: the WAL writer has never seen the beginning of the block."""
    log.append_through_cache(os.urandom(BLOCK + 700))
    log.append_here(b"x" * 10)
    assert log.is_as_written()


@LINUX_ONLY
def test_synced_writes_bypass_the_page_cache(log: Log, tmp_path: Path) -> None:
    if not passes_the_cache(tmp_path):
        pytest.skip("this file system has no way past its cache")
    log.append(b"a" * BLOCK)
    with mmap.mmap(log.fd, BLOCK) as block:
        cached = ctypes.c_ubyte()
        start = ctypes.c_void_p(ctypes.addressof(ctypes.c_char.from_buffer(block)))
        assert ctypes.CDLL(None).mincore(start, ctypes.c_size_t(BLOCK), ctypes.byref(cached)) == 0
    assert not cached.value & 1
    assert log.is_as_written()


def test_the_kernel_need_not_note_the_exact_time_of_each_write(log: Log) -> None:
    """Nothing reads the time, so writes within one clock tick can leave the inode unchanged.

    Once the kernel has noted an exact time for any file, it gives all files at least that time.
    Another process can therefore spoil an attempt, but a WAL writer that reads the time spoils them
    all.
    """
    until = time.monotonic() + 30
    while True:
        tick = time.clock_gettime_ns(CLOCK_REALTIME_COARSE)
        log.append_here(b"a")
        between_ns = time.time_ns()
        log.append_here(b"b")
        is_one_tick = time.clock_gettime_ns(CLOCK_REALTIME_COARSE) == tick
        if is_one_tick and log.path.stat().st_mtime_ns < between_ns:
            break
        assert time.monotonic() < until, "no two writes in one tick shared their time"


def test_wait_returns_when_a_submitted_write_is_done(log: Log) -> None:
    log.append(b"first")
    log.send(os.urandom(300_000))
    assert log.writer.wait(20)
    log.writer.take()
    assert log.is_as_written()


def test_stop_finishes_what_was_sent(tmp_path: Path) -> None:
    log = Log(tmp_path)
    log.append(b"first")
    log.send(os.urandom(900_000))
    log.close()
    assert log.is_as_written()


def test_a_submitted_write_that_fails_is_reported(tmp_path: Path) -> None:
    """Both the thread and the caller hit the file size limit, and later writes still work."""
    program = f"""
import os, resource, select, signal
from tests.support.platform import LINUX_ONLY
from pyraft_fast._native._wal_writer import WalWriter
signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
fd = os.open({str(tmp_path / "file")!r}, os.O_RDWR | os.O_CREAT, 0o600)
os.write(fd, bytes(1 << 16))
resource.setrlimit(resource.RLIMIT_FSIZE, (8192, 8192))
bell = os.eventfd(0, os.EFD_NONBLOCK)
writer = WalWriter(bell, True)
def write(data, offset):
    writer.write(fd, data, offset, True)
    select.select([bell], [], [])
    os.eventfd_read(bell)
    writer.take()
write(b"a" * 100, 0)
for way in (write, lambda *job: writer.write_here(fd, *job, True) or writer.take()):
    try:
        way(b"b" * 100, 12_000)
    except OSError as error:
        print(error.errno)
write(b"c" * 100, 100)
print(os.pread(fd, 300, 0) == b"a" * 100 + b"c" * 100 + bytes(100))
print(not any(os.pread(fd, 1 << 16, 4096)))
assert writer.stop(20)
"""
    ran = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=60
    )
    assert ran.stdout.split() == 2 * [str(errno.EFBIG)] + 2 * ["True"], ran.stderr
