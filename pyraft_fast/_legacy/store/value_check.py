"""Deals with the mistakes of write handlers below level 12, such as unstorable values.

Assigning a value that a snapshot could not restore fails immediately. If a handler puts such a
value into a list or dict that is already stored, we find out only after the handler has ended.

A container is backed up when the handler fetches it, but `undo` cannot always restore that backup.
The value then stays, because it may be all that is left of acknowledged data:

    for name in balances:
        balances[name] *= Fraction(51, 50)    # deleting these would delete every account

The Raft log still has every write, so no data are lost. But snapshots fail until the value is
overwritten or pruned, and both the write's error and INFO say so. The key joins the set
`tracker.stored.faulty`, so that later writes to it are not blamed. Below `rules.KEPT_VALUES`, such
values are deleted instead, by `Stripper`.

The compiled `WriteHandler` finds the problems, and calls its `OldChecker` in this order:

1. While the handler runs: `settle`, for an assignment whose key or value is not storable,
   `warn_of_key_type` and `warn_of_assigned_hash`.
2. When it has ended: `warn_of_dropped_expiry`, `warn_of_kept_field_expiry` and `warn_if_changed`.
3. `refuse`, if the quick check finds a fault (`_keyspace_writing.pxi` explains the checks).
4. `release_frames` and `warn_of_sharing`, before it copies the shared lists and dicts.
5. `report_unstorable`, if the survey finds a fault. The backups are gone by then.
6. `check_error` and `note_kept_changes`, if the handler has failed after changing data.

There are two tests for values. `storable` is the strict one: the value must come back from a
snapshot unchanged. `snapshot_fault` objects only if writing a snapshot would fail. A value that
fails just the strict test is undone if possible, and is otherwise tolerated without an error.
"""

import operator
import traceback
from typing import Any, Final

from pyraft_fast._legacy.store.stripping import Stripper
from pyraft_fast._legacy.store.undo import undo
from pyraft_fast._native._keyspace import (
    storable,
    storable_with_enums,
)
from pyraft_fast._store import rules
from pyraft_fast._store.copies import copy_other
from pyraft_fast._store.full_checks import WAY_OUT, name_of
from pyraft_fast._store.handler_checker import HandlerChecker
from pyraft_fast._store.handler_warnings import HAS_KEPT_CHANGES
from pyraft_fast._store.mistakes import ASSIGNED_HASH, DROPPED_EXPIRY, KEPT_FIELD_EXPIRY, KEY_TYPE
from pyraft_fast._store.store import Key, Store
from pyraft_fast._store.types import ExpiringHash
from pyraft_fast._store.unstorable import fault_of, snapshot_fault
from pyraft_fast.errors import CommandError, RaftException

KEPT_CHANGES: Final = (
    "raised {0} after it had changed data, and those changes were kept. Check first and then "
    "change, or return the error instead of raising it if the changes are meant to stay"
)
# A list or dict that is stored in two places is copied, because a node that loads a snapshot gets
# two separate ones. In a small value that happens as soon as the handler ends, with this warning.
STORED_TWICE: Final = (
    "put one list or dict into two places, one of them in {0}; the other may be a constant of the "
    "program. The node has copied it, but in a large container that copy comes too late, and a "
    "change reaches both places. Store copy.deepcopy(part) instead"
)
# The handler has called the Python function of a built-in command directly, without `node.call`.
# That function has stored a deque in place of a plain list, which the handler still holds.
REPLACED_LIST: Final = (
    "changed a list after a command's function had replaced it, so that change was not stored. "
    "Run the command with node.call, or fetch the list from node.data again"
)


