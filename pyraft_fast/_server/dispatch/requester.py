"""Keeps one sender's commands in order, from their admission to their replies.

Suppose a client sends `SET a 1` and `GET a`, and a moment later `GET b` and `GET c`:

    SET a 1         joins the open batch of writes                    `wrote`
    GET a           piggybacks: it runs when that batch is applied    `piggybacked`
    GET b, GET c    are queued for a round, as the batch has left     `queue_read`

The round may be confirmed first, but `GET b` runs only when the first two are answered
(`may_read`). So each reply belongs to the oldest unanswered command, and counters are enough to
keep the order. Only this class changes them.

`add_reply` merely stores a reply, since it is called in the middle of a log entry. `wake` puts the
requester on a list, and at the end of the turn `flush_replies` passes all of its replies on.
"""

from typing import Any, Final

from pyraft_fast._native._queues import Queue
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._store.words import Words
from pyraft_fast.errors import RaftException

EVER: Final = float("-inf")  # earlier than any time


class ReadRun:
    """Consecutive reads of one requester that share a `ReadGroup`, and so may run together.

    A write that is likely to change nothing travels as a read too. Reads of machines have runs of
    their own, because the event loop is hidden while they run.
    """

    group: Any
    is_for_machines: bool
    commands: list[BoundCommand]
    words: list[Words]  # of each command
    done: int  # the commands before this position have run


def read_run(group: Any, command: BoundCommand, words: Words) -> ReadRun:
    """A run of one read. In compiled code, this is cheaper than a constructor."""
    run = ReadRun.__new__(ReadRun)
    run.group = group
    run.is_for_machines = command.is_machine
    run.commands = [command]
    run.words = [words]
    run.done = 0
    return run


# This shared queue always stays empty. Most calls and transactions never need one of their own.
NO_RUNS: Final[Queue[ReadRun]] = Queue()


class Requester:
    """A connection, an in-process call or a transaction."""

    def __init__(self) -> None:
        self._init_requester()

    def _init_requester(self) -> None:
        """Set the fields. Compiled subclasses can call this far more cheaply than `__init__`."""
        self.waiting = 0  # commands without an answer
        self.queued = 0  # the newest of them, which are in `runs`
        self.runs = NO_RUNS
        self._last_run: ReadRun | None = None
        self.queued_reads = 0  # like `queued`, but a transaction counts as all its commands
        self.noop_writes = 0  # the queued writes, which are expected to change nothing
        self.batch_serial = -1  # the proposer's number for the batch with its newest write
        self.piggybacks = 0  # its reads in that batch
        self.needs_flush = False  # it is in the list of senders to flush
        # A queued command that moves into a batch is timed from this loop time at the earliest.
        # Before it, the command was waiting for its client to read, which is not the cluster's
        # fault.
        self.counts_from = EVER
        self.read_mode: Any = None  # its read level
        self.out = bytearray()  # encoded replies that have not been sent yet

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
        run = self._last_run
        if run is not None and run.group is group and run.is_for_machines == command.is_machine:
            run.commands.append(command)
            run.words.append(words)
        else:
            if self.runs is NO_RUNS:
                self.runs = Queue()
            self._last_run = read_run(group, command, words)
            self.runs.append(self._last_run)

        self.queued += 1
        self.queued_reads += command.read_count
        self.noop_writes += command.write
        self.waiting += 1

    def may_read(self) -> bool:
        """Whether some reads are queued, and every command before them is answered."""
        return 0 < self.queued == self.waiting

    def pop_read(self, run: ReadRun, command: BoundCommand) -> None:
        """Remove the oldest queued read, from the oldest run. The caller then calls `add_reply`."""
        self.queued -= 1
        self.queued_reads -= command.read_count
        self.noop_writes -= command.write

        run.done += 1
        if run.done == len(run.commands):
            self.runs.popleft()
            if run is self._last_run:
                self._last_run = None

    def withdraw_reads(self) -> Queue[tuple[Any, BoundCommand, Any]]:
        """Remove the queued reads, as if they had not been sent yet.

        Returns each as the arguments of `queue_read`.
        """
        reads: Queue[tuple[Any, BoundCommand, Any]] = Queue()
        while self.runs.size:
            run = self.runs.popleft()
            for position in range(run.done, len(run.commands)):
                reads.append((run.group, run.commands[position], run.words[position]))

        self._last_run = None
        self.waiting -= self.queued
        self.queued = 0
        self.queued_reads = 0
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
        """Pass the stored replies on, and start the commands that were waiting for them."""

    def flush(self) -> None:
        """Write the stored replies to the socket now. `OutputStage` calls this."""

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
