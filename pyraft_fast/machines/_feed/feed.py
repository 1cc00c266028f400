"""A node's bounded buffer of recent changes to its machines.

Changes are numbered as they are applied, and the oldest are dropped to make room. Readers fetch
them at their own pace, so the thread that applies the log never waits for a reader. A reader whose
next change was dropped gets the whole state instead. Readers that must miss nothing ask for a
backlog: the changes that they have yet to read are then kept, up to the size that they name.

All nodes apply the same entries, so they see the same changes in the same order. A `Position` names
a log entry and a change within it, and is valid on every node.

Nothing is buffered until the first reader arrives.
"""

from collections.abc import Callable
from typing import Any, Final, NamedTuple, Protocol
from weakref import WeakValueDictionary, ref

from pyraft_fast._base.limits import FEED_BYTES_MAX, FEED_CHANGES_MAX
from pyraft_fast.errors import InvalidCursor
from pyraft_fast.future import Future
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._feed.frozen import FrozenItems
from pyraft_fast.machines._state.fields import StoredFields
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._state.transaction import MachineTransaction


class Position(NamedTuple):
    """The last change that a reader has seen. Its `str` form is accepted in its place."""

    cluster: int
    entry: int  # log index
    place: int  # number of the change within the entry, starting at 1

    def __str__(self) -> str:
        return f"{self.cluster:016x}-{self.entry}-{self.place}"


def read_position(position: Position | str) -> Position:
    """Parse the position that a reader resumes from. Raises InvalidCursor."""
    try:
        if isinstance(position, str):
            cluster, entry, place = position.split("-")
            return Position(int(cluster, 16), int(entry), int(place))
        return Position(*map(int, position))
    except TypeError, ValueError, OverflowError:
        raise InvalidCursor(
            f"{position!r:.100} is not a position: pass the `position` of a change, or its text"
        ) from None


class BufferedChange(NamedTuple):
    """One buffered change. `stored` is None if the item was removed."""

    entry: int
    place: int
    view: StoreView
    name: str
    stored: Any


class StateCopy:
    """A machine's state after one log entry, and the number of the next change.

    `parts` holds the state as stored. If the stores do not have the class's version yet, `values`
    holds the decoded values by field instead; see `Feed.whole`.
    """

    __slots__ = ("entry", "next", "parts", "values")

    def __init__(self, entry: int, next: int) -> None:
        self.entry = entry
        self.next = next
        self.parts: list[FrozenItems] = []
        self.values: dict[str, Any] | None = None


class FeedListener(Protocol):
    """Hears of each change at once, in the thread that applies the log.

    A node that several worker processes share uses a listener to update their copies of the state.
    """

    def changed(self, view: StoreView) -> None: ...
    def expired(self, view: StoreView, name: str) -> None: ...
    def replaced(self) -> None: ...


class FeedReader(Protocol):
    """A reader that has asked for a backlog."""

    backlog_bytes: int
    number: int | None  # of its next change; None while it waits for the whole state


NEVER: Final = (-1, 0)  # a position before all changes
CHANGE_BYTES: Final = 256  # a change's size besides its value; only backlogs count it


