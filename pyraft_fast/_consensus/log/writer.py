"""Group commit: all waiting log writes go to disk together, with one sync.

Jobs complete in the order they were submitted. While one group is being written, new jobs
accumulate into the next, so a slow disk makes groups larger instead of the queue longer. Errors are
final: after a failed write or sync the disk's contents are unknown, so the node stops.

Groups go to the WAL writer, a thread outside the interpreter that writes each in one system call.
Longer jobs (a new segment, a `CallJob`, syncing earlier unsynced writes) go to the helper, a Python
thread. Only one of the two works at a time, so both can use the Wal, which allows a single writer.

If its jobs allow it (`may_wait`) and the disk has been fast lately, the loop writes a small group
itself. That is cheaper than waking the WAL writer and being woken by it. A leader with peers
cannot do that, but their replies wake it anyway, so its writes may end quietly (`is_quiet`).

If there is no space for another segment, the jobs stay queued and are retried for as long as
`on_full` allows. Only `compact` runs in the meantime, since it frees space.

A killed process loses nothing in any sync mode. A power failure may lose:

    always     nothing
    everysec   up to a second of acknowledged writes
    never      whatever the kernel had not written

A new term or vote is synced in every mode, because forgetting one could elect two leaders.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from threading import Thread
from typing import Final, NamedTuple

from pyraft_fast._consensus.event_loop import poller_of
from pyraft_fast._consensus.log.wal import Wal
from pyraft_fast._consensus.system import OS, ConsensusSystem
from pyraft_fast._ipc.loop import soon
from pyraft_fast._native._queues import Numbers, Queue
from pyraft_fast._native._wire import HardState
from pyraft_fast._storage.disk import FULL
from pyraft_fast.errors import StorageError

ALWAYS: Final = "always"
EVERYSEC: Final = "everysec"
NEVER: Final = "never"
SYNC_SECONDS: Final = 1.0
REST_SECONDS: Final = 0.3  # idle time before the log is sealed
PREPARE_AGAIN_SECONDS: Final = 5.0
FULL_AGAIN_SECONDS: Final = 0.1  # between tries on a full disk
QUICK_US_MAX: Final = 1000  # the loop writes a group itself if recent ones took at most this
QUICK_BYTES_MAX: Final = 1 << 16  # and if it is no larger
SYNC_CLASSES: Final = 26  # histogram buckets; each doubles, and the last is unbounded
SLOW_US: Final = 50_000  # cap on one sample, so that 40 quick writes outweigh it


class WriteJob:
    """Append records with consecutive indexes, together with a hard state.

    `first_index` is the index of records[0], if any. `may_wait` allows the loop to block briefly.
    `is_quiet` means that `done` can wait for the next call of `LogWriter.listen`.
    """

    state: HardState
    records: list[bytes]
    first_index: int
    done: Callable[[], None]
    may_wait: bool
    is_quiet: bool


def write_job(
    state: HardState, records: list[bytes], first_index: int, done: Callable[[], None]
) -> WriteJob:
    """A write that may not block the loop, and is reported at once."""
    job = WriteJob.__new__(WriteJob)
    job.state, job.records, job.first_index, job.done = state, records, first_index, done
    job.may_wait = job.is_quiet = False
    return job


class CallJob(NamedTuple):
    """Run `call` on the helper thread between groups, then `done` on the loop."""

    call: Callable[[], object]
    done: Callable[[], None]


class AfterJob(NamedTuple):
    """Call `done` once all earlier jobs have completed."""

    done: Callable[[], None]


Job = WriteJob | CallJob | AfterJob


class WalStats(NamedTuple):
    """Counts since startup. Times are in microseconds, for writing and syncing a group."""

    groups: int
    fsyncs: int
    fsync_us_mean: int
    fsync_us_max: int
    syncs: list[int]  # how many took less than 1 us, 2, 4, 8 ...; each is counted once


def _give_up(error: StorageError) -> StorageError | None:
    """The default `on_full`: fail at once."""
    return error


class LogWriter:
    """Carries out Write and Call jobs in order. Loop thread only."""

    def __init__(
        self,
        wal: Wal,
        fsync: str,
        on_error: Callable[[BaseException], None],
        on_warning: Callable[[str], None],
        system: ConsensusSystem = OS,
    ) -> None:
        self._system = system
        self._poller = poller_of(system)
        self._wal = wal
        self._fsync = fsync
        self._syncs_always = fsync == ALWAYS
        self._on_error = on_error
        self._on_warning = on_warning
        self._loop = asyncio.get_running_loop()

        self._wakeup = system.make_wakeup()
        # Zeros are written ahead.
        self._wal_writer = system.make_wal_writer(self._wakeup, blank_behind=True)
        self._helper = system.make_helper(self._helped)
        self._poller.add_wakeup(self._wakeup, self._written)
        self._next_group_callback = self._start_next_group

        self._jobs: Queue[Job] = Queue()  # until they are reported
        self._taken = 0  # how many of them are in progress, as one group
        self._is_busy = False  # the WAL writer or the helper is at work, or is being reported
        self._is_writing = False  # the WAL writer has the group
        self._is_synced = False  # the WAL writer's current write includes a sync
        self._is_same_file = False  # the next write goes to the file of the WAL writer's latest
        self._is_quiet = False  # the current write will not wake this loop
        self._is_tidy = False  # no segment needs to be made or deleted
        self._usual_us = 2.0 * QUICK_US_MAX  # average write time; assume slow at first
        self._is_stopped = self._is_finished = False
        self._is_lost = False  # a job has failed

        self._state: HardState | None = None  # of the latest group
        self._dirty_since: float | None = None  # when the oldest unsynced group was written
        self._is_sealed = True
        self._written_at = 0.0
        self._idle_timer: asyncio.TimerHandle | None = None
        self._upkeep: Thread | None = None
        self._upkeep_not_before = 0.0

        self.on_full: Callable[[StorageError], StorageError | None] = _give_up
        self.on_reported: Callable[[], None] = lambda: None  # called after a group's last job
        self._is_blocked = False  # there was no room a moment ago
        self._full_timer: asyncio.TimerHandle | None = None
        self._keep_from = self._kept_from = 0  # the wanted and the actual start of the log

        self._syncs = Numbers()
        for _ in range(SYNC_CLASSES):
            self._syncs.append(0)
        self._groups = self._fsyncs = self._fsync_us_sum = self._fsync_us_max = 0

    def attach_driver(
        self,
        *,
        on_full: Callable[[StorageError], StorageError | None],
        on_reported: Callable[[], None],
    ) -> None:
        self.on_full = on_full
        self.on_reported = on_reported

    def is_idle(self) -> bool:
        """Whether every submitted job has been reported."""
        return self._jobs.size == 0

    def submit(self, job: Job) -> None:
        """Queue a job."""
        self._jobs.append(job)
        if not self._is_busy:
            self._advance()
        elif isinstance(job, WriteJob):
            job.is_quiet = False  # the call of `listen` may come before its write begins

    def listen(self) -> None:
        """Report a quiet write if it is done, or else as soon as it is."""
        if self._is_quiet and not self._is_stopped:
            self._is_quiet = False
            if self._wal_writer.listen():
                self._written()

    def compact(self, keep_from: int) -> None:
        """Drop the log before `keep_from`. This goes ahead of jobs, which may need the space."""
        self._keep_from = max(self._keep_from, keep_from)
        self._upkeep_not_before = 0.0
        self._advance()

    def halt(self) -> None:
        """Start no more jobs, so that this node acknowledges nothing more."""
        self._is_stopped = self._is_lost = True

    def stats(self) -> WalStats:
        """Counts for INFO."""
        mean = self._fsync_us_sum // self._fsyncs if self._fsyncs else 0
        syncs = [self._syncs.at(place) for place in range(SYNC_CLASSES)]
        return WalStats(self._groups, self._fsyncs, mean, self._fsync_us_max, syncs)

    def stop(self, seconds_max: float) -> bool:
        """Finish all jobs without reporting them, and stop. Returns False on a timeout."""
        self._is_stopped = True
        self._poller.remove_wakeup(self._wakeup)
        if self._idle_timer is not None:
            self._idle_timer.cancel()
        if self._full_timer is not None:
            self._full_timer.cancel()
        self._helper.run(partial(self._finish, seconds_max))
        is_over = self._helper.stop(seconds_max) and self._wal_writer.stop(seconds_max)
        is_over = is_over and self._is_finished
        if self._upkeep is not None:
            self._upkeep.join(seconds_max)
            is_over = is_over and not self._upkeep.is_alive()
        return is_over

    # The next group

    def _advance(self) -> None:
        """Start the next piece of work, unless one is in progress."""
        while not self._is_busy and not self._is_stopped:
            if self._keep_from > self._kept_from:
                self._help(self._compact)
                return
            if self._is_blocked or not self._jobs.size:
                return
            job = self._jobs.at(0)
            if self._is_sync_due():
                self._help(self._sync)
                return

            self._taken, self._is_busy = 1, True
            if isinstance(job, WriteJob):
                self._begin(job if self._jobs.size == 1 else self._gather(job))
            elif isinstance(job, CallJob):
                self._help(partial(self._call, job.call))
            else:
                self._report()
                self._is_busy = False

    def _gather(self, first: WriteJob) -> WriteJob:
        """Take as many of the following jobs as can share one write, and return that write."""
        group = write_job(first.state, first.records[:], first.first_index, first.done)
        group.may_wait = first.may_wait
        while self._taken < self._jobs.size:
            queued = self._jobs.at(self._taken)
            if isinstance(queued, WriteJob):
                job = queued
                if not group.records:
                    group.first_index = job.first_index
                elif job.records and job.first_index != group.first_index + len(group.records):
                    break  # it replaces some of these
                group.records += job.records
                group.state = job.state
                group.may_wait = group.may_wait and job.may_wait
            elif isinstance(queued, CallJob):
                break
            self._taken += 1
        return group

    def _begin(self, group: WriteJob) -> None:
        synced = self._must_sync(group.state)
        wal = self._wal
        try:
            data = wal.stage(group.state, group.records, synced)
        except BaseException as error:
            self._fail(error)
            return
        if data is None:
            self._help(partial(self._append, group.state, group.records, synced))
            return

        self._is_writing, self._is_synced = True, synced
        offset = wal.end - len(data)
        is_same_file, self._is_same_file = self._is_same_file, True
        if group.may_wait and self._usual_us <= QUICK_US_MAX and len(data) <= QUICK_BYTES_MAX:
            self._wal_writer.write_here(wal.fd, data, offset, synced, is_same_file)
            self._is_busy = not self._is_landed()
        else:
            self._is_quiet = group.is_quiet
            self._wal_writer.write(wal.fd, data, offset, synced, is_same_file, group.is_quiet)

    def _must_sync(self, state: HardState) -> bool:
        """Whether this group needs a sync. Call once per group, in order, to track the vote."""
        before, self._state = self._state, state
        is_new = before is None or state.term != before.term or state.vote != before.vote
        return is_new or self._syncs_always

    def _help(self, call: Callable[[], None]) -> None:
        """Run `call` on the helper, and then report the jobs that are taken."""
        self._is_busy = True
        self._is_same_file = self._is_tidy = False  # it may begin or drop segments
        self._wal_writer.release()
        self._helper.run(partial(self._run_call, call))

    # What the two threads report

    def _written(self) -> None:
        """Handle the WAL writer's wakeup."""
        if self._is_writing and self._is_landed():
            self._poller.call_soon(self._next_group_callback)

    def _is_landed(self) -> bool:
        """Report the WAL writer's group, or its failure. Returns whether it was written."""
        error = self._collect_write()
        if error is not None:
            self._fail(error)
            return False
        self._report()
        return True

    def _start_next_group(self) -> None:
        """Start the next group. Runs after the current turn, so as to include that turn's jobs."""
        self._is_busy = False
        self._advance()

    def _collect_write(self) -> StorageError | None:
        """Collect the result of the WAL writer's write. Returns the fatal error, if any."""
        try:
            took_us = self._wal_writer.take()
        except OSError as error:
            return self._wal.lost(error)
        self._is_writing = False
        self._usual_us += (min(took_us, SLOW_US) - self._usual_us) / 8
        self._wal.mark_written(self._is_synced)
        if self._is_synced:
            self._groups += 1
            self._is_sealed = False
            self._count_sync(took_us)
        else:
            self._count_group()
        return None

    def _helped(self, error: BaseException | None) -> None:
        if self._is_stopped:
            return
        if error is None:
            self._report()
            self._start_next_group()
            return
        if isinstance(error, StorageError) and error.errno in FULL and self._wal.is_alive:
            self._retry_later()
            error = self.on_full(error)
        if error is not None:
            self._fail(error)

    def _retry_later(self) -> None:
        """Leave the jobs that found no space in the queue, and try again shortly."""
        self._is_lost = self._is_busy = False
        self._taken = 0
        self._state = None  # make the retry sync again
        self._is_blocked = True
        self._full_timer = self._loop.call_later(FULL_AGAIN_SECONDS, self._unblock)

    def _unblock(self) -> None:
        self._is_blocked = False
        self._advance()

    def _report(self) -> None:
        """Report the jobs that are taken."""
        if not self._is_tidy:
            self._start_upkeep()
        while self._taken:
            self._taken -= 1
            job = self._jobs.popleft()
            if isinstance(job, WriteJob):
                write = job
                self._written_at = self._poller.time()
                if self._idle_timer is None:
                    self._watch()
                write.done()
            else:
                job.done()
        self.on_reported()

    def _fail(self, error: BaseException) -> None:
        """Stop running and reporting jobs."""
        self.halt()
        self._on_error(error)

    def _count_group(self) -> None:
        """Count a group that is written but not synced."""
        self._groups += 1
        self._is_sealed = False
        if self._dirty_since is None:
            self._dirty_since = self._poller.time()

    def _count_sync(self, took_us: int) -> None:
        """Count a sync, which covers everything written so far."""
        self._dirty_since = None
        self._fsyncs += 1
        self._fsync_us_sum += took_us
        bits = 0
        while took_us >> bits and bits < SYNC_CLASSES - 1:
            bits += 1
        self._syncs.put(bits, self._syncs.at(bits) + 1)
        if took_us > self._fsync_us_max:
            self._fsync_us_max = took_us

    # On the helper thread

    def _run_call(self, call: Callable[[], None]) -> None:
        """Run `call`, and record a failure at once so that nothing is written after it."""
        try:
            call()
        except BaseException:
            self._is_lost = True
            raise

    def _compact(self) -> None:
        keep_from = self._keep_from
        self._wal.compact(keep_from)
        self._kept_from = keep_from

    def _call(self, call: Callable[[], object]) -> None:
        """Run a caller's `call`, with everything before it durable."""
        self._sync()
        call()

    def _append(self, state: HardState, records: list[bytes], synced: bool) -> None:
        self._wal.append(state, records)
        self._count_group()
        if synced:
            self._sync()

    def _sync(self) -> None:
        if self._dirty_since is None:
            return
        started = self._poller.time()
        self._wal.sync()
        self._count_sync(int((self._poller.time() - started) * 1e6))

    def _seal(self) -> None:
        """Record in the idle log that everything so far is synced."""
        self._wal.seal()
        self._is_sealed = True

    def _finish(self, seconds_max: float) -> None:
        """Carry out everything that is left; the loop waits for it."""
        if not self._wal_writer.wait(seconds_max) or self._is_lost:
            return
        if self._is_writing and self._collect_write() is not None:
            return
        for job in list(self._jobs)[self._taken :]:
            if isinstance(job, CallJob):
                self._call(job.call)
            elif isinstance(job, WriteJob):
                self._append(job.state, job.records, self._must_sync(job.state))
        self._sync()
        self._is_finished = True

    # Idle times

    def _is_sync_due(self) -> bool:
        since = self._dirty_since
        return (
            since is not None
            and self._fsync == EVERYSEC
            and self._poller.time() >= since + SYNC_SECONDS
        )

    def _watch(self) -> None:
        """Schedule the sync and the seal for what was just written."""
        if self._fsync != NEVER:
            self._idle_timer = self._loop.call_later(REST_SECONDS, self._on_idle_timer)

    def _on_idle_timer(self) -> None:
        self._idle_timer = None
        if self._is_stopped or self._is_sealed:
            return
        is_at_rest = self._poller.time() >= self._written_at + REST_SECONDS
        if not self._is_busy and not self._jobs.size:
            if self._is_sync_due():
                self._help(self._sync)
            elif is_at_rest and self._dirty_since is None:
                self._help(self._seal)
                return
        self._idle_timer = self._loop.call_later(REST_SECONDS, self._on_idle_timer)

    def _start_upkeep(self) -> None:
        """Create and delete segments in the background, since that is far slower than a write."""
        if self._upkeep is not None and self._upkeep.is_alive():
            return
        self._is_tidy = not self._wal.wants_upkeep()
        if self._is_tidy or self._poller.time() < self._upkeep_not_before:
            return
        self._upkeep = self._system.make_thread(target=self._tidy, name="log upkeep", daemon=True)
        self._upkeep.start()

    def _tidy(self) -> None:
        try:
            self._wal.delete_old()
            self._prepare_next()
        except BaseException as error:
            soon(self._loop, self._fail, error)

    def _prepare_next(self) -> None:
        try:
            self._wal.prepare_next(self._syncs_always and self._system.passes_cache(self._wal.fd))
        except StorageError as error:  # nothing is lost: the current segment still has room
            self._upkeep_not_before = self._poller.time() + PREPARE_AGAIN_SECONDS
            if error.errno in FULL:
                return  # `DiskSpace` handles a full disk
            soon(self._loop, self._on_warning, f"the next log segment cannot be made yet: {error}")
