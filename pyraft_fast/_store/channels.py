"""The subscriptions on this node. They are not replicated, and are not part of snapshots.

Messages travel in the log, so every node delivers them in the same order relative to writes. A
message's cost depends only on its recipients and on the number of patterns.
"""

import re
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, Protocol

from pyraft_fast._base.limits import HELD_MESSAGES_MAX, PATTERN_STEPS_MAX
from pyraft_fast._native._glob import Glob
from pyraft_fast._native._keyspace import Journal
from pyraft_fast._native._resp import encode_into
from pyraft_fast._store.words import raw
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Push

# The kinds of subscription are the prefixes of `subscribe` and `message`.
NAMED: Final = ""
PATTERN: Final = "p"
SHARDED: Final = "s"
KINDS: Final = NAMED, PATTERN, SHARDED
EVENTS: Final = "__key"  # prefix of keyspace notification channels; see `observers`


class PubSubMessage:
    """A message that is encoded once per protocol, however many subscribers it has."""

    __slots__ = ("_words", "encoded")

    def __init__(self, *words: object) -> None:
        self._words = words
        self.encoded: list[bytearray | None] = [None] * 4  # cached by RESP version

    def encode(self, proto: int) -> bytearray:
        """Encode the message for RESP2 or RESP3, and cache the result."""
        encoded = self.encoded[proto] = bytearray()
        encode_into(encoded, self._words if proto == 2 else Push(self._words), proto)
        return encoded


class ChannelListener(Protocol):
    """A subscriber."""

    def receive(self, message: PubSubMessage) -> None:
        """Receive a message. This must not change any subscription."""


Listeners = dict[ChannelListener, None]


def deliver_each(listeners: Iterable[ChannelListener], message: PubSubMessage) -> None:
    """Deliver a message to each listener."""
    for listener in listeners:
        listener.receive(message)


class Query(NamedTuple):
    """Which subscriptions of a kind to count: the given names, or all that fit the pattern."""

    kind: str
    pattern: str
    names: list[str] | None


class Broadcaster(Protocol):
    """Delivers messages, and may batch them until the end of a turn."""

    def broadcast(self, listeners: Any, message: PubSubMessage) -> None:
        """Deliver or queue one message."""
        deliver_each(listeners, message)

    def flush(self) -> None:
        """Deliver the queued messages now."""
        return

    def is_own(self) -> bool:
        """Whether a client of this node sent the command that is running."""
        return True


class DirectBroadcaster(Broadcaster):
    """Delivers every message at once."""


