"""Does the work for the `pipeline`: it runs the calls of each batch, and proposes the entries.

Calls run in the serving thread, which also has to answer clients and apply the log. So they run in
time slices. A slice ends only between two calls, and a slow batch goes on after a short break. Its
results are proposed together, when the last call has run. Stopping a single call that takes too
long is the job of `_server.time_limits`.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count
from typing import Any, Final

from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch
from pyraft_fast._ipc.system import System
from pyraft_fast._native._entry import KIND_COMMANDS, Header, decode_record, packb, seal
from pyraft_fast._native._system import monotonic_ns
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.cluster.availability import Standing
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.dispatch.command_stats import Times
from pyraft_fast._server.machine_writes.entry import (
    DELAYED,
    EMPTY_PROPOSAL,
    ENDED,
    EXECUTING,
    IN_PARTS,
    OPEN,
    PROPOSED,
    BatchId,
    PendingEntry,
)
from pyraft_fast._server.machine_writes.handoff import NEWER_NODE, SENDER, THIS_NODE, Handoff
from pyraft_fast._server.machine_writes.pipeline import MachineWritePipeline
from pyraft_fast._server.machine_writes.routing import (
    INSIDE_BITS,
    Calls,
    NumberedBatch,
    batch_to_execute,
)
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.time_limits.call_supervisor import CallSupervisor
from pyraft_fast._store import rules, ttl_pause
from pyraft_fast._store.agreement import LEVEL_MIN, unpinned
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

    `may_execute` is false while this node's data or clock cannot be relied on, as on a new leader
    that has yet to apply the earlier terms.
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
        may_execute: Callable[[], bool],
        apply_soon: Callable[[], None],
    ) -> None:
        host, proposer, rollout = reader.host, reader.proposer, standing.versions.announcer.rollout
        self._store = host.store
        self._loop = loop
        self._monotonic = system.monotonic
        self._state = standing.state
        self._pipeline = pipeline
        self._proposer = proposer
        self._applier = applier
        self._executor = applier.results.executor
        self._reader = reader
        self._supervisor = supervisor
        self._rollout = rollout
        self._make_failure = make_failure
        self._may_execute = may_execute
        self._log_time_ms = standing.clocks.now_ms
        self._apply_soon = apply_soon

        self.run_soon = DeferredCall(loop, self.run)
        self.handoff = Handoff(host.nid, loop, pipeline, proposer, applier, rollout, self.run_soon)
        self.is_busy = False  # the pipeline may have batches
        self.times: defaultdict[str, Times] = defaultdict(Times)  # by command, for statistics
        self._is_on_break = False
        self._outgoing: list[Any] | None = None  # collects the proposals during `run`
        self._entry_serials = count()
        self._leases_resumed_term = 0

    def report_failures_with(self, make_failure: MakeFailure) -> None:
        """Let a test cluster see the exceptions that calls raise."""
        self._make_failure = make_failure

    # Events

    def send_to_leader(self, start: int, numbered: NumberedBatch) -> None:
        """Take one of this node's batches to the leader's pipeline, which may be our own."""
        batch = batch_to_execute(self._applier.incarnation, start, numbered)
        if self._pipeline.batch_arrived(batch, True):
            self._run_after_applying()
        else:
            self._submit(batch)

    def batch_arrived(self, batch: BatchToExecute) -> None:
        """Queue a batch from consensus. If we do not lead, its sender will try the next leader."""
        if self._pipeline.batch_arrived(batch, False):
            self._run_after_applying()

    def _run_after_applying(self) -> None:
        # A call may read a key whose SET another node has acknowledged, and we have not applied.
        self.is_busy = True
        self._apply_soon()

    def role_reported(self, is_leader: bool) -> None:
        """Consensus has reported this node's role, which may be the same as before."""
        if is_leader != self._pipeline.is_leader:
            self._supervisor.trials.close()
            self._pipeline.leadership_changed(is_leader)
        self.wake()

    def wake(self) -> None:
        """Look at the waiting batches again, if there are any."""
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
        name = BatchId(head.incarnation, head.start, head.batch)
        if header is not None and header.is_handoff:
            if self.handoff.receive(name, header, head.term):
                self._run_after_applying()
        elif self._pipeline.entry_skipped(name, header, head.time_ms):
            self.run_soon()

    def _forget_applied(self) -> None:
        if self._pipeline.entries_applied(self._applier.results.state_id):
            self.run_soon()

    # Starting batches

    def run(self) -> None:
        """Execute and propose batches for one time slice. A fault in our code stops the node."""
        try:
            has_newer_term = self._supervisor.has_term_after(self._supervisor.term())
            if self._may_execute() and not (self._is_on_break or has_newer_term):
                # The proposals of one slice leave together, so that they share a write to disk.
                proposals = self._outgoing = []
                self._run_slice()
                self._outgoing = None
                self._send_to_consensus(proposals)
        except Exception as error:  # the program's exceptions have become results by now
            logger.error("computing a batch failed", exc_info=error)
            self._state.fail(f"computing a batch failed: {error!r}", 1)

    def _run_slice(self) -> None:
        pipeline = self._pipeline
        self._forget_applied()
        slice_end = self._monotonic() + SLICE_SECONDS

        # First go on with the entry that the last slice left unfinished.
        phase = pipeline.newest_phase()
        if phase == EXECUTING:
            self._execute(pipeline.newest())
        elif phase == IN_PARTS:
            self._send_part(pipeline.newest())

        while True:
            entry = pipeline.next_queued()
            if entry is None or not self._prepare_store():
                break
            if not (pipeline.is_duplicate(entry) or self._start(entry)):
                break
            pipeline.dequeue(entry)
            if self._monotonic() > slice_end:
                self.run_soon()
                break

        self._seal_open_entry()
        self.is_busy = not pipeline.is_empty()

    def _prepare_store(self) -> bool:
        """Return whether calls can run on the applied state. If not, a later entry allows it."""
        # The log is still in an old release's format. The sender may have seen it upgraded already.
        if self._store.level < LEVEL_MIN:
            return False
        if not ttl_pause.is_paused(self._store.databases):
            return True

        # After an election, every entry extends the items of `Leases` tables, until an empty entry
        # ends that. Calls need their final deadlines. This node's usual empty batch may be stuck in
        # our own queue, so we propose another.
        if self._leases_resumed_term != self._applier.term:
            self._leases_resumed_term = self._applier.term
            self._submit(EMPTY_PROPOSAL)
        return False

    def _start(self, entry: PendingEntry) -> bool:
        """Put a queued batch in flight. Returns False if it has to wait for those before it."""
        pipeline = self._pipeline
        commands = _decode_commands(entry.batch)
        calls = entry.find_calls(commands, self._executor.schema_checksums)
        if not pipeline.admit(entry, self._has_only_calls(commands, calls)):
            return False

        is_rollout = bool(self._rollout.others)
        node = THIS_NODE
        if is_rollout or entry.schema_checksum != entry.batch.schema_checksum:
            node = self.handoff.choose_node(entry, calls)
        self._applier.prefetch(commands, None)

        if node is THIS_NODE and pipeline.may_join(entry, is_rollout):
            pipeline.newest().join(entry, calls)
            self._execute(pipeline.newest())
            return True

        self._seal_open_entry()
        if pipeline.has_barrier():  # sealing may have made it one
            return False

        if node is SENDER:
            self._submit(self.handoff.return_to_sender(entry, self._new_entry_id()))
        elif node is NEWER_NODE:
            self._submit(self.handoff.delegate(entry, self._new_entry_id()))
        elif calls and entry.has_room_for_header():
            base = pipeline.next_base(self._applier.results.state_id)
            entry.begin(calls, base, self._applier.term, self._monotonic())
            self._execute(entry)
        else:
            entry.seal_unchanged()  # any calls in it will get TRYAGAIN
            self._propose(entry)
        pipeline.entry_started(entry)
        return True

    def _has_only_calls(self, commands: list[Any], calls: Calls) -> bool:
        """Whether every node could apply a batch from its results alone, as a change set."""
        if not calls or len(calls) != len(commands):
            return False

        names = set()
        for position, (target, _) in enumerate(commands):
            call = calls.get(position)
            if target or call is None:
                return False
            names.add(call.words[0])

        # During an upgrade, the log may still give a name to a plain handler, which all nodes run.
        handlers = self._store.agreement.commands
        for name in names:  # noqa: SIM110 - a cdef method cannot have a generator
            if unpinned(name.lower()) in handlers:
                return False
        return True

    def _new_entry_id(self) -> bytes:
        """An id that no other attempt has, on any node or after any restart."""
        return packb([self._applier.incarnation, self._proposer.start, next(self._entry_serials)])

    # Running calls

    def _execute(self, entry: PendingEntry) -> None:
        """Run an entry's calls for a time slice. After the last one, seal it or leave it open."""
        execution = entry.execution
        is_resumed = execution.is_mid_batch()
        now_ms = self._reader.read_queue.clock_ms
        if self._pipeline.is_leader:
            now_ms = max(now_ms, self._log_time_ms()) + (0 if is_resumed else entry.ahead_ms)
        execution.begin_slice(now_ms)

        with self._reader.at_time(execution.now_ms):
            self._supervisor.begin(is_resumed)
            self._executor.begin(self._pipeline.changes_seen_by(entry))
            if entry.newer_nid:
                self._executor.watch_unknown()
            try:
                self._run_calls(entry)
            finally:
                depends_on_time, until_ms = self._executor.end()
                self._supervisor.end()

        if self._needs_newer_node(entry):
            self._submit(self.handoff.delegate(entry, self._new_entry_id()))
            return
        execution.end_slice(depends_on_time, until_ms)
        if execution.is_finished():
            stays_open = self._pipeline.calls_finished(entry, bool(self._rollout.others))
            if not stays_open:
                self._seal(entry)

    def _run_calls(self, entry: PendingEntry) -> None:
        """Run calls until none is left, a break is due, or the batch needs a newer node."""
        execution = entry.execution
        supervisor = self._supervisor
        slice_end = self._monotonic() + BATCH_SLICE_SECONDS
        term = supervisor.term()
        is_alone = partial(self._is_alone, entry)
        moments = self._store.moments
        logs_moments = self._store.level >= rules.CALL_MOMENTS

        while not execution.is_finished():
            index = execution.next_index
            words = execution.calls[index]
            envelope = execution.envelopes[index]
            write = None if envelope is None else self._first_attempt(entry, envelope)
            is_repeat_or_refused = envelope is not None and write is None
            if is_repeat_or_refused or (entry.skips_timers and self._executor.is_timer(words)):
                execution.skip_call()
                continue

            reserved_us = moments.reserved_us
            until_ms = self._lead_clock(entry) if entry.has_watched_call and logs_moments else 0
            began_ns = monotonic_ns()
            result = supervisor.run(execution.calls, index, self._make_failure, is_alone)
            if until_ms:
                moments.set_floor(0)
            if result is None:
                execution.await_trial()
                self._take_break(entry, TRIAL_POLL_SECONDS)
                return
            if self._needs_newer_node(entry):
                self._rollout.note_unknown(words[0])
                return
            self._record_duration(words, envelope, monotonic_ns() - began_ns)
            was_on_trial = execution.is_on_trial
            if logs_moments and moments.reserved_us != reserved_us:
                execution.add_moment(moments.reserved_us, until_ms)
            entry.add_result(result, write)

            # An interrupted call has used up its slice too, so the next one gets a new time limit.
            if was_on_trial or self._monotonic() > slice_end or supervisor.has_term_after(term):
                if self._executor.is_timer(words):
                    self._pipeline.timer_was_slow(entry)
                self._take_break(entry, BREAK_SECONDS)
                return

    def _lead_clock(self, entry: PendingEntry) -> int:
        """Let the next call of an EXEC see a later time than the commands ahead of it will.

        Those take their moments from the entry's timestamp, which is not known yet. So at 7 ms the
        call sees 9 ms, and its entry must be logged before that. Returns this bound, or 0 for none.
        """
        execution = entry.execution
        number = execution.positions[execution.next_index] >> INSIDE_BITS
        if not (number and self._pipeline.is_leader):  # a follower cannot tell the log's time
            return 0
        until_ms = execution.now_ms + min(LEAD_MS << entry.expiries, LEAD_MS_MAX)

        # Each command in between may use up a microsecond.
        previous = max(execution.moments, default=0) >> INSIDE_BITS
        between = number - previous + (0 if previous else entry.batch.count)
        moments = self._store.moments
        moments.set_floor(max(until_ms * 1000, moments.latest_us, moments.reserved_us) + between)
        return until_ms

    def _first_attempt(
        self, entry: PendingEntry, envelope: Sequence[object]
    ) -> NumberedWrite | None:
        """Return the session and number of a RAFT.ONCE command, or None if its call must not run.

        That is so for a retry, and for a write that RAFT.ONCE refuses, as after its deadline. Its
        caller gets the stored answer or the refusal when the entry is applied.
        """
        once = self._applier.once
        try:
            write = once.parse(envelope)
            stored_answer = once.admit(write, envelope)
        except RaftException:
            return None
        if stored_answer is not None or self._pipeline.is_number_in_flight(entry, write):
            return None
        return write

    def _needs_newer_node(self, entry: PendingEntry) -> bool:
        """Whether a call has met fields that only a newer program knows."""
        return bool(entry.newer_nid) and self._executor.has_met_unknown()

    def _is_alone(self, entry: PendingEntry) -> bool:
        """Whether the current call can await the end of its trial without delaying any other."""
        if self._pipeline.holds_up_others(entry):
            return False
        # No later timer is called until this one is answered.
        return not self._executor.is_timer(entry.execution.calls[0])

    def _record_duration(self, words: list[Any], envelope: list[Any] | None, took_ns: int) -> None:
        stopwatch = self._reader.stopwatch
        if took_ns >= stopwatch.slow_ns and stopwatch.on_slow:
            stopwatch.on_slow(took_ns, envelope or words, None)
        times = self.times[self._supervisor.name_of(words[0])]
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

    def _seal_open_entry(self) -> None:
        if self._pipeline.newest_phase() == OPEN:
            self._seal(self._pipeline.newest())

    def _seal(self, entry: PendingEntry) -> None:
        """Finish an entry whose calls have run, and propose it once the time they saw has come."""
        seen_ms = entry.execution.now_ms
        entry.seal(self._new_entry_id(), self._monotonic(), self._store.moments.unlogged_us())

        ran_ahead = entry.ahead_ms and self._pipeline.is_leader
        wait_ms = seen_ms - self._log_time_ms() if ran_ahead else 0
        if wait_ms > 0:
            entry.make_barrier()
            entry.enter(DELAYED)
            self._loop.call_later(wait_ms / 1000, self._propose, entry)
        else:
            self._propose(entry)

    def _propose(self, entry: PendingEntry) -> None:
        if entry.phase == ENDED:  # it was dropped during its delay
            return
        if entry.latest_moment_ms:  # the clock must catch up, or the leads would add up
            lead_ms = entry.latest_moment_ms - self._log_time_ms()
            self._take_break(entry, min(lead_ms, LEAD_MS_MAX) / 1000)
        if entry.parts:
            entry.enter(IN_PARTS)
            self.run_soon()
        else:
            entry.enter(PROPOSED)
            self._submit(entry.proposal)

    def _send_part(self, entry: PendingEntry) -> None:
        if entry.header is not None:
            entry_id = entry.header.id
            proposal = entry.next_part(entry_id, count_parts(self._store, entry_id))
            if proposal is not None:
                self._submit(proposal)

    def _submit(self, batch: ExecutedBatch | BatchToExecute) -> None:
        """Send a batch to consensus, either now or at the end of the running slice."""
        if self._outgoing is None:
            self._send_to_consensus([batch])
        else:
            self._outgoing.append(batch)

    def _send_to_consensus(self, batches: list[Any]) -> None:
        consensus = self._state.consensus
        if consensus is None or not batches:
            return

        # `propose` uses shared memory, and is faster than the pipe. But it takes only a batch of
        # this node, without a timestamp.
        batch = batches[0]
        is_own = len(batches) == 1 and batch.incarnation == self._applier.incarnation
        if is_own and isinstance(batch, ExecutedBatch) and not batch.time_ms:
            self._proposer.stop_growing()  # or it would append its next writes to this entry
            consensus.propose(batch.start, batch.batch, batch.count, batch.payload)
        else:
            consensus.pass_on(*batches)


def _decode_commands(batch: BatchToExecute) -> list[Any]:
    """Return the target and words of each command. The decoder takes only whole log records."""
    return decode_record(seal(KIND_COMMANDS, 0, 0, 0, 0, 0, 0, batch.count, batch.payload))
