"""Tells keyspace events, clients' caches and eviction what happens to keys.

The store reports expiry itself. Commands are reported by wrappers, which
`_commands.notifications.observing` adds while one of these features is in use. `on_switch` tells
the dispatcher when it must fetch its handlers again.
"""

from collections.abc import Callable, Hashable, Sequence, Sized
from typing import Any, Final, Protocol, cast

from pyraft_fast._base.event_classes import ALL_EVENTS, EXPIRED, GENERIC, HASH, MISS
from pyraft_fast._native._memory import Uses
from pyraft_fast._store.channels import Channels
from pyraft_fast._store.interfaces import Key
from pyraft_fast._store.words import Handler, Words

TICKS_PER_SECOND: Final = {"lru": 10.0, "lfu": 1 / 60}  # resolution of the access clock

type OnRead = Callable[[Any, Words], None]  # gets the command's spec


class ClientCaches(Protocol):
    """The `TrackingTable` of `_server.clients`, which knows the keys that clients have cached."""

    @property
    def clients(self) -> Sized:
        """The clients that have turned tracking on."""

    def changed(self, keys: Sequence[Hashable] | None, by_command: bool = True) -> None: ...
    def count_keys(self) -> int: ...
    def end(self, connection: Any) -> None: ...
    def forget(self) -> None: ...
    def run_script(self, function: Handler, node: Any, words: Words) -> object: ...


