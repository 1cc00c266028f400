"""The log writer's thread: its writes reach the file, and its failures are reported."""

import errno
import os
import select
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast._native._system import clear, make_wakeup
from pyraft_fast._native._wal_writer import WalWriter
from pyraft_fast.errors import InvariantError
from tests.support.wal_writer import WriterWithFile


@pytest.fixture
def bench(tmp_path: Path) -> Iterator[WriterWithFile]:
    made = WriterWithFile(tmp_path)
    yield made
    made.close()


@pytest.mark.parametrize("synced", [True, False])
def test_written_bytes_reach_the_file(bench: WriterWithFile, synced: bool) -> None:
    expected = bytearray()
    for number in range(50):
        data = bytes([number]) * (1 + 97 * number)
        assert bench.write(data, len(expected), synced) >= 0
        expected += data
    assert bench.path.read_bytes() == expected
    bench.write(b"over", 10, synced)
    expected[10:14] = b"over"
    assert bench.path.read_bytes() == expected


@pytest.mark.parametrize("synced", [True, False])
def test_the_caller_and_the_thread_take_turns(bench: WriterWithFile, synced: bool) -> None:
    expected = bytearray()
    for number in range(60):
        data = bytes([number]) * (1 + 97 * number)
        write = bench.write_here if number % 3 else bench.write
        assert write(data, len(expected), synced) >= 0
        expected += data
    assert bench.path.read_bytes() == expected


def test_a_failed_write_of_the_caller_is_told_when_it_is_taken(bench: WriterWithFile) -> None:
    with pytest.raises(OSError) as caught:
        bench.write_here(b"x", fd=bench.wakeup + 10_000)
    assert caught.value.errno == errno.EBADF
    bench.write_here(b"good")
    assert bench.path.read_bytes() == b"good"


def test_the_caller_writes_only_when_nothing_is_under_way_or_untaken(bench: WriterWithFile) -> None:
    bench.writer.write_here(bench.fd, b"a", 0, False)
    for write in (bench.writer.write, bench.writer.write_here):
        with pytest.raises(InvariantError):
            write(bench.fd, b"b", 0, False)
    bench.writer.take()
    assert bench.path.read_bytes() == b"a"


def test_a_large_write_is_whole(bench: WriterWithFile) -> None:
    data = os.urandom(1 << 20) * 24
    bench.write(data, 4096)
    assert bench.path.read_bytes() == bytes(4096) + data


def test_nothing_to_write_is_done_at_once(bench: WriterWithFile) -> None:
    bench.write(b"")
    assert bench.path.read_bytes() == b""


def test_a_failed_write_gives_the_reason_and_the_writer_continues(bench: WriterWithFile) -> None:
    for synced in (True, False):
        with pytest.raises(OSError) as caught:
            bench.write(b"x", 0, synced, fd=bench.wakeup + 10_000)
        assert caught.value.errno == errno.EBADF
        bench.write(b"good", 0, synced)
    assert bench.path.read_bytes() == b"good"


def test_a_full_disk_is_reported(bench: WriterWithFile) -> None:
    full = os.open("/dev/full", os.O_WRONLY)
    try:
        with pytest.raises(OSError) as caught:
            bench.write(b"x", 0, False, fd=full)
    finally:
        os.close(full)
    assert caught.value.errno == errno.ENOSPC


def test_a_write_that_only_fits_in_part_is_an_error(tmp_path: Path) -> None:
    """At the process's file size limit, the first write is short and the rest fails."""
    program = f"""
import os, resource, select, signal
from pyraft_fast._native._system import clear, make_wakeup
from pyraft_fast._native._wal_writer import WalWriter
signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
resource.setrlimit(resource.RLIMIT_FSIZE, (10_000, 10_000))
bell = os.eventfd(0, os.EFD_NONBLOCK)
fd = os.open({str(tmp_path / "file")!r}, os.O_RDWR | os.O_CREAT, 0o600)
for synced in (True, False):
    writer = WalWriter(bell)
    writer.write(fd, b"y" * 20_000, 0, synced)
    select.select([bell], [], [])
    os.eventfd_read(bell)
    try:
        writer.take()
    except OSError as error:
        print(error.errno, os.fstat(fd).st_size)
    assert writer.stop(20)
"""
    ran = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, timeout=60
    )
    assert ran.stdout.split() == 2 * [str(errno.EFBIG), "10000"], ran.stderr


def test_a_file_without_synced_writes_falls_back_to_fdatasync(bench: WriterWithFile) -> None:
    """This file does not support RWF_DSYNC. The write succeeds, and then fdatasync fails."""
    path = Path("/proc/self/oom_score_adj")
    before = path.read_text().encode()
    odd = os.open(path, os.O_WRONLY)
    try:
        with pytest.raises(OSError) as caught:
            bench.write(before, 0, True, fd=odd)
        assert caught.value.errno == errno.EINVAL
        bench.write(before, 0, False, fd=odd)
    finally:
        os.close(odd)
    bench.write(b"good", 0, True)
    assert bench.path.read_bytes() == b"good"


def test_only_one_write_runs_at_a_time(bench: WriterWithFile) -> None:
    bench.writer.write(bench.fd, b"a", 0, False)
    with pytest.raises(InvariantError, match="one write at a time"):
        bench.writer.write(bench.fd, b"b", 0, False)
    assert bench.writer.wait(20)
    with pytest.raises(InvariantError, match="one write at a time"):
        bench.writer.write(bench.fd, b"b", 0, False)
    bench.writer.take()
    with pytest.raises(InvariantError, match="no write is finished"):
        bench.writer.take()
    assert bench.path.read_bytes() == b"a"


def test_stop_finishes_the_write_under_way(tmp_path: Path) -> None:
    made = WriterWithFile(tmp_path)
    made.writer.write(made.fd, b"z" * 5_000_000, 0, True)
    assert made.writer.stop(20)
    assert made.path.read_bytes() == b"z" * 5_000_000
    os.close(made.fd)
    os.close(made.wakeup)


def test_signals_are_left_to_the_other_threads(tmp_path: Path) -> None:
    before = set(os.listdir("/proc/self/task"))
    made = WriterWithFile(tmp_path)
    (thread,) = set(os.listdir("/proc/self/task")) - before
    with open(f"/proc/self/task/{thread}/status") as status:
        lines = dict(line.split(":", 1) for line in status if ":" in line)
    blocked = int(lines["SigBlk"], 16)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGCHLD, signal.SIGUSR1):
        assert blocked >> (number - 1) & 1
    made.close()


def test_a_writer_that_was_not_started_is_refused() -> None:
    with pytest.raises(InvariantError, match="not started"):
        WalWriter.__new__(WalWriter).take()


def test_a_quiet_write_signals_only_if_somebody_listens_before_it_ends(tmp_path: Path) -> None:
    wakeup, fd = make_wakeup(), os.open(tmp_path / "log", os.O_RDWR | os.O_CREAT)
    writer = WalWriter(wakeup)
    for number in range(200):
        writer.write(fd, b"x", number, False, number > 0, True)
        if number % 2:
            assert writer.wait(10)
        is_done = writer.listen()
        assert is_done or not number % 2
        assert bool(select.select([wakeup], [], [], 0 if is_done else 10)[0]) is not is_done
        clear(wakeup)
        writer.take()
    assert writer.stop(10)
    os.close(fd)
    os.close(wakeup)
