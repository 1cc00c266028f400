"""Batches of writes on their way through the log.

A batch's `ops` lists the recipients of its answers: a requester for each write, and a
`PiggybackedRead` for each read between writes. Those reads run only on this node, and are not part
of the payload.

A session numbers its batches without gaps. A sent batch is kept until it is applied, even if its
clients have timed out. So resending all of them in order is always safe, and closes any gap.
"""

from __future__ import annotations

from typing import TypeAlias

from pyraft_fast._commands.words import Words
from pyraft_fast._native._entry import Batch
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.machine_writes.routing import CallTally


class PiggybackedRead:
    """A read that is executed between the commands of a batch."""

    requester: Requester
    command: BoundCommand
    words: Words


def piggybacked_read(requester: Requester, command: BoundCommand, words: Words) -> PiggybackedRead:
    """A read whose answer goes to `requester`."""
    read = PiggybackedRead.__new__(PiggybackedRead)
    read.requester, read.command, read.words = requester, command, words
    return read


Ops: TypeAlias = "list[Requester | PiggybackedRead]"


class OpenBatch(CallTally):
    """A batch that still takes commands; `born` is the loop time of its first one."""

    def __init__(self, born: float) -> None:
        self.commands = Batch()
        self.reset()
        self.born = born

    def reset(self) -> None:
        """Start over, once the commands have been taken."""
        self.ops: Ops = []
        self.nbytes = 0  # of the commands
        self.born = 0.0
        self.traces: dict[int, str] | None = None  # the `traceparent` of calls, by position
        self.clear_tally()


class SentBatch:
    """A numbered batch. `ops` is None once its clients have timed out."""

    number: int
    deadline: float
    count: int
    code: int  # as in `OpenBatch`
    nbytes: int  # of the payload
    ops: Ops | None
    parts: list[bytes]  # of the payload
    traces: bytes  # see `pipe.BatchToExecute`

    def add(self, count: int, payload: bytes, ops: Ops) -> None:
        """Record more commands that were sent as part of this batch."""
        self.count += count
        self.nbytes += len(payload)
        self.parts.append(payload)
        if self.ops is not None:
            self.ops += ops

    @property
    def payload(self) -> bytes:
        """All commands, encoded."""
        return self.parts[0] if len(self.parts) == 1 else b"".join(self.parts)


def sent_batch(number: int, deadline: float, count: int, payload: bytes, ops: Ops) -> SentBatch:
    """A batch as it is first sent. It takes over `ops`."""
    sent = SentBatch.__new__(SentBatch)
    sent.number, sent.deadline, sent.count, sent.code = number, deadline, count, 0
    sent.nbytes, sent.parts, sent.ops = len(payload), [payload], ops
    sent.traces = b""
    return sent
