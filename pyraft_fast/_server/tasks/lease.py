"""The replicated lock that decides which node runs the leader tasks.

Raft can elect a new leader before the old one knows that it was replaced, so leadership alone is
not exclusive. The leader claims the lock, renews it, and releases it when its tasks have ended.
The next leader waits for that, or for the lock to expire by the log's clock.

Do not rename this module: the path of `Held` is part of the fingerprints that nodes compare.
"""

from dataclasses import dataclass

from pyraft_fast.machines._classes.machine import Machine, write
from pyraft_fast.machines._values.table import Table


@dataclass(frozen=True)
class Held:
    """The holder of the lock. A restarted process counts as a different owner."""

    owner: str
    token: int


class TaskLock(Machine, name="leader-tasks", version=1):
    """Records which node runs the leader tasks."""

    __raft_kind__ = "TaskLock"  # a restore moves its numbers ahead; see `_store.counters`
    __raft_instead_of_repair__ = "to move the leader tasks, restart the node that runs them"

    held: Table[str, Held]  # a single item that expires with the lock
    newest: int = 0  # the last token issued

    @write(waits=True, grows=False)
    def claim(self, owner: str, seconds: float, patience: float) -> int | None:
        """Takes the lock and returns its token, or nil if it stays taken for too long."""
        held = self.held.get("")
        if held is not None and held.owner != owner:
            self.wait(patience)
        self.newest += 1
        self.held[""] = Held(owner, self.newest)
        self.held.expire("", seconds)
        return self.newest

    @write(grows=False)
    def renew(self, token: int, seconds: float) -> bool:
        """Extends the lock. Returns false if the token no longer holds it."""
        if not self._has(token):
            return False
        self.held.expire("", seconds)
        return True

    @write(grows=False)
    def give_back(self, token: int) -> bool:
        """Ends the lock."""
        if not self._has(token):
            return False
        del self.held[""]
        return True

    def _has(self, token: int) -> bool:
        held = self.held.get("")
        return held is not None and held.token == token
