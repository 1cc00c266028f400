"""One future log entry on its way through the leader's pipeline: its batches, calls and results.

    queued ─► executing ◄─► open ─► (delayed) ─► proposed, or in parts ─► ended
       └──────────┴─► handed off ──────────────────────────────────────────┘

A batch without calls goes from queued straight to proposed. An entry in flight can end in any
phase, if the pipeline drops it. Another attempt at its batches gets new `PendingEntry` objects.
This module does no I/O.
"""

from math import inf
from typing import Any, Final, Literal, TypeAlias

from msgspec import Struct

from pyraft_fast._base.limits import KIB, MIB, RECORD_BYTES_MAX
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._commands.machine_call import BATCH, machine_call
from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch
from pyraft_fast._native._entry import ANY_SENDER, packb, unpackb
from pyraft_fast._server.machine_writes.routing import INSIDE_BITS, Calls, CallTally
from pyraft_fast._store.computed import PART, ResultHeader, system_command
from pyraft_fast._store.results import (
    Result,
    StoreChange,
    UsedNumbers,
    pack_change_set,
    pack_results,
)
from pyraft_fast.errors import SURELY_NOT, RaftException, check
from pyraft_fast.protocol._tracing import checked_trace

ITEM_BYTES: Final = 256  # the memory of a changed item in flight, besides its name and value
PART_BYTES: Final = 8 * MIB  # longer results are sent ahead in parts of this size
ENTRY_BYTES_MAX: Final = RECORD_BYTES_MAX - KIB  # the limit for a batch with its results

# These answers say that the write has not happened, so it does not use up its RAFT.ONCE number.
# Any other exception does, and a retry gets the same error.
NOT_HAPPENED: Final = (Wait, *SURELY_NOT)

Phase: TypeAlias = Literal[
    "queued", "executing", "open", "delayed", "in parts", "proposed", "handed off", "ended"
]
QUEUED: Final = "queued"
EXECUTING: Final = "executing"  # its calls are running, perhaps over several time slices
OPEN: Final = "open"  # they have run, and another batch may join the entry
DELAYED: Final = "delayed"  # they ran with the clock set ahead, and it waits for that time
IN_PARTS: Final = "in parts"  # long results go ahead in entries of their own
PROPOSED: Final = "proposed"
HANDED_OFF: Final = "handed off"  # another node executes it
ENDED: Final = "ended"  # it was applied or dropped
NEXT_PHASES: Final[dict[Phase, tuple[Phase, ...]]] = {
    QUEUED: (EXECUTING, PROPOSED, HANDED_OFF),
    EXECUTING: (OPEN, PROPOSED, DELAYED, IN_PARTS, HANDED_OFF, ENDED),
    OPEN: (EXECUTING, PROPOSED, DELAYED, IN_PARTS, ENDED),
    DELAYED: (PROPOSED, IN_PARTS, ENDED),
    IN_PARTS: (ENDED,),
    PROPOSED: (ENDED,),
    HANDED_OFF: (ENDED,),
    ENDED: (),
}


class BatchId(Struct, frozen=True, gc=False):
    """Names a batch in the whole cluster. The first two fields name its session."""

    incarnation: int  # the random number that its node drew when it created its files
    start: int  # grows with each start of that node's consensus process
    number: int


NO_BATCH: Final = BatchId(0, 0, 0)  # for an entry that belongs to no session
SEVERAL_SENDERS: Final = BatchId(ANY_SENDER, 0, 0)
EMPTY_PROPOSAL: Final = ExecutedBatch(0, 0, 0, 0, 0, b"")


def is_same_session(one: BatchId, other: BatchId) -> bool:
    """Whether two batches were numbered by the same session."""
    return one.incarnation == other.incarnation and one.start == other.start


def make_proposal(name: BatchId, count: int, time_ms: int, payload: bytes) -> ExecutedBatch:
    """Ask Raft to log `count` commands, if possible with the timestamp `time_ms`; 0 means now."""
    return ExecutedBatch(name.incarnation, name.start, name.number, count, time_ms, payload)


