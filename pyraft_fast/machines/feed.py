"""The feed of a node: what has become of the state of its machines, one change after the other.

Changes get numbers as they are applied, and lie here until newer ones need their place. Readers
come for them at their own pace and keep nothing here but who waits for the next one. So the thread
that applies the log never waits for a reader. A reader that is too slow, or comes back too late,
finds that its next change is gone, and gets the whole state in its place.

All nodes apply the same entries, so they have the same changes in the same order. A `Position` is
the entry and the place of a change in it, and says the same on each of them.

Nothing is kept before somebody reads for the first time.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, NamedTuple
from weakref import WeakValueDictionary

from pyraft_fast.errors import ConfigError
from pyraft_fast.future import Future
from pyraft_fast.limits import FEED_BYTES_MAX, FEED_CHANGES_MAX
from pyraft_fast.machines.frozen import FrozenItems
from pyraft_fast.machines.machine import Machine
from pyraft_fast.machines.shape import VERSION
from pyraft_fast.machines.state import Part, StoredDict, Work


class Position(NamedTuple):
    """Behind which change a reader is. Its text, by `str`, is as good."""

    cluster: int
    entry: int  # of the log
    place: int  # of the change in its entry, from 1 on

    def __str__(self) -> str:
        return f"{self.cluster:016x}-{self.entry}-{self.place}"


def read_position(said: Position | str) -> Position:
    """A position that a reader comes back with. Raises ConfigError for anything else."""
    try:
        if isinstance(said, str):
            cluster, entry, place = said.split("-")
            return Position(int(cluster, 16), int(entry), int(place))
        return Position(*map(int, said))
    except (TypeError, ValueError):
        raise ConfigError(
            f"{said!r:.100} is no position: give the `position` of a change, or its text"
        ) from None


class Record(NamedTuple):
    """One change as it lies here; `stored` is None for an item that is gone."""

    entry: int
    place: int
    part: Part
    name: str
    stored: Any


class Whole:
    """The state of a machine behind one entry, and the number of the next change.

    `parts` has it as it is stored. `values` has it by field where it is of an earlier version of
    the machine, and was made one of this version for this read alone.
    """

    __slots__ = ("entry", "next", "parts", "values")

    def __init__(self, entry: int, next: int) -> None:
        self.entry = entry
        self.next = next
        self.parts: list[FrozenItems] = []
        self.values: dict[str, Any] | None = None


NEVER: Final = (-1, 0)


class Feed:
    """That of one node. Its changes come from the thread that applies the log."""

    def __init__(self, work: Work) -> None:
        self._work = work  # which tells of changes, once somebody follows them
        self._store = work.store
        self.cluster: Callable[[], int] = lambda: 0  # the id of the node's cluster, once known
        self.has_ended = False  # the node has stopped
        self.next = 0  # number of the next change
        self._first = 0  # of the oldest one that is here
        self._records: dict[int, Record] = {}
        self._bytes = 0
        self._missing = NEVER  # entry and place of the newest change that may not be here
        self._entry = self._place = 0  # of the newest one
        self._waiting: dict[Future, None] = {}
        # Copies that readers still use, of parts that have not changed since; by title.
        self._frozen: WeakValueDictionary[str, FrozenItems] = WeakValueDictionary()

    # From the log

    def changed(self, part: Part) -> None:
        """A command has changed these items."""
        for name, stored in part.changes.items():
            if name != VERSION or isinstance(part, StoredDict):
                self._add(part, name, stored)
        self._wake()

    def expired(self, part: Part, name: str) -> None:
        """An item came to its end."""
        self._add(part, name, None)
        self._wake()

    def _add(self, part: Part, name: str, stored: Any) -> None:
        if self._frozen:
            self._frozen.pop(part.title, None)
        entry = self._store.version
        if entry != self._entry:
            self._entry, self._place = entry, 0
        self._place += 1
        self._records[self.next] = Record(entry, self._place, part, name, stored)
        self._bytes += _size(stored)
        self.next += 1
        while len(self._records) > FEED_CHANGES_MAX or self._bytes > FEED_BYTES_MAX:
            oldest = self._records[self._first]
            self._missing = oldest.entry, oldest.place  # first: a reader may look at any moment
            del self._records[self._first]
            self._first += 1
            self._bytes -= _size(oldest.stored)

    def _wake(self) -> None:
        if self._waiting:
            for waiting in list(self._waiting):
                self.leave(waiting)
                waiting.set(None)

    # From the node

    def replaced(self) -> None:
        """The data came from elsewhere: all may be other than before."""
        self._records.clear()
        self._frozen.clear()
        self._bytes = 0
        self.next += 1  # no reader has seen this one, which is not there
        self._first = self.next
        self._missing = self._store.version + 1, 0
        self.has_ended = False
        self._wake()

    def end(self) -> None:
        """The node has stopped: readers get what is left, then they are done."""
        self.has_ended = True
        self._wake()

    def keep(self) -> None:
        """Keep changes from the next start of the node on."""
        self._work.feed = self

    def whole(self, machine: Machine) -> Whole:
        """All that a machine holds now, for who reads it (`Machines.reading`).

        It costs the node about 20 ms for a million items.
        """
        if self._work.feed is None:  # no entry is applied at this moment
            self._work.feed = self
            self.replaced()
        whole = Whole(self._store.version, self.next)
        fields = machine._fields
        tables = [part for part in vars(machine).values() if isinstance(part, StoredDict)]
        if VERSION in fields.changes:
            names = [name for name in fields.forms if name != VERSION and hasattr(machine, name)]
            whole.values = {name: getattr(machine, name) for name in names}
            whole.values.update((field_of(part, ""), part.copy()) for part in tables)
        else:
            whole.parts = [self._freeze(part) for part in (fields, *tables)]
        return whole

    def _freeze(self, part: Part) -> FrozenItems:
        frozen = self._frozen.get(part.title)
        if frozen is None or frozen.part is not part:
            frozen = self._frozen[part.title] = FrozenItems(part)
        return frozen

    # From readers, in any thread

    def find(self, since: Position) -> int | None:
        """The number from which on changes are behind that position; None where some are gone."""
        at = since.entry, since.place
        if self._work.feed is None or since.cluster != self.cluster():
            return None
        low, high = self._first, self.next
        while low < high:
            middle = (low + high) // 2
            record = self._records.get(middle)
            if record is None or (record.entry, record.place) <= at:
                low = middle + 1
            else:
                high = middle
        return None if at < self._missing else low  # looked at last: nothing is gone before that

    def get(self, number: int) -> Record | None:
        """A change, if it is here."""
        return self._records.get(number)

    def wait(self, number: int) -> Future:
        """Done when there may be a change of that number; `leave` if nobody waits any more."""
        waiting = Future(("change", number))
        self._waiting[waiting] = None
        if self.next != number or self.has_ended:  # it came before anybody could see who waits
            self.leave(waiting)
            waiting.set(None)
        return waiting

    def leave(self, waiting: Future) -> None:
        """Nobody waits for it any more."""
        self._waiting.pop(waiting, None)


def _size(stored: Any) -> int:
    return len(stored) if isinstance(stored, (str, bytes)) else 0


def field_of(part: Part, name: str) -> str:
    """The field of a machine that an item belongs to."""
    return part.title.partition(".")[2] if isinstance(part, StoredDict) else name
