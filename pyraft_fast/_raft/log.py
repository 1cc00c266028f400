"""The Raft log: recent entries in memory, older ones on disk, and the memberships in it.

This module tracks which entries the log holds and what their terms are. The caller supplies entries
and reports when they have reached the disk. The invariants are:

- Indexes increase by one, and terms never decrease. Committed entries are never truncated.
- An appended entry stays in the in-memory window until it is both on disk (`stable`) and committed.
  Older entries can therefore be read from storage even while writes are pending.
- The newest membership in the log is in force, so truncation can undo a change (thesis section
  4.1).
"""

from bisect import bisect_right
from collections.abc import Iterable, Sequence
from typing import Final, Protocol

from pyraft_fast._base.limits import (
    LOG_CACHE_BYTES_MAX,
    LOG_RELEASED_BYTES_MIN,
)
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._native._entry import KIND_CONFIG
from pyraft_fast._native._queues import Numbers, Queue
from pyraft_fast._native._wire import Entry
from pyraft_fast._raft.membership import Membership
from pyraft_fast.errors import broken, check

UNKNOWN: Final = -1  # the term of an entry this node no longer has


class Storage(Protocol):
    """The source of entries that have left the in-memory window."""

    def read(self, lo: int, hi: int, bytes_max: int, /) -> Sequence[Entry]:
        """Read entries in [lo, hi): at least one, and then as many as fit in `bytes_max`.

        Returns none if `lo` is no longer stored.
        """


class _Job:
    """A pending disk write. Once it completes, the log is on disk up to index `proves`."""

    index: int
    term: int
    proves: int


