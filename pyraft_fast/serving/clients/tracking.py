"""CLIENT TRACKING: clients that keep what they have read are told by their node when it changes.

A read notes its keys when it runs, in the thread that applies the log. So no change passes between
the two: what a later entry touches is told behind the answer that it makes old. Where this node may
have missed entries, or cannot get any, its clients are told to forget everything.

Each key is told once, as in Redis; who reads it again is told again. Clients with BCAST hear of all
keys with their prefixes.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast.limits import TRACKED_BYTES_MAX
from pyraft_fast.serving.clients import subscribing
from pyraft_fast.serving.replica.origin import Origin
from pyraft_fast.serving.replica.row import Row
from pyraft_fast.worker.notifications.channels import Message
from pyraft_fast.worker.records import record_of

if TYPE_CHECKING:
    from pyraft_fast.serving.clients.connection import Connection
    from pyraft_fast.serving.clients.front import Front
    from pyraft_fast.serving.replica.apply import Applier
    from pyraft_fast.serving.replica.rows import Rows

CHANNEL: Final = "__redis__:invalidate"  # for who is told in RESP2
NOTED_BYTES: Final = 128  # that a client's note of a key costs beside its characters
BCAST, OPTIN, OPTOUT, NOLOOP = OPTIONS = "bcast", "optin", "optout", "noloop"

Words = list[str]


class DeferredMessage(Origin):
    """A message that must follow the answer of a transaction, which read before the change."""

    def __init__(self, connection: Connection, message: Message) -> None:
        super().__init__()
        self._connection = connection
        self._message = message

    def proceed(self) -> None:
        self._connection.hear(self._message)


class Tracked:
    """A client that tracks, and how. It stands in the place of its connection's rows."""

    def __init__(self, tracking: Tracking, connection: Connection) -> None:
        self.connection = connection
        self.tracking = tracking
        self.modes: frozenset[str] = frozenset()
        self.redirect = 0  # the number of the connection that is told in its place
        self.prefixes: dict[str, None] = {}
        self.caching = False  # CLIENT CACHING was said of the next command
        self.is_broken = False  # the other connection is gone
        self.reads_together = False  # its newest read was one of a transaction
        self.rows: Rows = connection.front.rows
        self.known: Final[dict[str, Row]] = {}  # none: each command is looked at

    # In the place of Rows

    def known_at(self, offset: int) -> dict[str, Row]:
        """Of Rows."""
        return self.known

    def find(self, name: str, offset: int = 0) -> Row | None:
        """The row of the client's next command; that of a read notes its keys, if it is to.

        They are told without their database, as Redis does.
        """
        row = self.rows.find(name, offset)
        is_noted = self.caching if OPTIN in self.modes else not self.caching
        if row is None or not row.read or not is_noted or BCAST in self.modes:
            return row
        return self._noting(row)

    def advance(self, name: str) -> None:
        """A command was dispatched. CLIENT CACHING lasts for one command, or one transaction."""
        if name != "client" and self.connection.transaction is None:
            self.caching = False

    def _noting(self, row: Row) -> Row:
        entry = self.connection.front.host.worker_map[0].table.resolve(row.name)
        keys_of, function = record_of(entry).keys.of, row.function

        def run(node: Any, words: Words) -> Any:
            self.tracking.note(self, keys_of(words))
            return function(node, words)

        noting = row.as_read(run)
        noting.least, noting.most = row.least, row.most
        return noting

    # What it is told

    def tell(self, keys: list[Any] | None) -> None:
        """These keys have changed; None: all may have."""
        if not self.redirect:
            if self.connection.proto == 3:
                self._say(Message("invalidate", keys))
            return
        target = self.connection.front.clients.get(self.redirect)
        if target is None:
            self.is_broken = True
            if self.connection.proto == 3:
                self._say(Message("tracking-redir-broken", self.redirect))
        elif target.proto == 3:
            target.hear(Message("invalidate", keys))
        elif subscribing.find(target) is not None:
            target.hear(Message("message", CHANNEL, keys))

    def _say(self, message: Message) -> None:
        connection = self.connection
        if connection.blocked and self.reads_together:
            DeferredMessage(connection, message).wake(connection.front.proposer.dirty)
            connection.front.flush_soon()
        else:
            connection.hear(message)


