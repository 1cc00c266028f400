"""A batch that waits in the leader's pipeline, and the future log entry in which its calls run.

A `PendingBatch` is queued. When it starts, it gets a `PendingEntry`, or joins an open one:

    started ─► executing ◄─► open ─► (delayed) ─► proposed, or in parts ─► ended
       └───────────┴─► handed off ──────────────────────────────────────────┘

An entry without calls goes straight to proposed. It can end in any phase, if the pipeline drops it.
Its batches are then queued again, and get new entries. This module does no I/O.
"""

from collections.abc import Container
from math import inf
from typing import Any, Final

from pyraft_fast._base.limits import KIB, MIB, RECORD_BYTES_MAX
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch
from pyraft_fast._native._entry import ANY_SENDER, decode_commands, packb, unpackb
from pyraft_fast._server.machine_writes.apply import ChangeSet
from pyraft_fast._server.machine_writes.routing import (
    CHECKSUM_START,
    INSIDE_BITS,
    BatchedCall,
    CallTally,
)
from pyraft_fast._server.writes.batches import SentBatch
from pyraft_fast._store.computed import PART, ResultHeader, system_command
from pyraft_fast._store.results import Result, StoreChange, pack_change_set, pack_results
from pyraft_fast.errors import SURELY_NOT, RaftException, check
from pyraft_fast.protocol._tracing import checked_trace

ITEM_BYTES: Final = 256  # the memory of a changed item in flight, besides its name and value
PART_BYTES: Final = 8 * MIB  # longer results are sent ahead in parts of this size
ENTRY_BYTES_MAX: Final = RECORD_BYTES_MAX - KIB  # the limit for a batch with its results

# These answers say that the write has not happened, so it does not use up its RAFT.ONCE number.
# Any other exception does, and a retry gets the same error.
NOT_HAPPENED: Final = (Wait, *SURELY_NOT)

# The phases of an entry. Each is a bit, so that `|` makes a set of them.
STARTED: Final = 1
EXECUTING: Final = 2  # its calls are running, perhaps over several time slices
OPEN: Final = 4  # they have run, and another batch may join the entry
DELAYED: Final = 8  # they ran with the clock set ahead, and it waits for that time
IN_PARTS: Final = 16  # long results go ahead in entries of their own
PROPOSED: Final = 32
HANDED_OFF: Final = 64  # another node executes it
ENDED: Final = 128  # it was applied or dropped


class BatchId:
    """Names a batch in the whole cluster. The first two fields name its session."""

    incarnation: int  # the random number that its node drew when it created its files
    start: int  # grows with each start of that node's consensus process
    number: int

    def has_session_of(self, other: BatchId) -> bool:
        return self.start == other.start and self.incarnation == other.incarnation

    def is_same(self, other: BatchId) -> bool:
        return self.number == other.number and self.has_session_of(other)


def batch_id(incarnation: int, start: int, number: int) -> BatchId:
    """Make a `BatchId`. In compiled code, a function is cheaper than a constructor."""
    made = BatchId.__new__(BatchId)
    made.incarnation = incarnation
    made.start = start
    made.number = number
    return made


NO_BATCH: Final = batch_id(0, 0, 0)  # for an entry that belongs to no session
SEVERAL_SENDERS: Final = batch_id(ANY_SENDER, 0, 0)


class Proposal:
    """Asks Raft to log `count` commands, if possible with the timestamp `time_ms`; 0 means now."""

    name: BatchId
    count: int
    time_ms: int
    payload: bytes

    def message(self) -> ExecutedBatch:
        """Its form for the pipe."""
        name = self.name
        return ExecutedBatch(
            name.incarnation, name.start, name.number, self.count, self.time_ms, self.payload
        )


def make_proposal(name: BatchId, count: int, time_ms: int, payload: bytes) -> Proposal:
    """Make a `Proposal`."""
    proposal = Proposal.__new__(Proposal)
    proposal.name = name
    proposal.count = count
    proposal.time_ms = time_ms
    proposal.payload = payload
    return proposal


