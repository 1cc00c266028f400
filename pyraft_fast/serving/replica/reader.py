"""How reads run, and writes that change nothing, at their place between the writes of their origin.

A write that would change nothing need not go through the log. A row's `idle` is a read that gives
the answer of such a write, and NotImplemented where there is something to change. A write that is
taken for idle waits for a linearizable round as a read does, whatever the level of its origin; then
it is looked at, and the log would have given it the same answer at that place. If there is
something to change it becomes a write, with what its origin sent behind it.

That pays where nearly all writes of a row are idle, for one that is not costs a round and a place
in the log. So a row has a score: writes are looked at now and then until many in a row were idle,
then all are taken for idle, and each one that was not takes away what several had earned.
"""

from __future__ import annotations

from typing import Any, Final

from pyraft_fast._ahead import warm_reads
from pyraft_fast._system import monotonic_ns, tick_ns
from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future
from pyraft_fast.serving.divergence.holding import Holder
from pyraft_fast.serving.host import Host
from pyraft_fast.serving.replica.bounds import bounds
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.propose import ANSWER_SECONDS, Proposer
from pyraft_fast.serving.replica.reads import ReadQueue
from pyraft_fast.serving.replica.rounds import Barrier, ReadGroup, Rounds
from pyraft_fast.serving.replica.row import Row
from pyraft_fast.serving.replica.timing import Stopwatch
from pyraft_fast.worker.gate import still_loading

PATIENCE_SECONDS: Final = 0.1  # of admitted reads that a load holds up
IDLE_SCORE_MAX: Final = 48
IDLE_SCORE_MIN: Final = 16  # to be taken for idle
IDLE_FINE: Final = 16  # for a write that would change something
IDLE_REST: Final = 3  # writes of a row that are not looked at after one that was, below that score
IDLE_REST_VAIN: Final = 15  # and after one in vain


