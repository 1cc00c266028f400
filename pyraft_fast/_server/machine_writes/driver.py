"""The leader's stage, which runs the machines' writes in a batch before it enters the log.

    batch with calls ─► stage ─► the log ─► every node stores the changes, and one answers

The stage adds each call's result, and proposes the batch under the session and number that it came
with. Calls see the stored state plus the changes in flight. Nothing here is needed for safety: an
entry names the state that it was computed from (`state.computed`), and if it is skipped, the stage
runs its calls again.

Batches that consist of calls share an entry. The newest entry stays *open* while more of them are
queued, whichever nodes they come from. It never waits for any.

While a program is rolled out, another node may have to compute a batch; see `handoff`.

Slow calls are computed in several time slices, and the node serves its clients in between. A slow
timer also ends the round of timers: the others get no result, and are called again behind whatever
has been waiting. A call that a child is testing (`trials`) ends its slice in the same way.

A *machine* is a class with replicated fields, and a *call* runs one of its writes. No batch starts
while a *barrier* is in flight. While `is_busy`, call `run` after applying entries, and call `wake`
when the node may have become able to compute.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count
from typing import Any, Final

from pyraft_fast._base.limits import KIB, MIB, RECORD_BYTES_MAX
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._commands.machine_call import BATCH, machine_call
from pyraft_fast._commands.state import ttl_pause
from pyraft_fast._commands.state.agreement import LEVEL_MIN, unpinned
from pyraft_fast._commands.state.computed import (
    PART,
    ResultHeader,
    count_parts,
    system_command,
)
from pyraft_fast._commands.state.results import StoreChange
from pyraft_fast._commands.state.rules import CHANGE_SETS
from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch
from pyraft_fast._ipc.system import System
from pyraft_fast._native._entry import KIND_COMMANDS, Header, decode_record, packb, seal, unpackb
from pyraft_fast._native._system import monotonic_ns
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.cluster.availability import Availability
from pyraft_fast._server.cluster.clocks import Clocks
from pyraft_fast._server.deferred_call import DeferredCall
from pyraft_fast._server.dispatch.bound_command import UNLIMITED, BoundCommand
from pyraft_fast._server.dispatch.command_stats import Times
from pyraft_fast._server.host import Host
from pyraft_fast._server.machine_writes.entry import (
    COMPUTING,
    EARLY,
    EMPTY_ENTRY,
    ENDED,
    HANDED_OFF,
    IN_PARTS,
    NO_PROGRESS,
    OPEN,
    PROPOSED,
    Key,
    Progress,
    Staged,
)
from pyraft_fast._server.machine_writes.handoff import Handoff
from pyraft_fast._server.machine_writes.routing import Calls
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.state import ShardState
from pyraft_fast._server.time_limits.call_supervisor import CallSupervisor
from pyraft_fast._server.upgrades.rollout import Rollout
from pyraft_fast._server.writes.propose import NO_CALLS_CODE, Proposer, StageRequest
from pyraft_fast.errors import SURELY_NOT, RaftException
from pyraft_fast.protocol._tracing import checked_trace

logger = get_logger(__name__)

SLICE_SECONDS: Final = 0.01  # how long calls run before the sockets are polled again
BATCH_SLICE_SECONDS: Final = 0.1  # the same within a batch, where going on costs more
BREAK_SECONDS: Final = 0.005  # a break after each full slice lets reads finish their round
TRIAL_POLL_SECONDS: Final = 0.02  # how often the child that tests a call is polled
IN_FLIGHT_BYTES_MAX: Final = 8 * MIB  # no batch starts behind more changes
ITEM_BYTES: Final = 256  # the memory of a changed item in flight, besides its value
PART_BYTES: Final = 8 * MIB  # longer results go into entries of their own, one at a time
ENTRY_BYTES_MAX: Final = RECORD_BYTES_MAX - KIB  # the limit for a batch with its results
OPEN_CALLS_MAX: Final = 64  # an entry with so many takes no further batch
OPEN_BYTES_MAX: Final = 256 * KIB  # nor does one whose calls and results are so long
# A batch whose results expire this often is left to its node, which sends it again.
MISSES_MAX: Final = 50
KEEP_NUMBER: Final = (Wait, *SURELY_NOT)  # answers after which RAFT.ONCE may run a write again


def _bytes_in(calls: list[list[StoreChange]]) -> int:
    """Roughly the memory that some calls' changes take. Their entry may hold only patches."""
    size = 0
    for changes in calls:
        for change in changes:
            size += ITEM_BYTES * (len(change.items) + len(change.deadlines))
            for name, stored in change.items.items():
                size += len(name) + (len(stored) if isinstance(stored, (bytes, str)) else 0)
    return size


