"""A batch of writes, while it takes commands and after it was sent.

The log gets only the encoded writes. Its own node also keeps the batch's `ops`, which say who gets
each reply. If client A sends `SET a 1` and `GET a`, and client B sends `INCR n`:

    payload   SET a 1                               INCR n
    ops       A         PiggybackedRead(A, GET a)   B

The applier walks through both side by side. A sent batch is kept until it is applied, even if its
clients have timed out, so that resending all of them closes any gap in the session.

Two of the classes are made by functions, which are cheaper than constructors in compiled code.
"""

from typing import TypeAlias

from pyraft_fast._native._entry import Batch, packb
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.machine_writes.routing import CallTally
from pyraft_fast._store.words import Words


class PiggybackedRead:
    """A read that is executed between the commands of a batch."""

    requester: Requester
    command: BoundCommand
    words: Words


def piggybacked_read(requester: Requester, command: BoundCommand, words: Words) -> PiggybackedRead:
    """A read whose answer goes to `requester`."""
    read = PiggybackedRead.__new__(PiggybackedRead)
    read.requester = requester
    read.command = command
    read.words = words
    return read


Ops: TypeAlias = "list[Requester | PiggybackedRead]"


class OpenBatch(CallTally):
    """A batch that still takes commands; `born` is the loop time of its first one.

    Its base class counts the calls to machines among them, which the leader has to execute.
    """

    def __init__(self, born: float) -> None:
        self.commands = Batch()
        self.reset()
        self.born = born

    def reset(self) -> None:
        """Start over, once the commands have been taken."""
        self.ops: Ops = []
        self.nbytes = 0  # of the commands
        self.born = 0.0
        self.has_overtaken = False  # it was queued ahead of older batches
        self.clear_tally()


class SentBatch:
    """A numbered batch. `ops` is None once its clients have timed out."""

    number: int
    deadline: float  # the loop time at which its clients time out
    count: int  # of its writes
    nbytes: int  # of the payload
    ops: Ops | None
    parts: list[bytes]  # of the payload

    # These are copied from its `CallTally`, for the leader.
    needs_leader: bool  # it must pass the pipeline: it has calls, or changes what commands mean
    has_calls: bool  # to machines
    schema_checksum: int  # of the calls' types, by which the leader notices a different program
    traces: bytes  # the calls' OpenTelemetry contexts in msgpack, or b""

    def add(self, count: int, payload: bytes, ops: Ops) -> None:
        """Record commands that were appended after sending, before consensus took the batch."""
        self.count += count
        self.nbytes += len(payload)
        self.parts.append(payload)
        if self.ops is not None:
            self.ops += ops

    def payload(self) -> bytes:
        """All commands, encoded."""
        return self.parts[0] if len(self.parts) == 1 else b"".join(self.parts)


def sent_batch(
    number: int, deadline: float, count: int, payload: bytes, ops: Ops, calls: CallTally
) -> SentBatch:
    """A batch as it is first sent. It takes over `ops`."""
    sent = SentBatch.__new__(SentBatch)
    sent.number = number
    sent.deadline = deadline
    sent.count = count
    sent.nbytes = len(payload)
    sent.parts = [payload]
    sent.ops = ops

    sent.needs_leader = calls.needs_leader()
    sent.has_calls = calls.call_count > 0
    sent.schema_checksum = calls.schema_checksum
    sent.traces = packb(calls.traces) if calls.traces else b""
    return sent
