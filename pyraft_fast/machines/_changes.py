"""How a program follows a machine: change by change, or until a condition holds.

    async for change in node.changes(Orders, since=position): ...
    order = await node.until(Orders, lambda orders: orders.get("a"), seconds=30)

Threads use a plain `for`, and `.get()` instead of `await`.

Changes come from the node's *feed* (`_feed.feed`), a bounded buffer that all machines share. A
reader sees only its *topic* there: a machine, a dict, or a selection of an index. It keeps its
place in two ways. Its `position` names a log entry and a change within it, and is valid on every
node. Its `number` is the place in this node's topic. A reader that is new, or whose next change has
been dropped from the buffer, gets the whole state, and goes on from there.

A condition needs no feed. It is a read that waits, and runs again when the machine changes.

The thread that applies the log never waits for a reader. It may add or drop changes between any two
of our calls to the feed.
"""

import asyncio
import contextlib
import inspect
import time
from collections.abc import Awaitable, Callable, Generator, Iterator, Mapping
from functools import partial
from typing import Any, Final, NamedTuple, Protocol, overload

from pyraft_fast._commands.blocking import PendingRead
from pyraft_fast.errors import ConfigError, Unavailable
from pyraft_fast.future import AwaitableCall, Future, in_thread
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._feed.dict_changes import DictChanges
from pyraft_fast.machines._feed.feed import Position, StateCopy, field_of
from pyraft_fast.machines._feed.frozen import LazyItems, key_of
from pyraft_fast.machines._feed.selections import Selection, part_of
from pyraft_fast.machines._feed.topics import BufferedChange, Topic
from pyraft_fast.machines._indexes.index import Index
from pyraft_fast.machines._instance import changed_key
from pyraft_fast.machines._machines import Machines
from pyraft_fast.machines._state.fields import StoredFields
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._values.answer import refuse_truth
from pyraft_fast.machines._values.dict_views import TableKeys, TableValues

RETRY_SECONDS: Final = 0.1  # before asking for the whole state again
CHANGES_AT_ONCE: Final = 100  # before a coroutine yields to its event loop


class ReadFunction(Protocol):
    """Runs a function on the node's current data, between two log entries.

    If the function returns `Wait`, it runs again when something changes.
    """

    def __call__(self, name: str, function: Callable[[], Any], /) -> PendingRead: ...


class Change(NamedTuple):
    """A change to one item of a machine.

    `key` is None for a field that is not a dict. If the item was removed or expired, `value` is
    None and `is_gone` is true.

    If `field` is None, `value` is the whole state as a dict by field, and replaces all earlier
    changes.
    """

    machine: type[Machine]
    field: str | None
    key: Any
    value: Any
    position: Position
    is_gone: bool = False


