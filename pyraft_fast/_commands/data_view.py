"""A handler's view of its node's data: keys, deadlines and the time.

`DataView` gives a node `node.data`, `node.ttl` and the methods for expiry that handlers written for
the pyraft library expect. Those take epoch seconds, whereas the store counts milliseconds.

An expired key may still be in the store, waiting for its removal. So before a write handler uses a
deadline, `tracker.expire_key` removes such a key. Otherwise `clear_ttl` could revive it.
"""

from collections.abc import MutableMapping

from pyraft_fast._commands.gate import Gate
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._native._keyspace import Keyspace
from pyraft_fast._store import rules
from pyraft_fast._store.store import Store


class DataView:
    """The part of a node through which handlers access the data."""

    data: Keyspace
    """The keys and their values, as a dict that only write handlers may change.

    Use `str` for keys and for the fields of a hash. In a write, a list of more than 10,000
    elements has the methods of a list, but `isinstance` and `json` need `list(value)`. An encoder
    that is written in C, such as msgspec, needs `dict(node.data)`.

    Outside a write, expired keys are hidden. Threads and callbacks get read-only copies of the
    values; `copy.deepcopy` makes a plain one, which msgspec and pydantic can read at any size. The
    copy of a large value reads each part when you use it, so hold `node.data_lock` if its parts
    must be of the same moment.

    Values that you assign before the node starts become the first data of a new cluster. A cluster
    that already has data ignores them.

    If a handler keeps a stored list in a variable, each LPOP or LPUSH through `node.call` moves all
    its elements, so take many at once. Fetch the value again after a command that may have removed
    or replaced it, such as the last LPOP or the first HEXPIRE.
    """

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
        """The time of the running command, in epoch seconds.

        No two runs of write handlers or scripts get the same time.
        """
        return self.store.moment_us / 1_000_000

    def check_ttl(self, key: str) -> bool:
        """Whether `key` has no deadline, or one in the future."""
        store = self.store
        store.tracker.expire_key(key)
        if store.check_ttl(key):
            return True
        if store.level >= rules.PYRAFT_DEADLINES:
            # As in pyraft, the key is gone after this call. Outside a write, it is hidden anyway.
            # `expire_key` is not enough: it acts only if the store had a backlog of expired keys
            # when the handler began.
            store.tracker.drop_expired(store, key)
        return False

    def clear_ttl(self, key: str) -> None:
        """Remove the key's deadline. For write handlers."""
        self.store.tracker.expire_key(key)
        if not self._deadlines.discard(key):
            # An assignment may have removed the deadline already, which earns a warning. This call
            # shows that the author meant it, so we cancel that warning.
            self.store.tracker.confirm_no_expiry(key)

    def set_ttl(self, key: str, ts: float) -> bool | None:
        """Make `key` expire at `ts`, in epoch seconds. For write handlers.

        Returns whether the key exists. If it does not, the deadline lasts only until the handler
        returns, for `node.data.set(key, value, keep_expiry=True)`. Until a cluster's upgrade to
        0.10 is complete, the result is None.
        """
        store = self.store
        store.set_ttl(key, ts)  # this calls `expire_key` itself
        # This tests the level of the log entry that is being applied. Unlike a test of
        # `store.level`, it always passes outside an entry, where nodes need not agree.
        if not entry_allows(rules.PYRAFT_DEADLINES):
            return None
        if key in self.data:
            return True
        # If the key is still missing when the handler returns, its deadline is removed.
        store.tracker.review_deadline(key)
        return False