class OldChecker(HandlerChecker):
    """The callbacks of one handler's wrapper: questions about the level, warnings and errors."""

    # The wrapper copies plain lists, dicts and tuples itself, and calls this for other types.
    copy = staticmethod(copy_other)

    def __init__(self, store: Store, handler: str | None) -> None:
        super().__init__(store, handler)
        # Once this is true, the wrapper stops searching for parts that are stored twice.
        self.has_warned_of_sharing = False

    def checks_growth(self) -> bool:
        """Whether the quick check visits all of a container that has grown by over an eighth."""
        return self._store.level >= rules.GROWN_CONTAINERS

    def takes_enums(self) -> bool:
        """Whether the members of str and int enums are stored as their values."""
        return self._store.level >= rules.STORED_ENUMS

    def replaces_booleans(self) -> bool:
        """Whether assigning the bool that a key already has counts as a new value.

        An assignment removes the key's deadline, unless it stores the very same container back.
        Older levels mistake a bool for a container there, so True over True keeps the deadline.
        Numbers, strings and None count as new values at all levels.
        """
        return self._store.level >= rules.REPLACED_BOOLEANS

    def keeps_long_lists(self) -> bool:
        """Whether a deque that the handler has got stays in place when it becomes short.

        A handler gets a long Redis list as the stored deque, and a short one as a `list`. At older
        levels, a second fetch replaces the shrunken deque, and further changes to it are lost.
        """
        return self._store.level >= rules.HELD_LONG_LISTS

    def _is_storable(self, value: object) -> bool:
        if not self.takes_enums():
            return storable(value)
        # The check refuses a value after too many visits to shared parts, since its copy could be
        # huge. At levels with surveys, only repeated visits to a part count; before, all visits do.
        return storable_with_enums(value, self._store.tracker.stored.surveys)

    def check_error(self, error: BaseException) -> None:
        """Vet the error of a handler that has changed data.

        An error such as TRYAGAIN promises that nothing happened, so a client would retry and apply
        the change twice. For those, this raises a plain CommandError instead.
        """
        if not isinstance(error, RaftException) or self._store.level < rules.HALF_DONE_WRITES:
            return
        if self.promises_no_effect(error):
            raise CommandError(f"the handler has changed data, and then failed: {error.wire()}")

    def note_kept_changes(self, error: BaseException) -> None:
        """A handler has raised after changing data. Say so in its error, or log a warning."""
        if isinstance(error, RaftException):  # its text is the author's, and clients may compare it
            self._store.databases.warnings.warn(self.handler, KEPT_CHANGES, type(error).__name__)
        else:
            vars(error)[HAS_KEPT_CHANGES] = True

    def warn_of_dropped_expiry(self) -> None:
        """Warn of an assignment that removed a deadline, after which the handler set no new one."""
        self._store.databases.warnings.tolerate(self.handler, DROPPED_EXPIRY, "a key")

    def warn_of_kept_field_expiry(self, key: Key) -> None:
        """Warn of an assignment to a field of this hash, whose deadline has stayed."""
        name = name_of(self._store, key)
        self._store.databases.warnings.tolerate(self.handler, KEPT_FIELD_EXPIRY, name)

    def warn_of_key_type(self, key: object) -> None:
        """Warn of an assignment to a key that is no str."""
        self._store.databases.warnings.tolerate(self.handler, KEY_TYPE, key)

    def with_deadlines_of(self, fields: ExpiringHash, copy: dict[Any, Any]) -> dict[Any, Any]:
        """Give the copy that replaces a hash at its key the deadlines of that hash's fields."""
        if self._store.level < rules.COPIED_FIELD_DEADLINES:
            return copy
        flat = fields.flat()
        flat[1::3] = [copy[name] for name in flat[::3]]
        return ExpiringHash.of_flat(flat)

    def warn_of_assigned_hash(self, key: Key) -> None:
        """Warn that an assignment has copied an `ExpiringHash`, or removed its deadlines."""
        name = name_of(self._store, key)
        self._store.databases.warnings.tolerate(self.handler, ASSIGNED_HASH, name)

    def warn_of_sharing(self, key: Key) -> None:
        """Warn that a part of the value at this key is stored in another place too."""
        self.has_warned_of_sharing = True
        self._store.databases.warnings.warn(self.handler, STORED_TWICE, name_of(self._store, key))

    def warn_if_changed(self, held: list[object], elements: list[object]) -> None:
        """Warn if the handler has changed a list that is no longer the stored one.

        `held` had these `elements` when a built-in command replaced it.
        """
        if len(held) != len(elements) or not all(map(operator.is_, held, elements)):
            self._store.databases.warnings.warn(self.handler, REPLACED_LIST)

    def refuse(self, keys: list[Key], saved: dict[Key, Any]) -> None:
        """Undo or report the unstorable values at `keys`. `saved` has the backups by key.

        Raises TypeError to fail the write, even after a successful undo. It returns normally if all
        the keys were faulty before this write, or if the undo fails but snapshots can still be
        written.
        """
        store = self._store
        if store.level < rules.KEPT_VALUES:
            Stripper(store, self.handler, self._is_storable).mend(keys, saved)
            return
        keys = [key for key in keys if key not in store.tracker.stored.faulty]
        if not keys:
            return

        # Describe the fault now, since a successful undo removes it.
        reason = fault_of(keys[0], store.data.live(keys[0]), self._is_storable)
        if not undo(store, keys, saved):
            # Every key must be reported, to mark it as faulty, although the error names only one.
            reasons = [self.report_unstorable(key, store.data.live(key)) for key in keys]
            reason = next(filter(None, reasons), "")
        if reason:
            raise TypeError(reason)

    def report_unstorable(self, key: Key, value: object) -> str:
        """Report a container that cannot be undone. Returns the write's error, or "" for none."""
        store = self._store
        if store.level < rules.KEPT_VALUES:
            return Stripper(store, self.handler, self._is_storable).strip(key, value)
        if key in store.tracker.stored.faulty or not (fault := snapshot_fault(value)):
            return ""
        store.databases.full_checks.note_fault(store, key, fault)
        return (
            f"{name_of(store, key)}: {fault}. The node could not undo that, and such values make "
            f"snapshots and backups fail; {WAY_OUT}"
        )

    def release_frames(self, error: BaseException | None) -> None:
        """Clear the variables in a traceback, whose references would make values look shared."""
        while error is not None:
            traceback.clear_frames(error.__traceback__)
            error = error.__context__
