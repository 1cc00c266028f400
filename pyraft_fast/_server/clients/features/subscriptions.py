"""SUBSCRIBE and related commands. Each node serves its own subscribers.

Like a read, a subscription starts once this node has applied every acknowledged write. Subscribers
therefore never get old messages from a replay. Messages are written only between whole replies.

RESP2 cannot tell messages from replies, so `LISTENING` restricts what such a subscriber may send.

A subscription's *kind* is the prefix of its command: "" (NAMED), "p" (PATTERN) or "s" (SHARDED).
"""

from collections.abc import Callable
from typing import Final

from pyraft_fast._base.limits import HELD_MESSAGES_MAX, SUBSCRIPTIONS_MAX
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._native._resp import encode_into
from pyraft_fast._native._routing import slot_of
from pyraft_fast._server.clients.connections.connection import Connection
from pyraft_fast._server.dispatch.bound_command import BoundCommand
from pyraft_fast._server.host import Host
from pyraft_fast._store.channels import (
    KINDS,
    NAMED,
    PATTERN,
    SHARDED,
    Channels,
    PubSubMessage,
)
from pyraft_fast.errors import ClusterDown, CommandError, ExecAbort, RaftException
from pyraft_fast.protocol._answers import RawReply
from pyraft_fast.protocol.replies import NO_REPLY, Push

COMMANDS: Final = Commands("pubsub")
UNSUBSCRIBES_PER_TURN: Final = 2000
SUBSCRIPTION_BYTES: Final = 340  # the memory of one beyond its name, here and in `Channels`
SUBSCRIBING: Final = frozenset(f"{kind}subscribe" for kind in KINDS)
ALLOWED: Final = SUBSCRIBING | {f"{kind}unsubscribe" for kind in KINDS} | {"quit", "reset"}

Words = list[str]


class InitialMessages:
    """Collects the messages to send right after a subscription is confirmed."""

    def __init__(self, out: bytearray, proto: int) -> None:
        self._out = out
        self._proto = proto

    def receive(self, message: PubSubMessage) -> None:
        self._out += message.encode(self._proto)


class Subscriber:
    """A connection's subscriptions, by kind."""

    __slots__ = ("connection", "names", "nbytes")

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.names: dict[str, dict[str, None]] = {kind: {} for kind in KINDS}
        self.nbytes = 0  # the memory that they take

    def count(self, kind: str) -> int:
        """Count subscriptions. As in Redis, sharded channels are counted separately."""
        if kind == SHARDED:
            return len(self.names[SHARDED])
        return len(self.names[NAMED]) + len(self.names[PATTERN])


def channels_of(connection: Connection) -> Channels:
    """The channels of the connection's node."""
    return connection.front.host.store.channels


def find(connection: Connection) -> Subscriber | None:
    """A connection's subscriptions, or None if it has none."""
    found: Subscriber | None = channels_of(connection).clients.get(connection)
    return found


def describe(subscriber: Subscriber | None) -> str:
    """Format the subscription counts for CLIENT LIST."""
    names = {kind: {} for kind in KINDS} if subscriber is None else subscriber.names
    return f"sub={len(names[NAMED])} psub={len(names[PATTERN])} ssub={len(names[SHARDED])}"


@COMMANDS.connection(
    "SUBSCRIBE channel ...",
    "2.0.0",
    "Listens to channels.",
    channels=slice(1, None),
    needs_data=True,
)
@COMMANDS.connection(
    "PSUBSCRIBE pattern ...",
    "2.0.0",
    "Listens to channels by patterns.",
    channels=slice(1, None),
    needs_data=True,
)
@COMMANDS.connection(
    "SSUBSCRIBE shardchannel ...",
    "7.0.0",
    "Listens to sharded channels.",
    channels=slice(1, None),
    needs_data=True,
)
def subscribe(connection: Connection, words: Words) -> RawReply:
    front = connection.front
    connection.block()

    # While we catch up, `held` collects the messages that this node's clients publish.
    channels_of(connection).held[connection] = []
    front.reader.catch_up().add_serving_callback(
        lambda done: front.loop.call_soon(_begin, connection, words, done.value)
    )
    return NO_REPLY