class PendingBatch(CallTally):
    """A batch that the pipeline has to execute. It is tallied when its turn has come."""

    id: BatchId
    count: int  # of its commands
    payload: bytes
    sent_checksum: int  # its sender's schema checksum
    packed_traces: bytes

    # `find_calls` sets these. The methods may change their arguments, so each attempt decodes them.
    commands: list[Any]
    calls: list[BatchedCall]
    has_only_calls: bool  # every node could apply it from its results alone

    is_change_set: bool  # it is logged in that faster form
    skips_timers: bool  # the calls that timers have made get no result
    newer_nid: str  # the node that gets it if a call meets fields that we do not know

    is_repeated: bool  # the pipeline has started over with it
    expiries: int  # how often its results had expired when they reached the log
    ahead_ms: int  # its calls run with the clock set this far ahead

    def message(self) -> BatchToExecute:
        """The form in which it travels to the leader."""
        return BatchToExecute(
            self.id.incarnation,
            self.id.start,
            self.id.number,
            self.count,
            self.sent_checksum,
            self.payload,
            self.packed_traces,
        )

    def find_calls(self, checksums: dict[str, int], handlers: Container[str]) -> None:
        """Decode and tally the commands, and list the calls that this program knows.

        `handlers` has the names that the log gives to plain handlers. During an upgrade, a
        machine's write may still be among them, and all nodes then run that handler.
        """
        self.clear_tally()
        self.commands = decode_commands(self.payload, self.count)
        self.calls = []
        has_targets = False
        for position in range(self.count):
            target, words = self.commands[position]
            has_targets |= target != 0
            self.tally(target, words, checksums, self.calls, position)

        self.has_only_calls = 0 < len(self.calls) == self.count and not has_targets
        traces = unpackb(self.packed_traces) if self.packed_traces else None
        for call in self.calls:
            if handlers and call.name in handlers:
                self.has_only_calls = False
            if traces is not None and call.position in traces:
                call.trace(checked_trace(traces[call.position]))

    def is_barrier(self) -> bool:
        """Whether only applying it shows its effect, so that no later batch can start before."""
        return self.changes_meaning or self.has_watched_call

    def has_room_for_header(self) -> bool:
        return len(self.payload) <= ENTRY_BYTES_MAX

    def fits_in_header(self) -> bool:
        """Whether it is small enough to travel to another node inside a `ResultHeader`."""
        return len(self.payload) <= PART_BYTES

    def choose_form(self, is_change_set: bool) -> None:
        self.is_change_set = is_change_set

    def choose_newer_node(self, nid: str) -> None:
        self.newer_nid = nid

    def skip_timers(self) -> None:
        self.skips_timers = True

    def next_attempt(self, expiries: int, ahead_ms: int) -> PendingBatch:
        """A copy for the queue, after the entry with this batch was dropped."""
        attempt = _pending_batch(
            self.id, self.count, self.payload, self.sent_checksum, self.packed_traces
        )
        attempt.is_repeated = True
        attempt.expiries = expiries
        attempt.ahead_ms = ahead_ms
        return attempt


def _pending_batch(
    name: BatchId, count: int, payload: bytes, checksum: int, traces: bytes
) -> PendingBatch:
    batch = PendingBatch.__new__(PendingBatch)
    batch.id = name
    batch.count = count
    batch.payload = payload
    batch.sent_checksum = checksum
    batch.packed_traces = traces
    batch.is_change_set = batch.skips_timers = batch.is_repeated = False
    batch.newer_nid = ""
    batch.expiries = batch.ahead_ms = 0
    return batch


def received_batch(sent: BatchToExecute) -> PendingBatch:
    """The batch in a message from another node."""
    name = batch_id(sent.incarnation, sent.start, sent.batch)
    return _pending_batch(name, sent.count, sent.payload, sent.schema_checksum, sent.traces)


