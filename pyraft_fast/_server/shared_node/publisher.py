"""Keeps the clients' mirrors up to date: each gets a copy of the machines, and then every change.

    serving thread           relay loop                       client
    Publisher ── changes ──► a Subscriber for each mirror ──► Mirror

A mirror gets these messages, of which the first four make up a copy:

    begin      the position in the log, its time, and the rules that the nodes have agreed on
    items      some items of one store; repeated
    history    some recent changes from the *feed*, the buffer behind `node.changes`; repeated
    loaded     ends the copy, with the cluster's id and the position where the history begins
    updates    the new position and time, and the changes that have led there; repeated

Values travel as they are stored, so the owner builds none of the program's objects. A client gets a
new copy if the state changes as a whole, as through a snapshot or a migration. It also gets one if
it falls too far behind, so that a slow client cannot fill the owner's memory.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any, Final

from pyraft_fast._base.limits import FEED_BYTES_MAX, MIB
from pyraft_fast._ipc.loop import soon
from pyraft_fast._native._entry import Packed, unpacked
from pyraft_fast._server.process.engine import Engine
from pyraft_fast._server.shared_node.channel import Channel, answer_frame, frame
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.store import Store
from pyraft_fast.errors import TryAgain
from pyraft_fast.future import Future
from pyraft_fast.machines._feed.topics import BufferedChange
from pyraft_fast.machines._machines import Machines
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._versions.catalog import catalog

FRAME_ITEMS_MAX: Final = 1000
FRAME_BYTES: Final = 1 * MIB  # a frame ends with the item that exceeds this
RETRY_SECONDS: Final = 0.1  # the pause after a copy has failed


def _pieces(rows: Iterator[list[object]]) -> Iterator[list[list[object]]]:
    """Split rows into pieces, each small enough for a frame that stalls no process.

    The last field of every row is a stored value, which we unpack in place.
    """
    while True:
        piece, size = [], 0
        for row in islice(rows, FRAME_ITEMS_MAX):
            # `Packed` is a compact form in memory. It unpacks to (type code, plain value).
            if type(row[-1]) is Packed:
                row[-1] = unpacked(row[-1])[1]
            piece.append(row)
            size += len(row[-1]) if isinstance(row[-1], (str, bytes)) else 0
            if size > FRAME_BYTES:
                break
        if not piece:
            return
        yield piece


def _history_rows(history: list[BufferedChange]) -> Iterator[list[object]]:
    """One row for each change. An item's previous value comes first, in a row without a store."""
    for change in history:
        if change.before is not ...:
            yield [change.entry, change.place, None, change.name, change.before]
        yield [change.entry, change.place, change.view.store_name, change.name, change.stored]


class Publisher:
    """Collects changes in the serving thread, and passes them to `subscribers` in `loop`."""

    def __init__(
        self, engine: Engine, machines: Machines, store: Store, loop: asyncio.AbstractEventLoop
    ) -> None:
        self.engine = engine
        self.subscribers: set[Subscriber] = set()
        self._machines = machines
        self.store = store
        self._loop = loop
        # Each is [log index, store name, values by item, deadlines by item, removed items]. A value
        # of None deletes its item. The removed items serve only to keep the order of a dict: if a
        # command has deleted an item and set it again, the mirror deletes it first too, so that it
        # moves to the end.
        self._updates: list[list[Any]] = []
        self._versions: Any = None  # the catalog and the agreement that the copies were made with

    # In the serving thread

    def changed(self, part: StoreView) -> None:
        """Record the changes that a command has made to one store. The feed calls this."""
        # `ends` has all expiry times in the store, and `part.deadlines` those that this command has
        # changed. Send the resulting time of each touched item, unless the store has none at all.
        ends = part.stored_deadlines
        names = {*part.changes, *part.deadlines} if ends or part.deadlines else ()
        deadlines = {name: ends.get(name) for name in names}
        self._add(part, dict(part.changes), deadlines, [*part.removed])

    def expired(self, part: StoreView, name: str) -> None:
        """Record an item's expiry as a deletion."""
        self._add(part, {name: None}, {}, [])

    def replaced(self) -> None:
        """Invalidate all mirrors, because the state has changed as a whole."""
        self._updates = []
        self._publish(self._send, None)

    def _add(self, part: StoreView, *update: object) -> None:
        if self.subscribers:
            if not self._updates:
                asyncio.get_running_loop().call_soon(self.flush)  # It runs between commands.
            self._updates.append([self.store.version, part.store_name, *update])

    def flush(self) -> None:
        """Send the changes so far, and the time. Call it between two commands."""
        store = self.store
        # Updates cannot express a change of the catalog or of the agreed rules, so that takes a new
        # copy.
        versions = dict(store.databases.enter(MACHINES).data), store.agreement
        if versions != self._versions:
            self._versions = versions
            self.replaced()
        updates, self._updates = self._updates, []
        self._publish(self._send, [store.version, store.now_ms, updates, store.moments.latest_us])

    def copy(self, subscriber: Subscriber) -> None:
        """Give a subscriber the machines as they are now. Raises TryAgain during a migration."""
        store, lineages = self.store, self._machines.versions.lineages
        for name, lineage in lineages.items():
            if lineage.entry.converting:
                raise TryAgain(f"{name} is being migrated")

        feed = self._machines.feed
        feed.attach(self)
        # `history` has every change after the position `missing`. A position is a log index,
        # and the place of a change within that log entry.
        missing, history = feed.history()

        # Flush before copying, so that no change that is in the copy is also sent after it.
        self.flush()

        stores = [store.databases.enter(MACHINES)]
        for name in lineages:
            stores += catalog.stores_of(store.databases, name)

        # Stored values are immutable, so shallow copies fix the state. The slow part, encoding it,
        # happens when the relay loop iterates over `frames`. We call the methods of `dict`, because
        # those of `store.data` would unpack every value here, in the serving thread.
        tables = [
            (
                store.number,  # for these stores, a name
                [*dict.keys(store.data)],
                [*dict.values(store.data)],
                dict(store.deadlines),
            )
            for store in stores
        ]
        agreement = store.agreement.encode()
        begin = frame("begin", agreement, store.version, store.now_ms, store.moments.latest_us)
        loaded = frame("loaded", feed.cluster(), missing)

        def frames() -> Iterator[bytes]:
            yield begin
            for title, names, values, ends in tables:
                items = zip(names, values, strict=True)
                for piece in _pieces([name, ends.get(name), value] for name, value in items):
                    yield frame("items", title, piece)
            for piece in _pieces(_history_rows(history)):
                yield frame("history", piece)
            yield loaded

        self._publish(subscriber.restart, frames())

    def _publish(self, send: Callable[[Any], None], message: object) -> None:
        """Pass a message to the relay loop, once a majority has confirmed the data behind it."""
        service = self.engine.thread.service
        holder = None if service is None else service.front.reader.holder
        if holder is None:
            self.release((send, message))
        else:
            holder.hold(self, (send, message))

    def release(self, answer: tuple[Callable[[Any], None], object]) -> None:
        soon(self._loop, *answer)

    def refuse_held(self, answer: object, reason: str) -> None:
        """Invalidate all mirrors, because they have missed a message."""
        soon(self._loop, self._send, None)

    # In the relay loop

    def _send(self, updates: Sequence[object] | None) -> None:
        """Queue updates for every client. None means that all need a new copy."""
        data = None if updates is None else frame("updates", *updates)
        for subscriber in self.subscribers:
            subscriber.add(data)