class Changes[M: Machine]:
    """The changes of one machine. Use `async for` in a coroutine, and `for` in a thread.

    Iteration starts with the whole state, or after the given position, and ends when the node
    stops. You can leave the loop and resume later with the same object.
    """

    def __init__(
        self,
        machines: Machines,
        kind: type[M],
        read: ReadFunction,
        since: Position | None,
        is_lazy: bool = False,
        backlog_bytes: int = 0,
        part: StoredDict | Selection | None = None,
    ) -> None:
        self._is_lazy = is_lazy  # the dicts in the whole state decode their items on access
        self._machines = machines
        self._feed = feed = machines.feed
        self._kind = kind
        self._part = part  # None stands for the whole machine

        def whole(machine: Machine) -> StateCopy:
            return part.whole(machine) if isinstance(part, Selection) else feed.whole(machine, part)

        # `reading` makes a function that runs `whole` as a read of the machine's newest class.
        # During a rollout, that function raises TryAgain until the state has been migrated.
        self._read_state = machines.reading(kind, whole)
        # The views of earlier versions, for `_needs_migration`. They have no hash, so we keep ids.
        self._earlier_views = {*map(id, machines.earlier_views(kind))}
        self._read = read
        self.position = since  # of the last change returned
        self.number: int | None = None  # of the next change in the topic
        self.topic: Topic | None = None  # that of a selection takes a read
        if not isinstance(part, Selection):
            self.topic = feed.topic(changed_key(kind) if part is None else part.store_name)
        if not isinstance(backlog_bytes, int) or backlog_bytes < 0:
            raise ConfigError(f"backlog_bytes is a number of bytes, not {backlog_bytes!r:.100}")
        self.backlog_bytes = backlog_bytes
        # The feed then keeps up to that many bytes of the changes that this reader has yet to see.
        if backlog_bytes:
            self._feed.keep_for(self)

    @overload
    def of[K, T](self, select: Callable[[M], Mapping[K, T]]) -> DictChanges[K, T]: ...
    @overload
    def of[T](self, select: Callable[[M], Index[T]]) -> DictChanges[Any, T]: ...

    def of(self, select: Callable[[M], object]) -> DictChanges[Any, Any]:
        """Follow one dict, or the items that a subscript selects from an index.

            node.changes(Shop).of(lambda shop: shop.orders)
            node.changes(Shop).of(lambda shop: shop.by_customer["ann"])

        Other changes cost the reader nothing. An item that leaves a selection is `gone` for it.
        A whole selection is a read-only mapping in the index's order, which decodes items on
        access. Taking it costs the node about as much as the query `keys()`.
        """
        # `select` is a function so that type checkers can infer the types.
        machines, kind = self._machines, self._kind
        part = part_of(self._feed, machines.find(kind), select)
        changes = Changes(
            machines, kind, self._read, self.position, self._is_lazy, self.backlog_bytes, part
        )
        return DictChanges(changes, part.attribute)

    # For coroutines

    def __aiter__(self) -> Changes[M]:
        return self

    async def __anext__(self) -> Change:
        # A reader with a long backlog never has to wait, and would starve the other tasks.
        if (self.number or 0) % CHANGES_AT_ONCE == 0:
            await asyncio.sleep(0)  # before taking a change, so cancellation loses nothing

        pauses = self._next_change()
        try:
            while True:
                pause = next(pauses)
                if isinstance(pause, Future):
                    with contextlib.suppress(Exception):  # `_next_change` looks at the answer
                        await pause
                else:
                    await asyncio.sleep(pause)
        except StopIteration as end:
            if end.value is None:
                raise StopAsyncIteration from None
            return end.value  # type: ignore[no-any-return]
        finally:
            pauses.close()

    # For threads

    def __iter__(self) -> Changes[M]:
        return self

    def __next__(self) -> Change:
        pauses = self._next_change()
        try:
            while True:
                pause = next(pauses)
                if isinstance(pause, Future):
                    _wait_for(pause)
                else:
                    time.sleep(pause)
        except StopIteration as end:
            if end.value is None:
                raise
            return end.value  # type: ignore[no-any-return]
        finally:
            pauses.close()

    # Shared logic. These generators yield a future to wait for, or a number of seconds to sleep,
    # so that threads and coroutines can each wait in their own way.

    def _next_change(self) -> Generator[Future | float, None, Change | None]:
        """Return the next change, or None once the node has stopped."""
        feed = self._feed
        while True:
            if self.topic is None and self.position and isinstance(self._part, Selection):
                find_topic = self._machines.reading(self._kind, self._part.topic)
                self.topic = yield from self._ask(find_topic)
                if self.topic is None and feed.has_ended:
                    return None
                continue

            # Find the reader's position in its topic. The number stays None if it is not there.
            if self.number is None and self.position is not None and self.topic is not None:
                # A position includes the cluster's id, which a starting node does not know yet.
                if not feed.cluster() and not feed.has_ended:
                    yield RETRY_SECONDS
                    continue
                self.number = feed.find(self.topic, self.position)

            topic, number = self.topic, self.number
            buffered = None if topic is None or number is None else topic.get(number)
            if topic is None or number is None or (buffered and self._needs_migration(buffered)):
                whole = yield from self._whole()
                # None means that the node could not serve the state. Retry while the node runs.
                if whole is not None or feed.has_ended:
                    return whole
                continue

            # The next change is in the buffer, or has not happened yet, or has been dropped.
            if buffered is not None:
                self.number = number + 1
                if self._is_new(buffered):
                    return self._change(buffered)
            elif topic.next == number:
                if feed.has_ended:
                    return None
                waiting = feed.wait(topic, number)
                try:
                    yield waiting
                finally:
                    feed.leave(waiting)
            elif topic.get(number) is None:  # check again: it may just have arrived
                self.number = None  # it was dropped, so look up the position again

    def _needs_migration(self, buffered: BufferedChange) -> bool:
        """Whether an earlier version has made a change that the reader has yet to see.

        During a rollout, version 1 may still store euros while this reader expects cents. Only the
        migration can translate that, so the reader waits for the whole state in its own version.
        """
        return id(buffered.view) in self._earlier_views and self._is_new(buffered)

    def _is_new(self, buffered: BufferedChange) -> bool:
        """Whether a change comes after the reader's position.

        The reader may have got its position from a node that is ahead of ours. It has then already
        seen some of the changes that our node has yet to apply, and must not get them twice.
        """
        at = self.position
        return at is None or (buffered.entry, buffered.place) > (at.entry, at.place)

    def _change(self, buffered: BufferedChange) -> Change:
        """Decode a buffered change, and advance the reader's position to it."""
        view, name, stored = buffered.view, buffered.name, buffered.stored
        value = None if stored is None else view.form_of(name).fetch(stored)
        self.position = Position(self._feed.cluster(), buffered.entry, buffered.place)
        return Change(
            self._kind,
            field_of(view, name),
            key_of(view, name),
            value,
            self.position,
            stored is None,
        )

    def _ask(self, function: Callable[[], Any]) -> Generator[Future | float, None, Any]:
        """Run a read and return its result, or None if the node cannot serve it now."""
        read = self._read("changes", function)
        try:
            yield read
        finally:
            read.leave()  # withdraws the read if it is still waiting
        if isinstance(read.value, Unavailable):  # a read is always safe to repeat
            if not self._feed.has_ended:
                yield RETRY_SECONDS
            return None
        return read.get(0)  # it is done, so this returns or raises at once

    def _whole(self) -> Generator[Future | float, None, Change | None]:
        """Fetch the whole state, or return None if the node cannot serve it now."""
        whole: StateCopy | None = yield from self._ask(self._read_state)
        if whole is None:
            return None

        # The copy is usually still encoded, and another thread decodes it, since that may take
        # long. Otherwise the read has put the result into `values`.
        state = whole.values
        if state is None:
            making = in_thread(partial(state_of, whole, self._is_lazy), "pyraft-state")
            yield making
            state = making.get(0)

        self.topic, self.number = whole.topic, whole.next

        # The state includes all of `whole.entry`. Places start at 1, so this position lies just
        # before the first change of the next entry.
        self.position = Position(self._feed.cluster(), whole.entry + 1, 0)
        return Change(self._kind, None, None, state, self.position)


