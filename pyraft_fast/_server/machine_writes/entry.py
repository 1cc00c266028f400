"""A future log entry while it is on the stage: its batches, their calls and the results."""

from __future__ import annotations

from math import inf
from typing import Any, Final, Literal, TypeAlias

from pyraft_fast._commands.state.computed import ResultHeader
from pyraft_fast._commands.state.results import (
    Result,
    StoreChange,
    UsedNumbers,
    pack_change_set,
    pack_results,
)
from pyraft_fast._ipc.pipe import BatchToExecute, ExecutedBatch
from pyraft_fast._native._entry import ANY_SENDER
from pyraft_fast._server.machine_writes.routing import Calls, CallTally
from pyraft_fast.errors import RaftException, check

Key: TypeAlias = tuple[int, int, int]  # a batch's incarnation, start and number
EMPTY_ENTRY: Final = ExecutedBatch(0, 0, 0, 0, 0, b"")

Phase: TypeAlias = Literal[
    "queued", "computing", "open", "early", "in parts", "proposed", "handed off", "ended"
]
QUEUED: Final = "queued"
COMPUTING: Final = "computing"  # its calls are running, perhaps over several time slices
OPEN: Final = "open"  # they have run, and another batch may join the entry
EARLY: Final = "early"  # they have run for a time that has yet to come; see `note_expiry`
IN_PARTS: Final = "in parts"  # long results go ahead in entries of their own
PROPOSED: Final = "proposed"
HANDED_OFF: Final = "handed off"  # another node computes it; see `handoff`
ENDED: Final = "ended"  # it is applied, or dropped. Another attempt gets a new `Staged`
NEXT_PHASES: Final[dict[Phase, tuple[Phase, ...]]] = {
    QUEUED: (COMPUTING, PROPOSED, HANDED_OFF),
    COMPUTING: (OPEN, PROPOSED, EARLY, IN_PARTS, HANDED_OFF, ENDED),
    OPEN: (COMPUTING, PROPOSED, EARLY, IN_PARTS, ENDED),
    EARLY: (PROPOSED, IN_PARTS, ENDED),
    IN_PARTS: (ENDED,),
    PROPOSED: (ENDED,),
    HANDED_OFF: (ENDED,),
    ENDED: (),
}


class Progress:
    """The calls of an entry, and the results of those before `done`."""

    def __init__(self, term: int, began: float) -> None:
        self.positions: list[int] = []  # each call's position among the entry's commands
        self.words: list[list[Any]] = []
        self.onces: list[Any] = []  # the words of RAFT.ONCE, for a call that it wraps
        self.done = 0
        self.batch_at = 0  # the first call of the newest batch
        self.is_held = False  # a child is testing the next call
        self.results: dict[int, Result] = {}  # by position, like `errors` and `sessions`
        self.errors: dict[int, RaftException] = {}
        self.sessions: UsedNumbers = {}  # the session numbers that the calls use up
        self.results_bytes = 0
        self.term = term
        self.began = began
        self.now_ms = 0  # see `ResultHeader`
        self.since_ms = 0
        self.until_ms = 0

    def add(self, calls: Calls) -> None:
        """Add the calls of a batch. Only a batch that consists of calls can have one behind it."""
        self.batch_at = len(self.words)
        for position, call in calls.items():
            self.positions.append(self.batch_at + position)
            self.words.append(call.words)
            self.onces.append(call.wrapped)

    def limit(self, until_ms: int) -> None:
        """The results hold only before this time, unless it is 0."""
        if until_ms and not 0 < self.until_ms <= until_ms:
            self.until_ms = until_ms

    def encode(self, is_change_set: bool) -> bytes:
        """Encode the results for a `ResultHeader`."""
        if is_change_set:
            return pack_change_set(len(self.words), self.results, self.sessions)
        return pack_results(self.results)


NO_PROGRESS: Final = Progress(0, 0.0)