class Feed:
    """One node's changes. Only the thread that applies the log adds to it.

    Readers take no lock. They address a change by its *number*, which counts this feed's changes
    and, unlike a `Position`, means nothing on another node.
    """

    def __init__(self, transaction: MachineTransaction) -> None:
        self._transaction = transaction  # reports changes once there is a reader
        self._store = transaction.store
        self.cluster: Callable[[], int] = transaction.cluster
        self.make_future: Callable[[Any], Future] = Future  # a test cluster has its own kind
        self.listener: FeedListener | None = None
        self.has_ended = False  # the node has stopped

        self.next = 0  # number of the next change
        self._first = 0  # number of the oldest buffered change
        self._buffer: dict[int, BufferedChange] = {}
        self._bytes = 0
        self._newest_missing = NEVER  # entry and place of the newest change that may be missing
        self._entry = self._place = 0  # position of the newest change

        self._waiting: dict[Future, None] = {}
        self._readers: set[ref[FeedReader]] = set()
        # Copies that readers still use, of stores that have not changed since; by store name.
        self._frozen: WeakValueDictionary[str, FrozenItems] = WeakValueDictionary()

    # From the log

    def changed(self, view: StoreView) -> None:
        """Record the items that a command changed."""
        for name, stored in view.changes.items():
            # VERSION is our own hidden field. In a dict, it is a key like any other.
            if name != VERSION or isinstance(view, StoredDict):
                self._add(view, name, stored)
        if self.listener is not None:
            self.listener.changed(view)
        self._wake()

    def expired(self, view: StoreView, name: str) -> None:
        """Record that an item expired."""
        self._add(view, name, None)
        if self.listener is not None:
            self.listener.expired(view, name)
        self._wake()

    def _add(self, view: StoreView, name: str, stored: Any) -> None:
        """Buffer one change, and drop the oldest ones if the buffer is full."""
        if self._frozen:
            self._frozen.pop(view.store_name, None)

        # A store's `version` is the index of the log entry that is being applied.
        entry = self._store.version
        if entry != self._entry:
            self._entry, self._place = entry, 0
        self._place += 1
        self._buffer[self.next] = BufferedChange(entry, self._place, view, name, stored)
        self._bytes += _size(stored)
        self.next += 1

        while len(self._buffer) > FEED_CHANGES_MAX or self._bytes > FEED_BYTES_MAX:
            if self._readers and self._is_oldest_needed():
                break
            oldest = self._buffer[self._first]
            # Mark the gap before making it, since a reader may call `find` at any moment.
            self._newest_missing = oldest.entry, oldest.place
            del self._buffer[self._first]
            self._first += 1
            self._bytes -= _size(oldest.stored)

    def _is_oldest_needed(self) -> bool:
        """Whether a reader has yet to read the oldest change, and has room in its backlog."""
        size = self._bytes + CHANGE_BYTES * len(self._buffer)
        for weak in list(self._readers):  # other threads add to it
            reader = weak()
            # A reader that still waits for the whole state has no number, and may need any change.
            if reader and (reader.number or 0) <= self._first and size <= reader.backlog_bytes:
                return True
        return False

    def _wake(self) -> None:
        """Wake the readers once the entries at hand are applied.

        A reader that woke at a command's first change would take the GIL from the command, and go
        back to sleep before its second.
        """
        # If no reader waits, there is nothing to put off.
        deferred = self._store.changes.deferred
        if deferred is not None and self._waiting:
            deferred[self._wake_now] = None
        else:
            self._wake_now()

    def _wake_now(self) -> None:
        for waiting in list(self._waiting):
            self.leave(waiting)
            waiting.set(None)

    # From the node

    def replaced(self) -> None:
        """Make every reader start over with the whole state.

        A snapshot or a migration, for example, changes the data without reporting each item.
        """
        self._buffer.clear()
        self._frozen.clear()
        self._bytes = 0
        self.next += 1  # skip a number, so that every reader finds a gap
        self._first = self.next
        # Place 0 of the next entry comes after all changes so far, so nobody can resume from those.
        self._newest_missing = self._store.version + 1, 0

        self.has_ended = False  # a node also calls this when it starts, perhaps after a stop
        if self.listener is not None:
            self.listener.replaced()
        self._wake()

    def history(self) -> tuple[tuple[int, int], list[BufferedChange]]:
        """Return the position of the newest change that may be missing, and all changes after it.

        This starts the buffering, so call it between two log entries.
        """
        self._start_buffering()
        return self._newest_missing, list(self._buffer.values())

    def restore(self, missing: tuple[int, int], changes: list[BufferedChange]) -> None:
        """Continue from the `history` of another process's feed."""
        self.keep()
        self.replaced()
        for change in changes:
            self._buffer[self.next] = change
            self._bytes += _size(change.stored)
            self.next += 1
        self._entry, self._place = changes[-1][:2] if changes else (0, 0)
        self._newest_missing = missing

    def end(self) -> None:
        """The node has stopped. Readers get the remaining changes and then finish."""
        self.has_ended = True
        self._wake_now()  # the serving thread may hang in a command

    def attach(self, listener: FeedListener) -> None:
        self.listener = listener

    def detach(self) -> None:
        self.listener = None

    def reopen(self) -> None:
        self.listener, self.has_ended = None, False

    def keep(self) -> None:
        """Buffer changes from now on, even if there is no reader yet."""
        self._transaction.feed = self
        # A follower then asks to hear of each commit at once, so that readers do not lag.
        self._store.changes.has_feed = True

    def whole(self, machine: Machine) -> StateCopy:
        """Capture a machine's current state. Run this as a read, through `Machines.reading`.

        It takes about 40 ms for a million items. Readers share the copy until an item changes.
        """
        self._start_buffering()
        whole = StateCopy(self._store.version, self.next)
        fields = machine._fields
        tables = [view for view in vars(machine).values() if isinstance(view, StoredDict)]
        if VERSION in fields.changes:
            # The catalog has no version for this machine yet, so this read has set VERSION itself.
            # At the level of old logs, it may also have run the class's `migrate`. A read's changes
            # are never committed, so a copy of the stores would show the unmigrated state. We
            # therefore fetch the values through the machine, and leave out the fields that have
            # neither a value nor a default.
            names = [name for name in fields.forms if fields.stored_or_default(name) is not None]
            attributes = [field_of(fields, name) for name in names if name != VERSION]
            whole.values = {name: getattr(machine, name) for name in attributes}
            whole.values.update((field_of(view, ""), view.copy()) for view in tables)
        else:
            whole.parts = [self._freeze(view) for view in (fields, *tables)]
        return whole

    def _start_buffering(self) -> None:
        """Start buffering if need be. Unlike `keep`, this marks earlier changes as missing."""
        if self._transaction.feed is None:  # safe, because we are between two entries
            self.keep()
            self.replaced()

    def _freeze(self, view: StoreView) -> FrozenItems:
        frozen = self._frozen.get(view.store_name)
        # Each version of a class has its own view of the store, and a copy decodes with its view.
        if frozen is None or frozen.view is not view:
            frozen = self._frozen[view.store_name] = FrozenItems(view)
        return frozen

    # From readers, in any thread

    def keep_for(self, reader: FeedReader) -> None:
        """Keep a reader's backlog for as long as the reader exists."""
        self._readers.add(ref(reader, self._readers.discard))

    def find(self, since: Position) -> int | None:
        """The number of the first change after `since`, or None if a reader cannot resume there.

        It cannot if later changes were dropped or never buffered, or if the position comes from
        another cluster.
        """
        at = since.entry, since.place
        if self._transaction.feed is None or since.cluster != self.cluster():
            return None

        # A binary search by hand, because the oldest changes may vanish while it runs.
        low, high = self._first, self.next
        while low < high:
            middle = (low + high) // 2
            change = self._buffer.get(middle)
            if change is None or (change.entry, change.place) <= at:
                low = middle + 1
            else:
                high = middle
        # We check this last, since more changes may just have been dropped.
        return None if at < self._newest_missing else low

    def get(self, number: int) -> BufferedChange | None:
        """The change with this number, if it is buffered."""
        return self._buffer.get(number)

    def wait(self, number: int) -> Future:
        """A future that completes when this change may exist. Cancel it with `leave`."""
        waiting = self.make_future(("changes", number))
        self._waiting[waiting] = None
        if self.next != number or self.has_ended:  # it happened before we were registered
            self.leave(waiting)
            waiting.set(None)
        return waiting

    def leave(self, waiting: Future) -> None:
        """Stop waiting."""
        self._waiting.pop(waiting, None)


def _size(stored: Any) -> int:
    return len(stored) if isinstance(stored, (str, bytes)) else 0


def field_of(view: StoreView, name: str) -> str:
    """The machine's attribute that an item belongs to. For a table, `name` does not matter."""
    if isinstance(view, StoredDict):
        return view.attribute
    return view.attributes.get(name, name) if isinstance(view, StoredFields) else name
