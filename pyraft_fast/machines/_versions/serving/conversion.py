"""Converts the items of a table to a new type while commands go on using them.

A converter may be any Python, so only the leader runs it. Before the switch it sends the new values
through the log into the table's spare store, again for each item that is written meanwhile. After
the switch, an item's value is the one in the spare store, until a step moves it into the table or a
command writes the item. So items keep their position and expiry.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._store.kinds import SPARE
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.watchers import StoreWatcher

# The progress of converting a table runs from 0 to END. In old logs that number is a cursor through
# the hashes of the item names.
END: Final = 1 << 32

# Takes an item's name and its old stored value, and returns the new stored value.
type Convert = Callable[[str, Any], Any]


class Conversion:
    """A table after the switch, while some of its values are still in the spare store."""

    def __init__(self, table: StoredDict) -> None:
        self.spare = table.transaction.databases.enter(table.store_name + SPARE)

    def current(self, name: str, stored: Any) -> Any:
        """Return an item's value from the spare store, or `stored` if none is waiting there."""
        found = get_untracked(self.spare.data, name)
        return stored if found is None else found

    def written(self, names: Iterable[str]) -> None:
        """Drop the converted values of these items, which the new version has written since."""
        for name in names:
            self.spare.delete(name)


class TableConverter(Conversion, StoreWatcher):
    """The leader's work on a table before the switch. `source` names the old table's store.

    Items are converted in one of three ways:

    - Ahead, for a large machine. The leader calls `follow`, and sends the results of `take` through
      the log. `begin_switch` converts the rest.
    - All at once in `begin_switch`, for a small machine.
    - On demand in `current`, if neither method was called, as in a rehearsal or a large `migrate`.

    From `follow` to `close`, it watches the old table's writes. It ignores `stop`, which can come
    before the switch: each run of `migrate` swaps the stores of renamed tables on the leader, and
    swaps them back before any other command runs. It also ignores that the table is cleared, since
    the step "move" skips the removed items.
    """

    def __init__(self, table: StoredDict, convert: Convert, source: str) -> None:
        Conversion.__init__(self, table)
        StoreWatcher.__init__(self)
        self._convert = convert
        self._source = source
        self._transaction = table.transaction
        self._old = table.transaction.databases.enter(source).data
        # The names that have not been converted once yet. None until `follow` is called.
        self._todo: list[str] | None = None
        self.dirty: dict[str, None] = {}  # written since their value was sent
        self.values: dict[str, Any] = {}  # converted values that travel with the switch itself

    def follow(self) -> None:
        """Begin to convert ahead of the switch."""
        self._todo = list(dict.keys(self._old))
        self._transaction.watchers.setdefault(self._source, []).append(self)

    def close(self) -> None:
        """Stop hearing of the table's writes. Call it once, and only after `follow`."""
        self._transaction.watchers[self._source].remove(self)

    def update(self, names: Iterable[str]) -> None:
        """Note that the old class has written these items, so they need converting again."""
        self.dirty.update(dict.fromkeys(names))

    @property
    def left(self) -> int:
        """How many items may still need converting."""
        return len(self._old if self._todo is None else self._todo) + len(self.dirty)

    def take(self) -> tuple[str, Any]:
        """Convert the next item, and return its name and new value. A removed item has None."""
        name = self._todo.pop() if self._todo else self.dirty.popitem()[0]
        self.dirty.pop(name, None)
        stored = get_untracked(self._old, name)
        return name, None if stored is None else self._convert(name, stored)

    def begin_switch(self) -> None:
        """Convert the remaining items into `values`."""
        self.values = {}
        for name in self._old if self._todo is None else (*self._todo, *self.dirty):
            if (stored := get_untracked(self._old, name)) is not None:
                self.values[name] = self._convert(name, stored)

    def current(self, name: str, stored: Any) -> Any:
        """Return an item's new value for `migrate`, the same however often it is fetched."""
        if name in self.values:
            return self.values[name]
        if self._todo is not None:  # the value was sent ahead, into the spare store
            return super().current(name, stored)
        value = self._convert(name, stored)
        # A converter may give another result each time, so keep the one that `migrate` has seen.
        # After the transaction, the caller is `export`, which asks for each item only once.
        if self._transaction.is_open:
            self.values[name] = value
        return value