class Staged(CallTally):
    """A batch, any that have joined it, and their results. The tally is that of the first."""

    def __init__(self, batch: BatchToExecute) -> None:
        self.phase: Phase = QUEUED
        self.batch = batch
        self.key: Key = batch.incarnation, batch.start, batch.batch
        self.session = batch.incarnation, batch.start
        self.batches = [batch]
        self.keys = [self.key]
        self.payload_bytes = len(batch.payload)
        self.is_change_set = False
        self.is_repeated = False  # an entry with this batch was skipped, so it gets one of its own
        self.misses = 0  # how often its results expired before the entry was stamped
        self.took_ms = 0
        self.early_ms = 0  # its calls run for a time that is this far ahead
        self.callers_until_ms = inf  # the earliest deadline among the calls that have run
        self.header: ResultHeader | None = None  # None if there is nothing to compute
        self.entry = EMPTY_ENTRY  # sealing sets the entry
        self.parts: list[bytes] = []
        self.parts_sent = 0
        self.changes: list[list[StoreChange]] = []
        self.change_bytes = 0  # roughly the memory that those take
        # The numbers that the entry uses up, by RAFT.ONCE session.
        self.numbers: dict[str, int] = {}
        self.is_barrier = False  # nothing can be computed until it is applied
        self.skips_timers = False
        self.newer_nid = ""  # the node that gets it if a call meets unknown fields
        self.progress = NO_PROGRESS  # only the phases COMPUTING and OPEN have one
        self.base: bytes | None = None  # the state that its calls ran on, if they ran here

    def enter(self, phase: Phase) -> None:
        """Go on to the next phase."""
        if phase not in NEXT_PHASES[self.phase]:
            check(False, "a staged batch takes its phases in order", self.phase, phase)
        self.phase = phase

    def add_result(self, position: int, result: Result) -> None:
        """Keep the result of the call at this position of the entry."""
        progress = self.progress
        result.changed_before = len(self.changes)
        progress.results[position] = result
        progress.results_bytes += len(result.data)
        if result.changes:
            self.changes.append(result.changes)
        if result.is_error:
            progress.errors[position] = result.answer

    def drop_results(self) -> None:
        """Forget what its calls have done."""
        self.progress = NO_PROGRESS
        self.base = None
        self.changes = []
        self.numbers = {}

    def join(self, other: Staged) -> None:
        """Take another batch into this entry."""
        self.batches.append(other.batch)
        self.keys.append(other.key)
        self.payload_bytes += other.payload_bytes

    def note_expiry(self, time_ms: int) -> None:
        """The results had expired when the entry was stamped. Plan the next attempt.

        Suppose the calls take 100 ms, and one of the items that they see expires every 10 ms. They
        can only succeed if they run for the time at which they will be done, and their entry waits
        until then. But a call whose deadline comes before that would not run, and the stage would
        wait for nothing.
        """
        self.misses += 1
        needed_ms = self.took_ms * 5 // 4
        self.early_ms = needed_ms if time_ms + needed_ms < self.callers_until_ms else 0

    def anew(self) -> list[Staged]:
        """Its batches without their results, for another attempt."""
        again = []
        for batch in self.batches:
            staged = Staged(batch)
            staged.is_repeated = True
            staged.misses = self.misses
            staged.early_ms = self.early_ms
            again.append(staged)
        return again

    def places(self) -> list[list[int]]:
        """The `batches` of a `ResultHeader`."""
        if not self.is_change_set:
            return []
        return [[sent.incarnation, sent.start, sent.batch, sent.count] for sent in self.batches]

    def entry_with(self, header: ResultHeader) -> ExecutedBatch:
        """The log entry. It is named after its first batch, unless it has several senders."""
        key = self.key
        count = 1
        pieces = [header.encode()]
        for batch in self.batches:
            count += batch.count
            pieces.append(batch.payload)
            if batch.incarnation != self.batch.incarnation:
                key = ANY_SENDER, 0, 0
        return ExecutedBatch(*key, count, header.since_ms, b"".join(pieces))
