"""Runs a function on a copy of the node's memory, in a child process.

A large migration would keep the node from serving, and the program's code may crash. A forked child
sees the state of one moment, and cannot change the node's memory.

The child writes to a temporary file, which the parent reads once the child has exited. Each record
is a length and a pair (kind, value). The kind is "value" or "log", and finally "end" or "error". A
file with neither ending shows that the child has died.
"""

import contextlib
import itertools
import logging
import os
import tempfile
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import IO, Any, Final, NoReturn, Protocol

from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._output.unclaimed import cause_text
from pyraft_fast._runtime.fork import detach
from pyraft_fast._runtime.forked_child import ForkedChild
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._versions.catalog.problems import ended_early
from pyraft_fast.protocol._failures import RemoteTraceback

logger = get_logger(__name__)

SECONDS_MAX: Final = 3600  # after which the child ends itself
LENGTH_BYTES: Final = 4
WARNINGS_MAX: Final = 1000  # a `migrate` may warn about each of a million items


class JobResults(Protocol):
    """A `ForkedJob`, or a function that has run in this process in its place."""

    @property
    def is_running(self) -> bool: ...

    def results(self) -> Iterator[Any]: ...

    def close(self) -> None: ...


class ForkedJob:
    """A child that writes what `function` yields to a nameless file in `folder`."""

    def __init__(self, function: Callable[[], Iterable[Any]], folder: str) -> None:
        file: IO[bytes] = tempfile.TemporaryFile(dir=folder or ".")  # noqa: SIM115 - see `close`
        work = partial(_run, function, os.getpid())
        # The one file is both ends of the child's `channel`. With `runs_program`, the child first
        # checks that it has inherited no held lock of malloc, on which the user's code could hang.
        self._child = ForkedChild(work, (file, file), runs_program=True)

    @property
    def is_running(self) -> bool:
        return self._child.is_running()

    def results(self) -> Iterator[Any]:
        """Yield the function's results, and log its warnings. The child must have exited.

        Raises CommandError for an exception in the function, or StorageError if the child died.
        """
        file = self._child.channel
        file.seek(0)
        while length := int.from_bytes(file.read(LENGTH_BYTES), "big"):
            data = file.read(length)
            if len(data) < length:
                break
            kind, value = unpackb(data)
            if kind == "error":
                text, cause = value
                raise CommandError(text) from (RemoteTraceback(cause) if cause else None)
            if kind == "end":
                return
            if kind == "log":
                name, level, text = value
                logger.log(level, "%s: %s", name, text)
            else:
                yield value
        raise ended_early()

    def close(self) -> None:
        self._child.close()


def _run(function: Callable[[], Iterable[Any]], parent: int, file: IO[bytes]) -> int:
    """Run `function` in the child, write its records to `file`, and return the exit status."""

    def put(kind: str, value: Any) -> None:
        data = packb([kind, value])
        file.write(len(data).to_bytes(LENGTH_BYTES, "big") + data)

    record_numbers = itertools.count()

    def pass_on(_: logging.Logger, record: logging.LogRecord) -> None:
        if record.levelno >= logging.WARNING and next(record_numbers) < WARNINGS_MAX:
            with contextlib.suppress(Exception):  # as in `logging`, a wrong format fails no caller
                put("log", [record.name, record.levelno, logging.Formatter().format(record)])

    detach(file.fileno())
    # The files and sockets of the program's log lead nowhere now, so the parent logs for us.
    logging.Logger.handle = pass_on  # type: ignore[method-assign, assignment]
    threading.Thread(target=_watch, args=(parent,), daemon=True).start()

    try:
        for value in function():
            put("value", value)
        put("end", None)
    except Exception as error:
        text = str(error) if isinstance(error, CommandError) else repr(error)
        put("error", [text, cause_text(error)])
    file.flush()
    return 0


def _watch(parent: int) -> NoReturn:
    """End the child when its parent is gone or its time is up."""
    for _ in range(SECONDS_MAX):
        if os.getppid() != parent:
            break
        time.sleep(1)
    os._exit(1)
