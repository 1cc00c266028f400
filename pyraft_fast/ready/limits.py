"""Rate limits and quotas.

    use = await node[Limits].use(user, limit=100, seconds=60)
    if not use.is_granted:
        raise TooManyRequests(retry_after=use.seconds)

While nearly all requests are denied, those cost no log entries. A window starts with its first use,
so up to twice the limit can pass around the moment when it ends.
"""

from __future__ import annotations

from dataclasses import dataclass

from pyraft_fast.machines._classes.machine import Machine, read, write
from pyraft_fast.machines._values.table import Table


@dataclass
class Used:
    """The usage of one name."""

    amount: int = 0


@dataclass(frozen=True)
class Use:
    """The result of a request."""

    is_granted: bool
    left: int  # the amount still available
    seconds: float | None  # until the limit resets; None if it never does


class Limits(Machine):
    """Rate limits and quotas by name."""

    used: Table[str, Used]

    @write(idle=True)
    def use(self, name: str, limit: int, seconds: float | None = None, amount: int = 1) -> Use:
        """Uses `amount` if it fits within `limit`, which resets after `seconds`."""
        before = self.amount(name)
        if before + amount > limit:
            return Use(False, limit - before, self._seconds_left(name))
        if name not in self.used:
            self.used[name] = Used()
            self.used.expire(name, seconds)
        self.used[name].amount += amount
        return Use(True, limit - before - amount, self._seconds_left(name))

    @write(grows=False)
    def give_back(self, name: str, amount: int = 1) -> int:
        """Makes `amount` available again; returns the amount still in use."""
        if name in self.used:
            self.used[name].amount = max(0, self.used[name].amount - amount)
        return self.amount(name)

    @read
    def amount(self, name: str) -> int:
        """Returns the amount in use."""
        return self.used[name].amount if name in self.used else 0

    def _seconds_left(self, name: str) -> float | None:
        return self.used.seconds_left(name) if name in self.used else None
