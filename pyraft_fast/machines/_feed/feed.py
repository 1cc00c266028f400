"""A node's bounded buffer of recent changes to its machines.

Each change is added to the *topics* that it concerns: its machine, its dict, and its selections
of those indexes that anybody has followed. The oldest changes are dropped to make room. Readers
fetch from their topics at their own pace, so the thread that applies the log never waits for one. A
reader whose next change was dropped gets the whole state instead. Readers that must miss nothing
ask for a backlog: the changes that they have yet to read are then kept, up to the size they name.

All nodes apply the same entries, so they see the same changes in the same order. A `Position` names
a log entry and a change within it, and is valid on every node.

Nothing is buffered until the first reader arrives.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, Protocol
from weakref import WeakValueDictionary, ref

from pyraft_fast._base.limits import FEED_BYTES_MAX, FEED_CHANGES_MAX
from pyraft_fast.errors import InvalidCursor
from pyraft_fast.future import Future
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._feed.frozen import FrozenItems
from pyraft_fast.machines._feed.routing import Router
from pyraft_fast.machines._feed.topics import NEVER, BufferedChange, Place, Topic
from pyraft_fast.machines._indexes.entries import Layout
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


class StateCopy:
    """A reader's part of the state after one log entry, and the next change of its topic.

    `parts` holds the state as stored. For a selection, or if the stores do not have the class's
    version yet, `values` holds the values by field instead; see `Feed.whole`.
    """

    __slots__ = ("entry", "next", "parts", "topic", "values")

    def __init__(self, entry: int, topic: Topic) -> None:
        self.entry = entry
        self.topic = topic
        self.next = topic.next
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
    topic: Topic | None
    number: int | None  # of its next change; None while it waits for the whole state


CHANGE_BYTES: Final = 256  # a change's size besides its value; only backlogs count it
# A change takes this much in each selection. An item with a long indexed list is in many.
SELECTION_BYTES: Final = 512


class Feed:
    """One node's changes. Only the thread that applies the log adds to it."""

    def __init__(self, transaction: MachineTransaction) -> None:
        self._transaction = transaction  # reports changes once there is a reader
        self._store = transaction.store
        self.cluster: Callable[[], int] = transaction.cluster
        self.make_future: Callable[[Any], Future] = Future  # a test cluster has its own kind
        self.listener: FeedListener | None = None
        self.has_ended = False  # the node has stopped

        # Each change with its topics: that of its machine, that of its store, and any selections.
        self._buffer: deque[tuple[BufferedChange, list[Topic]]] = deque()
        self._bytes = 0
        self._start: Place = NEVER  # the changes up to here were never buffered
        self._newest_missing: Place = NEVER  # the same, or the newest change that was dropped
        self._entry = self._place = 0  # position of the newest change

        self._topics: dict[Any, Topic] = {}  # by a machine's `changed_key`, or a store's name
        # By the store's name, and then by the index's fields and the length of the subscripts.
        self._routers: dict[str, dict[tuple[tuple[str, ...], int], Router]] = {}
        self._waiting: dict[Future, Topic] = {}
        self._to_wake: set[Topic] = set()
        self._readers: set[ref[FeedReader]] = set()
        # Copies that readers still use, of stores that have not changed since; by store name.
        self._frozen: WeakValueDictionary[str, FrozenItems] = WeakValueDictionary()

    # From the log

    def changed(self, view: StoreView, before: dict[str, Any] | None) -> None:
        """Record a command's changes. `before` has all the previous values, or is empty or None."""
        is_table = isinstance(view, StoredDict)
        # The selections that none of the changes concerns must not have to start over.
        is_routed = bool(before) and view.store_name in self._routers
        if is_table and not is_routed and self.overflows(len(view.changes)):
            self._skip(view)
        else:
            for name, stored in view.changes.items():
                # VERSION is our own hidden field. In a dict, it is a key like any other.
                if is_table or name != VERSION:
                    self._add(view, name, stored, before.get(name) if before else ...)
        if self.listener is not None:
            self.listener.changed(view)
        self._wake()

    def overflows(self, count: int) -> bool:
        """Whether so many changes at once would make all their readers start over."""
        return count > FEED_CHANGES_MAX and not self._readers

    def expired(self, view: StoreView, name: str, before: Any) -> None:
        """Record that an item expired."""
        self._add(view, name, None, before)
        if self.listener is not None:
            self.listener.expired(view, name)
        self._wake()

    def _add(self, view: StoreView, name: str, stored: Any, before: Any) -> None:
        """Buffer one change, and drop the oldest ones if the buffer is full."""
        self._count(view, 1)
        self._append(BufferedChange(self._entry, self._place, view, name, stored, before))

        while len(self._buffer) > FEED_CHANGES_MAX or self._bytes > FEED_BYTES_MAX:
            if self._readers and self._is_oldest_needed():
                break
            self._drop_oldest()

    def _skip(self, view: StoreView) -> None:
        """Drop a view's changes without buffering them, and with them all the older ones."""
        self._count(view, len(view.changes))
        while self._buffer:
            self._drop_oldest()
        self._newest_missing = place = self._entry, self._place

        topics = [self.topic(view.machine_key), self.topic(view.store_name)]
        for topic in topics:
            topic.restart(place)
        for router in self._routers.get(view.store_name, {}).values():
            topics += router.restart(place)
        self._note_waiting(topics)

    def _count(self, view: StoreView, count: int) -> None:
        """Advance the position by so many changes of a view, whose copy is then outdated."""
        if self._frozen:
            self._frozen.pop(view.store_name, None)

        # A store's `version` is the index of the log entry that is being applied.
        entry = self._store.version
        if entry != self._entry:
            self._entry, self._place = entry, 0
        self._place += count

    def _drop_oldest(self) -> None:
        oldest, topics = self._buffer.popleft()
        self._newest_missing = place = oldest.entry, oldest.place
        self._bytes -= _size(oldest, topics)
        for topic in topics:
            topic.drop(place)

    def _append(self, change: BufferedChange) -> None:
        view = change.view
        topics = [self.topic(view.machine_key), self.topic(view.store_name)]
        for topic in topics:
            topic.add(change)
        if view.store_name in self._routers:
            for router in self._routers[view.store_name].values():
                topics += router.route(change, self._newest_missing)
        self._buffer.append((change, topics))
        self._bytes += _size(change, topics)
        if self._waiting:
            self._note_waiting(topics)

    def _is_oldest_needed(self) -> bool:
        """Whether a reader has yet to read the oldest change, and has room in its backlog."""
        size = self._bytes + CHANGE_BYTES * len(self._buffer)
        _, topics = self._buffer[0]
        for weak in list(self._readers):  # other threads add to it
            reader = weak()
            if reader is None or size > reader.backlog_bytes:
                continue
            topic, number = reader.topic, reader.number
            # A reader that still waits for the whole state has no number, and may need any change.
            if topic is None or (topic in topics and (number or 0) <= topic.first):
                return True
        return False

    def _note_waiting(self, topics: Iterable[Topic]) -> None:
        for topic in topics:
            if topic.waiting:
                self._to_wake.add(topic)

    def _wake(self) -> None:
        """Wake the readers of the changed topics once the entries at hand are applied.

        A reader that woke at a command's first change would take the GIL from the command, and go
        back to sleep before its second.
        """
        if not self._to_wake:
            return
        deferred = self._store.changes.deferred
        if deferred is None:
            self._wake_now()
        else:
            deferred[self._wake_now] = None

    def _wake_now(self) -> None:
        while self._to_wake:
            self._end_waits(self._to_wake.pop().waiting)

    def _end_waits(self, futures: Iterable[Future]) -> None:
        for waiting in list(futures):  # other threads change them
            self.leave(waiting)
            waiting.set(None)

    # From the node

    def replaced(self) -> None:
        """Make every reader start over with the whole state.

        A snapshot or a migration, for example, changes the data without reporting each item.
        """
        # Place 0 of the next entry comes after all changes so far, so nobody can resume from those.
        self._start_over((self._store.version + 1, 0), [])

    def history(self) -> tuple[Place, list[BufferedChange]]:
        """Return the position of the newest change that may be missing, and all changes after it.

        This starts the buffering, so call it between two log entries.
        """
        self._start_buffering()
        return self._newest_missing, [change for change, _ in self._buffer]

    def restore(self, missing: Place, changes: list[BufferedChange]) -> None:
        """Continue from the `history` of another process's feed."""
        self.keep()
        self._entry, self._place = changes[-1][:2] if changes else (0, 0)
        self._start_over(missing, changes)

    def _start_over(self, missing: Place, changes: list[BufferedChange]) -> None:
        """Replace the buffer by these changes, which follow `missing`."""
        self._start = self._newest_missing = missing
        self._buffer.clear()
        self._frozen.clear()
        self._bytes = 0
        for topic in list(self._topics.values()):  # readers add to it
            topic.restart(missing)
        for routers in self._routers.values():
            for router in routers.values():
                router.restart(missing)
        for change in changes:
            self._append(change)

        self.has_ended = False  # a node also calls this when it starts, perhaps after a stop
        if self.listener is not None:
            self.listener.replaced()
        self._to_wake.update(list(self._waiting.values()))
        self._wake()

    def end(self) -> None:
        """The node has stopped. Readers get the remaining changes and then finish."""
        self.has_ended = True
        self._end_waits(self._waiting)  # the serving thread may hang in a command

    def attach(self, listener: FeedListener) -> None:
        self.listener = listener

    def detach(self) -> None:
        self.listener = None

    def reopen(self) -> None:
        self.listener, self.has_ended = None, False

    def keep(self) -> None:
        """Buffer changes from now on, even if there is no reader yet."""
        self._transaction.report_changes_to(self)
        # A follower then asks to hear of each commit at once, so that readers do not lag.
        self._store.changes.feed_began()

    # In reads

    def position(self) -> Position:
        """The position after all changes so far, from which a reader can start."""
        self._start_buffering()
        return Position(self.cluster(), self._store.version + 1, 0)

    def topic_of_selection(
        self, table: StoredDict, layout: Layout, subscript: tuple[Any, ...]
    ) -> Topic:
        """The topic of the items that a subscript selects from an index."""
        routers = self._routers.setdefault(table.store_name, {})
        router = routers.get((layout.fields, len(subscript)))
        if router is None:
            router = routers[layout.fields, len(subscript)] = Router(table, layout, len(subscript))
            # The first reader may resume from an earlier position.
            for change, topics in self._buffer:
                if change.view.store_name == table.store_name:
                    added = router.route(change, self._newest_missing)
                    topics += added
                    self._bytes += SELECTION_BYTES * len(added)
        return router.topic(subscript, self._newest_missing)

    def empty_copy(self, topic: Topic) -> StateCopy:
        """Begin a copy of the current state, for a reader that goes on with this topic."""
        self._start_buffering()
        return StateCopy(self._store.version, topic)

    def whole(self, machine: Machine, table: StoredDict | None = None) -> StateCopy:
        """Capture a machine's current state, or one of its tables. Use `Machines.reading`.

        It takes about 40 ms for a million items. Readers share the copy until an item changes.
        """
        fields = machine._fields
        if table is None:
            whole = self.empty_copy(self.topic(fields.machine_key))
            tables = [view for view in vars(machine).values() if isinstance(view, StoredDict)]
        else:
            whole = self.empty_copy(self.topic(table.store_name))
            tables = [table]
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
            whole.parts = [self._freeze(view) for view in tables]
            if table is None:
                whole.parts.insert(0, self._freeze(fields))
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

    def topic(self, key: Any) -> Topic:
        """The topic of a machine, by its `changed_key`, or that of a store, by its name."""
        return self._topics.get(key) or self._topics.setdefault(key, Topic())

    def find(self, topic: Topic, since: Position) -> int | None:
        """The number of a topic's first change after `since`, or None if a reader cannot resume.

        It cannot if later changes were dropped or never buffered, or if the position comes from
        another cluster.
        """
        if self._transaction.feed is None or since.cluster != self.cluster():
            return None
        place = since.entry, since.place
        number = topic.find(place)
        return None if place < self._start else number

    def wait(self, topic: Topic, number: int) -> Future:
        """A future that completes when this change may exist. Cancel it with `leave`."""
        waiting = self.make_future(("changes", number))
        topic.waiting[waiting] = None
        self._waiting[waiting] = topic
        if topic.next != number or self.has_ended:  # it happened before we were registered
            self._end_waits([waiting])
        return waiting

    def leave(self, waiting: Future) -> None:
        """Stop waiting."""
        topic = self._waiting.pop(waiting, None)
        if topic is not None:
            topic.waiting.pop(waiting, None)


def _size(change: BufferedChange, topics: list[Topic]) -> int:
    size = SELECTION_BYTES * (len(topics) - 2)
    for stored in change.stored, change.before:
        if isinstance(stored, (str, bytes)):
            size += len(stored)
    return size


def field_of(view: StoreView, name: str) -> str:
    """The machine's attribute that an item belongs to. For a table, `name` does not matter."""
    if isinstance(view, StoredDict):
        return view.attribute
    return view.attributes.get(name, name) if isinstance(view, StoredFields) else name
