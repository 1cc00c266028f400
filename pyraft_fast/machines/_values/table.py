"""The annotations for a machine's dicts whose items can expire.

These classes are interfaces for programs and their type checkers. At run time, such a field holds a
`_state.tables.StoredDict`.
"""

from abc import abstractmethod
from collections.abc import MutableMapping


class Table[K, V](MutableMapping[K, V]):
    """A dict whose items may expire: `locks: Table[str, Lock]`.

    An item keeps its expiry when it is changed in place. To replace it, use `set`, which says what
    becomes of the expiry. A plain assignment to an item that expires fails the write, or needs an
    `expire` after it.
    """

    __slots__ = ()

    @abstractmethod
    def expire(self, key: K, seconds: float | None) -> None:
        """Expire an item after `seconds`; None removes its expiry. Raises KeyError."""

    @abstractmethod
    def seconds_left(self, key: K) -> float | None:
        """The time until an item expires, or None if it never does. Raises KeyError."""

    @abstractmethod
    def copy(self) -> dict[K, V]:
        """A dict with the same items."""

    def set(self, key: K, value: V, *, keep_expiry: bool) -> None:
        """Set an item. With `keep_expiry` its deadline stays; otherwise it never expires."""
        seconds = self.seconds_left(key) if keep_expiry and key in self else None
        self[key] = value
        self.expire(key, seconds)


class Leases[K, V](Table[K, V]):
    """A Table whose time counts only while the cluster works: `holders: Leases[str, Holder]`.

    Use it for items that their owners must keep renewing. During an outage nobody can, so the items
    do not expire meanwhile.

    A lease can end later than you asked. A new leader, or a single node that restarts, gives back
    the time since the last log entry, which in an idle cluster can be the whole lease. The time for
    which a slow write holds up renewals is given back too, unless that write reads the lease itself
    or is stuck in C code that holds the interpreter lock.

    Two kinds of downtime still count: the 0.6 seconds that a leader may take to notice that it has
    lost its majority, and a freeze that ends without an election, as when all VMs are paused
    together. Choose a lease that outlasts those, and use fencing tokens in case it does not.
    """

    __slots__ = ()
