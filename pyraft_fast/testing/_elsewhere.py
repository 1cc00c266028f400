"""Starts the twin process, and has it replay a test's log.

The nodes of a test cluster share one interpreter. So they agree on the order of a set, on global
variables and on the environment, where real nodes would not. A handler that depends on these only
shows in another process. `_twin` is that process's side, and describes the messages.

All tests in a process share one twin. It starts on first use, imports the program's modules by
name, and exits with this process.
"""

import atexit
import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from multiprocessing.connection import Connection
from typing import Any, Final

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._storage.parts import hashable
from pyraft_fast._tools.replay.differences import Held
from pyraft_fast.errors import RaftException
from pyraft_fast.testing._entries import RecordedEntries
from pyraft_fast.testing._history import CommandResult
from pyraft_fast.testing._programs import ProgramLocations
from pyraft_fast.testing._twin import END, FAILED, blocks, parts_of

ANSWER_SECONDS: Final = 60.0  # how long to wait for the next block of results
IN_TWIN: Final = "PYRAFT_FAST_IN_TWIN"  # set in the environment of the twin and its children


class NotRun(RaftException):
    """The log could not be run in another process; the message says why."""


class TwinProcess:
    """A handle on the twin process. Not thread-safe."""

    def __init__(self) -> None:
        self.pid = os.getpid()  # a forked process needs its own twin
        self.has_unread_answer = False
        request_reader, request_writer = os.pipe()
        answer_reader, answer_writer = os.pipe()
        self._requests = Connection(request_writer, readable=False)
        self._answers = Connection(answer_reader)
        child_fds = (request_reader, answer_writer)

        # The seed must differ from ours, so that sets of strings have another order in the twin.
        hash_seed = "2" if os.environ.get("PYTHONHASHSEED") == "1" else "1"
        self._process = subprocess.Popen(
            [sys.executable, "-m", "pyraft_fast.testing._twin", *map(str, child_fds)],
            env={
                **os.environ,
                "PYTHONHASHSEED": hash_seed,
                "TZ": other_zone(),
                IN_TWIN: "1",
                "PYTHONPATH": os.pathsep.join(filter(None, sys.path)),
            },
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            pass_fds=child_fds,
        )
        for fd in child_fds:
            os.close(fd)

    def begin(self, locations: ProgramLocations, entries: RecordedEntries) -> None:
        """Send the twin a log to replay, and where to import the program from. Raises NotRun.

        The caller must read all of `results` before it sends another log.
        """
        self.has_unread_answer = True
        try:
            # `base` is the snapshot on which the log builds. `blocks` ends with the marker END.
            self._requests.send_bytes(packb([sys.path, *locations, entries.base]))
            for block in blocks(entries.records):
                self._requests.send_bytes(block)
        except OSError:
            raise self._ended() from None

    def results(self) -> Iterator[CommandResult]:
        """Yield the result of each command in the twin, in log order. Raises NotRun."""
        for part in parts_of(iter(self._receive, END)):
            name, answer, held, added = unpackb(part)  # tuples in keys arrive as lists

            found: dict[Any, Held] = {hashable(key): tuple(rest) for key, *rest in held}
            yield CommandResult(name, answer, found, [hashable(key) for key in added])
        self.has_unread_answer = False

    def _receive(self) -> bytes:
        try:
            if not self._answers.poll(ANSWER_SECONDS):
                self.close()
                raise NotRun(f"the replay process did not finish within {ANSWER_SECONDS:.0f} s")
            block = self._answers.recv_bytes()
            if block == FAILED:
                reason = self._answers.recv_bytes().decode()
                self.has_unread_answer = False
                raise NotRun(reason)
            return block
        except EOFError, OSError:
            raise self._ended() from None

    def _ended(self) -> NotRun:
        """Clean up after a twin that has died, and return the error to raise."""
        self.close()
        return NotRun(f"the replay process exited with status {self._process.returncode}")

    def close(self) -> None:
        """Stop the twin."""
        self._requests.close()
        self._answers.close()
        with contextlib.suppress(OSError):
            self._process.kill()
        self._process.wait()

    @property
    def is_closed(self) -> bool:
        """Whether it has ended."""
        return self._requests.closed


def other_zone() -> str:
    """Return a value for TZ in which both the date and the hour differ from ours."""
    # Going 13 hours forward in the afternoon, or back in the morning, always crosses midnight.
    # With 12, daylight saving time could leave us an hour short, since `timezone` ignores it.
    ahead = -time.timezone // 3600 + (13 if time.localtime().tm_hour >= 12 else -13)
    return f"TWIN{-ahead:+d}"  # POSIX counts hours west of Greenwich


_running: list[TwinProcess] = []  # at most one


def shared_twin() -> TwinProcess:
    """Return the twin, starting it if necessary. Raises NotRun inside a twin."""
    if IN_TWIN in os.environ:  # or each twin would import the program and start another
        raise NotRun("the twin process does not start a twin of its own")

    # If a comparison was interrupted, as by a test's time limit, its results are still in the pipe.
    # The next test would take them for its own.
    has_twin = bool(_running) and _running[0].pid == os.getpid()
    if has_twin and _running[0].has_unread_answer:
        _running[0].close()

    if not has_twin or _running[0].is_closed:
        _running[:] = [TwinProcess()]
    return _running[0]


@atexit.register
def _end() -> None:
    if _running and _running[0].pid == os.getpid():
        _running.pop().close()
