"""The steps of `MachineRules` below level 12, and the choice of the rules for a level."""

from collections.abc import Iterable
from decimal import Decimal
from enum import Enum
from functools import cache
from typing import Any, Final

from pyraft_fast._legacy.machines.expiry import keeps_expiry
from pyraft_fast._legacy.machines.factories import item_lacks_varying, word_lacks_varying
from pyraft_fast._legacy.machines.former_codecs import former_type
from pyraft_fast._legacy.machines.level9_codecs import level9_type
from pyraft_fast._legacy.machines.level11_codecs import level11_type
from pyraft_fast._store.rules import EXACT_CLASSES, OWN_CODECS, REFUSED_MISTAKES, STATED_EXPIRY
from pyraft_fast.machines._state.rules import MachineRules
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.value_type import ValueType

TEXTS: Final = (str, bytes, tuple)


@cache
def rules_of(level: int) -> MachineRules:
    """The rules of a level, which all nodes of a process share."""
    if level >= REFUSED_MISTAKES:
        return MachineRules(level)
    if level >= OWN_CODECS:
        return Level11Rules(level) if level >= EXACT_CLASSES else Level9Rules(level)
    return Level8Rules(level) if level >= STATED_EXPIRY else EarlierRules(level)


class Level11Rules(MachineRules):
    """Stores values, and guesses what an assignment means for a deadline, as release 0.11 does."""

    def writer_of(self, form: ValueType) -> ValueType:
        return level11_type(form)

    def overrule_expiry(self, table: StoredDict, name: str, value: object) -> bool | None:
        return None if table.transaction.refuses_mistakes() else keeps_expiry(table, name, value)


class Level9Rules(Level11Rules):
    """Stores values as release 0.9 does."""

    def writer_of(self, form: ValueType) -> ValueType:
        return level9_type(form)


class Level8Rules(Level11Rules):
    """Stores values, and notices changes to them, as release 0.8 does."""

    def writer_of(self, form: ValueType) -> ValueType:
        return former_type(form)

    def marks_container_ends(self, table: StoredDict) -> bool:
        """Not in a write that every node runs, which can miss that a value has lost a 2."""
        return not table.transaction.is_replicated_write()


class EarlierRules(Level8Rules):
    """Guesses what an assignment means, and whether a default factory is constant."""

    def counts_as_read(self, table: StoredDict, value: object, is_get: bool) -> bool:
        """In a write that every node runs, that depends on the value."""
        if not table.transaction.is_replicated_write():
            return True
        if self.computes_writes:
            return not isinstance(value, TEXTS)
        return is_get and type(value) in (int, float, Decimal)

    def overrule_expiry(self, table: StoredDict, name: str, value: object) -> bool | None:
        """A write that every node runs keeps it if the value looks like the result of `+=`."""
        if not table.transaction.is_replicated_write():
            return super().overrule_expiry(table, name, value)
        was_in_loop = table.has_read_items and self.counts_as_read(table, value, is_get=False)
        if not (name in table.read_names or was_in_loop):
            return False
        return _looks_added_to(table.fetch(name), value)

    def awaits_default(self, view: StoreView, name: str | None) -> bool:
        """Only if its factory varies."""
        names = dict.keys(view.data) if name is None else [name]
        return any(
            item_lacks_varying(view.form_of(key), view.committed_value(key)) for key in names
        )

    def refuses_missing_defaults(
        self, arguments: Iterable[tuple[ValueType | None, object]]
    ) -> bool:
        """Only if its factory varies."""
        return any(form and word_lacks_varying(form, word) for form, word in arguments)


def _looks_added_to(old: Any, new: Any) -> bool:
    if old is None or isinstance(new, (bool, Enum)):
        return False
    if isinstance(new, (list, set, dict, bytearray)):
        return new is old
    if isinstance(new, TEXTS):
        return type(new) is type(old) and len(new) > len(old) and new[: len(old)] == old
    return hasattr(new, "__add__") or hasattr(new, "__iadd__")
