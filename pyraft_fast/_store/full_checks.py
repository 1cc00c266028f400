"""Checks large containers in full, a little after write handlers below level 12 have used them.

A handler that fetches a dict of 100,000 records may change any of them. Looking at them all after
each call would be too slow, so the check that follows a handler sees only a few. A shared part, or
a value that cannot be stored, could hide in the rest.

So the key is noted in `tracker.stored.unchecked`, and `_legacy.server.check_scheduler` later
proposes a log entry with such keys. For each of them, every node then

- replaces members of enums by their values, as a snapshot would, and copies shared parts, and
- looks for a *fault*: a part that cannot be stored, and so makes snapshots fail.

The noted keys and the faults are local to a node, and are in no snapshot. So the entry's effect
must depend only on its words and the data.

Sizes and costs are counted in *values*: the elements of a container at all depths.
"""

from collections.abc import Iterable
from functools import partial
from typing import Final

from pyraft_fast._native._keyspace import (
    FullCheck,
    Outcome,
    digest,
    keys_of_containers,
    mix,
    separate_shared,
    storable_with_enums,
)
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._store.copies import copy_other
from pyraft_fast._store.handler_warnings import HandlerWarnings
from pyraft_fast._store.interfaces import Database, Key
from pyraft_fast._store.pruning import prune_value, with_texts
from pyraft_fast._store.unstorable import SHOWN_MAX, snapshot_fault

logger = get_logger(__name__)

FULL_CHECK: Final = "full check"  # the name of the entry
VALUES_MAX: Final = 1_000_000  # in one container; a larger one would hold up clients for too long
UNLIMITED_VALUES: Final = 1 << 40
ENTRY_VALUES_MAX: Final = 100_000  # after so many, an entry leaves its other keys for the next
KEY_COST: Final = 50  # the overhead of checking a key, as a number of values
FAULT_COST: Final = 10  # describing a fault takes this many times as long as a check
FAULTS_MAX: Final = 10  # faults that a node remembers for its status
OVERSIZED_MAX: Final = 10  # warnings about keys that are too large to check
WAY_OUT: Final = "overwrite them or remove them with RAFT.REPAIR PRUNE, and then fix the handler"
FAULT_ADVICE: Final = f"make snapshots and backups fail; {WAY_OUT}"  # it follows "such values"
# In a large value, only the later full check makes the copy. Other writes may have run in between.
SHARED_PART: Final = (
    "has used {0}, in which a list or dict was also held elsewhere. It is a copy now, but a change "
    "in the last moments may have reached both places. Store copy.deepcopy(part) instead"
)
LATE_ENUM: Final = (
    "has used {0}, which held a member of an enum. In a large container, the node does not replace "
    "a member with its value at once, so a handler may read either. Store member.value instead"
)


def name_of(store: Database, key: Key) -> str:
    """Name a key in a message."""
    name = f"key {key!r:.{SHOWN_MAX}}"
    return f"{name} in database {store.number}" if store.number else name


