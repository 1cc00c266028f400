"""Groups the reads that can share one round.

A linearizable read must see every write that was acknowledged before it arrived. So the node asks
the leader for its commit index, which the leader confirms with a round of heartbeats (Raft's
ReadIndex). One round serves all reads that arrived before it was requested, and no later ones.

`Rounds` collects those reads in a `ReadGroup`. A `ReadMode` decides whether a read needs a round at
all. `reads.queue` requests the rounds, and confirms the groups.
"""

from collections.abc import Callable

from pyraft_fast._server.dispatch.bound_command import BoundCommand, fail
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future
from pyraft_fast.read_level import ReadLevel


class ReadGroup:
    """Reads that share a round. Once it is `confirmed` they run, or fail with `error`.

    The reads themselves are queued in their `requesters`. `context` is the number of the request,
    `asked_ns` the local time before it was sent, and `clock_ms` the cluster's time in the reply.

    `read_level` names the read level, `count` is the number of reads for statistics, and `deadline`
    is the loop time at which they time out, or 0 before the first has joined.
    """

    read_level: str
    context: int
    count: int
    asked_ns: int
    clock_ms: int
    deadline: float
    requesters: list[Requester]
    confirmed: bool
    error: RaftException | None

    def confirm(self, senders_to_flush: list[Requester]) -> None:
        """Wake the requesters, so that they run these reads."""
        self.confirmed = True
        for requester in self.requesters:
            if requester.queued:  # a later write may have pulled its reads into a batch
                requester.wake(senders_to_flush)
        self.requesters.clear()


def read_group(read_level: str, confirmed: bool = False) -> ReadGroup:
    """A group without reads. In compiled code, this is cheaper than a constructor."""
    group = ReadGroup.__new__(ReadGroup)
    group.read_level = read_level
    group.confirmed = confirmed
    group.requesters = []
    group.error = None
    group.context = 0
    group.count = 0
    group.asked_ns = 0
    group.clock_ms = 0
    group.deadline = 0.0
    return group


class Barrier(Requester):
    """Waits for a round and reads nothing. `future` gets True, or the error of the round."""

    def __init__(self, rounds: Rounds) -> None:
        super().__init__()
        self.future = Future(("catch up",))
        # Only requesters with a queued read are woken, so we queue a dummy that never runs.
        self.queue_read(rounds.join(self), BoundCommand("catch up", fail, {}), ())

    def proceed(self) -> None:
        error = self.runs.at(0).group.error
        self.future.set(True if error is None else error)

    def drop_replies(self, error: RaftException) -> None:
        self.future.set(error)


class Rounds:
    """The rounds of one read level. The reads of one turn share the group `open`."""

    def __init__(self, name: str, begin: Callable[[ReadGroup], None]) -> None:
        self.open = read_group(name)
        self._begin = begin  # called when the open group gets its first read

    def join(self, requester: Requester) -> ReadGroup:
        """Add a read to the open group, and return that group."""
        group = self.open
        requesters = group.requesters
        if not requesters:
            self._begin(group)
            requesters.append(requester)
        elif requesters[-1] is not requester:  # a duplicate further back does no harm
            requesters.append(requester)
        group.count += 1
        return group

    def take(self) -> ReadGroup:
        """Open a new group, and return the previous one."""
        group = self.open
        self.open = read_group(self.open.read_level)
        return group


class ReadMode:
    """How this node serves the read level that the user `wanted`.

    While `is_current()` is true, as under a lease, reads join the group `at_once`, which is always
    confirmed. If `is_current` is None, every read needs a round.
    """

    def __init__(
        self,
        wanted: ReadLevel,
        is_current: Callable[[], bool] | None,
        at_once: ReadGroup,
        rounds: Rounds,
    ) -> None:
        self.wanted = wanted
        self.is_current = is_current
        self.at_once = at_once
        self.rounds = rounds

    def skip_rounds_while(self, is_current: Callable[[], bool] | None) -> None:
        self.is_current = is_current

    def join(self, requester: Requester) -> ReadGroup:
        """The group that a read of `requester` at this moment belongs to."""
        if self.is_current is not None and self.is_current():
            self.at_once.count += 1
            return self.at_once
        return self.rounds.join(requester)