def _wait_for(future: Future) -> None:
    """Block until a future is done, without raising the error that it may hold.

    Other exceptions, as from a signal handler, get through.
    """
    try:
        future.get(None)
    except Exception:
        if not isinstance(future.value, BaseException):
            raise


def state_of(whole: StateCopy, is_lazy: bool) -> dict[str, Any]:
    """Decode a copy of a machine's state. With `is_lazy`, items are decoded on access."""
    state: dict[str, Any] = {}
    # There is one part for each table, and one for all single values. Each has a copy of the stored
    # items, and the view that knows their types.
    for frozen in whole.parts:
        view = frozen.view
        if isinstance(view, StoredDict):
            items = (
                LazyItems(view, frozen.by_key(), frozen) if is_lazy else frozen.decode(view.form)
            )
            # All items of a table belong to one field, so the item's name can be "".
            state[field_of(view, "")] = items
        elif isinstance(view, StoredFields):
            stored = {**view.defaults, **frozen.by_key()}
            forms = view.forms.items()
            state.update(
                (field_of(view, name), form.fetch(stored[name]))
                for name, form in forms
                if name in stored and name != VERSION  # VERSION is our own hidden field
            )
    return state


class Condition[T](AwaitableCall[T]):
    """The value of a condition once it becomes true. Await it, or call `get`."""

    __slots__ = ("_read", "_seconds")

    def __init__(self, read: PendingRead, seconds: float | None) -> None:
        self._read = read
        self._seconds = seconds

    def __bool__(self) -> bool:
        return refuse_truth("the result of `until`")

    def get(self) -> T:
        """Block until the condition holds. Raises TimeoutError."""
        try:
            return self._take(self._read.get(None))
        finally:
            self._read.leave()

    def __await__(self) -> Generator[Any, None, T]:
        try:
            found = yield from self._read.__await__()
        finally:
            self._read.leave()
        return self._take(found)

    def _give_up(self) -> None:
        """Withdraw the read, for a task that ends before it has begun to wait."""
        self._read.leave()

    def _take(self, found: Any) -> T:
        if found is TIMED_OUT:
            raise TimeoutError(f"the condition did not become true within {self._seconds} s")
        return found  # type: ignore[no-any-return]


class _TimedOut:
    """Marks a timeout in place of a result."""


TIMED_OUT: Final = _TimedOut()


def until[M: Machine, T](
    read: ReadFunction,
    machines: Machines,
    kind: type[M],
    condition: Callable[[M], T],
    seconds: float | None,
) -> Condition[T]:
    """Evaluate a condition now and after each change to its machine, until it is true."""
    if inspect.iscoroutinefunction(condition):  # its coroutine would count as true
        raise TypeError("a condition must be a plain function, not `async def`")

    def until(machine: M) -> Any:
        # `wait` raises, which ends this attempt. After `seconds`, the result is TIMED_OUT.
        found = condition(machine) or machine.wait(seconds, TIMED_OUT)
        if isinstance(found, Iterator | Awaitable):  # it would count as true without being run
            raise TypeError(f"a condition must not return a {type(found).__name__}")

        # A view works only during the read, so the caller gets a copy.
        if isinstance(found, TableKeys | TableValues):
            return [*found]
        return found.copy() if isinstance(found, StoredDict) else found

    # The read needs the timeout too. During a rollout it waits for the newest version to become
    # active, without calling the condition.
    attempt = machines.reading(kind, until, patience=(seconds, TIMED_OUT))
    return Condition(read("until", attempt), seconds)
