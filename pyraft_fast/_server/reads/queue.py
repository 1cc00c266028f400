"""Holds reads until this node's data are as current as their level requires.

The reads of one turn of the event loop and one level form a group, which costs one round. The round
returns a *read index* and the cluster's clock. A group goes through these states:

    open ─► (held, without a leader) ─► asked ─► (behind, until its index is applied) ─► confirmed

Four kinds of reads need no round:

- Local reads.
- Lease reads on a node that has applied everything that its lease covers. A follower can borrow the
  leader's lease. The first such read asks consensus, which then publishes it in shared memory.
- Linearizable reads on a sole voter, in the same way.
- Reads with a maximum age, if the newest confirmed round was requested within that age.

Age is measured after the read has arrived, by the *steady* clock, which is monotonic and keeps
running while the host is suspended. So a process that was paused errs on the safe side.

A "group" in this module is never a Raft group.
"""

import asyncio
import heapq
import threading
from collections.abc import Callable
from functools import partial
from typing import Final, Protocol, TypeAlias

from pyraft_fast._ipc.system import OS, System
from pyraft_fast._server.bounds import ANSWER_SECONDS
from pyraft_fast._server.dispatch.command_stats import Times
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._server.dispatch.rounds import ReadGroup, ReadMode, Rounds, read_group
from pyraft_fast._server.writes.propose import GATHER_SECONDS, timeout_clock
from pyraft_fast.errors import ClusterDown, RaftException
from pyraft_fast.read_level import (
    LEASE,
    LEVELS,
    LINEARIZABLE,
    LOCAL,
    MAX_AGE,
    ReadLevel,
    parse_level,
)

RETRY_SECONDS: Final = 0.02
NEVER_NS: Final = -(1 << 62)  # older than any maximum age
NS_PER_MS: Final = 1_000_000
TIMED_ONE_IN: Final = 8  # one in so many rounds is timed; a power of two

# The cluster's clock, the lease's end on the steady clock, and whether this is the only voter.
Lease: TypeAlias = tuple[int, int, bool]


class ReadSink(Protocol):
    """The part of consensus that confirms reads."""

    def read(self, context: int, by_lease: bool) -> None:
        """Request a read index. READ or READ_FAILED comes back with `context`, unless it is lost.

        With `by_lease`, a leader that holds a lease may answer without asking the others.
        """

    def lease(self) -> Lease | None:
        """The node's lease, if it has one and has applied its entries."""


