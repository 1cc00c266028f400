"""A machine's dicts as its commands saw them below level 5."""

from collections.abc import Iterator
from functools import cache
from typing import Any, Final

from pyraft_fast.machines._state.containers import DefaultTable
from pyraft_fast.machines._state.store_view import GONE
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.value_type import ValueType

SHARED: Final = (
    "held",
    "assigned_names",
    "changes",
    "deadlines",
    "removed",
    "read_names",
    "machine_key",
)
TEXT: Final = ValueType(str, "key")  # a table with such keys adds no view of its own


class Level4Dict(StoredDict):
    """Stands in for a table, and records the command's changes there.

    It has no operators, and a loop goes through a copy.
    """

    table: StoredDict

    def enter(self) -> None:
        """Called on every use, since only the table itself joins the transaction."""
        if not self.table.is_used:
            self.table.enter()
        self.conversion, self.is_incomplete = self.table.conversion, self.table.is_incomplete
        self.own_changes = self.table.own_changes
        self.key_order = self.table.key_order = None  # neither sees the other's changes

    def __iter__(self) -> Iterator[Any]:
        return self.keys_of(self.in_order())

    def __reversed__(self) -> Iterator[Any]:
        return self.keys_of(self.in_order(backwards=True))

    def find_name(self, key: Any) -> str:
        """Looking up a key of another type raises TypeError."""
        return self.name_of(key)

    def keys(self) -> Any:
        return dict.fromkeys(self).keys()

    def values(self) -> Any:
        return [self.fetch(name) for name in self.in_order()]

    def items(self) -> Any:
        return list(zip(self, self.values(), strict=True))

    def copy(self) -> Any:
        return dict(self.items()) if isinstance(self, DefaultTable) else super().copy()

    def _unsupported(self, other: Any) -> Any:
        return NotImplemented

    __ror__ = __ior__ = __iadd__ = __isub__ = __iand__ = _unsupported

    def __or__(self, other: Any) -> Any:
        is_counter = hasattr(self, "most_common")
        return super().__or__(other) if is_counter else NotImplemented


class Level2Dict(Level4Dict):
    """An item that is set loses its expiry, and keeps its position even if it was removed."""

    def has(self, name: str) -> bool:
        return self.fetch(name) is not GONE

    def remove(self, name: str) -> None:
        super().remove(name)
        self.removed.clear()

    def __setitem__(self, key: Any, value: Any) -> None:
        self.read_names.clear()
        super().__setitem__(key, value)

    def items(self) -> Any:
        return [(key, self[key]) for key in self]

    def key_of(self, name: str) -> Any:
        return self.table.key_of(name)


@cache
def _mixed(old: Any, kind: Any) -> Any:
    return old if kind is StoredDict else type(kind.__name__, (old, kind), {})


def stand_in(old: type[Level4Dict], table: StoredDict, names: ValueType) -> Level4Dict:
    """An instance of `old` for a table of any kind, with `names` as the type of its keys."""
    kind = _mixed(old, type(table))  # type: ignore[arg-type]  # a class is hashable
    other: Level4Dict = kind.__new__(kind)
    StoredDict.__init__(other, table.store_name, table.transaction, TEXT, table.value_codec)
    for name in SHARED:
        setattr(other, name, getattr(table, name))
    other.table, other.key_form, other.has_str_keys = table, names, table.has_str_keys
    other.spellings = None if old is Level2Dict else table.spellings
    if isinstance(other, DefaultTable) and isinstance(table, DefaultTable):
        other.default_factory = table.default_factory
    return other