class FullChecks:
    """Runs the checks of one node, and remembers what they have found."""

    def __init__(self, outcome: Outcome, warnings: HandlerWarnings) -> None:
        self._warnings = warnings
        self._outcome = outcome
        self._oversized: set[str] = set()
        self.faults: dict[tuple[int | str, Key], str] = {}  # by database and key
        self.cost = 0  # recent work, in values; the scheduler paces checks by it

    def pay_off(self, values: int) -> None:
        self.cost = max(0, self.cost - values)

    def forget_cost(self) -> None:
        self.cost = 0

    def run(self, store: Database, keys: Iterable[Key]) -> None:
        """Check these keys in order, until the entry has used up its budget."""
        values = 0
        for key in keys:
            values += self._check(store, key)
            if values > ENTRY_VALUES_MAX:
                break

    def _check(self, store: Database, key: Key) -> int:
        """Check one key, and return how many values that took."""
        name = name_of(store, key)
        handlers = sorted(filter(None, store.tracker.stored.unchecked.pop(key, ())))
        check = FullCheck(store.data, key, VALUES_MAX)
        # A check can follow the removal of the last handler, when digests are compared again.
        self._outcome.add_check(FULL_CHECK, mix(digest(key), check.digest))

        cost = KEY_COST + min(check.values, VALUES_MAX)
        fault = ""
        # A check that hits its limit may not reach a known fault, so look for that one again.
        if check.has_unstorable or (store.number, key) in self.faults:
            cost *= FAULT_COST
            fault = snapshot_fault(store.data.get_unpacked(key))
        elif check.values > VALUES_MAX:
            self._warn_of_size(name)

        only_handler = handlers[0] if len(handlers) == 1 else None
        if check.has_enums:
            self._warnings.warn(only_handler, LATE_ENUM, name)

        # A list or dict that is stored in two places becomes two here, at the same entry on all
        # nodes. A value within the limit has no cycle, which `separate_shared` requires.
        separates = store.tracker.stored.surveys and check.values <= VALUES_MAX
        if separates and separate_shared(store.data, key, copy_other):
            self._warnings.warn(only_handler, SHARED_PART, name)

        self.cost += cost
        self.note_fault(store, key, fault)
        # Not `cost`: that depends on this node's `faults`, and all nodes must stop at the same key.
        return check.values

    def note_fault(self, store: Database, key: Key, fault: str) -> None:
        """Record why a key makes snapshots fail, and log it once. An empty `fault` clears that."""
        # From `rules.KEPT_VALUES` on, the value stays in the data. Marking its key keeps later
        # writes from failing for a fault that they did not cause.
        if fault and store.tracker.stored.keeps_values:
            store.tracker.stored.faulty.add(key)

        place = store.number, key
        fault = fault and f"{name_of(store, key)}: {fault}"
        known = self.faults.pop(place, None)
        if fault and len(self.faults) < FAULTS_MAX:
            self.faults[place] = fault
            if fault != known:
                logger.error("%s. Such values %s", fault, FAULT_ADVICE)

    def _warn_of_size(self, name: str) -> None:
        if name not in self._oversized and len(self._oversized) < OVERSIZED_MAX:
            self._oversized.add(name)
            logger.warning(
                "%s is too large to be checked in full, so a handler's mistake in it can go "
                "unnoticed; give each record its own key",
                name,
            )

    def settle_all(self, store: Database) -> None:
        """Replace all members of enums, and copy all shared parts. The journal relies on that."""
        store.tracker.stored.unchecked.clear()
        for key in keys_of_containers(store.data):
            # A value that is not walked to its end has a cycle, and makes snapshots fail anyway.
            if FullCheck(store.data, key, UNLIMITED_VALUES).values <= UNLIMITED_VALUES:
                separate_shared(store.data, key, copy_other)

    def prune(self, store: Database) -> list[Key]:
        """Remove the values that make snapshots fail from a database, and return their keys."""
        keys = []
        is_storable = partial(storable_with_enums, surveys=store.tracker.stored.surveys)
        for key, value in list(dict.items(store.data)):  # packed values can all be stored
            if fault := snapshot_fault(value):
                # This changes the value in place. It starts at depth 0, with no outer containers.
                prune_value(value, is_storable, 0, ())
                name = name_of(store, key)
                logger.error("%s: %s; it was removed to allow a snapshot", name, fault)
                self.faults.pop((store.number, key), None)
                keys.append(key)
        return keys

    def replace_with_texts(self, store: Database) -> None:
        """Replace the values that make snapshots fail with their text; see `pruning`."""
        for key, value in list(dict.items(store.data)):
            if fault := snapshot_fault(value):
                store.data.keep(key, with_texts(value))  # its deadline stays
                name = name_of(store, key)
                logger.error("%s: %s; it was replaced with its text to allow a repair", name, fault)
                self.faults.pop((store.number, key), None)