class Tracking(Origin):
    """The clients of a node that track, and the keys that they may have. Loop thread only."""

    def __init__(self, front: Front, applier: Applier, switched: Callable[[], None]) -> None:
        super().__init__()
        self._front = front
        self._changed: dict[Any, Any] = {}  # keys to broadcast, each with its only writer, if any
        self.clients: dict[Connection, Tracked] = {}
        self._applier = applier
        self._switched = switched
        # By key the numbers of connections, which say nothing any more when these are gone
        self._readers: OrderedDict[Any, dict[int, None]] = OrderedDict()
        self._by_number: dict[int, Tracked] = {}
        self._size = 0
        self._broadcast: dict[str, dict[Tracked, None]] = {}  # by prefix

    def begin(self, connection: Connection, modes: frozenset[str], redirect: int) -> Tracked:
        """Let a client track, or track otherwise."""
        client = self.clients.get(connection)
        if client is None:
            client = self.clients[connection] = connection.rows = Tracked(self, connection)
            self._by_number[connection.id] = client
            connection.enter(connection.offset)
            if len(self.clients) == 1:
                self._switched()
        client.modes, client.redirect, client.is_broken = modes, redirect, False
        return client

    def end(self, connection: Connection) -> None:
        """A client tracks no more, if it did. Its notes go when their keys are told."""
        client = self.clients.pop(connection, None)
        if client is None:
            return
        del self._by_number[connection.id]
        connection.rows = connection.front.rows
        connection.enter(connection.offset)
        for prefix in client.prefixes:
            del self._broadcast[prefix][client]
            if not self._broadcast[prefix]:
                del self._broadcast[prefix]
        if not self.clients:
            self._readers.clear()
            self._size = 0
            self._switched()

    def broadcast(self, client: Tracked, prefixes: Iterable[str]) -> None:
        """Tell a client of all keys that begin like this."""
        for prefix in prefixes:
            client.prefixes[prefix] = None
            self._broadcast.setdefault(prefix, {})[client] = None

    def note(self, client: Tracked, keys: list[Any]) -> None:
        """A client reads these keys now."""
        client.reads_together = client.connection.blocked
        for key in keys:
            readers = self._readers.setdefault(key, {})
            if client.connection.id not in readers:
                readers[client.connection.id] = None
                self._size += len(key) + NOTED_BYTES
        while self._size > TRACKED_BYTES_MAX:
            self._tell_readers(next(iter(self._readers)), by_command=False)

    def changed(self, keys: list[Any] | None, by_command: bool = True) -> None:
        """Of Changes: these keys have changed; None: all may have.

        `by_command`: the command of the log that runs did it, not the time.
        """
        if keys is None:
            self.forget()
            return
        for key in keys:
            if key in self._readers:
                self._tell_readers(key, by_command)
        if self._broadcast:
            author, changed = self._applier.author() if by_command else None, self._changed
            for key in keys:
                if changed.setdefault(key, author) is not author:
                    changed[key] = None
            if not self.dirty:
                self.wake(self._front.proposer.dirty)

    def proceed(self) -> None:
        """Broadcast the changes of this turn, in one message for each prefix, as Redis does."""
        changed, self._changed = self._changed, {}
        for prefix, clients in self._broadcast.items():
            found = [key for key in changed if not prefix or str(key).startswith(prefix)]
            for client in clients:
                keys = found
                if NOLOOP in client.modes:
                    keys = [key for key in found if changed[key] is not client.connection]
                if keys:
                    client.tell(keys)

    def _tell_readers(self, key: Any, by_command: bool) -> None:
        readers = self._readers.pop(key)
        self._size -= len(readers) * (len(key) + NOTED_BYTES)
        for number in readers:
            client = self._by_number.get(number)
            if client is None:
                continue
            if by_command and self._is_own(client):
                self.note(client, [key])  # it knows of this change, not of the next one
            else:
                client.tell([key])

    def _is_own(self, client: Tracked) -> bool:
        """Whether a client with NOLOOP sent the command of the log that runs."""
        return NOLOOP in client.modes and self._applier.author() is client.connection

    def forget(self) -> None:
        """Tell all clients to forget everything: nobody knows what has changed."""
        self._readers.clear()
        self._changed.clear()
        self._size = 0
        for client in list(self.clients.values()):
            client.tell(None)


def tracking_of(connection: Connection) -> Tracking:
    """That of its node."""
    tracking: Tracking = connection.front.host.store.changes.tracking
    return tracking


def find(connection: Connection) -> Tracked | None:
    """How a connection tracks; None where it does not."""
    return tracking_of(connection).clients.get(connection)


def flags_of(connection: Connection) -> str:
    """Its flags in CLIENT LIST."""
    client = find(connection)
    if client is None:
        return ""
    return "t" + "R" * client.is_broken + "B" * (BCAST in client.modes)
