"""The behaviour of machines that depends on the cluster's agreement level.

Nodes with different releases of pyraft-fast must get the same result from a log entry. So a new
behaviour begins only at its level. This module turns the level into named flags, and no other
module of `machines` compares levels.

A running command asks `transaction.rules`. The level may have changed since the last command began,
so code that also runs between commands asks `transaction.current_rules()`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, TypeAlias

from pyraft_fast._commands.state import rules
from pyraft_fast._commands.state.agreement import LEVEL_MIN
from pyraft_fast.machines._values.value_type import ValueType

# A `StoreView` or a `StoredDict`. Their modules import this one.
AnyView: TypeAlias = Any


class MachineRules:
    """The rules of one level. `_commands.state.rules` explains the flags.

    The methods give the answers of the newest level, which need no condition. A subclass in
    `_legacy` overrides them for earlier levels, and uses their arguments.
    """

    def __init__(self, level: int) -> None:
        # One node runs a write, and the log carries its changes. Otherwise an old log is replayed.
        self.computes_writes = level >= LEVEL_MIN
        self.names_timers = level >= rules.NAMED_TIMERS
        self.keeps_removed_fields = level >= rules.REMOVED_FIELDS
        self.records_timer_calls = level >= rules.TIMER_CALLS
        self.refuses_renumbered_calls = level >= rules.RENUMBERED_CALLS
        self.tells_true_in_unions = level >= rules.TRUE_IN_UNIONS
        self.has_exact_values = level >= rules.EXACT_VALUES
        self.has_exact_queries = level >= rules.EXACT_QUERIES
        self.stores_defaults_for_reads = level >= rules.DEFAULTS_FOR_READS
        self.hashes_fills = level >= rules.HASHED_FILLS
        self.refuses_unusable_bounds = level >= rules.UNUSABLE_BOUNDS
        self.has_key_ranges = level >= rules.KEY_RANGES
        self.has_own_codecs = level >= rules.OWN_CODECS
        self.flushes_tables = level >= rules.FLUSHED_TABLES
        self.records_kinds = level >= rules.RECORDED_KINDS
        self.records_drops = level >= rules.RECORDED_DROPS
        self.extends_frozen_leases = level >= rules.FROZEN_LEASES

    def writer_of(self, form: ValueType) -> ValueType:
        """The codecs with which values of a type are stored, so that every node can read them."""
        return form

    def marks_container_ends(self, table: AnyView) -> bool:
        """Whether a loop's list of a value's objects marks where each container ends.

        `_native._borrow` compares such lists to tell whether the loop's body has changed a value.
        """
        return True

    def counts_as_read(self, table: AnyView, value: object, is_get: bool) -> bool:
        """Whether this lookup counts as reading the item, for the rule in `expiry`.

        The lookup is a `get` if `is_get` is set, and otherwise a `setdefault`.
        """
        return True

    def overrule_expiry(self, table: AnyView, name: str, value: object) -> bool | None:
        """Whether an assignment keeps an item's expiry. None leaves that to `expiry`."""
        return None

    def awaits_default(self, view: AnyView, name: str | None) -> bool:
        """Whether an item that lacks a generated default must wait. None stands for any item."""
        return True

    def refuses_gaps(self, arguments: Iterable[tuple[ValueType | None, object]]) -> bool:
        """Whether a call is refused whose arguments lack a generated default."""
        return True
