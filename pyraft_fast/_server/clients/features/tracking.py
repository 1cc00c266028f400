"""CLIENT TRACKING: sends invalidation messages to clients that cache what they read.

A read records its keys as it runs, in the thread that applies the log. So no change is missed, and
the invalidation for a change follows the reply that it makes stale. If this node may have missed
entries, or cannot get any, it invalidates everything.

As in Redis, a key is invalidated once until it is read again, and a script records the keys that it
really reads. Clients in BCAST mode get invalidations for all keys with their prefixes that their
user may read.
"""

import contextlib
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, Final, cast

from pyraft_fast._base.limits import TRACKED_BYTES_MAX
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._server.clients.connections.connection import Connection, connections_of
from pyraft_fast._server.clients.features import subscriptions
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.dispatch.requester import Requester
from pyraft_fast._store.channels import PubSubMessage
from pyraft_fast._store.words import Handler
from pyraft_fast.errors import CommandError

if TYPE_CHECKING:
    from pyraft_fast._server.apply.applier import Applier
    from pyraft_fast._server.clients.front import Front
    from pyraft_fast._server.dispatch.table import DispatchTable

CHANNEL: Final = "__redis__:invalidate"  # for RESP2 clients
TRACKED_BYTES: Final = 128  # overhead per tracked key and client
BCAST, OPTIN, OPTOUT, NOLOOP = OPTIONS = "bcast", "optin", "optout", "noloop"

Words = list[str]


class DeferredMessage(Requester):
    """A message that must follow the answer of a transaction or script that read before the change.

    Otherwise the client would get the invalidation first, and then cache the stale answer. This is
    a `Requester` only so that it can line up behind the transaction at the end of the turn.
    """

    def __init__(self, connection: Connection, message: PubSubMessage) -> None:
        super().__init__()
        self._connection = connection
        self._message = message
        self._is_last = False

    def proceed(self) -> None:
        connection = self._connection
        if not self._is_last:  # the transaction may have lined up after this message
            self._is_last = True
            self.wake(connection.front.proposer.senders_to_flush)
        elif connection.state.parked is not None:  # its answer comes in a callback of the loop
            connection.front.loop.call_soon(connection.receive, self._message)
        else:
            connection.receive(self._message)


