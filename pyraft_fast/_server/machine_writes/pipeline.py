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

from typing import Final

from pyraft_fast._base.limits import KIB, MIB
from pyraft_fast._commands.envelope import NumberedWrite
from pyraft_fast._native._entry import has_payload
from pyraft_fast._server.machine_writes.apply import ChangeSet, OwnEntries
from pyraft_fast._server.machine_writes.entry import BatchId, PendingBatch, PendingEntry, Proposal
from pyraft_fast._server.writes.sessions import Sessions
from pyraft_fast._store.computed import ResultHeader
from pyraft_fast._store.results import StoreChange
from pyraft_fast.errors import RaftException

IN_FLIGHT_BYTES_MAX: Final = 8 * MIB  # no batch starts while more changes than this are in flight
OPEN_CALLS_MAX: Final = 64  # an entry with so many calls takes no further batch
OPEN_BYTES_MAX: Final = 256 * KIB  # nor does one whose calls and results are so long
EXPIRIES_MAX: Final = 50  # after so many expired results, a batch waits until it is sent again


class MachineWritePipeline(OwnEntries):
    """The queued batches and the entries in flight. `sessions` shows which batches are applied."""

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions
        self._queue: list[PendingBatch] = []  # in the order in which they will start
        self._in_flight: list[PendingEntry] = []
        self._is_timer_round_over = False
        self.is_leader = False

    def is_empty(self) -> bool:
        return not (self._queue or self._in_flight)

    def newest(self) -> PendingEntry | None:
        """The newest entry in flight, if there is any."""
        return self._in_flight[-1] if self._in_flight else None

    # Batches arrive, and leaders change

    def batch_arrived(self, batch: PendingBatch, is_local: bool) -> bool:
        """Queue a batch, which `is_local` if it comes from our proposer. False unless we lead."""
        if not self.is_leader:
            return False
        # Back-pressure may delay the rest of a round, which must not overtake the skipped timers.
        if is_local and self._is_timer_round_over:
            batch.skip_timers()
        self._enqueue(batch)
        return True

    def handoff_arrived(self, batch: PendingBatch) -> None:
        """Queue a batch that the leader has left to this follower, to run on the applied state."""
        self._drop_in_flight()
        self._enqueue(batch)

    def _enqueue(self, batch: PendingBatch) -> None:
        """Add a batch at the end of the queue, or in place of an earlier copy."""
        for at in range(len(self._queue)):
            queued = self._queue[at]
            if queued.id.is_same(batch.id):
                self._queue[at] = batch
                return
        self._queue.append(batch)

    def leadership_changed(self, is_leader: bool) -> None:
        """Forget everything, even half a batch. All nodes resend after a change of leader."""
        self.is_leader = is_leader
        self._queue = []
        self._drop_in_flight()

    # A batch starts

    def next_queued(self) -> PendingBatch | None:
        """The batch whose turn it is, or None if none may start. It stays until `dequeue`."""
        if not self._queue or self.has_barrier():
            return None
        change_bytes = 0
        for entry in self._in_flight:
            change_bytes += entry.change_bytes
        return None if change_bytes > IN_FLIGHT_BYTES_MAX else self._queue[0]

    def has_barrier(self) -> bool:
        newest = self.newest()
        return newest is not None and newest.is_barrier

    def is_duplicate(self, queued: PendingBatch) -> bool:
        """Whether a batch must not run, because it is in flight or can no longer take effect."""
        for entry in self._in_flight:
            for batch in entry.batches:
                if batch.id.is_same(queued.id):
                    return True
        return self._distance(queued.id) < 1

    def admit(self, queued: PendingBatch) -> bool:
        """Choose the form of a tallied batch's entry. Returns False if the batch has to wait.

        A batch that changes the meaning of calls starts only when nothing else is in flight.
        """
        if queued.changes_meaning and self._in_flight:
            return False
        # The batches of a change set count together or not at all, so each must be in its turn.
        queued.choose_form(queued.has_only_calls and self._follows_in_order(queued.id, None))
        return True

    def entry_to_join(self, queued: PendingBatch, is_rollout: bool) -> PendingEntry | None:
        """The open entry, if a batch may join it. In a rollout, the nodes' programs differ."""
        newest = self.newest()
        is_open = newest is not None and newest.is_open()
        return newest if is_open and self._may_share(queued, is_rollout) else None

    def _may_share(self, batch: PendingBatch, is_rollout: bool) -> bool:
        if is_rollout or not (batch.is_change_set and self.is_leader):
            return False
        # A repeated batch may be the reason why its entry was skipped, and must not spoil another.
        if batch.is_repeated or batch.skips_timers:
            return False
        return len(batch.payload) < OPEN_BYTES_MAX

    def next_base(self, state_id: bytes) -> bytes:
        """The id that the state, which is now `state_id`, will have after the entries in flight."""
        for entry in self._in_flight:
            if entry.header is not None:
                state_id = entry.header.id
        return state_id

    def entry_started(self, entry: PendingEntry) -> None:
        """Put an entry in flight. The driver does so after its first time slice."""
        self._in_flight.append(entry)

    def dequeue(self) -> None:
        """Remove the first batch, which has started, has joined an entry, or is a duplicate.

        The rest of its session moves to the back. So the nodes take turns, and none of them times
        out behind another's backlog.
        """
        taken = self._queue[0]
        del self._queue[0]
        if len(self._queue) > 1:
            self._queue += self._take_session(taken.id)

    def _take_session(self, member: BatchId) -> list[PendingBatch]:
        """Remove a session's batches from the queue, and return them."""
        taken = []
        others = []
        for batch in self._queue:
            if batch.id.has_session_of(member):
                taken.append(batch)
            else:
                others.append(batch)
        self._queue[:] = others
        return taken

    # Calls run

    def changes_seen_by(self, running: PendingEntry) -> list[list[list[StoreChange]]]:
        """The changes that an entry's next call must see on top of the stored state, by entry."""
        seen = []
        for entry in self._in_flight:
            if entry is not running:
                seen.append(entry.changes)
        if running.changes:
            seen.append(running.changes)
        return seen

    def is_number_in_flight(self, running: PendingEntry, write: NumberedWrite) -> bool:
        """Whether a result that is not applied yet has used up or passed a RAFT.ONCE number."""
        for entry in self._in_flight:
            if entry.has_used(write):
                return True
        return running.has_used(write)

    def holds_up_others(self, running: PendingEntry) -> bool:
        """Whether any other write is waiting for the current call of an entry."""
        if not self.is_leader:  # the leader has paused its whole queue for this handoff
            return True
        if running.first.count > 1 or len(running.batches) > 1:
            return True
        for batch in self._queue:  # noqa: SIM110 - a cdef method cannot have a generator
            if not batch.id.is_same(running.first.id):  # a copy of itself does not count
                return True
        return False

    def calls_finished(self, entry: PendingEntry, is_rollout: bool) -> bool:
        """Leave an entry open if it has room for more. After False, it must be sealed now."""
        is_full = entry.size_bytes >= OPEN_BYTES_MAX or len(entry.calls) >= OPEN_CALLS_MAX
        if is_full or entry.is_barrier or not self._may_share(entry.first, is_rollout):
            return False
        entry.leave_open()
        return True

    def timer_round_began(self) -> None:
        """This node is about to call all timers that are due."""
        self._is_timer_round_over = False

    def timer_was_slow(self, running: PendingEntry) -> None:
        """Skip the other timers of this round, or 200 slow ones would hold up all clients.

        They get no result and stay due, so the next round calls them behind the waiting writes.
        """
        self._is_timer_round_over = True
        for batch in (running.first, *self._queue):
            batch.skip_timers()

    # Entries come back through the log

    def change_set_of(self, record: bytes | memoryview) -> ChangeSet | None:
        for entry in self._in_flight:
            proposal = entry.proposal
            if proposal is not None and has_payload(record, proposal.payload):
                return entry.change_set
        return None

    def errors_of(self, entry_id: bytes) -> dict[int, RaftException]:
        for entry in self._in_flight:
            if entry.header is not None and entry.header.id == entry_id:
                return entry.errors
        return {}

    def entries_applied(self, state_id: bytes) -> bool:
        """Forget the entries that are done. Returns True if the others had to start over."""
        while self._in_flight and self._is_done(self._in_flight[0]):
            entry = self._in_flight[0]
            del self._in_flight[0]
            entry.end()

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
            first = entry.first.id
            is_this_attempt = ours is not None and header is not None and header.id == ours.id
            if not (is_this_attempt or first.is_same(name)) or self._is_done(entry):
                continue

            if ours is None:
                # Without a header, copies cannot be told apart. If each of 50 old copies made all
                # 50 batches start over, the log would never catch up. So only a gap counts.
                if self._follows_in_order(first, entry):
                    return False
            elif not is_this_attempt and not entry.is_handed_off():
                continue  # only the results of a handoff come under another id than ours
            elif ours.has_expired(time_ms):
                entry.results_expired(time_ms)

            self._start_over(first if self._distance(first) > 1 else None)
            return True
        return False

    def proposals_lost(self) -> list[Proposal]:
        """Return the proposals to repeat, since Raft may have refused some. No call runs again."""
        proposals = []
        for entry in self._in_flight:
            entry.forget_sent_part()
            if entry.proposal is not None and (entry.is_proposed() or entry.is_handed_off()):
                proposals.append(entry.proposal)
        return proposals

    def handoff_timed_out(self) -> None:
        """Stop waiting for the node that was to execute the newest entry."""
        entry = self._in_flight[-1]
        if entry.first.newer_nid:  # another newer node can take the batch, or else this one
            self._start_over(None)
        else:  # only its own node can run it, and sends it again if it is alive
            self._in_flight.pop()
            entry.end()
            self._take_session(entry.first.id)

    def _start_over(self, behind_gap: BatchId | None) -> None:
        """Drop all results, and queue their batches again. A follower leaves that to the leader.

        `behind_gap` is a batch that came before its turn. Unless we have the batch that its session
        needs next, we drop that session's batches, which would only be skipped over and over.
        """
        queued = self._queue
        self._queue = []
        for entry in self._in_flight:
            if self.is_leader and entry.expiries < EXPIRIES_MAX:
                self._queue += entry.next_attempts()
        self._drop_in_flight()
        for batch in queued:
            self._enqueue(batch)

        # Sorting puts each session's batches in order, and lets the sessions take turns.
        self._queue.sort(key=getattr(self, "_rank"))  # noqa: B009 - a cpdef method
        if behind_gap is not None:
            for batch in self._queue:
                if batch.id.has_session_of(behind_gap) and self._distance(batch.id) == 1:
                    return
            self._take_session(behind_gap)

    def _drop_in_flight(self) -> None:
        for entry in self._in_flight:
            entry.end()
        self._in_flight = []

    # Sessions

    def _distance(self, batch: BatchId) -> int:
        """1 for the batch that its session needs next, 2 for the one after, and so on.

        It is less than 1 if the batch is applied already, or if its session is over.
        """
        return self._sessions.distance(batch.incarnation, batch.start, batch.number)

    def _rank(self, batch: PendingBatch) -> int:
        return self._distance(batch.id)

    def _is_done(self, entry: PendingEntry) -> bool:
        """Whether none of an entry's batches can take effect any more."""
        for batch in entry.batches:  # noqa: SIM110 - a cdef method cannot have a generator
            if self._distance(batch.id) >= 1:
                return False
        return True

    def _follows_in_order(self, later: BatchId, own_entry: PendingEntry | None) -> bool:
        """Whether all earlier batches of a session are applied, or are in flight before this one.

        `own_entry` is the entry of the batch, unless that is still queued.
        """
        missing_count = self._distance(later) - 1
        for entry in self._in_flight:
            if entry is own_entry:
                break
            for batch in entry.batches:  # no batch is in flight twice
                is_earlier = batch.id.has_session_of(later) and batch.id.number < later.number
                if is_earlier and self._distance(batch.id) >= 1:
                    missing_count -= 1
        return missing_count <= 0
