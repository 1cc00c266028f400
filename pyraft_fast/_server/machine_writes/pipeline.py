"""The leader's rules for the writes of machines: which batch runs next, on which state, and again.

Like the Raft core, this has no loop, clock or I/O, and runs none of the program's code. The
`driver` reports events, and asks what to do.

    queue                      in flight, oldest first                       applied state
    [batch] [batch] ─ start ─► [A, base S] [B, base A] [C, base B] ─ log ─►  S

These always hold:

- Each entry in flight was executed on the state that the one before it leaves. So if one is
  skipped while its batch has yet to take effect, all of them start over.
- No batch starts behind a *barrier*, an entry that has to be applied first. That is one whose
  effect we cannot foresee (a migration's step, a call under WATCH, a handoff), or one that could
  not be proposed at once (it took several time slices, is delayed, or goes in parts).
- Only the newest entry can be *open*, which lets further queued batches join it. That saves log
  entries under load. An open entry never waits for batches to arrive.
- Any batch may be dropped, because its own node sends it again until it is applied.
"""

from collections import deque
from typing import Final

from pyraft_fast._base.limits import KIB, MIB
from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch
from pyraft_fast._server.machine_writes.entry import (
    ENDED,
    HANDED_OFF,
    OPEN,
    PROPOSED,
    BatchId,
    PendingEntry,
    is_same_session,
)
from pyraft_fast._server.writes.sessions import Sessions
from pyraft_fast._store.computed import ResultHeader
from pyraft_fast._store.results import StoreChange
from pyraft_fast.errors import RaftException

IN_FLIGHT_BYTES_MAX: Final = 8 * MIB  # no batch starts while more changes than this are in flight
OPEN_CALLS_MAX: Final = 64  # an entry with so many calls takes no further batch
OPEN_BYTES_MAX: Final = 256 * KIB  # nor does one whose calls and results are so long
EXPIRIES_MAX: Final = 50  # after so many expired results, a batch waits until it is sent again