class Execution:
    """The calls of an entry while they run, and their results so far.

    A call's *index* counts only calls. Its *position* counts all commands of the entry.
    """

    def __init__(self, term: int, began: float) -> None:
        self.term = term
        self.began = began  # on the monotonic clock

        # These three lists have an item for each call.
        self.calls: list[list[Any]] = []
        self.envelopes: list[list[Any] | None] = []
        self.positions: list[int] = []
        self.next_index = 0
        self.is_on_trial = False  # a forked child is testing the next call, which is a suspect
        self._newest_batch_index = 0  # the first call of the batch that was added last

        self._results: dict[int, Result] = {}  # by position
        self._used_numbers: UsedNumbers = {}
        self.results_bytes = 0
        self.moments: dict[int, int] = {}  # of the calls that have asked for the time, by position

        # The calls see the time `now_ms`. Their results hold for an entry whose timestamp is at
        # least `since_ms`, and less than `until_ms`. A bound of 0 is no bound.
        self.now_ms = 0
        self.since_ms = 0
        self.until_ms = 0

    def add_calls(self, calls: Calls, traces: bytes) -> None:
        """Add the calls of a batch, each with its caller's trace if it has one."""
        # Only batches that consist of calls are joined, so this also counts the earlier commands.
        first = self._newest_batch_index = len(self.calls)
        traceparents = unpackb(traces) if traces else None
        for position, call in calls.items():
            words = call.words
            if traceparents is not None and position in traceparents:
                words = machine_call(words, BATCH, checked_trace(traceparents[position]))
            self.calls.append(words)
            self.envelopes.append(call.envelope)
            self.positions.append(first + position)

    def is_finished(self) -> bool:
        return self.next_index == len(self.calls)

    def is_mid_batch(self) -> bool:
        """Whether an earlier time slice has begun the newest batch."""
        return self.next_index > self._newest_batch_index or self.is_on_trial

    def begin_slice(self, now_ms: int) -> None:
        """Set the time that the next calls see. It never goes back within an entry."""
        self.now_ms = max(now_ms, self.now_ms)

    def end_slice(self, depends_on_time: bool, until_ms: int) -> None:
        """Narrow the span in which the results hold, by the deadlines that the calls have seen."""
        self._hold_only_before(until_ms)
        if depends_on_time:
            self.since_ms = self.now_ms

    def _hold_only_before(self, until_ms: int) -> None:
        if until_ms and not 0 < self.until_ms <= until_ms:
            self.until_ms = until_ms

    def add_moment(self, moment_us: int, until_ms: int) -> None:
        """Record the time that the next call has seen, and by when its entry must be logged."""
        self.moments[self.positions[self.next_index]] = moment_us
        self._hold_only_before(until_ms)

    def skip_call(self) -> None:
        """Leave the next call without a result."""
        self.next_index += 1

    def await_trial(self) -> None:
        """Keep the next call for a later time slice."""
        self.is_on_trial = True

    def add_result(self, result: Result, write: NumberedWrite | None, uses_number: bool) -> int:
        """Record the result of the next call, and return its position."""
        position = self.positions[self.next_index]
        self.next_index += 1
        self.is_on_trial = False
        self._results[position] = result
        self.results_bytes += len(result.data)

        if write is not None:
            # RAFT.ONCE promises that a write does not happen after its deadline.
            self._hold_only_before(write.until_ms + 1)
            if uses_number:
                self._used_numbers[position] = write.fields()
        return position

    def encode(self, is_change_set: bool) -> bytes:
        """Encode the results for a `ResultHeader`."""
        if is_change_set:
            return pack_change_set(len(self.calls), self._results, self._used_numbers)
        return pack_results(self._results)


NO_EXECUTION: Final = Execution(0, 0.0)


