"""The main module of the twin: a process that replays tests' logs under other conditions.

A handler that depends on its process should get another result here than in the test. `_elsewhere`
starts us with another hash seed and time zone. We also move `time.time` ahead, and change all
environment variables during a replay.

Requests and answers are msgpack, on two pipes whose descriptors are our arguments:

    request   [sys.path, machines, handlers, starting snapshot], blocks of log records, END
    answer    blocks of results, END; or FAILED and the text of an error
"""

import os
import random
import sys
import time
from collections.abc import Iterable, Iterator
from multiprocessing.connection import Connection
from typing import Any, Final

from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast.testing._breakpoints import skipping_breakpoints

# These must not be imported before `shift_clock` has run.
lazy from pyraft_fast.testing._entries import Checkpoint, RecordedEntries
lazy from pyraft_fast.testing._history import History
lazy from pyraft_fast.testing._programs import ProgramCode
lazy from pyraft_fast.testing._replay import replay_log

END: Final = b""
FAILED: Final = b"failed"
BLOCK_BYTES: Final = 1 << 20
# How far the clock is shifted: over a year and some odd hours, so that the date and the time
# differ.
AHEAD_SECONDS: Final = 400 * 24 * 3600 + 12_345
VALUES: Final = ("17", "18")  # for environment variables; valid as text and as numbers


class OtherEnvironment(type(os.environ)):  # type: ignore[misc]
    """An environment in which every variable is set, and differs from its real value."""

    def __getitem__(self, name: str) -> str:
        try:
            known = super().__getitem__(name)
        except KeyError:
            known = ""
        return VALUES[1] if known == VALUES[0] else VALUES[0]

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str)


def blocks(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Group a message's parts into blocks, to wake the receiver less often. END comes last."""
    block: list[bytes] = []
    size = 0
    for part in parts:
        block.append(part)
        size += len(part)
        if size >= BLOCK_BYTES:
            yield packb(block)
            block = []
            size = 0
    yield packb(block)
    yield END


def parts_of(received: Iterable[bytes]) -> Iterator[bytes]:
    """Undo `blocks`."""
    return (part for block in received for part in unpackb(block))


def shift_clock() -> None:
    """Shift `time.time` and `time.time_ns`. This must run before any `from time import time`."""
    now = time.time
    now_ns = time.time_ns
    time.time = lambda: now() + AHEAD_SECONDS
    time.time_ns = lambda: now_ns() + AHEAD_SECONDS * 10**9


def run(request: Any, records: list[bytes]) -> Iterator[bytes]:
    """Import a request's program, replay its log, and return each command's packed result."""
    path, machines, handlers, base = request
    sys.path[:] = path
    environment = type(os.environ)
    program = ProgramCode.from_locations(machines, handlers)
    history = History()
    entries = RecordedEntries(Checkpoint(*base))
    entries.records = records

    # The program was imported with the real environment, which it may need for its settings.
    # Changing the class also affects modules that have done `from os import environ`.
    os.environ.__class__ = OtherEnvironment
    try:
        # Our history is empty, so it finds no differences, and the label is never shown.
        replay_log(program, entries, history, "there")
    finally:
        os.environ.__class__ = environment

    # Each result has the command's name, its answer, [key, value, expiry] for each changed key, and
    # the order of its new keys. The test's process compares them with its own.
    return (
        packb([name, answer, [[key, *value] for key, value in held.items()], added])
        for name, answer, held, added in history.results
    )


def main() -> None:
    """Replay logs until the parent closes the pipe."""
    requests = Connection(int(sys.argv[1]), writable=False)
    answers = Connection(int(sys.argv[2]), readable=False)
    shift_clock()
    random.seed(1)  # so that a handler that uses `random` gets repeatable numbers here
    while True:
        try:
            request = unpackb(requests.recv_bytes())
            records = [*parts_of(iter(requests.recv_bytes, END))]
        except EOFError:
            return
        try:
            for block in blocks(run(request, records)):
                answers.send_bytes(block)
        except BaseException as error:
            answers.send_bytes(FAILED)
            answers.send_bytes(f"{type(error).__name__}: {error}".encode("utf-8", "replace"))


if __name__ == "__main__":
    with skipping_breakpoints():
        main()
