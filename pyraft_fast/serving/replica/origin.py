"""Whoever sends commands and gets their answers in order: a client, a call, a transaction."""

from __future__ import annotations

from collections import deque
from typing import Any, Final

from pyraft_fast._hub import Receiver
from pyraft_fast.errors import RaftException

EVER: Final = float("-inf")


class Origin(Receiver):
    """What batches and reads know of whoever sends commands. Only a connection receives bytes."""

    def __init__(self) -> None:
        self.waiting = 0  # commands without an answer
        self.reads: deque[tuple[Any, Any, Any]] = deque()  # (group, row, words), among them
        self.idle_writes = 0  # among `reads`
        self.counts_from = EVER  # before this, loop time, it waited for its own client
        self.batch_serial = -1  # of the batch that has its newest write
        self.rides = 0  # reads in that batch
        self.level: Any = None  # at which it reads
        self.out = bytearray()
        self.dirty = False  # it is to be settled
        self.writing_paused = False  # its client must read before more is produced

    def take(self, value: Any, source: Any) -> None:
        """The answer to the oldest unanswered command; `source` is the row that made it."""
        self.answer(value)

    def may_read(self) -> bool:
        """Whether every command before the waiting reads is answered."""
        return self.waiting == len(self.reads)

    def answer(self, value: Any) -> None:
        """The same, for who does not ask where it comes from."""
        raise NotImplementedError

    def refuse(self, error: RaftException) -> None:
        """The oldest unanswered command gets no answer of its own."""
        self.answer(error)

    def settle(self) -> None:
        """Pass on what was answered, and go on."""
        raise NotImplementedError

    def lapse(self, error: RaftException) -> None:
        """Nothing that was answered may leave any more."""
        raise NotImplementedError

    def crowded(self) -> bool:
        """Pass on what is there; whether no more may be produced for now."""
        return False
