"""Adds up the digests of this node's log entries, so that one number stands for its history.

Nodes cannot rely on exchanging every digest, since reports get lost. So each keeps a running sum of
mix(index, digest), modulo 2**64. If entry 117 differs between two nodes, so do all their later
sums. Snapshots carry the sums along.

There are two sums, so that nodes in different modes have one in common:

    sampled   the full digest of every 16th entry, and the outcomes of all others
    all       the full digest of every entry; it is used only in mode `all`

For recent entries, we also keep the sums as they were then, to compare with a node that lags, and
the digests of single commands, for `culprit`. This module never changes the data, and never raises
into a handler.
"""

from array import array
from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from typing import Any, Final, NamedTuple, TypeAlias

from pyraft_fast._native._keyspace import DigestedCommand, mix
from pyraft_fast._server.digests.old_levels import digest_of_data, pauses_digests
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._store import rules
from pyraft_fast._store.store import Store

OFF: Final = "off"
SAMPLED: Final = "sampled"
ALL: Final = "all"
MODES: Final = (OFF, SAMPLED, ALL)
SAMPLE_EVERY: Final = 16  # entries; this costs less than 2 % of the serving side's CPU
ENTRIES_MAX: Final = 4096  # digests that are kept
COMMANDS_MAX: Final = 64 * 1024  # digests of commands that are kept
WORD: Final = (1 << 64) - 1  # the mask that keeps a sum within 64 bits
# This is added to the `since` of sums that begin with a digest of all data. A node that loads a
# snapshot of the same entry without sums begins with 0, and must not seem to have the same start.
AFTER_PAUSE: Final = 1 << 62
PAUSED_HANDLERS: Final = "handlers below level 13"  # stands for a command in that entry


# A running sum is (since, total), and covers the entries after index `since`.
Sum: TypeAlias = tuple[int, int]


class EntryDetails(NamedTuple):
    """The commands of one digested entry."""

    names: list[str]
    digests: list[int]


