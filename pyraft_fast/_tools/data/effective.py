"""Tells which entries of a log took effect, so that `pyraft-fast log` lists each write once.

A committed entry is not always applied. Every node skips it in two cases:

- Its batch of writes is a repeat, or out of order. A node numbers its batches within a *session*,
  and resends them until they are applied. Only the next number counts (`_server.writes.sessions`).
- It carries stale results of calls to machines (`_server.machine_writes`). Results have an id, and
  name the state that they came from, their *base*. That is normally the id of the results before.

    entry 7    results A, base S    takes effect
    entry 8    results B, base S    skipped, since A has replaced the state S
    entry 9    results C, base B    skipped, since B never took effect

The nodes decide with the data at hand, and we have only the log. So we leave out an entry only if
the log shows that it was skipped. In doubt it is listed, and a write may then appear twice.
"""

from collections import deque
from collections.abc import Iterator
from typing import Any, Final

from pyraft_fast._native._entry import HEADER_SIZE, KIND_COMMANDS, KIND_CONFIG, Header
from pyraft_fast._server.link.members import read_members
from pyraft_fast._server.writes.sessions import FRESH, GAP, STALE, Sessions
from pyraft_fast._store.computed import COMPUTED, ResultHeader
from pyraft_fast._store.results import unpack_change_set, unpack_results
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._tools.data import timeline
from pyraft_fast._tools.replay.history import History

RECENT_RESULTS_MAX: Final = 1024  # more entries than a leader has in flight


def effective_entries(history: History, since_ms: int) -> Iterator[timeline.TimedEntry]:
    """Yield the entries with commands, from a wall-clock time on, without the skipped ones.

    Gaps are added to `history.warnings`.
    """
    entry_filter = _EntryFilter(history)
    for entry in timeline.walk(history, timeline.surely_before(history, since_ms)):
        if entry.gap:
            _warn_of_gap(history, entry)
        if entry_filter.accept(entry) and entry.wall_ms >= since_ms:
            yield entry


def has_succeeded(commands: list[tuple[int, list[Any]]], at: int) -> bool | None:
    """Whether the call to a machine that is command `at` of an entry has returned without an error.

    Returns None if the entry does not say, because its results are long and came in earlier ones.
    """
    target, words = commands[0]
    if (target, words[0]) != (SYSTEM_TARGET, COMPUTED):
        return False  # without results, no call runs
    header = ResultHeader(*words[1:])
    if header.parts:
        return None
    if header.batches:
        result = unpack_change_set(header.results)[0][at - 1]
    else:
        result = unpack_results(header.results).get(at - 1)
    return result is not None and not result.is_error


def _warn_of_gap(history: History, entry: timeline.TimedEntry) -> None:
    """Name the missing entries, and those after them that no snapshot leads to."""
    history.warnings.append(entry.gap)
    index = entry.head.index
    next_snapshot = min((at for at in history.metas if at >= index - 1), default=0)
    if next_snapshot > index:
        history.warnings.append(f"nor can entries {index} to {next_snapshot - 1} be restored")


class _EntryFilter:
    """Retraces the nodes' decisions. It must see every entry, in order."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._sessions = Sessions()
        # Verdicts are reliable only if we have seen every entry since the first, or since a
        # snapshot, whose header has the sessions.
        self._knows_sessions = history.first == 1
        self._skipped_ids: set[bytes] = set()  # of results that certainly had no effect
        # The latest results that may have taken effect.
        self._recent: deque[ResultHeader] = deque(maxlen=RECENT_RESULTS_MAX)
        # The bases of those that we take to have been applied. No later results can build on them.
        self._replaced_states: deque[bytes] = deque(maxlen=RECENT_RESULTS_MAX)

    def accept(self, entry: timeline.TimedEntry) -> bool:
        """Take the next entry, and return whether it has commands that may have taken effect."""
        self._update_sessions(entry)
        head = entry.head
        if head.kind != KIND_COMMANDS:
            return False

        # Check the results first, since a stale entry does not use up its batch's number.
        found = timeline.system_commands(entry.record, COMPUTED)
        results = [ResultHeader(*words[1:]) for words in found]
        if any(self._is_stale(result, head) for result in results):
            self._mark_skipped(results)
            return False

        if results and results[0].batches:  # the leader has joined batches into one entry
            verdict = self._sessions.judge_all(results[0].batches)
        else:
            verdict = self._sessions.judge(head.incarnation, head.start, head.batch)
        # A leader may execute a resent batch again, from the same state. Its two results then have
        # the same base and different ids. We assume that the nodes applied the first of them.
        has_rival = verdict != FRESH and any(map(self._shares_base, results))
        if self._knows_sessions and (has_rival or verdict in (GAP, STALE)):
            self._mark_skipped(results)
            return False

        # A duplicate gets here too. The nodes may have skipped the first copy for a reason that we
        # cannot see, and applied this one. It is not listed again, but results may build on it.
        for result in results:
            self._recent.append(ResultHeader(result.id, result.base))  # the rest only takes memory
            self._skipped_ids.discard(result.id)
            # Large results come in parts, and only the data show whether all of them arrived.
            # If not, the nodes skipped the entry, so its base may still be valid.
            if verdict == FRESH and self._knows_sessions and not result.parts:
                self._replaced_states.append(result.base)
        return verdict == FRESH or not self._knows_sessions

    def _update_sessions(self, entry: timeline.TimedEntry) -> None:
        """Follow gaps, which make the sessions unknown until a snapshot, and removed members."""
        if entry.gap:
            self._knows_sessions = False
        if (meta := self._history.metas.get(entry.head.index - 1)) is not None:
            self._sessions.replace(meta.sessions)
            self._sessions.reject_removed(read_members(meta.membership).removed)
            self._knows_sessions = True
        if entry.head.kind == KIND_CONFIG:
            members = read_members(entry.record[HEADER_SIZE : entry.head.length])
            self._sessions.reject_removed(members.removed)

    def _is_stale(self, result: ResultHeader, head: Header) -> bool:
        """Whether the log alone shows that results were out of date.

        Besides their base, results name the term and the span of time in which they hold, since an
        item that the call saw may expire. The nodes' full check is `ResultApplier.is_valid`.
        """
        is_timely = result.since_ms <= head.time_ms and not result.has_expired(head.time_ms)
        has_lost_base = result.base in self._skipped_ids or result.base in self._replaced_states
        return result.term != head.term or has_lost_base or not is_timely

    def _shares_base(self, result: ResultHeader) -> bool:
        """Whether other results came from the same state. Only one of them can take effect."""
        return any(old.base == result.base and old.id != result.id for old in self._recent)

    def _mark_skipped(self, results: list[ResultHeader]) -> None:
        for result in results:
            # If this is only a copy of an entry that took effect, its id remains a valid base.
            if all(old.id != result.id for old in self._recent):
                self._skipped_ids.add(result.id)