class ReadQueue:
    """Open, asked and confirmed groups. Loop thread only.

    The exception is a thread that holds `lock`, which may ask a level whether it `is_current`; see
    `clients.program.direct`. The loop holds that lock while it applies entries and checks their
    digests, so that such a thread sees neither half an entry nor an unchecked one.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        senders_to_flush: list[Requester],
        default: str,
        sweep_soon: Callable[[], None],
        system: System = OS,
    ) -> None:
        self._loop = loop
        self._time = loop.time
        self.sink: ReadSink  # from `attach`
        self._senders_to_flush = senders_to_flush
        self._sweep_soon = sweep_soon
        self._contexts = 0  # a *context* numbers a request for a round; this is the latest
        self.lock = threading.RLock()
        self.round_times = Times()

        self.serving = False
        self.clock_ms = 0  # the newest cluster time that matches the applied data
        self.steady_ns = system.steady_ns
        self.fresh_ns = NEVER_NS  # when the newest confirmed round was asked for

        self.linearizable = Rounds(LINEARIZABLE, self._begin)
        self.lease = Rounds(LEASE, self._begin)

        # Reads without a round join these groups. For statistics, `_fulfil` adds the other reads to
        # their counts.
        self._at_once = {read_level: read_group(read_level, True) for read_level in LEVELS}
        self.strict = self._make_mode(ReadLevel(LINEARIZABLE), None)
        self.leased = self._make_mode(ReadLevel(LEASE), self.is_leased)
        self.local = self._make_mode(ReadLevel(LOCAL), lambda: True)
        self.default = self.mode_for(parse_level(default))

        self._held: list[ReadGroup] = []  # waiting for a leader
        self._asked: dict[int, ReadGroup] = {}  # by context
        self.behind: list[tuple[int, int, ReadGroup]] = []  # a heap: (read index, context, group)
        self._turn_scheduled = False

    def mode_for(self, wanted: ReadLevel) -> ReadMode:
        """Return the implementation of a read level."""
        if wanted.name == MAX_AGE:
            return self._make_mode(wanted, partial(self.is_fresh, wanted.age_ms * NS_PER_MS))
        return {LINEARIZABLE: self.strict, LEASE: self.leased, LOCAL: self.local}[wanted.name]

    def _make_mode(self, wanted: ReadLevel, is_current: Callable[[], bool] | None) -> ReadMode:
        rounds = self.lease if wanted.name == LEASE else self.linearizable
        return ReadMode(wanted, is_current, self._at_once[wanted.name], rounds)

    def attach(self, sink: ReadSink) -> None:
        """Take the source of rounds and leases, which is itself built from this queue."""
        self.sink = sink

    def set_voters(self, count: int) -> None:
        """Let linearizable reads try to do without a round, if the cluster has only one voter."""
        self.strict.skip_rounds_while(self.is_sole_voter if count == 1 else None)

    @property
    def reads(self) -> dict[str, int]:
        """The number of confirmed reads, by level."""
        return {name: group.count for name, group in self._at_once.items()}

    def reset_stats(self) -> None:
        self.round_times.reset()
        for group in self._at_once.values():
            group.count = 0

    def is_fresh(self, age_ns: int) -> bool:
        """Whether the newest confirmed round was requested at most `age_ns` ago."""
        return self.steady_ns() - self.fresh_ns <= age_ns

    def is_leased(self) -> bool:
        """Whether a read that has arrived may run under the lease."""
        return self._is_covered(False)

    def is_sole_voter(self) -> bool:
        """Whether a linearizable read that has arrived may run, because no other node can lead."""
        return self._is_covered(True)

    def _is_covered(self, needs_sole_voter: bool) -> bool:
        lease = self.sink.lease() if self.serving else None
        if lease is None:
            return False
        clock_ms, until_ms, is_sole_voter = lease
        return (is_sole_voter or not needs_sole_voter) and self._use_lease(clock_ms, until_ms)

    def _use_lease(self, clock_ms: int, until_ms: int) -> bool:
        """Adopt the cluster time of a lease, or return False if it has ended.

        The clock is read last. That proves that the lease was valid when we read its commit index.
        """
        now_ns = self.steady_ns()
        if now_ns >= until_ms * NS_PER_MS:
            return False
        self._advance_clock(clock_ms)
        return True

    def _advance_clock(self, clock_ms: int) -> None:
        if clock_ms > self.clock_ms:
            with self.lock:  # two threads must not set it back
                self.clock_ms = max(self.clock_ms, clock_ms)

    def _begin(self, group: ReadGroup) -> None:
        """Start a group's timeout, and schedule its round."""
        group.deadline = self._time() + ANSWER_SECONDS
        self._sweep_soon()
        if not self._turn_scheduled:
            self._turn_scheduled = True
            self._loop.call_soon(self.end_turn)

    def take_turn(self) -> bool:
        """Let the caller run `end_turn` itself, which saves a callback on the loop.

        After True, the caller must do so. False means that `end_turn` is scheduled already.
        """
        is_free = not self._turn_scheduled
        self._turn_scheduled = True
        return is_free

    def end_turn(self) -> None:
        """Ask for the rounds of the open groups."""
        self._turn_scheduled = False
        if not self.serving:
            return
        if self.linearizable.open.requesters:
            self._ask(self.linearizable.take())
        if self.lease.open.requesters:
            self._ask(self.lease.take())

    def _ask(self, group: ReadGroup) -> None:
        self._contexts += 1
        group.context = self._contexts
        group.asked_ns = self.steady_ns()
        self._asked[group.context] = group
        self.sink.read(group.context, group.read_level is LEASE)

    def set_serving(self, serving: bool) -> None:
        """Record whether a leader is known, and start the rounds that waited for one."""
        self.serving = serving
        if serving:
            held = self._held
            self._held = []
            for group in held:
                self._ask(group)
            self.end_turn()

    def hold(self) -> None:
        """Consensus has ended: keep the pending rounds until there is a leader again."""
        self.serving = False
        self._held[:0] = self._asked.values()
        self._asked.clear()

    def ask_again(self) -> None:
        """Repeat every round under way: leader or link changed. Old answers are ignored."""
        asked = self._asked
        self._asked = {}
        for group in asked.values():
            self._ask(group)

    def came_back(self, context: int, index: int, clock_ms: int, applied: int) -> None:
        """READ arrived: reads of this context may run once `index` is applied."""
        group = self._asked.pop(context, None)
        if group is None:
            return
        if not context & (TIMED_ONE_IN - 1):
            self.round_times.add(self.steady_ns() - group.asked_ns, 1)
        group.clock_ms = clock_ms
        if index <= applied:
            self._fulfil(group)
        else:
            heapq.heappush(self.behind, (index, context, group))

    def failed(self, context: int) -> None:
        """READ_FAILED arrived: the leader changed meanwhile; ask again a little later."""
        if context in self._asked:
            self._loop.call_later(RETRY_SECONDS, self._retry, context)

    def _retry(self, context: int) -> None:
        # While we do not serve, the group stays in `_asked` for `ask_again` or the sweep.
        if self.serving and context in self._asked:
            self._ask(self._asked.pop(context))

    def entry_applied(self, index: int, time_ms: int) -> None:
        """The data are those of entry `index`, which is stamped `time_ms`."""
        # Unlike `_advance_clock`, this takes no `lock`: the loop holds it while it applies entries.
        if time_ms > self.clock_ms:
            self.clock_ms = time_ms
        if self.behind:
            self.applied(index)

    def applied(self, index: int) -> None:
        """Confirm the groups whose read index is at most `index`."""
        behind = self.behind
        while behind and behind[0][0] <= index:
            self._fulfil(heapq.heappop(behind)[2])

    def _fulfil(self, group: ReadGroup) -> None:
        """Confirm a group whose read index is applied.

        Only now may its time hide expired keys. An entry before that index may have extended one.
        """
        self._advance_clock(group.clock_ms)
        self.fresh_ns = max(self.fresh_ns, group.asked_ns)
        # A read with a maximum age that has needed a round counts as linearizable.
        counted = self.leased if group.read_level is LEASE else self.strict
        counted.at_once.count += group.count
        group.confirm(self._senders_to_flush)

    def restart_timeouts(self) -> None:
        """Give the waiting reads their full time again, because this node is catching up."""
        deadline = self._time() + ANSWER_SECONDS
        behind = [item[2] for item in self.behind]
        for group in (*self._asked.values(), *behind, self.linearizable.open, self.lease.open):
            group.deadline = deadline

    def sweep(self, now: float, grace_seconds: float = 0.0) -> None:
        """Fail the reads that are overdue by `grace_seconds`, the user's `--failover-wait`."""
        # Without a leader, `end_turn` does not close the open groups, and a new read would share
        # the deadline of one that has waited for seconds. So we close those that are GATHER_SECONDS
        # old. A group's deadline is ANSWER_SECONDS after its first read.
        late = now if self.serving else now + ANSWER_SECONDS - GATHER_SECONDS
        for read_level in (self.linearizable, self.lease):
            if read_level.open.requesters and read_level.open.deadline <= late:
                self._held.append(read_level.take())  # later reads get a deadline of their own

        now = timeout_clock(now - grace_seconds, self.serving)  # earlier timeouts without a leader
        groups = [group for group in self._asked.values() if group.deadline <= now]
        for group in groups:
            del self._asked[group.context]
        groups += [group for group in self._held if group.deadline <= now]
        self._held = [group for group in self._held if group.deadline > now]
        overdue = [item for item in self.behind if item[2].deadline <= now]
        if overdue:
            self.behind = [item for item in self.behind if item[2].deadline > now]
            heapq.heapify(self.behind)
            groups += [item[2] for item in overdue]

        error = ClusterDown("no majority confirmed a read index in time; it was not executed")
        for group in groups:
            self._refuse(group, error)

    def _refuse(self, group: ReadGroup, error: RaftException) -> None:
        """Fail a group's reads, each in its turn."""
        group.error = error
        group.confirm(self._senders_to_flush)

    def refuse_all(self, error: RaftException) -> None:
        """Fail all waiting reads."""
        behind = [item[2] for item in self.behind]
        opened = [self.linearizable.take(), self.lease.take()]
        for group in [*self._asked.values(), *behind, *self._held, *opened]:
            self._refuse(group, error)
        self._asked.clear()
        self._held.clear()
        self.behind.clear()

    @property
    def idle(self) -> bool:
        """Whether no read waits for a round."""
        opened = self.linearizable.open.requesters or self.lease.open.requesters
        return not (self._asked or self.behind or self._held or opened)
