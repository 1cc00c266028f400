"""Does the work for the `pipeline`: it runs the calls of each batch, and proposes the entries.

Calls run in the serving thread, which also has to answer clients and apply the log. So they run in
time slices. A slice ends only between two calls, and a slow batch goes on after a short break. Its
results are proposed together, when the last call has run. Stopping a single call that takes too
long is the job of `_server.time_limits`.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any, Final

from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._ipc.pipe import BatchToExecute, RoleStatus
from pyraft_fast._ipc.system import System
from pyraft_fast._native._entry import Header, packb
from pyraft_fast._native._msgpack import new_writer
from pyraft_fast._native._system import monotonic_ns
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.cluster.availability import Standing
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.dispatch.command_stats import Times
from pyraft_fast._server.machine_writes.entry import (
    NO_BATCH,
    PendingBatch,
    PendingEntry,
    Proposal,
    batch_id,
    make_proposal,
    own_batch,
    received_batch,
)
from pyraft_fast._server.machine_writes.handoff import NEWER_NODE, SENDER, THIS_NODE, Handoff
from pyraft_fast._server.machine_writes.pipeline import MachineWritePipeline
from pyraft_fast._server.machine_writes.routing import INSIDE_BITS, BatchedCall
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.time_limits.call_supervisor import CallSupervisor
from pyraft_fast._server.writes.batches import SentBatch
from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast._store.computed import MakeFailure, ResultHeader, count_parts
from pyraft_fast.errors import RaftException

logger = get_logger(__name__)

SLICE_SECONDS: Final = 0.01  # after this time, the sockets are polled before another batch starts
BATCH_SLICE_SECONDS: Final = 0.1  # the same within a batch, where stopping costs more
BREAK_SECONDS: Final = 0.005  # a break after such a slice lets the waiting reads be confirmed
LEAD_MS: Final = 2  # how far the moments of a transaction's calls are ahead of the clock
LEAD_MS_MAX: Final = 256  # the lead doubles each time that the entry has come too late
TRIAL_POLL_SECONDS: Final = 0.02  # how often we ask for the verdict on a suspect call


class MachineWriteDriver:
    """Connects the pipeline to the event loop, the executor and consensus.

    `apply_soon` schedules a turn of the replica, which applies entries and then calls `run`.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        system: System,
        standing: Standing,
        pipeline: MachineWritePipeline,
        applier: Applier,
        reader: Reader,
        supervisor: CallSupervisor,
        make_failure: MakeFailure,
        apply_soon: Callable[[], None],
    ) -> None:
        host, proposer, rollout = reader.host, reader.proposer, standing.versions.announcer.rollout
        self._store = host.store
        self._moments = host.store.moments
        self._loop = loop
        self._monotonic = system.monotonic
        self._state = standing.state
        self._pipeline = pipeline
        self._proposer = proposer
        self._applier = applier
        self._once = applier.once
        self._executor = applier.results.executor
        self._reader = reader
        self._supervisor = supervisor
        self._rollout = rollout
        self._other_programs = rollout.others  # by node; empty except in a rollout
        self._make_failure = make_failure
        self._log_time_ms = standing.clocks.now_ms
        self._apply_soon = apply_soon

        self.run_soon = DeferredCall(loop, getattr(self, "run"))  # noqa: B009 - a cpdef method
        self.handoff = Handoff(host.nid, loop, pipeline, proposer, applier, rollout, self.run_soon)
        self.is_busy = False  # the pipeline may have batches
        self.times: defaultdict[str, Times] = defaultdict(Times)  # by command, for statistics
        # False while this node's data or clock cannot be relied on, as on a new leader that has yet
        # to apply the earlier terms.
        self._is_available = False
        self._term = 0  # as consensus has reported it
        self._is_on_break = False
        self._entry_count = 0
        self._leases_resumed_term = 0

        # These serve the running slice.
        self._level = 0
        self._is_in_slice = False
        self._outgoing: list[Proposal] = []
        self._running: Any = None  # the entry whose calls run
        self._ask_if_alone = self._is_alone

    def report_failures_with(self, make_failure: MakeFailure) -> None:
        """Let a test cluster see the exceptions that calls raise."""
        self._make_failure = make_failure

    # Events

    def send_to_leader(self, start: int, sent: SentBatch) -> bool:
        """Take one of this node's batches to the leader's pipeline. True if that is our own."""
        batch = own_batch(self._applier.incarnation, start, sent)
        if self._pipeline.batch_arrived(batch, True):
            self.is_busy = True
            return True
        if self._state.consensus is not None:
            self._state.consensus.pass_on(batch.message())
        return False

    def batch_arrived(self, sent: BatchToExecute) -> None:
        """Queue a batch from consensus. If we do not lead, its sender will try the next leader."""
        if self._pipeline.batch_arrived(received_batch(sent), False):
            self._run_after_applying()

    def _run_after_applying(self) -> None:
        # A call may read a key whose SET another node has acknowledged, and we have not applied.
        self.is_busy = True
        self._apply_soon()

    def role_reported(self, reported: RoleStatus) -> None:
        """Consensus has reported this node's role, which may be the same as before."""
        self._term = reported.term
        is_leader = reported.role == "leader"
        if is_leader != self._pipeline.is_leader:
            self._supervisor.trials.close()
            self._pipeline.leadership_changed(is_leader)

    def stop(self) -> None:
        """Drop all batches and results."""
        self._pipeline.leadership_changed(False)

    def set_available(self, is_available: bool) -> None:
        """Take the verdict of `Availability.may_compute`, after each event that bears on it."""
        self._is_available = is_available
        if self.is_busy:
            self.run_soon()

    def resend(self) -> None:
        """Propose the entries in flight again. If both copies are logged, the second is skipped."""
        self._forget_applied()
        self._leases_resumed_term = 0
        for proposal in self._pipeline.proposals_lost():
            self._submit(proposal)
        self.run_soon()

    def entry_skipped(self, head: Header, header: ResultHeader | None) -> None:
        """The applier has skipped an entry. A handoff arrives in this way too."""
        name = batch_id(head.incarnation, head.start, head.batch)
        if header is not None and header.is_handoff:
            if self.handoff.receive(name, header, head.term):
                self._run_after_applying()
        elif self._pipeline.entry_skipped(name, header, head.time_ms):
            self.run_soon()

    def _forget_applied(self) -> None:
        is_in_flight = self._pipeline.newest() is not None
        if is_in_flight and self._pipeline.entries_applied(self._applier.results.state_id()):
            self.run_soon()

    # Starting batches

    def may_execute(self) -> bool:
        """Whether calls may run. A failure and the end of consensus come without an event."""
        return self._is_available and self._state.is_whole() and self._proposer.start != 0

    def run(self) -> None:
        """Execute and propose batches for one time slice. A fault in our code stops the node."""
        if not self.may_execute():
            return
        if self._is_on_break or self._supervisor.has_term_after(self._term):
            return
        try:
            self._forget_applied()
            if not self._pipeline.is_empty():
                # The proposals of one slice leave together, so that they share a write to disk.
                self._is_in_slice = True
                self._run_slice()
                self._is_in_slice = False
                self._send_outgoing()
            self.is_busy = not self._pipeline.is_empty()
        except Exception as error:  # the program's exceptions have become results by now
            logger.error("computing a batch failed", exc_info=error)
            self._state.fail(f"computing a batch failed: {error!r}", 1)

    def _run_slice(self) -> None:
        pipeline = self._pipeline
        self._level = self._store.level
        began = now = self._monotonic()

        # First go on with the entry that the last slice left unfinished.
        newest = pipeline.newest()
        if newest is not None and newest.is_executing():
            now = self._execute(newest)
        elif newest is not None and newest.is_in_parts():
            self._send_part(newest)

        while True:
            batch = pipeline.next_queued()
            if batch is None or not self._prepare_store():
                break
            if now > began + SLICE_SECONDS:
                self.run_soon()
                break
            if not (pipeline.is_duplicate(batch) or self._start(batch, now)):
                break
            pipeline.dequeue()
            now = self._monotonic()
        self._seal_open_entry(now)

    def _prepare_store(self) -> bool:
        """Return whether calls can run on the applied state. If not, a later entry allows it."""
        # The log is still in an old release's format. The sender may have seen it upgraded already.
        if self._level < LEVEL_MIN:
            return False
        if not self._applier.are_ttls_paused:
            return True

        # After an election, every entry extends the items of `Leases` tables, until an empty entry
        # ends that. Calls need their final deadlines. This node's usual empty batch may be stuck in
        # our own queue, so we propose another.
        if self._leases_resumed_term != self._applier.term:
            self._leases_resumed_term = self._applier.term
            self._submit(make_proposal(NO_BATCH, 0, 0, b""))
        return False

    def _start(self, batch: PendingBatch, now: float) -> bool:
        """Put a queued batch in flight. Returns False if it has to wait for those before it."""
        pipeline = self._pipeline
        batch.find_calls(self._executor.schema_checksums, self._store.agreement.commands)
        if not pipeline.admit(batch):
            return False

        is_rollout = len(self._other_programs) > 0
        node = THIS_NODE
        if is_rollout or batch.schema_checksum != batch.sent_checksum:
            node = self.handoff.choose_node(batch)
        self._applier.prefetch(batch.commands, None)

        entry = pipeline.entry_to_join(batch, is_rollout) if node is THIS_NODE else None
        if entry is not None:
            entry.join(batch)
            self._execute(entry)
            return True

        self._seal_open_entry(now)
        if pipeline.has_barrier():  # sealing may have made it one
            return False

        entry = PendingEntry(batch)
        if node is SENDER:
            self._submit(self.handoff.return_to_sender(entry, self._new_entry_id()))
        elif node is NEWER_NODE:
            self._submit(self.handoff.delegate(entry, self._new_entry_id()))
        elif batch.calls and batch.has_room_for_header():
            base = pipeline.next_base(self._applier.results.state_id())
            entry.begin(base, self._applier.term, now)
            self._execute(entry)
        else:
            entry.seal_unchanged()  # any calls in it will get TRYAGAIN
            self._propose(entry)
        pipeline.entry_started(entry)
        return True

    def _new_entry_id(self) -> bytes:
        """An id that no other attempt has, on any node or after any restart."""
        self._entry_count += 1
        out = new_writer(packb, False)
        out.begin_array(3)
        out.put_number(self._applier.incarnation)
        out.put_number(self._proposer.start)
        out.put_number(self._entry_count)
        return out.finish()

    # Running calls

    def _execute(self, entry: PendingEntry) -> float:
        """Run an entry's calls for a time slice. After the last one, seal it or leave it open.

        It returns the time on the monotonic clock.
        """
        is_resumed = entry.is_mid_batch()
        now_ms = self._reader.read_queue.clock_ms
        if self._pipeline.is_leader:
            log_ms = self._log_time_ms()
            now_ms = max(now_ms, log_ms) + (0 if is_resumed else entry.first.ahead_ms)
        entry.begin_slice(now_ms)

        before_ms = self._reader.enter_time(entry.now_ms)
        try:
            now = self._run_guarded(entry, is_resumed)
        finally:
            self._reader.leave_time(before_ms)

        if self._needs_newer_node(entry):
            self._submit(self.handoff.delegate(entry, self._new_entry_id()))
            return now
        is_rollout = len(self._other_programs) > 0
        if entry.next_call() is None and not self._pipeline.calls_finished(entry, is_rollout):
            self._seal(entry, now)
        return now

    def _run_guarded(self, entry: PendingEntry, is_resumed: bool) -> float:
        """Run calls under the time limit, and on top of the changes in flight."""
        self._running = entry
        began = self._monotonic()  # the wait for the data lock must not count against a call
        self._supervisor.begin(is_resumed, began)
        self._executor.begin(self._pipeline.changes_seen_by(entry))
        if entry.first.newer_nid:
            self._executor.watch_unknown()
        try:
            self._run_calls(entry, began + BATCH_SLICE_SECONDS)
        finally:
            depends_on_time, until_ms = self._executor.end()
            now = self._supervisor.end()
            self._running = None
        entry.end_slice(depends_on_time, until_ms)
        return now

    def _run_calls(self, entry: PendingEntry, slice_end: float) -> None:
        """Run calls until none is left, a break is due, or the batch needs a newer node."""
        supervisor = self._supervisor
        reserved_us = self._moments.reserved_us

        while (call := entry.next_call()) is not None:
            write = None if call.envelope is None else self._first_attempt(entry, call.envelope)
            is_repeat_or_refused = call.envelope is not None and write is None
            if is_repeat_or_refused or (entry.first.skips_timers and self._is_timer(call)):
                entry.skip_call()
                continue

            until_ms = self._lead_clock(entry) if entry.first.has_watched_call else 0
            began_ns = monotonic_ns()
            index = len(entry.results)
            result = supervisor.run(entry.calls, index, self._make_failure, self._ask_if_alone)
            if until_ms:
                self._moments.set_floor(0)
            if result is None:
                entry.await_trial()
                self._take_break(entry, TRIAL_POLL_SECONDS)
                return
            if self._needs_newer_node(entry):
                self._rollout.note_unknown(call.name)
                return
            self._record_duration(call, monotonic_ns() - began_ns)

            was_on_trial = entry.is_on_trial
            earlier_us, reserved_us = reserved_us, self._moments.reserved_us
            if reserved_us != earlier_us:
                entry.add_moment(reserved_us, until_ms)
            entry.add_result(result, write)

            # An interrupted call has used up its slice too, so the next one gets a new time limit.
            now = self._monotonic()
            if was_on_trial or now > slice_end or supervisor.has_term_after(self._term):
                if self._is_timer(call):
                    self._pipeline.timer_was_slow(entry)
                self._take_break(entry, BREAK_SECONDS)
                return

    def _is_timer(self, call: BatchedCall) -> bool:
        return self._executor.is_timer(call.words)

    def _lead_clock(self, entry: PendingEntry) -> int:
        """Let the next call of an EXEC see a later time than the commands ahead of it will.

        Those take their moments from the entry's timestamp, which is not known yet. So at 7 ms the
        call sees 9 ms, and its entry must be logged before that. Returns this bound, or 0 for none.
        """
        number = entry.next_position() >> INSIDE_BITS
        if not (number and self._pipeline.is_leader):  # a follower cannot tell the log's time
            return 0
        until_ms = entry.now_ms + min(LEAD_MS << entry.expiries, LEAD_MS_MAX)

        # Each command in between may use up a microsecond.
        previous = max(entry.moments, default=0) >> INSIDE_BITS
        between = number - previous + (0 if previous else entry.first.count)
        moments = self._moments
        moments.set_floor(max(until_ms * 1000, moments.latest_us, moments.reserved_us) + between)
        return until_ms

    def _first_attempt(
        self, entry: PendingEntry, envelope: Sequence[object]
    ) -> NumberedWrite | None:
        """Return the session and number of a RAFT.ONCE command, or None if its call must not run.

        That is so for a retry, and for a write that RAFT.ONCE refuses, as after its deadline. Its
        caller gets the stored answer or the refusal when the entry is applied.
        """
        try:
            write = self._once.parse(envelope)
            stored_answer = self._once.admit(write, envelope)
        except RaftException:
            return None
        if stored_answer is not None or self._pipeline.is_number_in_flight(entry, write):
            return None
        return write

    def _needs_newer_node(self, entry: PendingEntry) -> bool:
        """Whether a call has met fields that only a newer program knows."""
        return len(entry.first.newer_nid) > 0 and self._executor.has_met_unknown()

    def _is_alone(self) -> bool:
        """Whether the running call can await the end of its trial without delaying any other."""
        entry = self._running
        # No later timer is called until this one is answered.
        return not (self._pipeline.holds_up_others(entry) or self._is_timer(entry.calls[0]))

    def _record_duration(self, call: BatchedCall, took_ns: int) -> None:
        stopwatch = self._reader.stopwatch
        if took_ns >= stopwatch.slow_ns and stopwatch.on_slow:
            stopwatch.on_slow(took_ns, call.envelope or call.words, None)
        times = self.times[call.name]
        times.add(took_ns, 1)

    def _take_break(self, entry: PendingEntry, seconds: float) -> None:
        """Let the node do its other work before any further call runs."""
        # Slow calls make `time_limits.watches` extend all leases, and later batches must see that.
        entry.make_barrier()
        self._is_on_break = True
        self._loop.call_later(seconds, self._end_break)

    def _end_break(self) -> None:
        self._is_on_break = False
        self.run()

    # Proposing

    def _seal_open_entry(self, now: float) -> None:
        newest = self._pipeline.newest()
        if newest is not None and newest.is_open():
            self._seal(newest, now)

    def _seal(self, entry: PendingEntry, now: float) -> None:
        """Finish an entry whose calls have run, and propose it once the time they saw has come."""
        entry.seal(self._new_entry_id(), now, self._moments.unlogged_us())

        ran_ahead = entry.first.ahead_ms and self._pipeline.is_leader
        wait_ms = entry.now_ms - self._log_time_ms() if ran_ahead else 0
        if wait_ms > 0:
            entry.delay()
            self._loop.call_later(wait_ms / 1000, self._end_delay, entry)
        else:
            self._propose(entry)

    def _end_delay(self, entry: PendingEntry) -> None:
        self._propose(entry)

    def _propose(self, entry: PendingEntry) -> None:
        if entry.has_ended():  # it was dropped during its delay
            return
        if entry.latest_moment_ms:  # the clock must catch up, or the leads would add up
            lead_ms = entry.latest_moment_ms - self._log_time_ms()
            self._take_break(entry, min(lead_ms, LEAD_MS_MAX) / 1000)
        proposal = entry.propose()
        if proposal is None:
            self.run_soon()
        else:
            self._submit(proposal)

    def _send_part(self, entry: PendingEntry) -> None:
        if entry.header is not None:
            entry_id = entry.header.id
            proposal = entry.next_part(entry_id, count_parts(self._store, entry_id))
            if proposal is not None:
                self._submit(proposal)

    def _submit(self, proposal: Proposal) -> None:
        """Send a proposal to consensus, either now or at the end of the running slice."""
        self._outgoing.append(proposal)
        if not self._is_in_slice:
            self._send_outgoing()

    def _send_outgoing(self) -> None:
        proposals = self._outgoing
        if not proposals:
            return
        self._outgoing = []
        consensus = self._state.consensus
        if consensus is not None:
            # `propose` uses shared memory, and is faster than the pipe. But it takes only a batch
            # of this node, without a timestamp.
            first = proposals[0]
            is_own = first.name.incarnation == self._applier.incarnation
            if len(proposals) == 1 and is_own and not first.time_ms:
                self._proposer.stop_growing()  # or it would append its next writes to this entry
                consensus.propose(first.name.start, first.name.number, first.count, first.payload)
            else:
                consensus.pass_on(*[proposal.message() for proposal in proposals])
