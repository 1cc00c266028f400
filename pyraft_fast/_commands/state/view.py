"""A handler's view of its node's data: keys, deadlines and the time."""

from __future__ import annotations

from collections.abc import MutableMapping

from pyraft_fast._commands.gate import Gate
from pyraft_fast._commands.state.store import Store
from pyraft_fast._native._keyspace import Keyspace


class DataView:
    """The part of a node through which handlers access the data."""

    data: Keyspace
    """The state machine: key to str, RedisList, Hash, RedisSet, SortedSet or your values."""

    def __init__(self) -> None:
        self.store = Store()
        self.command_gate = Gate()
        self.data = self.store.data
        self._deadlines = self.store.deadlines

    def __setattr__(self, name: str, value: object) -> None:
        # A property would refuse this too, but every handler would pay for the call.
        if name == "data" and hasattr(self, "data"):
            raise AttributeError("node.data cannot be replaced: change what it holds")
        super().__setattr__(name, value)

    @property
    def ttl(self) -> MutableMapping[str, float]:
        """The expiry times of keys that have one, in epoch seconds."""
        return self.store.ttl

    def now(self) -> float:
        """The time of the current log entry or read, in epoch seconds. For handlers."""
        return self.store.wall_ms / 1000

    def check_ttl(self, key: str) -> bool:
        """Whether `key` has no deadline, or one in the future."""
        self.store.tracker.expire_key(key)
        return self.store.check_ttl(key)

    def clear_ttl(self, key: str) -> None:
        """Remove the key's deadline. For write handlers."""
        self.store.tracker.expire_key(key)
        if not self._deadlines.discard(key):
            self.store.tracker.confirm_no_expiry(key)

    def set_ttl(self, key: str, ts: float) -> None:
        """Make `key` expire at `ts`, in epoch seconds. For write handlers."""
        self.store.set_ttl(key, ts)
