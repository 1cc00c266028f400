"""Expires keys on an idle cluster.

An entry's timestamp removes the keys that are due, at the same point on every node. When there are
no writes, the leader proposes empty batches for that, one at a time. A new leader also proposes one
to end a pause of TTLs (`_store.ttl_pause`).
"""

import asyncio
import math
from collections.abc import Callable
from typing import Final

from pyraft_fast._server.writes.propose import Proposer
from pyraft_fast._store import ttl_pause
from pyraft_fast._store.store import Store

CHECK_SECONDS: Final = 0.1
REST_SECONDS: Final = 1.0  # between checks while no entry comes and no deadline is near
NEAR_MS: Final = int(2 * REST_SECONDS * 1000)
LATE_MS: Final = 5  # margin, so that the entry's timestamp is past the deadline
GIVE_UP_SECONDS: Final = 5.0  # until an unapplied tick counts as lost


class Expiry:
    """A timer that runs while this node leads. Loop thread only."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        store: Store,
        proposer: Proposer,
        now_ms: Callable[[], int],
    ) -> None:
        self._loop = loop
        self._store = store
        self._proposer = proposer
        self._now_ms = now_ms  # the log's clock
        self._timer: asyncio.TimerHandle | None = None
        self._asked_for = 0  # the deadline the newest tick was proposed for
        self._asked_at = 0.0
        self._resumed_at = -math.inf  # when a tick was proposed to end the pause of TTLs
        self._asked_behind = 0  # the applied index at that time
        self._checked_behind = -1  # the newest entry at the last check
        self._is_resting = False
        self.removed = -1  # call `applied` once the store's count of expired keys differs from this

    def lead(self, leading: bool) -> None:
        """Start or stop the timer when leadership changes."""
        if leading and self._timer is None:
            self._check()
        elif not leading and self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _check(self) -> None:
        now = self._loop.time()
        near_ms = self._now_ms() + NEAR_MS
        deadline = self._store.databases.next_deadline_ms()
        is_far = deadline is None or deadline > near_ms
        self._is_resting = is_far and self._store.version == self._checked_behind
        self._checked_behind = self._store.version
        if self._is_resting:
            self.removed = -1
        pause = REST_SECONDS if self._is_resting else CHECK_SECONDS
        self._timer = self._loop.call_later(pause, self._check)
        if ttl_pause.is_paused(self._store.databases) and now - self._resumed_at > REST_SECONDS:
            self._resumed_at = now
            self._proposer.tick()
        if deadline is None or deadline > self._now_ms() - LATE_MS:
            return
        if deadline <= self._asked_for and now - self._asked_at < GIVE_UP_SECONDS:
            return
        self._ask(max(deadline, self._now_ms() - LATE_MS))

    def _ask(self, until_ms: int) -> None:
        self._asked_for = until_ms
        self._asked_at = self._loop.time()
        self._asked_behind = self._store.version
        self._proposer.tick()

    def applied(self) -> None:
        """An entry removes a limited number of keys. Propose another if more are due."""
        store = self._store
        self.removed = store.removed
        if self._is_resting and self._timer is not None:  # there may be a nearer deadline
            self._timer.cancel()
            self._check()
        has_changed = self._timer is not None and store.version != self._asked_behind
        if has_changed and store.databases.has_due:
            self._ask(store.now_ms)
