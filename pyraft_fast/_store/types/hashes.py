"""A hash whose fields may have deadlines. Other hashes are plain dicts.

Deadlines are as for keys: positive on the log's clock, negative on the wall clock (`state.store`).
"""

from collections.abc import Hashable, Iterable, Iterator
from typing import Any

from pyraft_fast._native._deadlines import FieldDeadlines
from pyraft_fast._native._keyspace import guard


@guard
class ExpiringHash(dict[Any, Any]):
    """A dict in which removing a field removes its deadline too.

    Only the store knows when to look at it, so every copy that a program makes is a plain dict.
    """

    __slots__ = ("field_deadlines",)

    def __init__(self, fields: Any = ()) -> None:
        super().__init__(fields)
        self.field_deadlines = FieldDeadlines()

    @classmethod
    def of_flat(cls, flat: list[Any]) -> ExpiringHash:
        """The inverse of `flat`."""
        made = cls()
        made.add_flat(flat)
        return made

    def add_flat(self, flat: list[Any]) -> None:
        """Add what `flat` returns. These fields must not have deadlines yet."""
        self.field_deadlines.unflatten(self, flat)

    def flat(self) -> list[object]:
        """Each field, followed by its value and by its deadline or None."""
        return self.field_deadlines.flatten(self)

    def deadline(self, field: Hashable) -> int | None:
        return self.field_deadlines.peek(field)

    def persist(self, fields: Iterable[Hashable]) -> None:
        """Remove the deadlines of these fields."""
        for field in fields:
            self.field_deadlines.discard(field)

    def __delitem__(self, field: Hashable) -> None:
        super().__delitem__(field)
        self.persist((field,))

    def pop(self, field: Any, *default: Any) -> Any:
        self.persist((field,))
        return super().pop(field, *default)

    def popitem(self) -> tuple[Any, Any]:
        item = super().popitem()
        self.persist(item[:1])
        return item

    def clear(self) -> None:
        super().clear()
        self.field_deadlines = FieldDeadlines()

    def __reduce__(self) -> tuple[Any, tuple[()], None, None, Iterator[tuple[Any, Any]]]:
        return dict, (), None, None, iter(self.items())
