"""The behaviour of machines that depends on the cluster's agreement level.

Nodes with different releases of pyraft-fast must get the same result from a log entry. So a new
behaviour begins only at its level. This module turns the level into named flags, and no other
module of `machines` compares levels.

A running command asks `transaction.rules`. The level may have changed since the last command began,
so code that also runs between commands asks `transaction.current_rules()`.
"""

from collections.abc import Iterable
from typing import Any, TypeAlias

from pyraft_fast._store import rules
from pyraft_fast.machines._values.value_type import ValueType

# A `StoreView` or a `StoredDict`. Their modules import this one.
AnyView: TypeAlias = Any


class MachineRules:
    """The rules of one level. Each flag's comment says what holds if it is True.

    The methods give the answers of the newest level, which need no condition. A subclass in
    `_legacy` overrides them for earlier levels, and uses their arguments.
    """

    def __init__(self, level: int) -> None:
        # One node runs a write, and the log carries its changes. This is False only while an old
        # log is replayed, whose writes every node runs.
        self.computes_writes = level >= rules.COMPUTED_WRITES
        # The call that fires a timer names the timer's write, and an operator can put it on hold.
        self.names_timers = level >= rules.NAMED_TIMERS
        # A call from an older version of a class is refused if its enums had other numbers.
        self.refuses_renumbered_calls = level >= rules.RENUMBERED_CALLS
        # An answer of type `int | bool` or Any tells True from 1.
        self.tells_true_in_unions = level >= rules.TRUE_IN_UNIONS
        # A time is stored with its UTC offset, and pydantic checks its own constraints. A key such
        # as a number of numpy counts as the equal Python value.
        self.has_exact_values = level >= rules.EXACT_VALUES
        # Even in a write that every node runs, an index refuses a misleading query, such as a range
        # of numbers that it sorts as text.
        self.has_exact_queries = level >= rules.EXACT_QUERIES
        # Even in a write that every node runs, an index raises for a bound that it cannot apply,
        # instead of ignoring that bound.
        self.refuses_unusable_bounds = level >= rules.UNUSABLE_BOUNDS
        # Even in such a write, `Index.by_key` can select a range of keys.
        self.has_key_ranges = level >= rules.KEY_RANGES
        # We encode records and containers ourselves, and leave only scalars like `Path` to
        # pydantic.
        self.has_own_codecs = level >= rules.OWN_CODECS
        # A table that a write has cleared is emptied at once, and not item by item.
        self.flushes_tables = level >= rules.FLUSHED_TABLES
        # The catalog has the class's `drops`, which shows that all nodes want those data deleted.
        self.records_drops = level >= rules.RECORDED_DROPS
        # Even a write that every node runs is undone if it catches the exception of its `wait`.
        self.undoes_swallowed_waits = level >= rules.SWALLOWED_WAITS
        # Even in such a write, a dict that was assigned to a field forgets a removed key's expiry.
        self.forgets_removed_expiries = level >= rules.REMOVED_EXPIRIES
        # Even such a write keeps the fields and enum members that only another release knows.
        self.keeps_unknown = level >= rules.KEPT_UNKNOWN
        # A page's cursor names no item that `where` has rejected. Earlier releases cannot read it.
        self.has_bookmarks = level >= rules.BOOKMARKS
        # A catalog entry has a history. Earlier releases would drop it when they apply a step.
        self.records_history = level >= rules.CATALOG_HISTORY
        # That history has the options of records, the unique indexes, and a migration's helpers.
        self.records_options = level >= rules.RECORDED_OPTIONS
        # Even a command that every node runs fails for a likely mistake.
        self.refuses_mistakes = level >= rules.REFUSED_MISTAKES
        # A dict behind an alias may be a table, and a `Final` field follows its class.
        self.has_exact_types = level >= rules.EXACT_TYPES
        # An operator can set, delete and copy back items.
        self.has_repairs = level >= rules.ITEM_REPAIRS
        # Even a command that every node runs fails for an argument with a misleading effect.
        self.has_safe_arguments = level >= rules.SAFE_ARGUMENTS
        # A repair merges into inner records, dicts and lists.
        self.has_deep_repairs = level >= rules.DEEP_REPAIRS

    def writer_of(self, form: ValueType) -> ValueType:
        """The codecs with which values of a type are stored, so that every node can read them."""
        return form

    def marks_container_ends(self, table: AnyView) -> bool:
        """Whether the check for changes in a loop over a table marks the end of each container.

        In `for order in self.orders.values()`, we avoid encoding each order again. Instead,
        `_native._borrow` lists the objects inside it, and compares that list after the loop's body.
        A container's elements are followed there by its reference count. Without a mark between
        them, an element 2 can pass for a count of 2, so its removal may not be stored.
        """
        return True

    def counts_as_read(self, table: AnyView, value: object, is_get: bool) -> bool:
        """Whether a `get` (with `is_get`) or a `setdefault` counts as reading the item."""
        return True

    def overrule_expiry(self, table: AnyView, name: str, value: object) -> bool | None:
        """Whether an assignment keeps an item's expiry. None asks the command to state that."""
        return None

    def awaits_default(self, view: AnyView, name: str | None) -> bool:
        """Whether a command gets TryAgain because an item lacks a generated default.

        A `name` of None stands for any item. Earlier levels let the command go on if the default's
        factory seems to give a constant.
        """
        return True

    def refuses_missing_defaults(
        self, arguments: Iterable[tuple[ValueType | None, object]]
    ) -> bool:
        """Whether a call gets TryAgain if a record in its arguments lacks a generated default.

        The sending node fills in such defaults, but one with an older class does not know the new
        field. Each node that ran the call would then make up its own value. `arguments` has the
        type and the encoded value of each argument.
        """
        return True