class TrackedClient:
    """A client's tracking state. It wraps the connection's `DispatchTable` to see every read."""

    def __init__(self, tracking: TrackingTable, connection: Connection) -> None:
        self.connection = connection
        self.tracking = tracking
        self.modes: frozenset[str] = frozenset()
        self.redirect = 0  # the id of the connection that gets its invalidations; 0: its own
        self.prefixes: dict[str, None] = {}
        self.caching = False  # CLIENT CACHING applies to the next command
        self.is_broken = False  # True once the `redirect` connection is found to be gone
        self.read_in_transaction = False  # its last read was part of a transaction
        self._is_in_script = False
        self._tracked_answer = 0  # `connection.answered` reaches this with its last tracked command
        self.dispatch_table: DispatchTable = connection.front.dispatch_table
        # The connection's cache of commands. It stays empty, so that every command calls `find`.
        self.known: Final[dict[str, BoundCommand]] = {}

    def except_next_command(self) -> None:
        self.caching = True

    # The interface of DispatchTable

    def known_at(self, target: int) -> dict[str, BoundCommand]:
        return self.known

    def find(self, name: str, target: int = 0) -> BoundCommand | None:
        """Look up a command, and make a read record its keys.

        As in Redis, keys are recorded by name alone, so a change in any database invalidates them.
        """
        command = self.dispatch_table.find(name, target)
        if command is None or not command.whole.read or not self._tracks_next():
            return command
        if command.read:
            return self._with_tracking(command)
        if command.whole.is_machine:  # it has no keys
            return command
        return self.dispatch_table.waiting(self._with_tracking(command.whole), command.waits_if)

    def _tracks_next(self) -> bool:
        """CLIENT CACHING inverts the default: OPTIN tracks only after it, OPTOUT only without."""
        return BCAST not in self.modes and self.caching == (OPTIN in self.modes)

    def advance(self, name: str) -> None:
        """A command was dispatched. CLIENT CACHING lasts for one command, or one transaction."""
        if self._tracks_next():
            self._tracked_answer = self.connection.answered + self.connection.waiting
        # CLIENT CACHING must not cancel itself. We see only the command's name here, so no
        # subcommand of CLIENT resets the flag.
        if name != "client" and self.connection.transaction is None:
            self.caching = False

    def _with_tracking(self, command: BoundCommand) -> BoundCommand:
        """Return a copy of a read command that records its keys when it runs."""
        keys_of, function = command.spec.keys.of, command.function

        def run(node: object, words: Words) -> object:
            self.tracking.record(self, keys_of(words))
            return function(node, words)

        is_script = command.spec.permissions.runs_script
        tracked = partial(self.run_script, function) if is_script else run
        return command.as_read(tracked, has_limits=True)  # the gate has yet to check its words

    def is_write_tracked(self) -> bool:
        """Whether the write that is being applied for this client may have been sent as tracked."""
        return self.connection.answered < self._tracked_answer

    def run_script(self, function: Handler, node: Any, words: Any) -> object:
        """Run a script of this client, and record the keys that it reads."""
        changes = self.connection.front.host.store.changes
        changes.report_reads(self._script_reads)
        self._is_in_script = True
        try:
            return function(node, words)
        finally:
            self._is_in_script = False
            changes.report_reads(None)

    def _script_reads(self, spec: CommandSpec, words: Any) -> None:
        with contextlib.suppress(CommandError):  # the script must get the same error on all nodes
            self.tracking.record(self, spec.keys.of(words))

    # Invalidation

    def invalidate(self, keys: Sequence[Hashable] | None) -> None:
        """Invalidate `keys`, or everything if it is None."""
        # RESP2 has no push messages, so such a client hears only through a subscribed connection.
        if not self.redirect:
            if self.connection.proto == 3:
                self._send(PubSubMessage("invalidate", keys))
            return
        recipient = connections_of(self.connection.front).get(self.redirect)
        if recipient is None:
            self.is_broken = True
            if self.connection.proto == 3:
                self._send(PubSubMessage("tracking-redir-broken", self.redirect))
        elif recipient.proto == 3:
            recipient.receive(PubSubMessage("invalidate", keys))
        elif subscriptions.find(recipient) is not None:
            recipient.receive(PubSubMessage("message", CHANNEL, keys))

    def _send(self, message: PubSubMessage) -> None:
        """Send a message to the client itself, behind the answer of its script or EXEC."""
        connection = self.connection
        if self._is_in_script or (connection.state.is_blocked and self.read_in_transaction):
            DeferredMessage(connection, message).wake(connection.front.proposer.senders_to_flush)
            connection.front.flush_soon()
        else:
            connection.receive(message)


