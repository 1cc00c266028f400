"""Batches of writes on their way through the log, and who is answered from them.

A batch gathers what one turn of the loop brought. Its `ops` list tells who is answered from it:
an origin for each command of the payload, and a `Ride` for each read that a connection sent
between its own writes; rides are executed here, at their place in the batch, and are no part of
the payload.

Invariants: batch numbers of a session have no gap, and a sent batch keeps its payload and its
place until the log has applied it, answered or not; so re-sending everything in order is always
allowed, and is what closes a gap.
"""

from __future__ import annotations

from typing import Any, NamedTuple, TypeAlias

from pyraft_fast._entry import Batch
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.row import Row


class Ride(NamedTuple):
    """A read that is executed between the commands of a batch."""

    origin: Origin
    row: Row
    words: list[Any]


Ops: TypeAlias = "list[Origin | Ride]"


class OpenBatch:
    """A batch that still takes commands; `born` is the loop time of its first one."""

    def __init__(self, born: float) -> None:
        self.commands = Batch()
        self.ops: Ops = []
        self.born = born


class SentBatch:
    """A batch with its number; `ops` is None once everybody in it was answered."""

    def __init__(self, number: int, deadline: float) -> None:
        self.number = number
        self.deadline = deadline
        self.count = 0
        self.nbytes = 0  # of the payload
        self.ops: Ops | None = []
        self._parts: list[bytes] = []  # of the payload

    def add(self, count: int, payload: bytes, ops: Ops) -> None:
        """Count commands in that are on their way in it."""
        self.count += count
        self.nbytes += len(payload)
        self._parts.append(payload)
        if self.ops is not None:
            self.ops += ops

    @property
    def payload(self) -> bytes:
        """All commands, encoded."""
        return self._parts[0] if len(self._parts) == 1 else b"".join(self._parts)