class Channels:
    """A node's listeners, by kind of subscription and name."""

    def __init__(self, journal: Journal | None = None) -> None:
        self._journal = Journal() if journal is None else journal
        self.of: Final[dict[str, dict[str, Listeners]]] = {kind: {} for kind in KINDS}
        self.clients: Final[dict[Any, Any]] = {}  # a `Subscriber` for each subscribed connection
        self.is_current = False  # this node has caught up with the others since it started
        self.is_only_member = False  # of its cluster, as of the entry that was applied last
        # Messages that local clients published while a SUBSCRIBE awaited its confirmation: the
        # channel, the text, whether it is sharded, and the key of a keyspace event or else None.
        self.held: Final[dict[Any, list[tuple[str, object, bool, object]]]] = {}
        # For each subscriber with a restricted user, whether it may hear of a key.
        self._screens: dict[ChannelListener, Callable[[object], bool]] = {}
        self.broadcaster: Broadcaster = DirectBroadcaster()
        self.forward: Callable[[str, str], None] | None = None  # passes a PUBLISH to other groups
        self.census: Any = None  # `Census`, where the node runs in a cluster
        self.name_count = 0  # channels and patterns in `of`
        self._for_events = 0  # subscribed names that can match keyspace events
        # Called when `has_event_subscribers` changes.
        self.on_events: Callable[[], None] = lambda: None

    def watch_event_subscribers(self, changed: Callable[[], None]) -> None:
        self.on_events = changed

    def attach_census(self, census: Any) -> None:
        self.census = census

    def attach_broadcaster(self, broadcaster: Broadcaster) -> None:
        self.broadcaster = broadcaster

    def forward_with(self, publish: Callable[[str, str], None] | None) -> None:
        self.forward = publish

    def mark_current(self) -> None:
        self.is_current = True

    def set_only_member(self, is_only_member: bool) -> None:
        self.is_only_member = is_only_member

    def join(self, listener: ChannelListener, kind: str, name: str) -> None:
        """Add a subscription. It gets only later messages."""
        self.broadcaster.flush()
        if name not in self.of[kind]:
            self.of[kind][name] = {}
            self.name_count += 1
            self._count_events(kind, name, 1)
        self.of[kind][name][listener] = None

    def leave(self, listener: ChannelListener, kind: str, names: Iterable[str]) -> None:
        """Undo `join` for each name."""
        self.broadcaster.flush()
        channels = self.of[kind]
        for name in names:
            listeners = channels[name]
            del listeners[listener]
            if not listeners:
                del channels[name]
                self.name_count -= 1
                if self._for_events:
                    self._count_events(kind, name, -1)

    def count(self, query: Query) -> dict[str, int]:
        """The number of listeners on this node, by name."""
        channels, names = self.of[query.kind], query.names
        if names is None:
            names = [name for name in channels if query.pattern == "*" or fits(query.pattern, name)]
        return {name: len(channels[name]) for name in names if name in channels}

    @property
    def has_event_subscribers(self) -> bool:
        """Whether any subscription can match keyspace notifications."""
        return self._for_events > 0

    def _count_events(self, kind: str, name: str, step: int) -> None:
        start = re.split(r"[*?\[\\]", name, maxsplit=1)[0] if kind == PATTERN else name
        is_open = kind == PATTERN and EVENTS.startswith(start)
        if kind == SHARDED or not (is_open or start.startswith(EVENTS)):
            return
        had_subscribers = self.has_event_subscribers
        self._for_events += step
        if had_subscribers != self.has_event_subscribers:
            self.on_events()

    def screen(self, listener: ChannelListener, may_see: Callable[[object], bool] | None) -> None:
        """Give a listener the keyspace events of only these keys, or with None of all."""
        if may_see is None:
            self._screens.pop(listener, None)
        else:
            self._screens[listener] = may_see

    def _screened(self, listeners: Listeners, key: object) -> Listeners:
        """The listeners that may hear of a key. If all may, it is the same dict."""
        screens = self._screens
        if key is None or not screens:
            return listeners
        allowed = [one for one in listeners if one not in screens or screens[one](key)]
        return listeners if len(allowed) == len(listeners) else dict.fromkeys(allowed)

    def publish(self, channel: str, text: object, key: object = None) -> int:
        """Deliver a message, and return the number of matching subscriptions.

        A keyspace event has the `key` that it is about. The message of a handler or script waits
        until that has committed, and counts as 0.
        """
        if self._journal.is_open:
            self._journal.on_commit(self.publish, channel, text, key)
            return 0
        if self.held:
            self._hold(channel, text, False, key)
        count = 0
        named = self.of[NAMED].get(channel)
        if named is not None:
            message = PubSubMessage("message", channel, text)
            self.broadcaster.broadcast(self._screened(named, key), message)
            count = len(named)
        for pattern, listeners in self.of[PATTERN].items():
            if fits(pattern, channel):
                message = PubSubMessage("pmessage", pattern, channel, text)
                self.broadcaster.broadcast(self._screened(listeners, key), message)
                count += len(listeners)
        return count

    def announce(self, channel: str, text: str, is_wanted: Callable[[str], bool]) -> None:
        """Deliver a message of this node's own, by name and to the patterns that want it."""
        if (named := self.of[NAMED].get(channel)) is not None:
            self.broadcaster.broadcast(named, PubSubMessage("message", channel, text))
        for pattern, listeners in self.of[PATTERN].items():
            if is_wanted(pattern) and fits(pattern, channel):
                message = PubSubMessage("pmessage", pattern, channel, text)
                self.broadcaster.broadcast(listeners, message)

    def publish_sharded(self, channel: str, text: object) -> int:
        """Like `publish`, for sharded channels, which have no patterns."""
        if self._journal.is_open:
            self._journal.on_commit(self.publish_sharded, channel, text)
            return 0
        if self.held:
            self._hold(channel, text, True, None)
        listeners = self.of[SHARDED].get(channel)
        if listeners is None:
            return 0
        self.broadcaster.broadcast(listeners, PubSubMessage("smessage", channel, text))
        return len(listeners)

    def _hold(self, channel: str, text: object, is_sharded: bool, key: object) -> None:
        if self.broadcaster.is_own():
            for messages in self.held.values():
                if len(messages) <= HELD_MESSAGES_MAX:
                    messages.append((channel, text, is_sharded, key))


def fits(pattern: str, channel: str) -> bool:
    """Whether a pattern matches a channel. A match that takes too long counts as a miss."""
    try:
        return Glob(raw(pattern), PATTERN_STEPS_MAX).fits(channel)
    except CommandError:
        return False
