"""Keeps one sender's commands in order, from their admission to their replies.

Suppose a client sends `SET a 1` and `GET a`, and a moment later `GET b`:

    SET a 1   joins the open batch of writes                    `wrote`
    GET a     piggybacks: it runs when that batch is applied    `piggybacked`
    GET b     is queued for a round, as the batch has left      `queue_read`

The round may be confirmed first, but `GET b` runs only when the other two are answered
(`may_read`). So each reply belongs to the oldest unanswered command, and counters are enough to
keep the order. Only this class changes them.

`add_reply` merely stores a reply, since it is called in the middle of a log entry. `wake` puts the
requester on a list, and at the end of the turn `flush_replies` sends all of its replies together.
"""

from __future__ import annotations

from typing import Any, Final, TypeAlias

from pyraft_fast._commands.words import Words
from pyraft_fast._native._queues import Queue
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast.errors import RaftException

EVER: Final = float("-inf")  # earlier than any time
Reads: TypeAlias = "Queue[tuple[Any, BoundCommand, Any]]"  # (group, command, words)
# This shared queue always stays empty. Most calls and transactions never need one of their own.
NO_READS: Final[Reads] = Queue()


class Requester:
    """A connection, an in-process call or a transaction."""

    def __init__(self) -> None:
        self._init_requester()

    def _init_requester(self) -> None:
        """Set the fields. Compiled subclasses can call this far more cheaply than `__init__`."""
        self.waiting = 0  # commands without an answer
        self.reads: Reads = NO_READS  # the newest of them, which wait for a round
        self.queued_count = 0  # the commands in `reads`, where one item may be a transaction
        self.noop_writes = 0  # the writes among `reads`, which are expected to change nothing
        self.batch_serial = -1  # the proposer's number for the batch with its newest write
        self.piggybacks = 0  # its reads in that batch
        self.needs_flush = False  # it is in the list of senders to flush
        # A queued command that moves into a batch is timed from this loop time at the earliest.
        # Before it, the command was waiting for its client to read, which is not the cluster's
        # fault.
        self.counts_from = EVER
        self.read_mode: Any = None  # its read level
        self.out = bytearray()  # encoded replies that have not been sent yet
        self.writing_paused = False  # its client must read before more is produced

    def expect(self, count: int) -> None:
        """Expect `count` more answers."""
        self.waiting += count

    def wrote(self, serial: int, count: int) -> None:
        """Record that `count` writes joined batch `serial`."""
        if self.batch_serial != serial:
            self.batch_serial = serial
            self.piggybacks = 0
        self.waiting += count

    def piggybacked(self, command: BoundCommand) -> None:
        """Record that a read has joined the batch of this requester's newest write."""
        self.piggybacks += command.read_count
        self.waiting += 1

    def count_piggybacks(self, count: int) -> None:
        """Count the reads inside a transaction, which have no replies of their own."""
        self.piggybacks += count

    def queue_read(self, group: Any, command: BoundCommand, words: Words) -> None:
        """Queue a read, or a write that is likely to change nothing, for the round of `group`."""
        if self.reads is NO_READS:
            self.reads = Queue()
        self.reads.append((group, command, words))
        self.queued_count += command.read_count
        self.noop_writes += command.write
        self.waiting += 1

    def may_read(self) -> bool:
        """Whether every command before the queued reads is answered."""
        return self.waiting == self.reads.size

    def pop_read(self, command: BoundCommand) -> None:
        """Remove the oldest queued read. The caller runs it, and then calls `add_reply`."""
        self.reads.popleft()
        self.queued_count -= command.read_count
        self.noop_writes -= command.write

    def withdraw_reads(self) -> Reads:
        """Remove and return the queued reads, as if they had not been sent yet."""
        reads = self.reads
        self.reads = NO_READS
        self.waiting -= reads.size
        self.queued_count = 0
        self.noop_writes = 0
        return reads

    def add_reply(self, value: object, source: object) -> None:
        """Answer the oldest unanswered command; `source` is the command that made the answer."""
        self.waiting -= 1
        self.deliver(value, source)

    def refuse(self, error: RaftException) -> None:
        """Answer the oldest unanswered command with an error that is not its handler's."""
        self.add_reply(error, None)

    def wake(self, senders_to_flush: list[Requester]) -> None:
        """Have `flush_replies` called at the end of this turn."""
        if not self.needs_flush:
            self.needs_flush = True
            senders_to_flush.append(self)

    def flush_replies(self) -> None:
        """Pass the answers on, and go on with further commands."""
        self.needs_flush = False
        self.proceed()

    # For subclasses

    def sender(self) -> Requester:
        """The client that has sent the commands. A transaction names its connection."""
        return self

    def deliver(self, value: object, source: object) -> None:
        """Store a reply. This must not start any command, because handlers may be running."""

    def proceed(self) -> None:
        """Send the stored replies, and start the commands that were waiting for them."""

    def drop_replies(self, error: RaftException) -> None:
        """Discard the stored replies, which must not leave, as when this node's data are wrong."""

    def crowded(self) -> bool:
        """Send the replies early, since they are large. Returns whether further reads must wait."""
        return False


def flush_all(senders_to_flush: list[Requester]) -> None:
    """Flush the requesters that were woken, and those that they wake in turn."""
    while senders_to_flush:
        woken = senders_to_flush[:]
        senders_to_flush.clear()
        for requester in woken:
            requester.flush_replies()
