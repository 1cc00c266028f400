"""Writes log lines to a file, or to a reader without ever waiting for it.

A pipe to journald or to a container runtime fills up when its reader stalls. A plain write would
then block the serving thread, while the consensus process keeps the node's leadership alive.

Normally a line is written at once, so none is lost in a crash. Lines that do not fit wait in a
bounded backlog, which a thread passes on when the reader is back.
"""

import contextlib
import io
import logging
import logging.handlers
import os
import select
import stat
import sys
import threading
import time
from typing import Final, TextIO

from pyraft_fast._base.limits import MIB
from pyraft_fast._storage.lock import leads_to

BACKLOG_BYTES_MAX: Final = MIB
RETRY_SECONDS: Final = 0.02
FILE_BYTES_MAX: Final = MIB
FILES_KEPT: Final = 10
EXIT_SECONDS_MAX: Final = 1.0  # how long an exiting process waits for the reader


def handler_for(stream: TextIO) -> logging.Handler:
    """A handler for `stream`. Only pipes, sockets and terminals have a reader that can stall."""
    is_plain = type(stream) is io.TextIOWrapper  # a program's replacement must see the lines
    with contextlib.suppress(OSError, ValueError):
        if is_plain and not stat.S_ISREG(os.fstat(stream.fileno()).st_mode):
            return NonBlockingHandler(stream)
    return logging.StreamHandler(stream)


def file_handler(name: str) -> logging.Handler:
    """A handler for the file of this name. Raises OSError."""
    if os.path.exists(name) and not os.path.isfile(name):  # a pipe, such as /dev/stdout
        return handler_for(open(name, "w", encoding="utf-8"))
    return ReopeningHandler(name, "a", FILE_BYTES_MAX, FILES_KEPT, "utf-8")


class ReopeningHandler(logging.handlers.RotatingFileHandler):
    """A rotating log file that is reopened when logrotate or another worker has moved it."""

    def emit(self, record: logging.LogRecord) -> None:
        """Write a line. If no new file can be made, it goes to the old one."""
        with contextlib.suppress(OSError):
            if (old := self.stream) is not None and not leads_to(self.baseFilename, old.fileno()):
                self.stream = self._open()
                old.close()
        super().emit(record)


class NonBlockingHandler(logging.Handler):
    """Logs to the descriptor of `stream`. If it has to drop lines, it says how many."""

    def __init__(self, stream: TextIO) -> None:
        super().__init__()
        self._stream = stream
        self._backlog = bytearray()
        self._dropped = 0
        self._pid = os.getpid()
        self._has_thread = False

    def emit(self, record: logging.LogRecord) -> None:
        """Write a line, or keep it for later. `logging` holds the lock."""
        self._notice_fork()
        try:
            line = self._encode(record)
        except Exception:
            self.handleError(record)
            return

        # After one dropped line, drop all until the backlog is empty. That leaves a single gap,
        # right where the notice about it appears.
        if self._dropped or len(self._backlog) >= BACKLOG_BYTES_MAX:
            self._dropped += 1
        else:
            self._backlog += line

        if not (self._write_backlog() or self._has_thread):
            with contextlib.suppress(RuntimeError):  # no thread is left; the next line tries again
                threading.Thread(target=self._catch_up, name="pyraft-log", daemon=True).start()
                self._has_thread = True

    def _notice_fork(self) -> None:
        """In a forked child, leave the backlog to the parent."""
        if self._pid != os.getpid():
            self._pid, self._dropped, self._has_thread = os.getpid(), 0, False
            self._backlog.clear()

    def _encode(self, record: logging.LogRecord) -> bytes:
        return f"{self.format(record)}\n".encode(self._stream.encoding, "backslashreplace")

    def _write_backlog(self) -> bool:
        """Write as much as the reader takes. Returns whether that was everything."""
        backlog = self._backlog
        while backlog:
            # A pipe keeps a write of this size together, so other processes cannot split a line.
            # We end it after the last whole line that fits, and split only a line that is longer.
            size = backlog.rfind(b"\n", 0, select.PIPE_BUF) + 1 or select.PIPE_BUF
            try:
                del backlog[: _write_now(self._stream.fileno(), bytes(backlog[:size]))]
            except BlockingIOError:
                return False
            except OSError, ValueError:  # the reader has gone for good
                backlog.clear()

            if self._dropped and not backlog:
                text = (
                    f"{self._dropped:,} log lines were dropped, because nothing read them; "
                    "check the reader of standard error, such as journald"
                )
                self._dropped = 0
                record = logging.LogRecord("pyraft_fast", logging.WARNING, "", 0, text, (), None)
                backlog += self._encode(record)
        return True

    def _try_again(self) -> bool:
        """`_write_backlog` under the lock. Once it succeeds, a new backlog needs a new thread."""
        self.acquire()
        try:
            self._notice_fork()
            is_done = self._write_backlog()
            self._has_thread &= not is_done
            return is_done
        finally:
            self.release()

    def _catch_up(self) -> None:
        while not self._try_again():
            time.sleep(RETRY_SECONDS)

    def flush(self) -> None:
        """Wait a little for the reader. `logging` calls this when the process exits."""
        until = time.monotonic() + EXIT_SECONDS_MAX
        while not self._try_again() and time.monotonic() < until:
            time.sleep(RETRY_SECONDS)


def _write_now(fd: int, data: bytes) -> int:
    """Write without waiting, or raise BlockingIOError.

    O_NONBLOCK would also affect all other processes that share the descriptor.
    """
    if sys.platform == "linux":
        try:
            return os.pwritev(fd, [data], -1, os.RWF_NOWAIT)  # -1: at the current position
        except BlockingIOError:
            raise
        except AttributeError, NotImplementedError, OSError:  # a terminal, or an older kernel
            pass
    # A pipe that polls as writable has room for PIPE_BUF bytes, and `data` is no longer. The write
    # can still block if another process takes that room first.
    poller = select.poll()
    poller.register(fd, select.POLLOUT)
    if not poller.poll(0):
        raise BlockingIOError
    return os.write(fd, data)