def _begin(connection: Connection, words: Words, caught_up: object) -> None:
    """Subscribe and confirm in one step, so that no message precedes the confirmation.

    A program may publish on another connection right after it sends SUBSCRIBE. As in Redis, it
    receives that message.

    `caught_up` is True, or the error of the round that the subscription has waited for.
    """
    channels = channels_of(connection)
    held = channels.held.pop(connection, [])
    if connection.transport is None:
        return
    # Above this limit, `held` has stopped collecting, so the client may have missed messages.
    if len(held) > HELD_MESSAGES_MAX:
        connection.cut()
        return

    # A node that has caught up before has no old messages left to replay. So it accepts a
    # subscriber even if the round has failed for lack of a leader.
    error = connection.front.gate.unavailable()
    if not isinstance(caught_up, RaftException):
        channels.mark_current()
    elif not (isinstance(caught_up, ClusterDown) and channels.is_current):
        error = caught_up

    if error is not None:
        connection.unblock(error, None)
        return

    # Confirm, and then replay the held messages to the new subscriptions alone. Older subscriptions
    # have had them already.
    out = bytearray()
    new = Channels()  # only the new subscriptions
    for each in (words, *_pipelined_subscriptions(connection)):
        _join(connection, each, out, new)
    for channel, text, is_sharded, key in held:
        if is_sharded:
            new.publish_sharded(channel, text)
        elif key is None or connection.caller.user.may_see(key):
            new.publish(channel, text)
    update_mode(connection)
    connection.emit(RawReply(out))
    connection.unblock(NO_REPLY, None)


def _pipelined_subscriptions(connection: Connection) -> list[Words]:
    """Take the subscriptions that arrived with this one, so that they share its read round.

    Client libraries send one command per channel, and may have thousands.
    """
    front = connection.front
    caller = connection.caller

    def is_subscription(words: Words) -> bool:
        if words[0].lower() not in SUBSCRIBING:
            return False
        return front.gate.admit(caller, front.dispatch_table.find(words[0]), words) is None

    # Restricted users get no such shortcut. A subscription that is denied here would go to the gate
    # again from the dispatcher, and appear twice in ACL LOG.
    return [] if caller.is_restricted else connection.input.pop_while(is_subscription)


def _join(connection: Connection, words: Words, out: bytearray, new: Channels) -> None:
    """Carry out one subscribe command, and append its confirmations or its error to `out`.

    Each new subscription also joins `new`, so that messages published there go to `out` too.
    """
    verb = words[0].lower()
    kind = verb.removesuffix("subscribe")
    channels = channels_of(connection)
    subscriber = find(connection) or Subscriber(connection)
    backlog = InitialMessages(out, connection.proto)
    if sum(map(len, subscriber.names.values())) + len(words) - 1 > SUBSCRIPTIONS_MAX:
        error = CommandError(f"a connection has at most {SUBSCRIPTIONS_MAX:,} subscriptions")
        encode_into(out, error, connection.proto)
        return
    if kind == SHARDED and (
        moved := connection.front.dispatch_table.router.refusal(slot_of(words[1]))
    ):
        encode_into(out, moved, connection.proto)  # its slot has left since it was admitted
        return

    channels.clients[connection] = subscriber
    update_screen(connection)
    for name in words[1:]:
        if name not in subscriber.names[kind]:
            subscriber.names[kind][name] = None
            subscriber.nbytes += len(name) + SUBSCRIPTION_BYTES
            channels.join(connection, kind, name)
            new.join(backlog, kind, name)
        encode_into(out, Push([verb, name, subscriber.count(kind)]), connection.proto)


@COMMANDS.connection("UNSUBSCRIBE [channel ...]", "2.0.0", "Unsubscribes from channels.")
@COMMANDS.connection("PUNSUBSCRIBE [pattern ...]", "2.0.0", "Unsubscribes from patterns.")
@COMMANDS.connection(
    "SUNSUBSCRIBE [shardchannel] ...", "7.0.0", "Leaves sharded channels.", has_slot=False
)
def unsubscribe(connection: Connection, words: Words) -> Push | RawReply:
    verb = words[0].lower()
    kind = verb.removesuffix("unsubscribe")
    subscriber = find(connection) or Subscriber(connection)
    names = words[1:] or list(subscriber.names[kind])
    if not names:
        return Push([verb, None, subscriber.count(kind)])
    _unsubscribe_from(0, subscriber, kind, names)
    return NO_REPLY