class PendingEntry(CallTally):
    """A batch, any that have joined it, and their results. The tally is that of the first batch."""

    def __init__(self, batch: BatchToExecute) -> None:
        self.phase: Phase = QUEUED
        self.batch = batch
        self.batch_id = BatchId(batch.incarnation, batch.start, batch.batch)
        self.batches = [batch]
        self.batch_ids = [self.batch_id]
        self.payload_bytes = len(batch.payload)

        self.is_change_set = False  # it has nothing but calls, and is logged in that faster form
        self.is_barrier = False  # no other batch may start until it is applied
        self.skips_timers = False  # the calls that timers have made get no result
        self.newer_nid = ""  # the node that gets it if a call meets fields that we do not know

        # Execution
        self.execution = NO_EXECUTION  # only the phases EXECUTING and OPEN have one
        self.base: bytes | None = None  # the id of the state that its calls ran on, if they did
        self.changes: list[list[StoreChange]] = []  # one list for each call that has any
        self.change_bytes = 0  # roughly the memory that those take
        self.errors: dict[int, RaftException] = {}  # by position
        self.once_numbers: dict[str, int] = {}  # the numbers that it uses up, by client session

        # The finished entry
        self.header: ResultHeader | None = None  # stays None if there is nothing to execute
        self.proposal = EMPTY_PROPOSAL
        self.parts: list[bytes] = []
        self._parts_sent = 0

        # Further attempts
        self.is_repeated = False  # the pipeline has started over with this batch
        self.expiries = 0  # how often its results had expired when they reached the log
        self.latest_moment_ms = 0  # set if its calls have taken moments ahead of the clock
        self.ahead_ms = 0  # its calls run with the clock set this far ahead
        self._took_ms = 0
        self._callers_until_ms = inf  # the earliest RAFT.ONCE deadline of the calls that have run

    def enter(self, phase: Phase) -> None:
        """Go on to the next phase."""
        if phase not in NEXT_PHASES[self.phase]:
            check(False, "a pending entry takes its phases in order", self.phase, phase)
        self.phase = phase

    # Before it starts

    def find_calls(self, commands: list[Any], checksums: dict[str, int]) -> Calls:
        """Tally the batch's decoded commands, and return the calls that this program knows."""
        calls: Calls = {}
        self.clear_tally()
        for position, (target, words) in enumerate(commands):
            self.tally(target, words, checksums, calls, position)
        if self.changes_meaning or self.has_watched_call:
            self.is_barrier = True
        return calls

    def has_room_for_header(self) -> bool:
        return self.payload_bytes <= ENTRY_BYTES_MAX

    def fits_in_header(self) -> bool:
        """Whether the batch is small enough to travel to another node inside a `ResultHeader`."""
        return self.payload_bytes <= PART_BYTES

    def choose_entry_kind(self, is_change_set: bool) -> None:
        self.is_change_set = is_change_set

    def choose_newer_node(self, nid: str) -> None:
        self.newer_nid = nid

    def make_barrier(self) -> None:
        self.is_barrier = True

    def skip_timers(self) -> None:
        self.skips_timers = True

    # Executing

    def begin(self, calls: Calls, base: bytes, term: int, now: float) -> None:
        """Prepare to run the calls on the state with the id `base`."""
        self.enter(EXECUTING)
        self.base = base
        self.execution = Execution(term, now)
        self.execution.add_calls(calls, self.batch.traces)

    def join(self, other: PendingEntry, calls: Calls) -> None:
        """Take a queued batch into this open entry. Its `calls` have yet to run."""
        self.enter(EXECUTING)
        self.batches.append(other.batch)
        self.batch_ids.append(other.batch_id)
        self.payload_bytes += other.payload_bytes
        self.execution.add_calls(calls, other.batch.traces)

    def add_result(self, result: Result, write: NumberedWrite | None) -> None:
        """Record the result of the next call. `write` has its RAFT.ONCE number, if there is one."""
        uses_number = False
        if write is not None:
            self._callers_until_ms = min(self._callers_until_ms, write.until_ms)
            uses_number = not isinstance(result.answer, NOT_HAPPENED)
            if uses_number:
                self.once_numbers[write.session] = write.number

        position = self.execution.add_result(result, write, uses_number)
        if result.changes:
            self.changes.append(result.changes)
            self.change_bytes += _bytes_in(result.changes)
        if result.is_error:
            self.errors[position] = result.answer

    # Finishing. Each of the next three methods sets `proposal`.

    def seal(self, entry_id: bytes, now: float, moment_us: int) -> None:
        """Put the results in front of the batches. `entry_id` will be the id of the new state."""
        execution = self.execution
        self.execution = NO_EXECUTION  # the results may be large, so we keep only their bytes
        self._took_ms = int((now - execution.began) * 1000)

        # The header holds the last part, which is usually the only one.
        data = execution.encode(self.is_change_set)
        self.parts = [data[at : at + PART_BYTES] for at in range(0, len(data), PART_BYTES)]
        has_room = self.payload_bytes + len(self.parts[-1]) <= ENTRY_BYTES_MAX
        last_part = self.parts.pop() if has_room else b""
        if self.parts:
            self.is_barrier = True

        # All nodes go on from `moment_us` when the entry begins. The moments inside an EXEC must
        # not count before their calls, since its handlers need earlier ones.
        moments = execution.moments
        if self.has_watched_call and moments and max(moments) >> INSIDE_BITS:
            self.latest_moment_ms = moment_us // 1000
            moment_us = max([0 if at >> INSIDE_BITS else moments[at] for at in moments])

        header = self.header = ResultHeader(
            entry_id,
            self.base or b"",
            execution.term,
            execution.since_ms,
            execution.until_ms,
            len(self.changes),
            len(self.parts),
            last_part,
            self._listed_batches(),
            moment_us,
            packb(moments) if moments else b"",
        )
        self.proposal = self._proposal_with(header)

    def seal_unchanged(self) -> None:
        """Let the batch go into the log as it came, without results."""
        self.proposal = make_proposal(self.batch_id, self.batch.count, 0, self.batch.payload)

    def hand_off(self, name: BatchId, header: ResultHeader) -> None:
        """Drop any results, and log only a `header` that asks another node to execute the batch."""
        self.enter(HANDED_OFF)
        self.is_barrier = True
        self.execution = NO_EXECUTION
        self.base = None
        self.changes = []
        self.errors = {}
        self.once_numbers = {}
        self.header = header
        self.proposal = make_proposal(name, 1, 0, header.encode())

    def _listed_batches(self) -> list[list[int]]:
        if not self.is_change_set:
            return []
        return [[each.incarnation, each.start, each.batch, each.count] for each in self.batches]

    def _proposal_with(self, header: ResultHeader) -> ExecutedBatch:
        name = self.batch_id
        count = 1
        pieces = [header.encode()]
        for batch in self.batches:
            count += batch.count
            pieces.append(batch.payload)
            if batch.incarnation != self.batch.incarnation:
                name = SEVERAL_SENDERS
        return make_proposal(name, count, header.since_ms, b"".join(pieces))

    def next_part(self, entry_id: bytes, stored_count: int) -> ExecutedBatch | None:
        """Return the next proposal for long results, of which `stored_count` parts are applied.

        Parts go one at a time, so the result is None while one is on its way. The entry itself goes
        last. Without it, the parts have no effect on any machine.
        """
        if stored_count < self._parts_sent:
            return None
        self._parts_sent = stored_count + 1
        if stored_count == len(self.parts):
            return self.proposal
        command = system_command([PART, entry_id, stored_count, self.parts[stored_count]])
        return make_proposal(NO_BATCH, 1, 0, command)

    def forget_sent_part(self) -> None:
        """Make `next_part` repeat the part that is on its way."""
        self._parts_sent = 0

    # Further attempts

    def results_expired(self, time_ms: int) -> None:
        """Plan the next attempt, after the entry was skipped for its late timestamp `time_ms`.

        Suppose the calls take 100 ms, and one of the items that they see expires every 10 ms. Plain
        repeats would always be too late. So the next attempt runs with the clock set 125 ms ahead,
        and its entry is delayed until that time has come. We do not do that if a caller's deadline
        is earlier, because its call would not run and the pipeline would wait for nothing.
        """
        self.expiries += 1
        needed_ms = self._took_ms * 5 // 4
        self.ahead_ms = needed_ms if time_ms + needed_ms < self._callers_until_ms else 0

    def next_attempts(self) -> list[PendingEntry]:
        """Return a new queued entry for each of the batches."""
        attempts = []
        for batch in self.batches:
            attempt = PendingEntry(batch)
            attempt.is_repeated = True
            attempt.expiries = self.expiries
            attempt.ahead_ms = self.ahead_ms
            attempts.append(attempt)
        return attempts


def _bytes_in(changes: list[StoreChange]) -> int:
    """Estimate the memory of a call's changes. Its logged result may hold only small patches."""
    size = 0
    for change in changes:
        size += ITEM_BYTES * (len(change.items) + len(change.deadlines))
        for name, stored in change.items.items():
            size += len(name) + (len(stored) if isinstance(stored, (bytes, str)) else 0)
    return size