class KeyspaceEvents:
    """The notifications of one node."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels
        self._wanted = ""  # the letters of the setting, each class by itself

    def choose(self, letters: str) -> None:
        """Set the enabled event classes, as letters of `notify-keyspace-events`."""
        self._wanted = letters.replace("A", ALL_EVENTS)

    @property
    def is_enabled(self) -> bool:
        """Whether events are enabled. They may have subscribers on other nodes."""
        return bool(self._wanted)

    @property
    def has_subscribers(self) -> bool:
        """Whether events are enabled and have subscribers."""
        return bool(self._wanted) and self._channels.has_event_subscribers

    @property
    def reports_misses(self) -> bool:
        """Whether a read of a missing key is an event."""
        return MISS in self._wanted

    def publish(self, database: int | str, kind: str, name: str, key: Key) -> None:
        """Publish an event if its class is enabled."""
        if kind not in self._wanted:
            return
        if "K" in self._wanted:
            self._channels.publish(f"__keyspace@{database}__:{key}", name, key)
        if "E" in self._wanted:
            self._channels.publish(f"__keyevent@{database}__:{name}", str(key), key)


class KeyObservers:
    """The observers of one node. Loop thread only."""

    def __init__(self, channels: Channels) -> None:
        self.events = KeyspaceEvents(channels)
        self.tracking = cast(ClientCaches, None)  # `attach_node` sets it before the node serves
        self.on_switch: Callable[[], None] = lambda: None
        # By name of the store. They get the key, and the value that it had.
        self.on_expired: dict[str, Callable[[Key, object], None]] = {}
        self.on_replaced: Callable[[], None] = lambda: None  # all data were replaced
        # While a run of entries is applied: the calls to make at its end, each once.
        self.deferred: dict[Callable[[], None], None] | None = None
        self.share: Callable[[dict[str, str]], Any] | None = None  # see `shared_settings`
        self.hides_expiry: Callable[..., bool] | None = None  # see `_server.groups.router`
        self.has_subscribers = False  # keyspace events have subscribers
        self.has_feed = False  # the program follows the changes of a machine
        self.evicted = 0  # keys evicted since this node started
        self.uses: Uses | None = None  # access statistics for eviction
        self.tracks_uses = False
        # While the script of a client that caches keys runs: hears of each of its reads.
        self.on_read: OnRead | None = None
        self.lacks_limit = False  # uses would be tracked if maxmemory were set
        channels.watch_event_subscribers(self.switched)
        self._is_noting = False

    def attach_node(
        self, *, tracking: ClientCaches, share: Callable[[dict[str, str]], Any]
    ) -> None:
        """Take a running node's table of client caches, and its way to share settings."""
        self.tracking = tracking
        self.share = share

    def attach_dispatcher(self, on_switch: Callable[[], None]) -> None:
        self.on_switch = on_switch

    def attach_machines(self, on_replaced: Callable[[], None]) -> None:
        self.on_replaced = on_replaced

    def feed_began(self) -> None:
        self.has_feed = True

    def filter_expiry(self, hides: Callable[..., bool] | None) -> None:
        self.hides_expiry = hides

    def switched(self) -> None:
        """Rewrap the handlers after the first observer came or the last one left."""
        self.has_subscribers = self.events.has_subscribers
        self.on_switch()

    def choose_events(self, letters: str) -> None:
        """Apply the setting `notify-keyspace-events`."""
        self.events.choose(letters)
        self.switched()

    def report_reads(self, on_read: OnRead | None) -> None:
        self.on_read = on_read

    def track_uses(self, uses: Uses | None) -> None:
        """Record key accesses in `uses`, or stop if it is None."""
        self.uses = uses
        self.tracks_uses = uses is not None
        self.on_switch()

    def reset_stats(self) -> None:
        self.evicted = 0

    def note_missing_limit(self, is_missing: bool) -> None:
        """Record whether there is an LRU or LFU policy without maxmemory, for OBJECT's error."""
        self.lacks_limit = is_missing

    def forget_uses(self, key: Key, database: int | str) -> None:
        """Drop the access statistics of a key that was evicted."""
        if self.uses is not None:
            self.uses.forget(key, database)

    def count_uses(self, key: Key, database: int | str) -> int | None:
        """A key's access frequency on Redis' scale, or None without an LFU policy."""
        uses = self.uses
        return uses.worth(key, database) if uses is not None and uses.counts else None

    def idle_seconds(self, key: Key, database: int | str) -> int | None:
        """Seconds since a key was last used, or None without an LRU policy."""
        uses = self.uses
        if uses is None or uses.counts:
            return None
        return int(
            (uses.now - max(uses.worth(key, database), uses.began)) / TICKS_PER_SECOND["lru"]
        )

    def expired(self, key: Key, database: int | str, value: object) -> None:
        """Report that a key has expired."""
        if isinstance(database, str):
            callback = self.on_expired.get(database)
            if callback is not None:
                callback(key, value)
            return
        if self.hides_expiry is not None and self.hides_expiry(key):
            return
        if self.has_subscribers:
            self.events.publish(database, EXPIRED, "expired", key)
        if self.is_tracked and not self._is_noting:
            self.tracking.changed([key], by_command=False)

    def fields_expired(self, key: Key, database: int | str, fields: list[Hashable] | None) -> None:
        """Report that fields of a hash have expired. None stands for its last ones."""
        if self.hides_expiry is not None and self.hides_expiry(key, database, fields):
            return
        if self.has_subscribers:
            self.events.publish(database, HASH, "hexpired", key)
            if fields is None:
                self.events.publish(database, GENERIC, "del", key)
        if self.is_tracked and not self._is_noting:
            self.tracking.changed([key], by_command=False)

    @property
    def is_tracked(self) -> bool:
        """Whether any client caches keys."""
        return self.tracking is not None and bool(self.tracking.clients)

    def noting(self, function: Handler, changes_in_place: bool) -> Handler:
        """Wrap a write that stays in its database, so that caches hear of the keys it changes."""

        def run(node: Any, words: Words) -> object:
            listeners = node.store.tracker.listeners
            listeners.see(changes_in_place)
            self._is_noting = True
            try:
                return function(node, words)
            finally:
                self._is_noting = False
                self.tracking.changed(listeners.take_seen())

        return run

    def noting_everywhere(self, function: Handler, changes_in_place: bool, swaps: bool) -> Handler:
        """Like `noting`, in all databases. A write that `swaps` two of them changes every key."""

        def run(node: Any, words: Words) -> object:
            listeners = [store.tracker.listeners for store in node.store.databases.selectable()]
            for each in listeners:
                each.see(changes_in_place)
            self._is_noting = True
            try:
                return function(node, words)
            finally:
                self._is_noting = False
                seen = [each.take_seen() for each in listeners]
                is_known = not swaps and None not in seen
                self.tracking.changed([key for keys in seen for key in keys] if is_known else None)

        return run