def own_batch(incarnation: int, start: int, sent: SentBatch) -> PendingBatch:
    """A batch of this node, which has the given session.

    A batch with calls goes without any commands once it has timed out, since one of the calls may
    have hung the last leader. It cannot be left out, because a session allows no gaps. If the full
    copy is still on its way, whichever of the two is applied first counts.
    """
    name = batch_id(incarnation, start, sent.number)
    has_timed_out = sent.ops is None
    if has_timed_out and sent.has_calls:
        return _pending_batch(name, 0, b"", CHECKSUM_START, b"")
    return _pending_batch(name, sent.count, sent.payload(), sent.schema_checksum, sent.traces)


class PendingEntry:
    """A batch that has started, any that have joined it, and the results of their calls.

    A call's *index* counts only calls. Its *position* counts all commands of the entry. Only
    batches that consist of calls are joined, and so in a change set the two are equal.
    """

    def __init__(self, first: PendingBatch) -> None:
        self._phase = STARTED
        self.first = first
        self.batches = [first]
        self.is_barrier = self.first.is_barrier()  # no other batch may start until it is applied

        # Its calls
        self.base: bytes | None = None  # the id of the state that they run on, if they do
        self.term = 0
        self.began = 0.0  # on the monotonic clock
        self.calls = self.first.calls
        self.results: list[Result | None] = []  # by index; None if the call must not run
        self.is_on_trial = False  # a forked child is testing the next call, which is a suspect
        self._newest_batch_index = 0  # the first call of the batch that was added last
        self.size_bytes = len(self.first.payload)  # of its batches and results

        # Their effects
        self.changes: list[list[StoreChange]] = []  # one list for each call that has any
        self.change_bytes = 0  # roughly the memory that those take
        self.errors: dict[int, RaftException] = {}  # by position
        self._writes: dict[int, NumberedWrite] = {}  # those that use up their number, by position
        self._numbers: dict[str, int] = {}  # the latest of those numbers, by client session
        self._has_wait = False
        self.moments: dict[int, int] = {}  # of the calls that have asked for the time, by position

        # The calls see the time `now_ms`. Their results hold for an entry whose timestamp is at
        # least `since_ms`, and less than `until_ms`. A bound of 0 is no bound.
        self.now_ms = 0
        self._since_ms = 0
        self._until_ms = 0

        # The finished entry
        self.header: ResultHeader | None = None  # stays None if there is nothing to execute
        self.proposal: Proposal | None = None
        self.change_set: ChangeSet | None = None  # if this node can apply it without decoding it
        self.latest_moment_ms = 0  # set if its calls have taken moments ahead of the clock
        self._parts: list[bytes] | None = None
        self._parts_sent = 0

        # Further attempts
        self.expiries = self.first.expiries
        self._ahead_ms = self.first.ahead_ms
        self._took_ms = 0
        self._callers_until_ms = inf  # the earliest RAFT.ONCE deadline of the calls that have run

    # Phases

    def _enter(self, phase: int, predecessors: int) -> None:
        if not self._phase & predecessors:
            check(False, "a pending entry takes its phases in order", self._phase, phase)
        self._phase = phase

    def is_executing(self) -> bool:
        return self._phase == EXECUTING

    def is_open(self) -> bool:
        return self._phase == OPEN

    def is_in_parts(self) -> bool:
        return self._phase == IN_PARTS

    def is_proposed(self) -> bool:
        return self._phase == PROPOSED

    def is_handed_off(self) -> bool:
        return self._phase == HANDED_OFF

    def has_ended(self) -> bool:
        return self._phase == ENDED

    def make_barrier(self) -> None:
        self.is_barrier = True

    def leave_open(self) -> None:
        self._enter(OPEN, EXECUTING)

    def delay(self) -> None:
        self._enter(DELAYED, EXECUTING | OPEN)
        self.is_barrier = True

    def propose(self) -> Proposal | None:
        """Return the proposal of a sealed entry, or None if it must be asked for by `next_part`."""
        self._enter(IN_PARTS if self._parts else PROPOSED, STARTED | EXECUTING | OPEN | DELAYED)
        return None if self._parts else self.proposal

    def end(self) -> None:
        self._enter(ENDED, ~ENDED)

    # Executing

    def begin(self, base: bytes, term: int, now: float) -> None:
        """Prepare to run the calls on the state with the id `base`."""
        self._enter(EXECUTING, STARTED)
        self.base = base
        self.term = term
        self.began = now

    def join(self, other: PendingBatch) -> None:
        """Take a queued batch into this open entry. Its calls have yet to run."""
        self._enter(EXECUTING, OPEN)
        self.batches.append(other)
        self.size_bytes += len(other.payload)
        self._newest_batch_index = len(self.calls)
        self.calls = self.calls + other.calls

    def next_call(self) -> BatchedCall | None:
        """The first call without a result, or None if all have one."""
        index = len(self.results)
        return self.calls[index] if index < len(self.calls) else None

    def next_position(self) -> int:
        call = self.calls[len(self.results)]
        return self._newest_batch_index + call.position

    def is_mid_batch(self) -> bool:
        """Whether an earlier time slice has begun the newest batch."""
        return len(self.results) > self._newest_batch_index or self.is_on_trial

    def begin_slice(self, now_ms: int) -> None:
        """Set the time that the next calls see. It never goes back within an entry."""
        self.now_ms = max(now_ms, self.now_ms)

    def end_slice(self, depends_on_time: bool, until_ms: int) -> None:
        """Narrow the span in which the results hold, by the deadlines that the calls have seen."""
        self._hold_only_before(until_ms)
        if depends_on_time:
            self._since_ms = self.now_ms

    def _hold_only_before(self, until_ms: int) -> None:
        if until_ms and not 0 < self._until_ms <= until_ms:
            self._until_ms = until_ms

    def add_moment(self, moment_us: int, until_ms: int) -> None:
        """Record the time that the next call has seen, and by when its entry must be logged."""
        self.moments[self.next_position()] = moment_us
        self._hold_only_before(until_ms)

    def skip_call(self) -> None:
        """Leave the next call without a result."""
        self.results.append(None)

    def await_trial(self) -> None:
        """Keep the next call for a later time slice."""
        self.is_on_trial = True

    def add_result(self, result: Result, write: NumberedWrite | None) -> None:
        """Record the result of the next call. `write` has its RAFT.ONCE number, if there is one."""
        if write is not None:
            # RAFT.ONCE promises that a write does not happen after its deadline.
            self._hold_only_before(write.until_ms + 1)
            self._callers_until_ms = min(self._callers_until_ms, write.until_ms)
            is_answer = not (result.is_error or result.is_wait)
            if is_answer or not isinstance(result.answer, NOT_HAPPENED):
                self._writes[self.next_position()] = write
                self._numbers[write.session] = write.number
        if result.is_error:
            self.errors[self.next_position()] = result.answer
        if result.changes:
            self.changes.append(result.changes)
            self.change_bytes += _bytes_in(result)

        self._has_wait |= result.is_wait
        self.is_on_trial = False
        self.size_bytes += len(result.data)
        self.results.append(result)

    def has_used(self, write: NumberedWrite) -> bool:
        """Whether one of its calls uses up or passes a RAFT.ONCE number."""
        return self._numbers.get(write.session, 0) >= write.number

    # Finishing. Each of the next three methods sets `proposal`.

    def seal(self, entry_id: bytes, now: float, moment_us: int) -> None:
        """Put the results in front of the batches. `entry_id` will be the id of the new state."""
        self._took_ms = int((now - self.began) * 1000)
        results = self._split(self._encode_results())

        # All nodes go on from `moment_us` when the entry begins. The moments inside an EXEC must
        # not count before their calls, since its handlers need earlier ones.
        moments = self.moments
        if self.first.has_watched_call and moments and max(moments) >> INSIDE_BITS:
            self.latest_moment_ms = moment_us // 1000
            moment_us = max([0 if at >> INSIDE_BITS else moments[at] for at in moments])

        header = self.header = ResultHeader(
            entry_id,
            self.base or b"",
            self.term,
            self._since_ms,
            self._until_ms,
            len(self.changes),
            len(self._parts) if self._parts else 0,
            results,
            self._listed_batches(),
            moment_us,
            packb(moments) if moments else b"",
        )
        self.proposal = self._proposal_with(header)

        # A call that waits is sent again with its words, which its method may have changed.
        if self.first.is_change_set and not (self._parts or self._has_wait):
            commands = [batch.commands for batch in self.batches]
            self.change_set = ChangeSet(header, self.results, self._writes, self.errors, commands)
        else:
            self.results = []  # they may be large, and the header or the parts have their bytes

    def seal_unchanged(self) -> None:
        """Let the batch go into the log as it came, without results."""
        self.proposal = make_proposal(self.first.id, self.first.count, 0, self.first.payload)

    def hand_off(self, name: BatchId, header: ResultHeader) -> Proposal:
        """Drop any results, and log only a `header` that asks another node to execute the batch."""
        self._enter(HANDED_OFF, STARTED | EXECUTING)
        self.is_barrier = True
        self.base = None
        self.results = []
        self.changes = []
        self.errors = {}
        self._numbers = {}
        self.header = header
        self.proposal = make_proposal(name, 1, 0, header.encode())
        return self.proposal

    def _encode_results(self) -> bytes:
        if not self.first.is_change_set:
            return pack_results([call.position for call in self.calls], self.results)
        numbers = {}
        for position, write in self._writes.items():
            numbers[position] = write.fields()
        return pack_change_set(self.results, numbers)

    def _split(self, data: bytes) -> bytes:
        """Return the end of the encoded results, for the header. It is usually all of them."""
        if len(data) <= PART_BYTES and self.size_bytes + len(data) <= ENTRY_BYTES_MAX:
            return data
        parts = [data[at : at + PART_BYTES] for at in range(0, len(data), PART_BYTES)]
        payload_bytes = sum([len(batch.payload) for batch in self.batches])
        last_part = parts.pop() if payload_bytes + len(parts[-1]) <= ENTRY_BYTES_MAX else b""
        if parts:
            self._parts = parts
            self.is_barrier = True
        return last_part

    def _listed_batches(self) -> list[list[int]]:
        listed = []
        if self.first.is_change_set:
            for batch in self.batches:
                listed.append([batch.id.incarnation, batch.id.start, batch.id.number, batch.count])
        return listed

    def _proposal_with(self, header: ResultHeader) -> Proposal:
        name = self.first.id
        count = 1
        pieces = [header.encode()]
        for batch in self.batches:
            count += batch.count
            pieces.append(batch.payload)
            if batch.id.incarnation != self.first.id.incarnation:
                name = SEVERAL_SENDERS
        return make_proposal(name, count, self._since_ms, b"".join(pieces))

    def next_part(self, entry_id: bytes, stored_count: int) -> Proposal | None:
        """Return the next proposal for long results, of which `stored_count` parts are applied.

        Parts go one at a time, so the result is None while one is on its way. The entry itself goes
        last. Without it, the parts have no effect on any machine.
        """
        if stored_count < self._parts_sent or self._parts is None:
            return None
        self._parts_sent = stored_count + 1
        if stored_count == len(self._parts):
            return self.proposal
        command = system_command([PART, entry_id, stored_count, self._parts[stored_count]])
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
        self._ahead_ms = needed_ms if time_ms + needed_ms < self._callers_until_ms else 0

    def next_attempts(self) -> list[PendingBatch]:
        """Return its batches for the queue."""
        return [batch.next_attempt(self.expiries, self._ahead_ms) for batch in self.batches]


def _bytes_in(result: Result) -> int:
    """Estimate the memory of a call's changes."""
    size = len(result.data)
    is_shortened = result.deltas is not result.changes  # its bytes may then hold only small patches
    for change in result.changes:
        size += ITEM_BYTES * (len(change.items) + len(change.deadlines))
        if is_shortened:
            for name, stored in change.items.items():
                size += len(name) + (len(stored) if isinstance(stored, (bytes, str)) else 0)
    return size
