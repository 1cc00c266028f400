"""Locks that expire when their holder disappears.

A holder gets a lease and must keep renewing it, except while the cluster is unavailable. It also
gets a fencing token that is higher than all earlier ones. A storage server that rejects lower
tokens is safe from a holder that was presumed dead. `Lock` takes, renews and releases a lock for a
block of code.

A lock also works as a leader election: `holder` returns the current leader or waits for the next.
"""

from dataclasses import dataclass
from typing import Final

from pyraft_fast.machines._classes.machine import Machine, read, write
from pyraft_fast.machines._values.table import Leases
from pyraft_fast.ready._checks import check_lease, is_upgraded

WITHDRAWN_SECONDS: Final = 60  # must outlast a `take` that is still on its way to the leader


@dataclass(frozen=True)
class Holder:
    """The owner of a lock, and its fencing token."""

    owner: str
    token: int


class Locks(Machine):
    """Named locks. Each owner must use a unique owner name.

    For an election, each candidate uses its address as the owner name:

        await node[Locks].take("billing", address, lease=10, wait=None)  # now it leads
        await node[Locks].renew("billing", address, lease=10)  # every 3 s; stop leading if False
        await node[Locks].release("billing", address)  # to resign, once its work has stopped

    Anyone can ask who leads, and wait for the next leader:

        leader = await node[Locks].holder("billing", wait=None)
        leader = await node[Locks].holder("billing", after=leader.token, wait=None)
    """

    # `__raft_kind__` is stored with the data, so that `pyraft-fast restore` recognizes any
    # subclass. The restore raises `last_token`, or tokens issued after the backup would be issued
    # again.
    __raft_kind__ = "Locks"
    __raft_instead_of_repair__ = "free a lock with {0}.RELEASE name owner"

    holders: Leases[str, Holder]  # by the lock's name; a free lock has no item
    last_token: int = 0  # one counter for all locks, so that a free lock needs no storage

    # The lock from which each owner has last withdrawn. One per owner is enough for `Lock`, which
    # makes up a new owner name for each block.
    withdrawn_owners: Leases[str, str]

    @write(waits=True)
    def take(self, name: str, owner: str, lease: float = 10, wait: float | None = 0) -> int | None:
        """Takes a lock for `lease` seconds; returns its token, or nil after waiting `wait`.

        If the owner already holds the lock, it gets the same token and a fresh lease. So the call
        is safe to repeat when its answer was lost.
        """
        check_lease(lease)
        if self.withdrawn_owners.get(owner) == name:  # this call was overtaken by `withdraw`
            return None

        holder = self.holders.get(name)
        if holder is None:
            self.last_token += 1
            holder = self.holders[name] = Holder(owner, self.last_token)
        elif holder.owner != owner:
            self.wait(wait, line=name)
        self.holders.expire(name, lease)
        return holder.token

    @write(grows=False)
    def renew(self, name: str, owner: str, lease: float = 10) -> bool:
        """Extends a lock to `lease` seconds from now; false if the owner has lost it."""
        check_lease(lease)
        if not self._has(owner, name):
            return False
        self.holders.expire(name, lease)
        return True

    @write(grows=False)
    def release(self, name: str, owner: str) -> bool:
        """Releases a lock; false if the owner does not hold it."""
        if not self._has(owner, name):
            return False
        del self.holders[name]
        return True

    @write(grows=False)
    def withdraw(self, name: str, owner: str) -> None:
        """Releases a lock, and denies it to this owner for a minute.

        Call it after giving up on a `take`, which may still be on its way and arrive later.
        """
        self.release(name, owner)
        # Release 0.6 lacks `withdrawn_owners`, so it stays empty until the cluster is upgraded.
        if is_upgraded(self):
            # A plain assignment over an item that has a deadline is refused.
            self.withdrawn_owners.pop(owner, None)
            self.withdrawn_owners[owner] = name
            self.withdrawn_owners.expire(owner, WITHDRAWN_SECONDS)

    @read(waits=True)
    def holder(self, name: str, after: int = 0, wait: float | None = 0) -> Holder | None:
        """Returns the holder once its token is above `after`, or nil after waiting `wait`."""
        holder = self.holders.get(name)
        if holder is None or holder.token <= after:
            self.wait(wait)
        return holder

    def _has(self, owner: str, name: str) -> bool:
        holder = self.holders.get(name)
        return holder is not None and holder.owner == owner