class Reader:
    """The reads of one node. Loop thread only."""

    def __init__(
        self, host: Host, proposer: Proposer, read_queue: ReadQueue, stopwatch: Stopwatch
    ) -> None:
        self.host = host
        self.gate = host.store.databases.gate
        self.proposer = proposer
        self.read_queue = read_queue
        self.stopwatch = stopwatch
        self.holder: Holder | None = None  # keeps answers back until they are known to be right
        self.postponed: list[Origin] = []  # their reads run when the data are complete
        self.reading = False  # read handlers are running
        self.alone = False  # an admin command is running, and may send commands of its own
        self._patient_until = 0.0

    def run_alone(self, origin: Origin, row: Row, words: list[Any]) -> Any:
        """Run an admin command now, at the newest time that this node knows."""
        self.alone = True
        try:
            with self.host.data_lock:
                self.host.store.begin_read(self.read_queue.clock_ms)
                return self.stopwatch.run(row, self.host, words, origin)
        finally:
            self.alone = False

    def catch_up(self) -> Future:
        """Done when this node has every write that was acknowledged before, or with an error."""
        if self.gate.closed is None:
            return Barrier(self.read_queue.linearizable).future
        refused = Future()
        refused.set(self.gate.closed)
        return refused

    def backdate(self, since: float) -> None:
        """Commands that were just queued have waited at the gate, which counts to their time."""
        batch = self.proposer.open
        batch.born = min(batch.born, since)
        for rounds in (self.read_queue.linearizable, self.read_queue.lease):
            rounds.open.deadline = min(rounds.open.deadline, since + ANSWER_SECONDS)

    def begin_load(self, now: float) -> None:
        """The data are incomplete from now on."""
        self.gate.loading = True
        self._patient_until = now + PATIENCE_SECONDS

    def sweep(self, now: float) -> None:
        """Refuse the reads that a load has held up for too long."""
        if self.postponed and now >= self._patient_until:
            self.go_on(still_loading())

    def go_on(self, error: RaftException | None = None) -> None:
        """Let the reads run that a load has held up, or answer them with `error`."""
        postponed, self.postponed = self.postponed, []
        refused = ReadGroup("", confirmed=True)  # later reads share their own groups
        refused.error = error
        for origin in postponed:
            for _, row, words in () if error is None else origin.withdraw_reads():
                origin.queue_read(refused, row, words)
            origin.wake(self.proposer.dirty)

    def read(self, origin: Origin, row: Row, words: list[Any]) -> None:
        """Put a read where it belongs: into the open batch, into this turn's group, or done."""
        if self.proposer.may_ride(origin):
            self.proposer.ride(origin, row, words)
        else:
            self.run_joined(origin, self.join(origin, row, words, None))

    def join(
        self, origin: Origin, row: Row, words: list[Any], group: ReadGroup | None
    ) -> ReadGroup:
        """Let a read wait in its group; `group` is the one that the read before it joined."""
        if group is None:
            group = self._group_of(origin.level, origin)
        else:
            group.count += 1
        origin.queue_read(group, row, words)
        return group

    def _group_of(self, level: Any, origin: Origin) -> ReadGroup:
        if isinstance(level, Rounds):
            rounds = level  # of that type where this is compiled, which is quicker
            return rounds.join(origin)
        group: ReadGroup = level.join(origin)
        return group

    def run_joined(self, origin: Origin, group: ReadGroup | None) -> ReadGroup | None:
        """Run reads whose group needs no round, if they are next in order; returns what may go on.

        That is a group which waits for its round; the next read asks anew whether it needs one.
        """
        if group is None or not group.confirmed:
            return group
        if origin.reads and not origin.writing_paused and origin.may_read():
            self.run_reads(origin)
        return None

    def run_reads(self, origin: Origin) -> None:
        """Execute the reads of an origin that are confirmed and next in order."""
        reads = origin.reads
        group = reads[0][0]
        if not group.confirmed or not origin.may_read():
            return
        host = self.host
        stopwatch = self.stopwatch
        warm = 0  # reads that come next and had their keys looked up
        self.reading = True
        stopwatch.start()
        try:
            with host.data_lock:
                host.store.begin_read(self.read_queue.clock_ms)
                while reads:
                    group, row, words = reads[0]
                    if not group.confirmed:
                        break
                    if group.error is None and self.gate.loading:
                        self.postponed.append(origin)
                        break
                    if warm == 0:
                        warm = warm_reads(host.store.data, reads)
                    warm -= 1
                    if not row.write:
                        origin.pop_read(row)
                        if group.error is None:
                            tally = row.tally
                            is_timed = tally.rest == 0 or stopwatch.is_exact
                            began = monotonic_ns() if is_timed else 0
                            tally.rest -= 1
                            value = row.perform(host, words)
                            now = tick_ns()
                            if began or now != stopwatch.since:
                                stopwatch.end(tally, began, now, words, origin)
                        else:
                            value = group.error
                            row.tally.fail(value)
                        origin.take(value, row)
                    elif not self._answer_idle(origin, group, row, words):
                        reads = origin.reads
                        warm = 0
                        if not origin.may_read():
                            break
                    if len(origin.out) > bounds.output_bytes_pause and origin.crowded():
                        break
        finally:
            self.reading = False

    # Writes that change nothing

    def is_idle(self, origin: Origin, row: Row, words: list[Any]) -> bool:
        """Whether to take a write for idle, as others of its row were.

        One behind a write that its origin has in the open batch goes with that.
        """
        if len(words) < row.idle_least or origin.batch_serial == self.proposer.serial:
            return False
        if row.idle is None or (row.idle_if is not None and not row.idle_if(words)):
            return False  # SET ... EX neither waits for a round nor lowers the score of SET ... NX
        if row.idle_score >= IDLE_SCORE_MIN:
            return True
        if row.idle_rest > 0:
            row.idle_rest -= 1
        else:
            self.sample_idle(row, words)
        return False

    def join_idle(
        self, origin: Origin, row: Row, words: list[Any], group: ReadGroup | None
    ) -> ReadGroup | None:
        """Let it wait for a round; `group` is what reads of its origin may go on to join."""
        level = self.read_queue.linearizable
        if origin.level is level:
            return self.join(origin, row, words, group)
        origin.queue_read(level.join(origin), row, words)
        return group

    def write_idle(self, origin: Origin, row: Row, words: list[Any]) -> bool:
        """Take an in-process write for idle; False where it is to be put into a batch.

        Only of ASCII words, as the log may refuse others. It is not looked at: that could
        be in the middle of a handler.
        """
        if row.idle is None or row.idle_score < IDLE_SCORE_MIN:
            return False
        if len(words) < row.idle_least or (row.idle_if is not None and not row.idle_if(words)):
            return False
        if origin.batch_serial == self.proposer.serial:
            return False
        for word in words:
            if type(word) is not str or not word.isascii():
                return False
        self.join_idle(origin, row, words, None)
        return True

    def _answer_idle(self, origin: Origin, group: ReadGroup, row: Row, words: list[Any]) -> bool:
        """The next read of an origin is such a write, and its round is over.

        False: it is a write now.
        """
        value = group.error
        if value is None:
            value = self._try_idle(row, words)
            if value is NotImplemented:
                if self.gate.closed is None:
                    self.proposer.propose_queued(origin)
                    return False
                value = self.gate.closed
        origin.pop_read(row)
        origin.take(value, row)
        return True

    def sample_idle(self, row: Row, words: list[Any]) -> None:
        """For the score alone, as a read that runs now."""
        self.reading = True
        try:
            with self.host.data_lock:
                self.host.store.begin_read(self.read_queue.clock_ms)
                self._try_idle(row, words)
        finally:
            self.reading = False

    def _try_idle(self, row: Row, words: list[Any]) -> Any:
        """What a write answers if it changes nothing; NotImplemented if it may. Keeps the score."""
        value: Any = NotImplemented
        try:
            if row.idle is not None:
                value = row.idle(self.host, words)
        except RaftException:
            pass
        except BaseException as error:
            row.failure(error)
        if value is NotImplemented:
            row.idle_score = max(row.idle_score - IDLE_FINE, 0)
            row.idle_rest = IDLE_REST_VAIN
        else:
            row.idle_score = min(row.idle_score + 1, IDLE_SCORE_MAX)
            row.idle_rest = IDLE_REST
        return value