class Subscriber:
    """Sends copies and changes to one client, as fast as that reads them. Relay loop only."""

    def __init__(self, publisher: Publisher, channel: Channel) -> None:
        self._publisher = publisher
        self._channel = channel
        self._is_current = False  # it has a copy, or gets one before `_updates`
        self._copy: Iterator[bytes] = iter(())
        self._updates: list[bytes] = []
        self._updates_bytes = 0
        self._syncs: list[int] = []  # requests to answer after the updates
        self._has_work = asyncio.Event()
        publisher.subscribers.add(self)
        self._task = asyncio.create_task(self._run())

    def close(self) -> None:
        self._publisher.subscribers.discard(self)
        self._task.cancel()

    def restart(self, copy: Iterator[bytes]) -> None:
        """Send a new copy, and the updates that follow it."""
        self.add(None)  # drops the queued updates, which the copy includes
        self._copy, self._is_current = copy, True

    def add(self, updates: bytes | None) -> None:
        """Queue updates, or None if the client needs a new copy."""
        if updates is None or self._updates_bytes > FEED_BYTES_MAX:
            self._is_current = False
            self._updates = []
            self._updates_bytes = 0
        elif self._is_current:
            self._updates.append(updates)
            self._updates_bytes += len(updates)
        self._has_work.set()

    def sync(self, number: int) -> None:
        """Answer a request once the client's mirror is as fresh as a read on the node would be."""

        def queue(done: Future) -> None:
            if isinstance(done.value, BaseException):
                self._channel.send(answer_frame(number, done.value))
            else:
                self._syncs.append(number)
                self._has_work.set()

        # The flush runs as a read at the node's read level. If that is linearizable, it waits for
        # every acknowledged write. Its updates reach the relay loop before `queue` does, so the
        # answer follows them.
        pending = self._publisher.engine.calls.read_here("sync", self._publisher.flush)
        pending.add_done_callback(lambda done: soon(self._channel.loop, queue, done))

    async def _run(self) -> None:
        """Keep sending what is due, in this order: a copy, updates, and the answers to `sync`."""
        while True:
            self._has_work.clear()
            error = None
            if not self._is_current:
                try:
                    await self._publisher.engine.calls.read_here(
                        "copy", lambda: self._publisher.copy(self)
                    )
                    continue  # `restart` has been called
                except Exception as refusal:
                    error = refusal  # the waiting `sync` requests fail with it

            # Take all three at once. Anything that arrives while we send belongs to the next round.
            copy, self._copy = self._copy, iter(())
            updates, self._updates = self._updates, []
            syncs, self._syncs = self._syncs, []
            self._updates_bytes = 0

            for data in copy:
                self._channel.send(data)
                await asyncio.sleep(0)  # A large copy must not hold up the relay loop.
                await self._channel.has_space.wait()
            for data in (*updates, *(answer_frame(number, error) for number in syncs)):
                self._channel.send(data)
            await self._channel.has_space.wait()

            if error is None:
                await self._has_work.wait()
            else:
                await asyncio.sleep(RETRY_SECONDS)