def _unsubscribe_from(start: int, subscriber: Subscriber, kind: str, every: list[str]) -> None:
    """End and confirm a slice of subscriptions. Other clients are served before the next one."""
    connection = subscriber.connection
    stop = start + UNSUBSCRIBES_PER_TURN
    names = every[start:stop]
    reply = Push([f"{kind}unsubscribe", None, subscriber.count(kind)])
    gone = _leave(subscriber, kind, names)

    # Each confirmation carries the number of subscriptions that remain after it.
    out = bytearray()
    proto = connection.proto
    for name in names:
        if name in gone:
            del gone[name]
            reply[2] -= 1
        reply[1] = name
        encode_into(out, reply, proto)
    update_mode(connection)
    connection.emit(RawReply(out))

    # If there are several slices, the client is blocked from the first to the last.
    if stop < len(every):
        if not start:
            connection.block()
        connection.front.loop.call_soon(_unsubscribe_from, stop, subscriber, kind, every)
    elif start:
        connection.unblock(NO_REPLY, None)


def _leave(subscriber: Subscriber, kind: str, names: list[str]) -> dict[str, None]:
    """End subscriptions; returns those that existed."""
    own = subscriber.names[kind]
    channels = channels_of(subscriber.connection)
    gone = {name: own.pop(name) for name in names if name in own}
    subscriber.nbytes -= sum(map(len, gone)) + len(gone) * SUBSCRIPTION_BYTES
    channels.leave(subscriber.connection, kind, gone)
    if not any(subscriber.names.values()):
        channels.clients.pop(subscriber.connection, None)
        update_screen(subscriber.connection)
    return gone


def update_screen(connection: Connection) -> None:
    """Keep other users' keyspace events from a subscriber. Call this when its user changes."""
    caller = connection.caller
    is_screened = caller.is_restricted and find(connection) is not None
    channels_of(connection).screen(connection, caller.user.may_see if is_screened else None)


def end(connection: Connection) -> None:
    """End a connection's subscriptions and key tracking."""
    connection.front.host.store.changes.tracking.end(connection)
    channels_of(connection).held.pop(connection, None)
    subscriber = find(connection)
    if subscriber is not None:
        for kind in KINDS:
            _leave(subscriber, kind, list(subscriber.names[kind]))
        update_mode(connection)


def end_sharded(host: Host, has_left: Callable[[str], bool]) -> None:
    """End the subscriptions to sharded channels whose slot has moved, and tell their clients."""
    for connection, subscriber in list(host.store.channels.clients.items()):
        for name in list(filter(has_left, subscriber.names[SHARDED])):
            _leave(subscriber, SHARDED, [name])
            connection.receive(PubSubMessage("sunsubscribe", name, subscriber.count(SHARDED)))
        update_mode(connection)


def close_all(host: Host, reason: str) -> None:
    """Disconnect all subscribers and invalidate client caches, because this node misses messages.

    Pub/sub has no other way to tell a client of a gap.
    """
    host.store.changes.tracking.forget()
    host.store.channels.broadcaster.flush()
    clients: list[Connection] = list(host.store.channels.clients)
    if clients:
        host.log_warn(f"disconnecting {len(clients)} subscribers: {reason}")
    for connection in clients:
        connection.flush()
        connection.abort()


# Restrictions on RESP2 subscribers


class SubscriberMode:
    """Takes the commands of a RESP2 subscriber, in the place of a transaction.

    The dispatcher passes each command to `connection.transaction`, if that is set. Unlike a
    `Transaction`, this class never asks to be offered a command again, so `accept` has no result.
    """

    def accept(self, connection: Connection, command: BoundCommand, words: Words) -> None:
        """Take a command that the gate has admitted."""
        if command.name == "ping":
            connection.reply(["pong", words[1] if len(words) > 1 else ""])
        elif command.name in ALLOWED:
            connection.run_alone(command, words)
        else:
            connection.reply(_out_of_place(command.name, words))


LISTENING: Final = SubscriberMode()


def update_mode(connection: Connection) -> None:
    """Restrict or release a connection after its subscriptions or protocol have changed."""
    if connection.proto == 2 and find(connection) is not None:
        connection.enter_mode(LISTENING)
    else:
        connection.leave_mode(LISTENING)


def _out_of_place(name: str, words: Words) -> RaftException:
    """Redis' error for a command that a subscriber may not send."""
    ours = SPECS.get(name)
    # Redis names a command with subcommands as in `config|get`. We tell those by their syntax.
    if ours is not None and ours.docs.syntax.startswith(("subcommand", "[subcommand", "<")):
        name = "|".join(words[:2]).lower()[:128]
    text = (
        f"Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "
        "are allowed in this context"
    )
    if name == "exec":
        return ExecAbort(f"Transaction discarded because of: {text}")
    return CommandError(text)
