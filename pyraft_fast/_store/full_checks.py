"""Replays the full checks of large containers, which logs below level 12 contain.

At those levels, the check that follows a handler sees only a few records of a large container. A
shared part, or a value that cannot be stored, can hide in the rest. So a later log entry names such
keys. For each of them, every node then

- replaces members of enums by their values, as a snapshot would, and copies shared parts, and
- looks for a *fault*: a part that cannot be stored, and so makes snapshots fail.

The entry that reaches level 12 does the first step for all keys, so none is left waiting.

The faults are local to a node, and are in no snapshot. So an entry's effect must depend only on its
words and the data.

Sizes are counted in *values*: the elements of a container at all depths.
"""

from collections.abc import Callable, Iterable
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
from pyraft_fast._store.interfaces import Database, Key
from pyraft_fast._store.pruning import prune_value, with_texts
from pyraft_fast._store.unstorable import SHOWN_MAX, snapshot_fault

logger = get_logger(__name__)

FULL_CHECK: Final = "full check"  # the name of the entry
VALUES_MAX: Final = 1_000_000  # in one container; a larger one would hold up clients for too long
UNLIMITED_VALUES: Final = 1 << 40
ENTRY_VALUES_MAX: Final = 100_000  # after so many, an entry leaves its other keys for the next
FAULTS_MAX: Final = 10  # faults that a node remembers for its status
WAY_OUT: Final = "overwrite them or remove them with RAFT.REPAIR PRUNE, and then fix the handler"
FAULT_ADVICE: Final = f"make snapshots and backups fail; {WAY_OUT}"  # it follows "such values"


def name_of(store: Database, key: Key) -> str:
    """Name a key in a message."""
    name = f"key {key!r:.{SHOWN_MAX}}"
    return f"{name} in database {store.number}" if store.number else name


class FullChecks:
    """Runs the checks of one node, and remembers what they have found."""

    def __init__(self, outcome: Outcome) -> None:
        self._outcome = outcome
        self.faults: dict[tuple[int | str, Key], str] = {}  # by database and key

    def run(self, store: Database, keys: Iterable[Key]) -> None:
        """Check these keys in order, until the entry has used up its budget."""
        values = 0
        for key in keys:
            values += self._check(store, key)
            if values > ENTRY_VALUES_MAX:
                break

    def _check(self, store: Database, key: Key) -> int:
        """Check one key, and return how many values that took."""
        check = FullCheck(store.data, key, VALUES_MAX)
        # A check can follow the removal of the last handler, when digests are compared again.
        self._outcome.add_check(FULL_CHECK, mix(digest(key), check.digest))

        fault = ""
        # A check that hits its limit may not reach a known fault, so look for that one again.
        if check.has_unstorable or (store.number, key) in self.faults:
            fault = snapshot_fault(store.data.get_unpacked(key))

        # A list or dict that is stored in two places becomes two here, at the same entry on all
        # nodes. A value within the limit has no cycle, which `separate_shared` requires.
        if store.tracker.stored.surveys and check.values <= VALUES_MAX:
            separate_shared(store.data, key, copy_other)

        self.note_fault(store, key, fault)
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

    def forget_fixed_faults(self, enter: Callable[[int | str], Database]) -> None:
        """Drop the faults that a write has removed since. `enter` finds a database by number."""
        for number, key in [*self.faults]:
            if not snapshot_fault(enter(number).data.get_unpacked(key)):
                del self.faults[number, key]

    def settle_all(self, store: Database) -> None:
        """Replace all members of enums, and copy all shared parts. The journal relies on that."""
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
