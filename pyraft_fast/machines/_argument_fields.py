"""Decides what becomes of an argument's field that this node's class lacks.

    the field is known to      a Python caller's write   a Redis client's write, or any read
    the catalog, as removed    keeps it, unseen          leaves it out
    only a newer release       keeps it                  gets TryAgain
    nobody                     is refused                is refused

A class that ignores extra keys, as pydantic's do by default, is never refused.
"""

from collections.abc import Callable
from typing import Any

from msgspec import ValidationError

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._store.rules import WHOLE_VALUES
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.class_changes.unknown_fields import (
    FieldName,
    lacking_fields,
    with_declared_only,
)
from pyraft_fast.machines._values.class_changes.walk import records_in
from pyraft_fast.machines._values.losses import undeclared
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.serving.outlines import Outlines


class ArgumentFields:
    """One node's `OtherClasses`. Its transaction and its outlines are built after it."""

    def __init__(
        self,
        get_transaction: Callable[[], MachineTransaction],
        get_outlines: Callable[[], Outlines],
    ) -> None:
        self._get_transaction = get_transaction
        self._get_outlines = get_outlines

    def check(self, cls: type, name: FieldName, can_keep: bool) -> None:
        """Raise ValidationError or TryAgain for an unknown field that would be lost."""
        outlines = self._get_outlines()
        if not entry_allows(WHOLE_VALUES) or outlines.is_removed(cls, name):
            return
        # Nodes know of different releases, so a write that all of them run must not ask.
        if self._get_transaction().is_replicated_write() or not outlines.is_declared(cls, name):
            raise ValidationError(undeclared(cls, name))
        if not can_keep:
            raise TryAgain(
                f"only a newer release knows {cls.__name__}.{name}; its rollout is under way"
            )

    def note(self, value_type: ValueType, data: Any, value: Any) -> None:
        """Have the write keep an argument's unknown fields, and protect those that it lacks."""
        transaction = self._get_transaction()
        if transaction.captured is not None:
            for record in records_in(value_type.codec, data, value):
                if lacking_fields(record):
                    transaction.track_unknown().note_lacking(record)
            data = with_declared_only(value_type, data, value, self._get_outlines().is_declared)
        elif not any(record.unknown for record in records_in(value_type.codec, data, value)):
            return
        if data is not None:
            transaction.note_unknown(value_type, data, value)