class MachineWritePipeline:
    """The queued batches and the entries in flight. `sessions` shows which batches are applied."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions
        self._queue: dict[BatchId, PendingEntry] = {}  # in the order in which they will start
        self._in_flight: deque[PendingEntry] = deque()
        self._is_timer_round_over = False
        self.is_leader = False

    def is_empty(self) -> bool:
        return not (self._queue or self._in_flight)

    def newest(self) -> PendingEntry:
        """The newest entry in flight. There must be one."""
        return self._in_flight[-1]

    def newest_phase(self) -> str:
        """The phase of the newest entry in flight, or ENDED if there is none."""
        return self.newest().phase if self._in_flight else ENDED

    # Batches arrive, and leaders change

    def batch_arrived(self, batch: BatchToExecute, is_local: bool) -> bool:
        """Queue a batch, which `is_local` if it comes from our proposer. False unless we lead."""
        if not self.is_leader:
            return False
        entry = PendingEntry(batch)
        # Back-pressure may delay the rest of a round, which must not overtake the skipped timers.
        if is_local and self._is_timer_round_over:
            entry.skip_timers()
        self._queue[entry.batch_id] = entry
        return True

    def handoff_arrived(self, batch: BatchToExecute) -> None:
        """Queue a batch that the leader has left to this follower, to run on the applied state."""
        self._drop_in_flight()
        entry = PendingEntry(batch)
        self._queue[entry.batch_id] = entry

    def leadership_changed(self, is_leader: bool) -> None:
        """Forget everything, even half a batch. All nodes resend after a change of leader."""
        self.is_leader = is_leader
        self._queue.clear()
        self._drop_in_flight()

    # A batch starts

    def next_queued(self) -> PendingEntry | None:
        """The batch whose turn it is, or None if none may start. It stays until `dequeue`."""
        if not self._queue or self.has_barrier():
            return None
        change_bytes = 0
        for entry in self._in_flight:
            change_bytes += entry.change_bytes
        if change_bytes > IN_FLIGHT_BYTES_MAX:
            return None
        return next(iter(self._queue.values()))

    def has_barrier(self) -> bool:
        return len(self._in_flight) > 0 and self.newest().is_barrier

    def is_duplicate(self, queued: PendingEntry) -> bool:
        """Whether a batch must not run, because it is in flight or can no longer take effect."""
        for entry in self._in_flight:
            if queued.batch_id in entry.batch_ids:
                return True
        return self._distance(queued.batch_id) < 1

    def admit(self, queued: PendingEntry, has_only_calls: bool) -> bool:
        """Choose the form of a batch's entry. Returns False if the batch has to wait.

        A batch that changes the meaning of calls starts only when nothing else is in flight.
        """
        if queued.changes_meaning and self._in_flight:
            return False
        # The batches of a change set count together or not at all, so each must be in its turn.
        is_plain = has_only_calls and not queued.is_barrier
        queued.choose_entry_kind(is_plain and self._follows_in_order(queued))
        return True

    def may_join(self, queued: PendingEntry, is_rollout: bool) -> bool:
        """Whether a batch may join the newest entry. In a rollout, the nodes' programs differ."""
        return self.newest_phase() == OPEN and self._may_share(queued, is_rollout)

    def _may_share(self, entry: PendingEntry, is_rollout: bool) -> bool:
        if is_rollout or not (entry.is_change_set and self.is_leader):
            return False
        # A repeated batch may be the reason why its entry was skipped, and must not spoil another.
        if entry.is_repeated or entry.is_barrier or entry.skips_timers:
            return False
        return entry.payload_bytes < OPEN_BYTES_MAX

    def next_base(self, state_id: bytes) -> bytes:
        """The id that the state, which is now `state_id`, will have after the entries in flight."""
        for entry in self._in_flight:
            if entry.header is not None:
                state_id = entry.header.id
        return state_id

    def entry_started(self, entry: PendingEntry) -> None:
        """Put an entry in flight. The driver does so after its first time slice."""
        self._in_flight.append(entry)

    def dequeue(self, taken: PendingEntry) -> None:
        """Remove a batch that has started, has joined an entry, or is a duplicate.

        The rest of its session moves to the back. So the nodes take turns, and none of them times
        out behind another's backlog.
        """
        del self._queue[taken.batch_id]
        if len(self._queue) > 1:
            for batch_id in list(self._queue):
                if is_same_session(batch_id, taken.batch_id):
                    self._queue[batch_id] = self._queue.pop(batch_id)

    # Calls run

    def changes_seen_by(self, running: PendingEntry) -> list[list[list[StoreChange]]]:
        """The changes that an entry's next call must see on top of the stored state, by entry."""
        earlier = []
        for entry in self._in_flight:
            if entry is not running:
                earlier.append(entry.changes)
        return [*earlier, running.changes]

    def is_number_in_flight(self, running: PendingEntry, write: NumberedWrite) -> bool:
        """Whether a result that is not applied yet has used up or passed a RAFT.ONCE number."""
        for entry in self._in_flight:
            if entry.once_numbers.get(write.session, 0) >= write.number:
                return True
        return running.once_numbers.get(write.session, 0) >= write.number

    def holds_up_others(self, running: PendingEntry) -> bool:
        """Whether any other write is waiting for the current call of an entry."""
        if not self.is_leader:  # the leader has paused its whole queue for this handoff
            return True
        if running.batch.count > 1 or len(running.batches) > 1:
            return True
        return bool(self._queue.keys() - {running.batch_id})  # a copy of itself does not count

    def calls_finished(self, entry: PendingEntry, is_rollout: bool) -> bool:
        """Leave an entry open if it has room for more. After False, it must be sealed now."""
        execution = entry.execution
        is_full = (
            entry.payload_bytes + execution.results_bytes >= OPEN_BYTES_MAX
            or len(execution.calls) >= OPEN_CALLS_MAX
        )
        if is_full or not self._may_share(entry, is_rollout):
            return False
        entry.enter(OPEN)
        return True

    def timer_round_began(self) -> None:
        """This node is about to call all timers that are due."""
        self._is_timer_round_over = False

    def timer_was_slow(self, running: PendingEntry) -> None:
        """Skip the other timers of this round, or 200 slow ones would hold up all clients.

        They get no result and stay due, so the next round calls them behind the waiting writes.
        """
        self._is_timer_round_over = True
        for entry in (running, *self._queue.values()):
            entry.skip_timers()

    # Entries come back through the log

    def errors_of(self, entry_id: bytes) -> dict[int, RaftException]:
        """The exceptions of an entry's calls by position, if they were raised on this node."""
        for entry in self._in_flight:
            if entry.header is not None and entry.header.id == entry_id:
                return entry.errors
        return {}

    def entries_applied(self, state_id: bytes) -> bool:
        """Forget the entries that are done. Returns True if the others had to start over."""
        while self._in_flight and self._is_done(self._in_flight[0]):
            entry = self._in_flight.popleft()
            entry.enter(ENDED)

        # If the oldest results do not build on the applied state, something else has changed the
        # machines. They are going to be skipped, and we need not wait for that.
        for entry in self._in_flight:
            if entry.base is not None:
                if entry.base == state_id:
                    return False
                self._start_over(None)
                return True
        return False

    def entry_skipped(self, name: BatchId, header: ResultHeader | None, time_ms: int) -> bool:
        """Start over if a skipped log entry is one that we count on. Returns whether we did.

        `name`, `header` and `time_ms` are those of the log entry. It may as well be an earlier
        attempt at a batch that has started again since, which changes nothing.
        """
        for entry in self._in_flight:
            ours = entry.header
            is_this_attempt = ours is not None and header is not None and header.id == ours.id
            if not (is_this_attempt or entry.batch_id == name) or self._is_done(entry):
                continue

            if ours is None:
                # Without a header, copies cannot be told apart. If each of 50 old copies made all
                # 50 batches start over, the log would never catch up. So only a gap counts.
                if self._follows_in_order(entry):
                    return False
            elif not is_this_attempt and entry.phase != HANDED_OFF:
                continue  # only the results of a handoff come under another id than ours
            elif ours.has_expired(time_ms):
                entry.results_expired(time_ms)

            is_behind_gap = self._distance(entry.batch_id) > 1
            self._start_over(entry.batch_id if is_behind_gap else None)
            return True
        return False

    def proposals_lost(self) -> list[ExecutedBatch]:
        """Return the proposals to repeat, since Raft may have refused some. No call runs again."""
        proposals = []
        for entry in self._in_flight:
            entry.forget_sent_part()
            if entry.phase in (PROPOSED, HANDED_OFF):
                proposals.append(entry.proposal)
        return proposals

    def handoff_timed_out(self) -> None:
        """Stop waiting for the node that was to execute the newest entry."""
        entry = self.newest()
        if entry.newer_nid:  # another newer node can take the batch, or else this one
            self._start_over(None)
        else:  # only its own node can run it, and sends it again if it is alive
            self._in_flight.pop().enter(ENDED)
            self._drop_queued_session(entry.batch_id)

    def _start_over(self, behind_gap: BatchId | None) -> None:
        """Drop all results, and queue their batches again. A follower leaves that to the leader.

        `behind_gap` is a batch that came before its turn. Unless we have the batch that its session
        needs next, we drop that session's batches, which would only be skipped over and over.
        """
        waiting = {}
        for entry in self._in_flight:
            if self.is_leader and entry.expiries < EXPIRIES_MAX:
                for attempt in entry.next_attempts():
                    waiting[attempt.batch_id] = attempt
        self._drop_in_flight()

        # Sorting puts each session's batches in order, and lets the sessions take turns.
        waiting.update(self._queue)
        distances = {batch_id: self._distance(batch_id) for batch_id in waiting}
        in_order = sorted(waiting, key=distances.__getitem__)
        self._queue = {batch_id: waiting[batch_id] for batch_id in in_order}

        if behind_gap is not None:
            for batch_id, distance in distances.items():
                if distance == 1 and is_same_session(batch_id, behind_gap):
                    return
            self._drop_queued_session(behind_gap)

    def _drop_in_flight(self) -> None:
        while self._in_flight:
            self._in_flight.pop().enter(ENDED)

    def _drop_queued_session(self, member: BatchId) -> None:
        for batch_id in list(self._queue):
            if is_same_session(batch_id, member):
                del self._queue[batch_id]

    # Sessions

    def _distance(self, batch_id: BatchId) -> int:
        """1 for the batch that its session needs next, 2 for the one after, and so on.

        It is less than 1 if the batch is applied already, or if its session is over.
        """
        return self._sessions.distance(batch_id.incarnation, batch_id.start, batch_id.number)

    def _is_done(self, entry: PendingEntry) -> bool:
        """Whether none of an entry's batches can take effect any more."""
        for batch_id in entry.batch_ids:  # noqa: SIM110 - a cdef method cannot have a generator
            if self._distance(batch_id) >= 1:
                return False
        return True

    def _follows_in_order(self, entry: PendingEntry) -> bool:
        """Whether all earlier batches of its session are applied, or are in flight before it."""
        distance = self._distance(entry.batch_id)
        if distance <= 1:
            return True

        number = entry.batch_id.number
        missing = set(range(number - distance + 1, number))
        for earlier in self._in_flight:
            if earlier is entry:
                break
            for batch_id in earlier.batch_ids:
                if is_same_session(batch_id, entry.batch_id):
                    missing.discard(batch_id.number)
        return not missing
