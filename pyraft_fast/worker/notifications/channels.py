"""Who listens on this node, and to what. None of it is data: it is in no snapshot.

Messages come with the log, so every node hands them out at the same place between the writes. What
a message costs depends on those who hear it and on the patterns, not on who else is connected.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, Protocol

from pyraft_fast._glob import Glob
from pyraft_fast._resp import encode_into
from pyraft_fast.errors import CommandError
from pyraft_fast.limits import HELD_MESSAGES_MAX, PATTERN_LOOKS_MAX
from pyraft_fast.protocol.replies import Push
from pyraft_fast.worker.words import raw

NAMED, PATTERN, SHARDED = KINDS = "", "p", "s"  # what stands before `subscribe` and `message`
EVENTS: Final = "__key"  # how the channels of keyspace notifications begin; see `events`


class Message:
    """What listeners hear, encoded once for all who speak the same protocol."""

    __slots__ = ("_words", "encoded")

    def __init__(self, *words: Any) -> None:
        self._words = words
        self.encoded: list[bytearray | None] = [None] * 4  # by version of RESP, once it was asked

    def encode(self, proto: int) -> bytearray:
        """Its bytes for a client of RESP2 or RESP3."""
        encoded = self.encoded[proto] = bytearray()
        encode_into(encoded, self._words if proto == 2 else Push(self._words), proto)
        return encoded


class Listener(Protocol):
    """Somebody who subscribes."""

    def hear(self, message: Message) -> None:
        """Take a message. It must not subscribe or unsubscribe anybody."""


Listeners = dict[Listener, None]


def tell_each(listeners: Iterable[Listener], message: Message) -> None:
    """Let all of them hear a message."""
    for listener in listeners:
        listener.hear(message)


class Query(NamedTuple):
    """Which subscriptions of a kind to count: the given names, or all that fit the pattern."""

    kind: str
    pattern: str
    names: list[str] | None


class Courier(Protocol):
    """Brings messages to their listeners, and may gather them until the end of a turn."""

    def tell(self, listeners: Any, message: Message) -> None:
        """Bring one message."""
        tell_each(listeners, message)

    def flush(self) -> None:
        """Bring the gathered messages now."""
        return

    def is_own(self) -> bool:
        """Whether a client of this node sent the command that is running."""
        return True


class Direct(Courier):
    """Gathers nothing."""


class Channels:
    """The listeners of one node, by kind and name of what they listen to."""

    def __init__(self) -> None:
        self.of: Final[dict[str, dict[str, Listeners]]] = {kind: {} for kind in KINDS}
        self.clients: Final[dict[Any, Any]] = {}  # connections that listen; see serving.subscribing
        self.is_current = False  # this node has caught up with the others since it started
        # For who subscribes and has no confirmation yet: what clients of this node said meanwhile
        self.held: Final[dict[Any, list[tuple[str, str, bool]]]] = {}
        self.courier: Courier = Direct()
        self.census: Any = None  # `Census`, where the node runs in a cluster
        self._for_events = 0  # names that may hear of events
        self.on_events: Callable[[], None] = lambda: None  # called when that begins or ends

    def join(self, listener: Listener, kind: str, name: str) -> None:
        """Let somebody hear what comes from now on."""
        self.courier.flush()
        if name not in self.of[kind]:
            self.of[kind][name] = {}
            self._count_events(kind, name, 1)
        self.of[kind][name][listener] = None

    def leave(self, listener: Listener, kind: str, names: Iterable[str]) -> None:
        """Undo `join` for each name."""
        self.courier.flush()
        channels = self.of[kind]
        for name in names:
            listeners = channels[name]
            del listeners[listener]
            if not listeners:
                del channels[name]
                if self._for_events:
                    self._count_events(kind, name, -1)

    def count(self, query: Query) -> dict[str, int]:
        """The number of listeners on this node, by name."""
        channels, names = self.of[query.kind], query.names
        if names is None:
            names = [name for name in channels if query.pattern == "*" or fits(query.pattern, name)]
        return {name: len(channels[name]) for name in names if name in channels}

    @property
    def hears_events(self) -> bool:
        """Whether anybody may hear keyspace notifications."""
        return self._for_events > 0

    def _count_events(self, kind: str, name: str, step: int) -> None:
        start = re.split(r"[*?\[\\]", name, maxsplit=1)[0] if kind == PATTERN else name
        is_open = kind == PATTERN and EVENTS.startswith(start)
        if kind == SHARDED or not (is_open or start.startswith(EVENTS)):
            return
        did_hear = self.hears_events
        self._for_events += step
        if did_hear != self.hears_events:
            self.on_events()

    def publish(self, channel: str, text: str) -> int:
        """Tell all who listen to a channel; returns how many heard it, by each way they listen."""
        if self.held:
            self._hold(channel, text, False)
        count = 0
        named = self.of[NAMED].get(channel)
        if named is not None:
            self.courier.tell(named, Message("message", channel, text))
            count = len(named)
        for pattern, listeners in self.of[PATTERN].items():
            if fits(pattern, channel):
                self.courier.tell(listeners, Message("pmessage", pattern, channel, text))
                count += len(listeners)
        return count

    def publish_sharded(self, channel: str, text: str) -> int:
        """The same for sharded channels, which have no patterns."""
        if self.held:
            self._hold(channel, text, True)
        listeners = self.of[SHARDED].get(channel)
        if listeners is None:
            return 0
        self.courier.tell(listeners, Message("smessage", channel, text))
        return len(listeners)

    def _hold(self, channel: str, text: str, is_sharded: bool) -> None:
        if self.courier.is_own():
            for messages in self.held.values():
                if len(messages) <= HELD_MESSAGES_MAX:
                    messages.append((channel, text, is_sharded))


def fits(pattern: str, channel: str) -> bool:
    """Whether a pattern covers a channel. One that takes too long to match covers nothing."""
    try:
        return Glob(raw(pattern), PATTERN_LOOKS_MAX).fits(channel)
    except CommandError:
        return False