class TrackingTable(Requester):
    """A node's tracking clients, and the keys that they may have cached. Loop thread only.

    `switched` is called when the first client comes or the last one leaves, since changes need to
    be reported only in between. This is a `Requester` so that `proceed` runs at the end of a turn.
    """

    def __init__(self, front: Front, applier: Applier, switched: Callable[[], None]) -> None:
        super().__init__()
        self._front = front
        self._changed: dict[Any, Any] = {}  # keys to broadcast, each with its only writer, if any
        self.clients: dict[Connection, TrackedClient] = {}
        self._applier = applier
        self._switched = switched
        # Connection ids by key. A closed connection's id stays until the key is invalidated.
        self._readers: OrderedDict[Any, dict[int, None]] = OrderedDict()
        self._by_id: dict[int, TrackedClient] = {}
        self._size = 0  # the estimated bytes of `_readers`
        self._broadcast: dict[str, dict[TrackedClient, None]] = {}  # by prefix

    def count_keys(self) -> int:
        """The number of keys that clients may have cached."""
        return len(self._readers)

    def begin(self, connection: Connection, modes: frozenset[str], redirect: int) -> TrackedClient:
        """Turn tracking on for a client, or change its options."""
        client = self.clients.get(connection)
        if client is None:
            client = TrackedClient(self, connection)
            self.clients[connection] = client
            self._by_id[connection.id] = client
            connection.dispatch_through(client)
            if len(self.clients) == 1:
                self._switched()
        client.modes, client.redirect, client.is_broken = modes, redirect, False
        return client

    def end(self, connection: Connection) -> None:
        """Turn tracking off. The client's entries are removed as their keys are invalidated."""
        client = self.clients.pop(connection, None)
        if client is None:
            return
        del self._by_id[connection.id]
        connection.dispatch_through(connection.front.dispatch_table)
        for prefix in client.prefixes:
            del self._broadcast[prefix][client]
            if not self._broadcast[prefix]:
                del self._broadcast[prefix]
        if not self.clients:
            self._readers.clear()
            self._size = 0
            self._switched()

    def broadcast(self, client: TrackedClient, prefixes: Iterable[str]) -> None:
        """Subscribe a client to all keys with these prefixes."""
        for prefix in prefixes:
            client.prefixes[prefix] = None
            self._broadcast.setdefault(prefix, {})[client] = None

    def run_script(self, function: Handler, node: Any, words: Any) -> object:
        """Apply a script from the log. Its reads are recorded if a tracking client has sent it."""
        client = self.clients.get(cast(Connection, self._applier.author()))
        if client is None or not client.is_write_tracked():
            return function(node, words)
        return client.run_script(function, node, words)

    def record(self, client: TrackedClient, keys: list[Any]) -> None:
        """Record that a client has read these keys."""
        # A tracking client's EXEC always blocks its connection until it is answered. So a read that
        # runs while the connection is blocked is taken to be part of a transaction.
        client.read_in_transaction = client.connection.state.is_blocked
        for key in keys:
            readers = self._readers.setdefault(key, {})
            if client.connection.id not in readers:
                readers[client.connection.id] = None
                self._size += len(key) + TRACKED_BYTES

        # The oldest key may be one of these. If its invalidation came before this read's reply, the
        # client would cache that reply for good. So keys are evicted only at the end of the turn.
        if self._is_too_large() and not self.needs_flush:
            self.wake(self._front.proposer.senders_to_flush)
            self._front.flush_soon()

    def _is_too_large(self) -> bool:
        # `memory.bytes_max` is `maxmemory-clients`, or 0. That limit is usually enforced by
        # disconnecting a client, but its keys would stay here. So we invalidate the oldest keys.
        bytes_max = min(self._front.memory.bytes_max or TRACKED_BYTES_MAX, TRACKED_BYTES_MAX)
        return self._size > bytes_max

    def changed(self, keys: Sequence[Hashable] | None, by_command: bool = True) -> None:
        """Invalidate `keys`, or everything if it is None. `by_command` is False for expiry."""
        if keys is None:
            self.forget()
            return
        for key in keys:
            if key in self._readers:
                self._invalidate_readers(key, by_command)

        # NOLOOP spares a client its own changes. If two clients change a key in one turn, both must
        # hear of it, so the key then has no author.
        if self._broadcast:
            author = self._applier.author() if by_command else None
            changed = self._changed
            for key in keys:
                if changed.setdefault(key, author) is not author:
                    changed[key] = None
            if not self.needs_flush:
                self.wake(self._front.proposer.senders_to_flush)

    def proceed(self) -> None:
        """Evict surplus keys, and broadcast this turn's changes in one message for each prefix."""
        while self._is_too_large():
            self._invalidate_readers(next(iter(self._readers)), by_command=False)

        changed, self._changed = self._changed, {}
        for prefix, clients in self._broadcast.items():
            found = [key for key in changed if not prefix or str(key).startswith(prefix)]
            for client in clients:
                keys = found
                if NOLOOP in client.modes:
                    keys = [key for key in found if changed[key] is not client.connection]
                if client.connection.caller.is_restricted:
                    keys = list(filter(client.connection.caller.user.may_see, keys))
                if keys:
                    client.invalidate(keys)

    def _invalidate_readers(self, key: Any, by_command: bool) -> None:
        readers = self._readers.pop(key)
        self._size -= len(readers) * (len(key) + TRACKED_BYTES)
        for number in readers:
            client = self._by_id.get(number)
            if client is None:
                continue
            if by_command and self._is_own(client):
                self.record(client, [key])  # NOLOOP: keep tracking the key for the next change
            else:
                client.invalidate([key])

    def _is_own(self, client: TrackedClient) -> bool:
        """Whether a client with NOLOOP sent the command being applied."""
        return NOLOOP in client.modes and self._applier.author() is client.connection

    def forget(self) -> None:
        """Invalidate everything for all clients."""
        self._readers.clear()
        self._changed.clear()
        self._size = 0
        for client in list(self.clients.values()):
            client.invalidate(None)


def tracking_of(connection: Connection) -> TrackingTable:
    """The `TrackingTable` of the connection's node."""
    return cast(TrackingTable, connection.front.host.store.changes.tracking)


def find(connection: Connection) -> TrackedClient | None:
    """A connection's tracking state, or None if tracking is off."""
    return tracking_of(connection).clients.get(connection)


def flags_of(connection: Connection) -> str:
    """The tracking flags for CLIENT LIST."""
    client = find(connection)
    if client is None:
        return ""
    return "t" + "R" * client.is_broken + "B" * (BCAST in client.modes)