class Stage:
    """Computes batches in order, and proposes them. Loop thread only.

        queued ─► computing ◄─► open ─► (early) ─► proposed, or in parts ─► ended
           └──────────┴─► handed off ────────────────────────────────────────┘

    Each batch has one of these phases, which `staged` explains.

    - All but the queued batches are in `_flight`, in the order of their entries. Each was computed
      from the state that the one before it leaves, so if one is skipped, all start over.
    - Only the last one can be computing, early, in parts or handed off. It is then a barrier.
    - Only the last one can be open. It is sealed before another one starts, or `run` returns.
    - A change of leader empties the stage. The batches' own nodes send them again.
    """

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        applier: Applier,
        reader: Reader,
        failures: dict[str, int],
        state: ShardState,
        availability: Availability,
        clocks: Clocks,
        supervisor: CallSupervisor,
        rollout: Rollout,
        drain_soon: Callable[[], None],
        system: System,
    ) -> None:
        self._host = host
        self._loop = loop
        self._applier = applier
        self._results = applier.results
        self._executor = applier.results.executor
        self._reader = reader
        self._rollout = rollout
        self._proposer: Proposer = reader.proposer
        self._state = state
        self._supervisor = supervisor
        self._monotonic = system.monotonic
        self._may_compute = availability.may_compute
        self._log_time_ms = clocks.now_ms
        self.failure: Callable[[str, BaseException], Any] = lambda name, error: BoundCommand(
            name, str, 1, UNLIMITED, failures
        ).failure(error)
        self.soon = DeferredCall(loop, self.run)
        self._drain_soon = drain_soon
        self.is_busy = False
        self.times: defaultdict[str, Times] = defaultdict(Times)  # by command
        self._leads = False
        self._queue: dict[Key, Staged] = {}
        self._flight: deque[Staged] = deque()
        self._outgoing: list[Any] | None = None  # the entries of this turn, while it lasts
        self._serials = count()
        # The latest term in which an empty entry was proposed to end the pause of TTLs.
        self._resumed_term = 0
        self.handoff = Handoff(host.nid, loop, applier, self._proposer, self._give_up)
        self._is_resting = False  # the stage takes a break after slow calls
        self._ended_timer_round = -1  # the last one that a slow timer has ended
        self._results.on_skipped = self._skipped
        self._proposer.use_stage(self.send, self._executor.schema_checksums)

    # Batches arrive

    def send(self, start: int, number: int, request: StageRequest) -> None:
        """Take one of this node's batches to the leader's stage."""
        batch = request.as_batch(self._applier.incarnation, start, number)
        if self._leads:
            staged = Staged(batch)
            # Back-pressure may delay the rest of a round, which must not overtake skipped timers.
            staged.skips_timers = self._executor.timer_round == self._ended_timer_round
            self._enqueue(staged)
        else:
            self._submit(batch)

    def add(self, batch: BatchToExecute) -> None:
        """Queue a batch. If this node does not lead, its sender will try the next leader."""
        if self._leads:
            self._enqueue(Staged(batch))

    def _enqueue(self, staged: Staged) -> None:
        self._queue[staged.key] = staged
        self.is_busy = True
        # That ends with `run`. A call may read a key whose SET is answered, but still in the ring.
        self._drain_soon()

    def lead(self, leads: bool) -> None:
        """Set whether consensus leads. Batches are sent again after each change."""
        if leads != self._leads:
            self._leads = leads
            self._queue.clear()
            self._supervisor.trials.close()
            self._drop_flight()
        self.wake()

    def wake(self) -> None:
        """Look at the waiting batches again, if there are any."""
        if self.is_busy:
            self.soon()

    def resend(self) -> None:
        """Consensus may have refused entries. Duplicates do no harm."""
        self._retire()
        self._resumed_term = 0
        for staged in self._flight:
            staged.parts_sent = 0
            if staged.phase in (PROPOSED, HANDED_OFF):
                self._submit(staged.entry)
        self.soon()

    # Entries come back

    def _ahead(self, staged: Staged) -> int:
        """1 for a batch that is next in its session, and less for one that will never be."""
        incarnation, start, number = staged.key
        return self._applier.sessions.distance(incarnation, start, number)

    def _is_spent(self, staged: Staged) -> bool:
        """Whether none of an entry's batches can take effect any more."""
        for incarnation, start, number in staged.keys:
            if self._applier.sessions.distance(incarnation, start, number) >= 1:
                return False
        return True

    def _retire(self) -> None:
        """Forget the entries that are applied, and start over if the rest cannot be."""
        flight = self._flight
        while flight and self._is_spent(flight[0]):
            staged = flight.popleft()
            staged.enter(ENDED)
            if staged.header is not None:
                self._results.own_errors.pop(staged.header.id, None)
        for staged in flight:
            if staged.base is not None:
                if staged.base != self._results.state_id:
                    self._start_over()
                return

    def _skipped(self, head: Header, header: ResultHeader | None) -> None:
        """An entry has had no effect."""
        key = head.incarnation, head.start, head.batch
        if header is not None and header.is_returned:
            batch = self.handoff.receive(key, header, self._leads)
            if batch is not None and head.term == self._applier.term and not self._leads:
                self._drop_flight()
                self._enqueue(Staged(batch))
            return
        for staged in self._flight:
            ours = staged.header
            is_ours = ours is not None and header is not None and header.id == ours.id
            if not (is_ours or staged.key == key) or self._is_spent(staged):
                continue
            if ours is None and self._follows_in_order(staged):
                return
            if is_ours or ours is None or staged.phase == HANDED_OFF:
                if ours is not None and ours.has_expired(head.time_ms):
                    staged.note_expiry(head.time_ms)
                self._start_over(staged.session if self._ahead(staged) > 1 else None)
                return

    def _follows_in_order(self, staged: Staged) -> bool:
        """Whether the batches that its session needs first are in flight before it.

        An entry without results has no id, so a skipped one may be an earlier copy. If each of 50
        such copies made all 50 batches start over, the log would never catch up.
        """
        incarnation, start, number = staged.key
        ahead = self._ahead(staged)
        if ahead <= 1:
            return True
        missing = set(range(number - ahead + 1, number))
        for sent in self._flight:
            if sent is staged:
                break
            for key in sent.keys:
                if key[0] == incarnation and key[1] == start:
                    missing.discard(key[2])
        return not missing

    def _start_over(self, after_gap: tuple[int, int] | None = None) -> None:
        """Queue all batches in flight again. Drop those of a session that lacks its next one."""
        again = {}
        for sent in self._flight:
            if self._leads and sent.misses < MISSES_MAX:
                for staged in sent.anew():
                    again[staged.key] = staged
        self._drop_flight()
        waiting = sorted({**again, **self._queue}.values(), key=self._ahead)
        if any(queued.session == after_gap and self._ahead(queued) == 1 for queued in waiting):
            after_gap = None
        self._queue = {queued.key: queued for queued in waiting if queued.session != after_gap}
        self.soon()

    def _drop_flight(self) -> None:
        while self._flight:
            self._flight.pop().enter(ENDED)
        self._results.own_errors.clear()

    # Computing

    def run(self) -> None:
        """Compute and propose what can be, for at most a time slice."""
        try:
            is_outdated = self._supervisor.is_outdated(self._supervisor.term())
            if self._may_compute() and not (self._is_resting or is_outdated):
                self._outgoing = []
                self._run()
                entries = self._outgoing
                self._outgoing = None
                self._pass_on(entries)
        except Exception as error:  # the program's own exceptions are results
            logger.error("computing a batch failed", exc_info=error)
            self._state.fail(f"computing a batch failed: {error!r}", 1)

    def _run(self) -> None:
        self._retire()
        flight = self._flight
        until = self._monotonic() + SLICE_SECONDS
        if self._last_phase() == COMPUTING:
            self._compute(flight[-1])
        elif self._last_phase() == IN_PARTS:
            self._send_part(flight[-1])
        while self._queue and self._has_room():
            staged = next(iter(self._queue.values()))
            if not (self._is_known(staged) or self._start(staged)):
                break
            del self._queue[staged.key]
            if len(self._queue) > 1:
                self._move_to_back(staged.session)
            if self._monotonic() > until:
                self.soon()
                break
        self._close_open()
        self.is_busy = bool(self._queue or flight)

    def _last_phase(self) -> str:
        """The phase of the newest batch in flight."""
        if not self._flight:
            return ENDED
        staged = self._flight[-1]
        return staged.phase

    def _is_known(self, staged: Staged) -> bool:
        """Whether a batch is in flight or applied already. Its node may send it again."""
        for sent in self._flight:
            if staged.key in sent.keys:
                return True
        return self._ahead(staged) < 1

    def _move_to_back(self, session: tuple[int, int]) -> None:
        """Let the nodes take turns, so that none of them times out behind another's backlog."""
        for queued in list(self._queue.values()):
            if queued.session == session:
                self._queue[queued.key] = self._queue.pop(queued.key)

    def _has_room(self) -> bool:
        flight = self._flight
        if self._host.store.level < LEVEL_MIN:  # the sender may have seen it rise already
            return False
        if flight and flight[-1].is_barrier:
            return False
        if sum([sent.change_bytes for sent in flight]) > IN_FLIGHT_BYTES_MAX:
            return False
        if not ttl_pause.is_paused(self._host.store.databases):
            return True
        # Each entry moves the paused TTLs until an empty one comes. This node's may be behind us.
        if self._resumed_term != self._applier.term:
            self._resumed_term = self._applier.term
            self._submit(EMPTY_ENTRY)
        return False

    def _start(self, staged: Staged) -> bool:
        """Put a batch in flight. Returns False if it has to wait for those before it."""
        batch = staged.batch
        codes = self._executor.schema_checksums
        commands = decode_record(seal(KIND_COMMANDS, 0, 0, 0, 0, 0, 0, batch.count, batch.payload))
        calls: Calls = {}
        staged.clear_tally()
        for position, (target, words) in enumerate(commands):
            staged.tally(target, words, codes, calls, position)
        if batch.traces:
            for position, traceparent in unpackb(batch.traces).items():
                if position in calls:  # a command that this release lacks is not a call
                    call = calls[position]
                    call.words = machine_call(call.words, BATCH, checked_trace(traceparent))
        if staged.changes_meaning and self._flight:
            return False
        staged.is_change_set = self._is_change_set(staged, commands, calls)
        if staged.changes_meaning or staged.has_watched_call:
            staged.is_barrier = True
        is_own = batch.incarnation == self._applier.incarnation
        may_run = is_own or not self._leads or batch.code == (staged.code or NO_CALLS_CODE)
        is_delegated = False
        if self._rollout.others and self._leads and calls and not staged.changes_meaning:
            names = [call.words[0] for call in calls.values()]
            may_run = may_run or self._rollout.is_newer_here(names, batch.code)
            # A delegated batch travels in a header, which limits its size.
            if may_run and len(batch.payload) <= PART_BYTES:
                staged.newer_nid = self._rollout.newer_node(names, batch.code)
                is_delegated = bool(staged.newer_nid) and self._rollout.has_met_unknown(names)
        self._applier.prefetch(commands, None)
        if may_run and self._last_phase() == OPEN and self._may_share(staged):
            self._join(self._flight[-1], staged, calls)
            return True
        self._close_open()
        if self._flight and self._flight[-1].is_barrier:
            return False
        if not may_run:
            self._submit(self.handoff.give_back(staged, self._new_id()))
        elif is_delegated:
            self._submit(self.handoff.delegate(staged, self._new_id()))
        elif calls and len(batch.payload) <= ENTRY_BYTES_MAX:
            ids = [sent.header.id for sent in self._flight if sent.header is not None]
            staged.base = ids[-1] if ids else self._results.state_id
            staged.progress = Progress(self._applier.term, self._monotonic())
            staged.progress.add(calls)
            staged.enter(COMPUTING)
            self._compute(staged)
        else:
            self._seal(staged, None, 0)
        self._flight.append(staged)
        return True

    def _is_change_set(self, staged: Staged, commands: list[Any], calls: Calls) -> bool:
        """Whether a batch has nothing but calls, and is sure to be next in its session."""
        store = self._host.store
        if store.level < CHANGE_SETS or not calls or len(calls) != len(commands):
            return False
        if staged.changes_meaning or staged.has_watched_call:
            return False
        names = set()
        for position, (target, _) in enumerate(commands):
            if target:
                return False
            call = calls[position]
            names.add(call.words[0])
        for name in names:
            if unpinned(name.lower()) in store.agreement.commands:  # a handler, in another release
                return False
        return self._follows_in_order(staged)

    def _may_share(self, staged: Staged) -> bool:
        """Whether a batch can be in one entry with others."""
        if not (staged.is_change_set and self._leads) or self._rollout.others:
            return False
        if staged.is_repeated or staged.is_barrier or staged.skips_timers:
            return False
        return staged.payload_bytes < OPEN_BYTES_MAX

    def _join(self, opened: Staged, staged: Staged, calls: Calls) -> None:
        """Compute a batch as a part of the open entry."""
        opened.enter(COMPUTING)
        opened.join(staged)
        opened.progress.add(calls)
        self._compute(opened)

    def _may_stay_open(self, staged: Staged, progress: Progress) -> bool:
        if staged.payload_bytes + progress.results_bytes >= OPEN_BYTES_MAX:
            return False
        return len(progress.words) < OPEN_CALLS_MAX and self._may_share(staged)

    def _close_open(self) -> None:
        """Propose the open entry, if there is one."""
        if self._last_phase() == OPEN:
            self._finish(self._flight[-1])

    def _new_id(self) -> bytes:
        return packb([self._applier.incarnation, self._proposer.start, next(self._serials)])

    def _give_up(self, staged: Staged) -> None:
        """A node does not compute the batch that it was left. If it lives, it sends it again."""
        if staged.newer_nid:  # another node takes it, or else this one
            self._rollout.shun(staged.newer_nid)
            self._start_over()
            return
        self._flight.pop().enter(ENDED)
        self._queue = {
            key: queued for key, queued in self._queue.items() if queued.session != staged.session
        }
        self.soon()

    def _compute(self, staged: Staged) -> None:
        """Run a batch's calls for a time slice. After the last, propose it with their results."""
        progress = staged.progress
        reader = self._reader
        now_ms = reader.read_queue.clock_ms
        goes_on = progress.done > progress.batch_at or progress.is_held
        early_ms = 0 if goes_on else staged.early_ms
        if self._leads:
            now_ms = max(now_ms, self._log_time_ms()) + early_ms
        now_ms = progress.now_ms = max(now_ms, progress.now_ms)
        earlier = [sent.changes for sent in self._flight if sent is not staged]
        counted = len(staged.changes)
        with reader.at_time(now_ms):
            self._supervisor.begin(goes_on)
            self._executor.begin([*earlier, staged.changes])
            if staged.newer_nid:
                self._executor.watch_unknown()
            try:
                self._run_calls(staged, progress)
            finally:
                is_timed, until_ms = self._executor.end()
                self._supervisor.end()
        staged.change_bytes += _bytes_in(staged.changes[counted:])
        if staged.newer_nid and self._executor.has_met_unknown():
            self._submit(self.handoff.delegate(staged, self._new_id()))
            return
        progress.limit(until_ms)
        if is_timed:
            progress.since_ms = now_ms
        if progress.done < len(progress.words):
            return
        if self._may_stay_open(staged, progress):
            staged.enter(OPEN)
        else:
            self._finish(staged)

    def _finish(self, staged: Staged) -> None:
        """Seal an entry whose calls have all run."""
        progress = staged.progress
        staged.progress = NO_PROGRESS  # the entry will have the results, which may be large
        staged.took_ms = int((self._monotonic() - progress.began) * 1000)
        data = progress.encode(staged.is_change_set)
        staged.parts = [data[at : at + PART_BYTES] for at in range(0, len(data), PART_BYTES)]
        if staged.payload_bytes + len(staged.parts[-1]) > ENTRY_BYTES_MAX:
            staged.parts.append(b"")
        header = ResultHeader(
            self._new_id(),
            staged.base or b"",
            progress.term,
            progress.since_ms,
            progress.until_ms,
            len(staged.changes),
            len(staged.parts) - 1,
            staged.parts.pop(),
            staged.places(),
        )
        if progress.errors:
            self._results.own_errors[header.id] = progress.errors
        is_early = staged.early_ms and self._leads
        self._seal(staged, header, progress.now_ms - self._log_time_ms() if is_early else 0)

    def _run_calls(self, staged: Staged, progress: Progress) -> None:
        stopwatch = self._reader.stopwatch
        until = self._monotonic() + BATCH_SLICE_SECONDS
        term = self._supervisor.term()
        is_alone = partial(self._is_alone, staged, progress)
        while progress.done < len(progress.words):
            place = progress.done
            progress.done += 1
            words = progress.words[place]
            once = progress.onces[place]
            write = None if once is None else self._first_attempt(staged, once)
            if once is not None and write is None:
                continue
            if staged.skips_timers and self._executor.is_timer(words):
                continue
            began_ns = monotonic_ns()
            result = self._supervisor.run(progress.words, place, self.failure, is_alone)
            was_held = progress.is_held
            progress.is_held = result is None
            if result is None:
                progress.done = place
                self._rest(staged, TRIAL_POLL_SECONDS)
                return
            if staged.newer_nid and self._executor.has_met_unknown():
                self._rollout.note_unknown(words[0])
                return
            answer = result.answer
            if (took_ns := monotonic_ns() - began_ns) >= stopwatch.slow_ns and stopwatch.on_slow:
                stopwatch.on_slow(took_ns, once or words, None)
            times = self.times[self._supervisor.name_of(words[0])]
            times.add(took_ns, 1)
            position = progress.positions[place]
            staged.add_result(position, result)
            if write is not None:
                progress.limit(write.until_ms + 1)
                staged.callers_until_ms = min(staged.callers_until_ms, write.until_ms)
                if not isinstance(answer, KEEP_NUMBER):
                    staged.numbers[write.session] = write.number
                    progress.sessions[position] = write.fields()
            # The time is also up after every interrupted call.
            if was_held or self._monotonic() > until or self._supervisor.is_outdated(term):
                if self._executor.is_timer(words):
                    for pending in (staged, *self._queue.values()):
                        pending.skips_timers = True
                    self._ended_timer_round = self._executor.timer_round
                self._rest(staged, BREAK_SECONDS)
                return

    def _is_alone(self, staged: Staged, progress: Progress) -> bool:
        """Whether a batch has a single call, for which no other write is waiting."""
        if not self._leads:  # the leader has paused its whole queue
            return False
        if staged.batch.count > 1 or len(staged.batches) > 1:
            return False
        if self._executor.is_timer(progress.words[0]):
            return False  # later timers are not called until this one is answered
        return self._queue.keys() <= {staged.key}  # its node may have sent it again

    def _rest(self, staged: Staged, seconds: float) -> None:
        """Let the node do its other work before the stage goes on."""
        staged.is_barrier = True  # later batches must see the extended leases
        self._is_resting = True
        self._loop.call_later(seconds, self._end_rest)

    def _end_rest(self) -> None:
        self._is_resting = False
        self.run()

    def _first_attempt(self, staged: Staged, once: Sequence[object]) -> NumberedWrite | None:
        """The write that RAFT.ONCE will run, or None if it will refuse it or repeat its answer."""
        try:
            write = self._applier.once.parse(once)
            if self._applier.once.admit(write, once) is not None:
                return None
        except RaftException:
            return None
        for sent in self._flight:
            if sent.numbers.get(write.session, 0) >= write.number:
                return None
        return write if staged.numbers.get(write.session, 0) < write.number else None

    # Proposing

    def _seal(self, staged: Staged, header: ResultHeader | None, wait_ms: int) -> None:
        """Make the entry, and propose it after `wait_ms` or after its parts."""
        staged.header = header
        if header is None:
            staged.entry = ExecutedBatch(*staged.key, staged.batch.count, 0, staged.batch.payload)
        else:
            staged.entry = staged.entry_with(header)
        if wait_ms > 0 or staged.parts:
            staged.is_barrier = True
        if wait_ms > 0:
            staged.enter(EARLY)
            self._loop.call_later(wait_ms / 1000, self._release, staged)
        else:
            self._release(staged)

    def _release(self, staged: Staged) -> None:
        if staged.phase == ENDED:  # while it was early
            return
        if staged.parts:
            staged.enter(IN_PARTS)
            self.soon()
        else:
            staged.enter(PROPOSED)
            self._submit(staged.entry)

    def _send_part(self, staged: Staged) -> None:
        """Propose the next piece of long results when the one before it is applied."""
        if staged.header is None:
            return
        stored = count_parts(self._host.store, staged.header.id)
        if stored >= staged.parts_sent:
            staged.parts_sent = stored + 1
            if stored == len(staged.parts):
                self._submit(staged.entry)
            else:
                command = system_command([PART, staged.header.id, stored, staged.parts[stored]])
                self._submit(ExecutedBatch(0, 0, 0, 1, 0, command))

    def _submit(self, batch: ExecutedBatch | BatchToExecute) -> None:
        """Pass a batch on to consensus. Those of one turn go together, so they share a sync."""
        if self._outgoing is None:
            self._pass_on([batch])
        else:
            self._outgoing.append(batch)

    def _pass_on(self, batches: list[Any]) -> None:
        consensus = self._state.consensus
        if consensus is None or not batches:
            return
        batch = batches[0]
        is_own = len(batches) == 1 and batch.incarnation == self._applier.incarnation
        if (
            is_own and isinstance(batch, ExecutedBatch) and not batch.time_ms
        ):  # the mailbox is faster
            self._proposer.stop_growing()
            consensus.propose(batch.start, batch.batch, batch.count, batch.payload)
        else:
            consensus.pass_on(*batches)
