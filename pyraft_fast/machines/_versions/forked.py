"""Runs a function on a copy of the node's memory, in a child process."""

from __future__ import annotations

import logging
import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import IO, Any, Final, NoReturn

from pyraft_fast._fork import detach
from pyraft_fast._forked_child import ForkedChild
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._versions.problems import ended_early

SECONDS_MAX: Final = 3600
LENGTH_BYTES: Final = 4


class ForkedJob:
    """A child that writes what `function` yields to a nameless file in `folder`."""

    def __init__(self, function: Callable[[], Iterable[Any]], folder: str) -> None:
        file: IO[bytes] = tempfile.TemporaryFile(dir=folder or ".")  # noqa: SIM115 - see `close`
        work = partial(_run, function, os.getpid())
        self._child = ForkedChild(work, (file, file), runs_program=True)

    @property
    def is_running(self) -> bool:
        """Whether the child is still at work."""
        return self._child.is_running()

    def results(self) -> Iterator[Any]:
        """The function's results. Raises its CommandError, or StorageError if the child died."""
        file = self._child.channel
        file.seek(0)
        while length := int.from_bytes(file.read(LENGTH_BYTES), "big"):
            data = file.read(length)
            if len(data) < length:
                break
            kind, value = unpackb(data)
            if kind == "error":
                raise CommandError(value)
            if kind == "end":
                return
            yield value
        raise ended_early()

    def close(self) -> None:
        """End the child and free the file."""
        self._child.close()


def _run(function: Callable[[], Iterable[Any]], parent: int, file: IO[bytes]) -> int:
    def put(kind: str, value: Any) -> None:
        data = packb([kind, value])
        file.write(len(data).to_bytes(LENGTH_BYTES, "big") + data)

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
    return 0


def _watch(parent: int) -> NoReturn:
    """End the child when its parent is gone or its time is up."""
    for _ in range(SECONDS_MAX):
        if os.getppid() != parent:
            break
        time.sleep(1)
    os._exit(1)