class EntryLog:
    """The log of one node.

    `storage` holds the entries `first` to `last`, or none if `last < first`. `last_term` is the
    term of entry `last`, even if the log is empty. `snapshot` is the (index, term) of the newest
    snapshot on disk, or (0, 0). `configs` are the stored membership entries.
    """

    def __init__(
        self,
        storage: Storage,
        first: int = 1,
        last: int = 0,
        last_term: int = 0,
        snapshot: tuple[int, int] = (0, 0),
        configs: Iterable[Entry] = (),
        bytes_max: int = LOG_CACHE_BYTES_MAX,
    ) -> None:
        snapshot_index, snapshot_term = snapshot
        check(first >= 1 and last >= first - 1, "a log is a range", first, last)
        check(first - 1 <= snapshot_index <= last, "log joins snapshot", first, snapshot, last)

        self._storage = storage
        self._bytes_max = bytes_max
        self.first = first
        self.last = last
        self.last_term = last_term
        self.stable = last
        self.commit = snapshot_index
        if last < first:
            self.base_term = last_term
        else:
            self.base_term = snapshot_term if first - 1 == snapshot_index else UNKNOWN

        self._run_starts: list[int] = [last]  # the first known index of each term
        self._run_terms: list[int] = [last_term]

        self._window: list[Entry] = []
        self._window_first = last + 1
        self._ends = Numbers()  # running total of bytes at each entry of the window
        self._dropped_bytes = 0  # that total just before the window

        self._handed = last  # the last index handed to the disk
        self._jobs: Queue[_Job] = Queue()

        self.configs: list[tuple[int, Membership]] = [
            (entry.index, Membership.decode(entry.payload))
            for entry in configs
            if snapshot_index < entry.index <= last
        ]
        self.membership = Membership(0)
        self.config_index = 0

    # Members

    def set_base_membership(self, membership: Membership) -> None:
        """Insert the snapshot's membership before those in the log. Call this first, and once."""
        self.configs.insert(0, (self.commit, membership))
        self._use_newest_config()

    def committed_membership(self) -> Membership:
        """The newest membership whose entry is committed."""
        if self.config_index <= self.commit:
            return self.membership
        return self.membership_at(self.commit)

    def membership_at(self, index: int) -> Membership:
        """The membership in force at `index`, as far as the log still knows it."""
        for place, membership in reversed(self.configs):
            if place <= index:
                return membership
        return self.configs[0][1]

    def _use_newest_config(self) -> None:
        self.config_index, self.membership = self.configs[-1]

    # Reading

    def term(self, index: int) -> int:
        """The term of entry `index`, or UNKNOWN where this node no longer has or never had it."""
        if index == self.last:
            return self.last_term
        if index > self.last or index < self.first - 1:
            return UNKNOWN
        if index == self.first - 1:
            return self.base_term
        if index >= self._run_starts[-1]:
            return self._run_terms[-1]
        if index >= self._run_starts[0]:
            return self._run_terms[bisect_right(self._run_starts, index) - 1]
        return self._term_on_disk(index)

    def _term_on_disk(self, index: int) -> int:
        found = self._storage.read(index, index + 1, 1)
        if not found:
            return UNKNOWN
        term = found[0].term
        if term == self._run_terms[0]:  # terms never decrease, so all entries between have it
            self._run_starts[0] = index
        return term

    def find_agreement(self, index: int, term: int, floor: int) -> int:
        """The highest index up to `index` whose term is at most `term`, but at least `floor`.

        Later entries cannot match a log that has `term` at `index`, so whole terms are skipped in
        one step (Raft paper, section 5.3). `replication._on_rejection` has an example.
        """
        index = min(index, self.last)
        while index > floor and index >= self._run_starts[0]:
            run = bisect_right(self._run_starts, index) - 1
            if self._run_terms[run] <= term:
                return index
            index = self._run_starts[run] - 1

        # The terms of older entries are only on disk. They never decrease, so we can bisect.
        low = max(floor, self.first - 1)
        if index <= low:
            return max(index, floor)
        if self.term(index) <= term:
            return index
        while index - low > 1:
            middle = (index + low) // 2
            if self.term(middle) <= term:
                low = middle
            else:
                index = middle
        return low

    def read(self, lo: int, hi: int, bytes_max: int) -> Sequence[Entry]:
        """Read entries in [lo, hi): at least one, and then as many as fit in `bytes_max`.

        Returns none if `lo` is not in the log. Entries that have left the window come from disk.
        """
        if lo > self.last or lo < self.first:
            return []
        place = lo - self._window_first
        if place < 0:
            return self._storage.read(lo, min(hi, self._window_first), bytes_max)
        upto = self._ends.count_up_to(self._bytes_before(place) + bytes_max)
        return self._window[place : max(place + 1, min(upto, hi - self._window_first))]

    def entry(self, index: int) -> Entry | None:
        """One entry, or None if it is not in the log."""
        if index > self.last:
            return None
        if index >= self._window_first:
            return self._window[index - self._window_first]
        found = self.read(index, index + 1, 1)
        return found[0] if found else None

    def _bytes_before(self, place: int) -> int:
        """The running total of bytes before a place in the window."""
        return self._ends.at(place - 1) if place > 0 else self._dropped_bytes

    def _bytes_from(self, place: int) -> int:
        return self._bytes_before(self._ends.size) - self._bytes_before(place)

    def newest_time_ms(self) -> int:
        """The cluster time of the last entry, or 0 if the log is empty."""
        newest = self.entry(self.last)
        return 0 if newest is None else newest.time_ms

    def uncommitted_bytes(self) -> int:
        """The size of the uncommitted entries that were appended since this process started."""
        return self._bytes_from(self.commit + 1 - self._window_first)

    # Writing

    def append(self, entry: Entry) -> None:
        """Append one entry."""
        if entry.index != self.last + 1:
            raise broken("no gap in the log", entry, self.last)
        term = entry.term
        if term != self.last_term:
            check(term > self.last_term, "terms never fall", entry, self.last_term)
            self._begin_run(entry.index, term)
        self.last = entry.index
        self._ends.append(self._bytes_before(self._ends.size) + entry.size)
        self._window.append(entry)
        if entry.kind == KIND_CONFIG:
            self._append_config(entry)

    def _begin_run(self, index: int, term: int) -> None:
        if self.last < self.first:  # the recorded run lies before the log
            del self._run_starts[:], self._run_terms[:]
        self._run_starts.append(index)
        self._run_terms.append(term)
        self.last_term = term

    def _append_config(self, entry: Entry) -> None:
        membership = Membership.decode(entry.payload)
        membership.check_follows(self.membership)
        self.configs.append((entry.index, membership))
        self._use_newest_config()

    def truncate(self, last: int) -> None:
        """Drop all entries after `last`, undoing any membership change among them."""
        check(self.commit <= last < self.last, "committed entries stay", last, self.commit)
        term = self.term(last)
        check(term != UNKNOWN, "the log ends with a known term", last, self.first)

        keep = max(last + 1 - self._window_first, 0)
        del self._window[keep:]
        self._ends.keep(keep)
        if not keep:
            self._window_first = last + 1
            self._dropped_bytes = 0

        while self._run_starts and self._run_starts[-1] > last:
            self._run_starts.pop()
            self._run_terms.pop()
        if not self._run_starts:
            self._run_starts.append(last)
            self._run_terms.append(term)

        self.last = last
        self.last_term = term

        # Writes of the dropped entries may be pending. If we cut after 7 and append a new 8, the
        # end of the old write of 8 must not make the new entry count as being on disk.
        self.stable = min(self.stable, last)
        self._handed = min(self._handed, last)
        for job in self._jobs:
            job.proves = min(job.proves, last)

        while len(self.configs) > 1 and self.configs[-1][0] > last:
            self.configs.pop()
        self._use_newest_config()

    def restart(self, index: int, term: int, membership: Membership) -> None:
        """Drop all entries, and continue after a snapshot at `index`."""
        check(index > self.commit, "a snapshot goes forward", index, self.commit)
        self.first = index + 1
        self.last = self.stable = self.commit = self._handed = index
        self.last_term = self.base_term = term
        self._run_starts[:] = [index]
        self._run_terms[:] = [term]

        del self._window[:]
        self._ends.keep(0)
        self._window_first = index + 1
        self._dropped_bytes = 0

        for job in self._jobs:
            job.proves = 0
        self.configs[:] = [(index, membership)]
        self._use_newest_config()

    def compact(self, index: int) -> None:
        """Forget the entries up to `index`. A snapshot covers them, so storage may delete them."""
        if index < self.first:
            return
        check(index <= min(self.commit, self.stable), "only what is safe is forgotten", index)
        term = self.term(index)
        self.base_term = term
        self.first = index + 1
        self._drop(index + 1 - self._window_first)
        run = bisect_right(self._run_starts, index) - 1
        if run > 0:
            del self._run_starts[:run], self._run_terms[:run]
        while len(self.configs) > 1 and self.configs[1][0] <= index:
            del self.configs[0]

    def release(self, index: int) -> bool:
        """Evict entries up to `index` from memory if that frees enough.

        Returns whether it did. Only entries that can be read back from storage are evicted, and
        never the last one.
        """
        count = min(index, self.stable, self.commit, self.last - 1) + 1 - self._window_first
        if count <= 0 or self._bytes_before(count) - self._dropped_bytes < LOG_RELEASED_BYTES_MIN:
            return False
        self._drop(count)
        return True

    def _drop(self, count: int) -> None:
        """Drop up to `count` of the oldest entries from the window."""
        count = min(count, len(self._window))
        if count > 0:
            self._dropped_bytes = self._bytes_before(count)
            del self._window[:count]
            self._ends.drop(count)
            self._window_first += count

    # The disk

    def hand_out(self) -> Sequence[Entry]:
        """Return the entries that still need writing. Call `persisted` when they are on disk."""
        if self._handed == self.last:
            return ()
        entries = self._window[self._handed + 1 - self._window_first :]
        self._handed = self.last
        job = _Job.__new__(_Job)
        job.index, job.term, job.proves = self.last, self.last_term, self.last
        self._jobs.append(job)
        return entries

    def persisted(self, index: int, term: int) -> bool:
        """Record that the write ending at (index, term) and all earlier ones are on disk.

        Writes are reported in order. An entry that was truncated in the meantime does not count,
        even if it has been appended again, because a pending write may still overwrite it. Returns
        whether `stable` advanced.
        """
        jobs = self._jobs
        before = stable = self.stable
        for place in range(jobs.size):
            job = jobs.at(place)
            stable = max(stable, job.proves)
            if job.index == index and job.term == term:
                while jobs.popleft() is not job:
                    continue
                self.stable = stable
                break

        if self._bytes_from(0) > self._bytes_max or self._ends.size > thresholds.cached_entries_max:
            self._trim()
        return self.stable > before

    def _trim(self) -> None:
        """Shrink the window to 3/4 of its limits, keeping unstable and uncommitted entries."""
        bound = self._ends.at(-1) - self._bytes_max * 3 // 4
        count = max(
            self._ends.count_up_to(bound), self._ends.size - thresholds.cached_entries_max * 3 // 4
        )
        self._drop(min(count, min(self.stable, self.commit) + 1 - self._window_first))
