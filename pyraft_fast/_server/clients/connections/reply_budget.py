"""Bounds the replies that one client's commands in batches will produce.

A read can wait until its client has read the earlier answers. A write cannot: once it is in the
log, its answer exists. So before a write is queued, we estimate how large its answer will be, and
hold it back if too much is due already. The same goes for a read that would piggyback on a batch.

For example, 1,000 pipelined GETDELs of 1 MB each take a few kilobytes to send, and would produce a
gigabyte of output. A write that is held back is tried again when earlier ones are answered.
"""

from typing import Final

from pyraft_fast._native._entry import Packed
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.host import Host
from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._store.words import Words
from pyraft_fast.errors import RaftException

ESTIMATED_ONE_IN: Final = 4  # how often the reply size of a one-argument write is estimated
SHORT_BYTES: Final = 4096  # reads of shorter strings cannot add up to the limit on output


def _is_short(value: object) -> bool:
    """Whether a stored value is sure to give a short reply. Only small values are packed."""
    if type(value) is str:
        return len(value) < SHORT_BYTES
    if type(value) is RawText:
        return value.size < SHORT_BYTES
    return value is None or type(value) is Packed


class ReplyBudget:
    """The budget of one connection, which its methods get as `requester`."""

    def __init__(self, host: Host, proposer: Proposer) -> None:
        self._host = host
        self._proposer = proposer
        self._get_raw = host.store.get_raw
        # The estimated replies since the client last had no command in a batch.
        self.due_bytes = 0
        self.unestimated = 0  # one-argument writes since the last estimate

    def admits(self, requester: Requester, command: BoundCommand, words: list[str]) -> bool:
        """Whether a write, and the reads queued before it, can join the open batch.

        The write would make those reads piggyback. They could then no longer wait for the client
        either, so only a limited number may do so in each batch.
        """
        if requester.waiting == requester.queued:
            self.due_bytes = 0
        if requester.queued and not self._admits_queued(requester, 0):
            return False
        return (
            command.estimate_reply is None
            or len(words) < command.estimate_words_min  # shorter calls have small replies
            or self._reserve(requester, command, words)
        )

    def admits_read(self, command: BoundCommand, words: Words) -> bool:
        """Reserve room for the reply of a read in a batch. Returns False if too much is due."""
        reply_bytes = self._read_bytes(command, words)
        if reply_bytes and self.due_bytes + reply_bytes > bounds.due_bytes_max:
            return False
        self.due_bytes += reply_bytes
        return True

    def _admits_queued(self, requester: Requester, more_reads: int) -> bool:
        """Reserve room for the queued reads, if they and some more can piggyback."""
        if requester.queued_reads + more_reads > self._proposer.piggybacks_left(requester):
            return False
        for place in range(requester.runs.size):
            run = requester.runs.at(place)
            for position in range(run.done, len(run.commands)):
                if not self.admits_read(run.commands[position], run.words[position]):
                    return False
        return True

    def _read_bytes(self, command: BoundCommand, words: Words) -> int:
        """Estimate a read's reply. Most are short, which is far quicker to tell."""
        if command.estimate_reply is None or not command.read:
            return 0
        for place in range(1, len(words) if command.name == "mget" else 2):
            if command.target or not _is_short(self._get_raw(words[place])):
                return self._reply_bytes(command, words)
        return 0

    def _reserve(self, requester: Requester, command: BoundCommand, words: list[str]) -> bool:
        """Reserve room for the estimated reply of a write. Returns False if too much is due."""
        times = 1

        # To save time on commands such as `LPOP key`, we estimate one in four, and count it four
        # times.
        if len(words) == 2:
            self.unestimated += 1
            if self.unestimated < ESTIMATED_ONE_IN:
                return True
            times = ESTIMATED_ONE_IN

        # With nothing in flight, a write of any size is admitted, or it would wait for ever.
        reply_bytes = times * self._reply_bytes(command, words)
        if requester.waiting and self.due_bytes + reply_bytes > bounds.due_bytes_max:
            return False
        self.due_bytes += reply_bytes
        self.unestimated = 0
        return True

    def admits_all(
        self, requester: Requester, commands: list[tuple[BoundCommand, list[str]]]
    ) -> bool:
        """Reserve room for a transaction's replies. Returns False if it cannot be pipelined.

        It then waits for the client's earlier commands, and runs with nothing else in flight.
        """
        writes = 0
        for command, _ in commands:
            writes += command.write
        if not writes:  # it runs as a read, which can wait for the client
            return True

        if requester.waiting == requester.queued:
            self.due_bytes = 0
        if not self._admits_queued(requester, len(commands) - writes):
            return False
        reply_bytes = self.due_bytes
        for command, words in commands:
            if command.read:
                reply_bytes += self._read_bytes(command, words)
            elif len(words) >= command.estimate_words_min:
                reply_bytes += self._reply_bytes(command, words)
        # Unlike `_reserve`, this may refuse with nothing in flight: the transaction still runs, and
        # only makes the client's later commands wait.
        if reply_bytes > bounds.due_bytes_max:
            return False
        self.due_bytes = reply_bytes
        return True

    def _reply_bytes(self, command: BoundCommand, words: Words) -> int:
        """Estimate a reply's size from the present data. Returns 0 if that is not possible."""
        if command.estimate_reply is None:
            return 0
        try:
            return command.estimate_reply(self._host, words)
        except RaftException:
            return 0
        except BaseException as error:
            command.check_failed(error)  # records the fault; the write still runs
            return 0