class RunningDigest:
    """The digests of this node's entries. Not thread-safe.

    An entry is sampled if its index is a multiple of `every`, which is 0 in mode `off`. For such an
    entry, the applier calls `begin`, runs each command through `digested`, and calls `end`. For any
    other entry that has an outcome or changes the agreement, it calls only `end`. The applier also
    advances `index`. While the digests are paused (`old_levels`), only `mode` says `off`.
    """

    def __init__(self, mode: str, store: Store) -> None:
        self.mode = mode
        self.every = {OFF: 0, SAMPLED: SAMPLE_EVERY, ALL: 1}[mode]
        self.count = 0  # entries digested since the start
        self.index = 0  # of the last entry that was applied, digested or not
        # The newest entry that a majority must confirm before any output leaves. That is one with
        # the outcome of a plain handler, or in mode `all` any entry.
        self.due = 0
        self.awaited = -1  # other nodes wait for our reports of the entries up to this one
        self._on_due: Callable[[int], None] | None = None
        self._since = self._total = 0  # the sum over every 16th entry and all outcomes
        self._all_since = self._all_total = 0  # and in mode `all` over all of them

        self.fresh: list[tuple[int, int]] = []  # (index, digest) not yet told to others
        self.has_peers = True  # somebody may ask for details
        self.has_new_outcomes = False  # the others have not been told the sum that includes them
        self.needs_monitor = bool(self.every)  # the replica must call `DivergenceMonitor.turn`

        self._store = store
        self._known: dict[int, tuple[int | None, int, int]] = {}  # by index: digest and both sums
        self._order: deque[int] = deque()  # the keys of `_known`, ascending
        # Command names and digests. The digests are in an array: thousands of int objects would be
        # scattered among the data, and would pin its memory after it is deleted.
        self._details: dict[int, tuple[list[str], array[int]]] = {}
        self._details_order: deque[int] = deque()
        self._commands = 0  # in `_details`
        self._removed = 0  # the store's count of expired keys when the current entry began

    @property
    def is_paused(self) -> bool:
        return self.mode == OFF and self.every != 0

    def members_changed(self, is_alone: bool) -> None:
        self.has_peers = not is_alone

    def tell_due(self, on_due: Callable[[int], None] | None) -> None:
        """Have `on_due` called with each new value of `due`."""
        self._on_due = on_due

    def require_confirmation(self, index: int, has_handlers: bool) -> None:
        """Make an entry `due`, if it needs that. `has_handlers` says that any has run in it."""
        is_final = has_handlers and self._store.level >= rules.HANDLER_OUTCOMES
        if self.mode == ALL or (is_final and self.every):
            self.due = index
            if self._on_due is not None:
                self._on_due(index)
                self.needs_monitor = True

    def await_until(self, index: int) -> None:
        self.awaited = max(self.awaited, index)

    def report_arrived(self) -> None:
        self.needs_monitor = bool(self.every)

    def monitor_ran(self, has_more_work: bool) -> None:
        self.needs_monitor = has_more_work

    def begin(self) -> None:
        """Start collecting changes for a sampled entry, and discard any from before it."""
        self._store.tracker.digest.take()
        self._store.databases.begin_digest()
        self._removed = self._store.removed

    def digested(self, command: BoundCommand) -> DigestedCommand:
        """Return a cached wrapper that runs `command` and digests its changes."""
        digested = command.digested
        if digested is None:
            store = self._store.databases.at(command.target)
            digested = command.digested = DigestedCommand(
                command, store.tracker, store.data, store.deadlines
            )
        return digested

    def end(self, index: int) -> None:
        """Add the entry that was just applied to the sums, and remember its digests."""
        store = self._store
        if self.mode == OFF or (store.level < rules.HANDLER_OUTCOMES and pauses_digests(store)):
            self._pass_over(index)
            return
        has_handlers = store.outcome.has_handlers
        if has_handlers or self.every == 1:
            self.require_confirmation(index, has_handlers)
        outcome, log = self._store.outcome.take()  # `log` is [command name, digest, ...]
        if not (log or store.databases.is_digesting):
            return

        # The digest of a sampled entry covers all its changes. Any other has only its outcome.
        digest = outcome
        if self._store.databases.is_digesting:
            digest, digested = self._digest_touched(index)
            if outcome:
                digest = mix(digest, outcome)
            log = digested + log
            self._all_total = (self._all_total + mix(index, digest)) & WORD
            self.fresh.append((index, digest))
            self.needs_monitor = True

        # This sum must be the same in both modes, so it ignores the extra samples of mode `all`.
        if index % SAMPLE_EVERY == 0:
            self._total = (self._total + mix(index, digest)) & WORD
        elif outcome:
            self._total = (self._total + mix(index, outcome)) & WORD
        if outcome and self.has_peers and not self.has_new_outcomes:
            # Ask for a report only once. It will cover the later outcomes too.
            self.has_new_outcomes = self.needs_monitor = True

        self.count += 1
        order = self._order
        self._known[index] = (digest, self._total, self._all_total)
        order.append(index)
        if len(order) > ENTRIES_MAX:
            del self._known[order.popleft()]
        if log and self.has_peers:
            self._keep_details(index, log)

    def _pass_over(self, index: int) -> None:
        """Discard the digests of an entry, and begin or end the pause if the entry does."""
        self._discard_entry()
        if not self.every or self.is_paused == pauses_digests(self._store):
            return
        if self.is_paused:
            total = digest_of_data(self._store)
            self.replace(index, (AFTER_PAUSE + index, total) * 2)
            self._keep_details(index, [PAUSED_HANDLERS, total])
            self.require_confirmation(index, True)
        else:
            self.replace(index, ())
        self.has_new_outcomes = self.needs_monitor = True  # the others need our new mode

    def _discard_entry(self) -> None:
        self._store.outcome.take()
        if self._store.databases.is_digesting:
            self._store.databases.end_digest()

    def _digest_touched(self, index: int) -> tuple[int, list[object]]:
        """Stop collecting. Return the entry's digest, and [name, digest, ...] of its commands."""
        log = self._store.databases.end_digest()
        # Expiry removes keys outside any command, so their number is digested here.
        digest = mix(index, self._store.removed - self._removed)
        for word in log[1::2]:
            digest = mix(digest, word)
        return digest, log

    def _keep_details(self, index: int, log: list[Any]) -> None:
        """Remember an entry's [name, digest, ...], and drop the oldest beyond the limits."""
        order = self._details_order
        self._details[index] = log[::2], array("Q", log[1::2])
        order.append(index)
        self._commands += len(log) // 2
        while len(order) > ENTRIES_MAX or (self._commands > COMMANDS_MAX and len(order) > 1):
            self._commands -= len(self._details.pop(order.popleft())[0])

    @property
    def sampled(self) -> Sum:
        """The sum over every 16th entry and all outcomes."""
        return self._since, self._total

    @property
    def all(self) -> Sum | None:
        """The sum over all entries, or None except in mode `all`."""
        return (self._all_since, self._all_total) if self.mode == ALL else None

    def take_fresh(self, most: int) -> list[tuple[int, int]]:
        """Return the newest `most` unreported digests (all for 0), and mark all as reported."""
        fresh, self.fresh, self.has_new_outcomes = self.fresh, [], False
        return fresh[-most:]

    def sums_at(self, index: int) -> tuple[Sum, Sum | None] | None:
        """Return `sampled` and `all` as they were at an entry.

        The result is None if that entry is not applied yet, or was too long ago.
        """
        if index > self.index:
            return None
        known = self._known.get(index)
        if known is None:  # it has no digest, and so has the sums of an earlier entry
            place = bisect_right(self._order, index)
            if not place:
                return None
            known = self._known[self._order[place - 1]]
        return (self._since, known[1]), (self._all_since, known[2]) if self.mode == ALL else None

    def is_sampled(self, index: int) -> bool:
        """Whether all commands of an entry are digested."""
        return self.every != 0 and index % self.every == 0

    def digest_of(self, index: int) -> int | None:
        """The digest of this very entry, if it is known and covers more than its outcome."""
        known = self._known.get(index) if self.is_sampled(index) else None
        return None if known is None else known[0]

    def between(self, low: int, high: int, most: int) -> list[tuple[int, int]]:
        """(index, digest) of the known entries from `low` to `high`, the first `most` of them."""
        known = self._known
        found = sorted(index for index in known if low <= index <= high)
        pairs = ((index, known[index][0]) for index in found)
        return [(index, digest) for index, digest in pairs if digest is not None][:most]

    def totals_from(self, index: int) -> list[tuple[int, int]]:
        """(index, sum `sampled`) of the known entries, from the one that has the sum at `index`."""
        first = max(bisect_right(self._order, index) - 1, 0)
        return [(at, self._known[at][1]) for at in list(self._order)[first:]]

    def details(self, index: int) -> EntryDetails | None:
        """The commands of an entry, if they are still known."""
        known = self._details.get(index)
        return None if known is None else EntryDetails(known[0], list(known[1]))

    def names_between(self, low: int, high: int) -> list[str]:
        """The digested commands in the entries from `low` to `high`, as far as they are known."""
        found = (names for index, (names, _) in self._details.items() if low <= index <= high)
        return sorted({name for names in found for name in names})

    # Snapshots

    def saved(self) -> tuple[int, ...]:
        """Return the sums for a snapshot or a repair entry.

        The result is (since, total) of `sampled`, followed in mode `all` by those of `all`. It is
        empty in mode `off`.
        """
        if self.mode == OFF:
            return ()
        return (*self.sampled, *(self.all or ()))

    def saved_at(self, index: int) -> tuple[int, ...]:
        """Like `saved`, for an earlier entry. The result is empty if its sums are not known."""
        sampled, every = self.sums_at(index) or ((), None)
        return (*sampled, *(every or ()))

    def matches(self, index: int, saved: list[int]) -> bool:
        """Whether the sums at `index` are known to be those that another node `saved` there."""
        mine = self.saved_at(index)
        return bool(mine and saved) and all(a == b for a, b in zip(mine, saved, strict=False))

    def differs(self, index: int, saved: list[int]) -> bool:
        """Whether the sums at `index` are known to differ from what another node `saved` there.

        Only sums with the same start are compared.
        """
        pairs = zip(self.sums_at(index) or (), saved[::2], saved[1::2], strict=False)
        return any(own and own[0] == since and own[1] != total for own, since, total in pairs)

    def replace(self, index: int, saved: tuple[int, ...]) -> None:
        """Start again from a snapshot of entry `index`, with the sums that were `saved` in it.

        A sum that the snapshot lacks starts at `index` with a total of 0.
        """
        if self.every:
            self.mode = OFF if pauses_digests(self._store) else ALL if self.every == 1 else SAMPLED
        self.index = index
        self._since, self._total = saved[:2] if len(saved) >= 2 else (index, 0)
        self._all_since, self._all_total = saved[2:4] if len(saved) == 4 else (index, 0)
        self.fresh = []
        for kept in (self._known, self._order, self._details, self._details_order):
            kept.clear()
        self._commands = 0

        # If the node stalled in the middle of an entry, discard the digests of that part.
        self._discard_entry()
        if self.mode != OFF:
            self._known[index] = (None, self._total, self._all_total)
            self._order.append(index)
