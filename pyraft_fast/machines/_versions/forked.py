"""Runs a function on a copy of the node's memory, in a child process."""

from __future__ import annotations

import contextlib
import logging
import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from typing import IO, Any, Final, NoReturn

from pyraft_fast._fork import detach, fork_for_program, kill_and_reap
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast.errors import CommandError, StorageError

SECONDS_MAX: Final = 3600
LENGTH_BYTES: Final = 4
ENDED_EARLY: Final = "its process ended early"


class ForkedJob:
    """A child that writes what `function` yields to a nameless file in `folder`."""

    def __init__(self, function: Callable[[], Iterable[Any]], folder: str) -> None:
        self._file = tempfile.TemporaryFile(dir=folder or ".")  # noqa: SIM115 - see `close`
        parent = os.getpid()
        self._pid = fork_for_program()
        if not self._pid:
            _run(function, self._file, parent)

    @property
    def is_running(self) -> bool:
        """Whether the child is still at work."""
        with contextlib.suppress(ChildProcessError):  # the program may reap children itself
            if self._pid and not os.waitpid(self._pid, os.WNOHANG)[0]:
                return True
        self._pid = 0
        return False

    def results(self) -> Iterator[Any]:
        """The function's results. Raises its CommandError, or StorageError if the child died."""
        self._file.seek(0)
        while length := int.from_bytes(self._file.read(LENGTH_BYTES), "big"):
            data = self._file.read(length)
            if len(data) < length:
                break
            kind, value = unpackb(data)
            if kind == "error":
                raise CommandError(value)
            if kind == "end":
                return
            yield value
        raise StorageError(f"{ENDED_EARLY}, from a crash or for lack of memory or disk space")

    def close(self) -> None:
        """End the child and free the file."""
        if self.is_running:
            kill_and_reap(self._pid)
        self._file.close()


def _run(function: Callable[[], Iterable[Any]], file: IO[bytes], parent: int) -> NoReturn:
    def put(kind: str, value: Any) -> None:
        data = packb([kind, value])
        file.write(len(data).to_bytes(LENGTH_BYTES, "big") + data)

    try:
        detach(file.fileno())
        logging.disable()  # its files and sockets lead nowhere
        threading.Thread(target=_watch, args=(parent,), daemon=True).start()
        try:
            for value in function():
                put("value", value)
            put("end", None)
        except Exception as error:
            put("error", str(error) if isinstance(error, CommandError) else repr(error))
        file.flush()
    finally:
        os._exit(0)


def _watch(parent: int) -> NoReturn:
    """End the child when its parent is gone or its time is up."""
    for _ in range(SECONDS_MAX):
        if os.getppid() != parent:
            break
        time.sleep(1)
    os._exit(1)
