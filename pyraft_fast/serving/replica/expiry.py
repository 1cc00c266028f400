"""Lets keys end through the log: the leader proposes an empty batch when a deadline is due.

A key is removed by the time stamp of an entry, on every node at the same place. While writes
flow their stamps do it; on an idle cluster somebody must propose, and only the leader does, one
empty batch at a time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from pyraft_fast.serving.replica.propose import Proposer
from pyraft_fast.worker.data.store import Store

CHECK_SECONDS: Final = 0.1
REST_SECONDS: Final = 1.0  # between checks while no entry comes and no deadline is near
LATE_MS: Final = 5  # so that consensus, which stamps the entry, knows of it, too
GIVE_UP_SECONDS: Final = 5.0  # after which a tick that was never applied counts as lost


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
        self._asked_behind = 0  # the entry after which it was
        self._checked_behind = -1  # the newest entry at the last check
        self._is_resting = False

    def lead(self, leading: bool) -> None:
        """This node leads now, or no longer."""
        if leading and self._timer is None:
            self._check()
        elif not leading and self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _check(self) -> None:
        now = self._loop.time()
        deadline = self._store.databases.next_deadline_ms()
        is_far = deadline is None or deadline > self._now_ms() + 2 * REST_SECONDS * 1000
        self._is_resting = is_far and self._store.version == self._checked_behind
        self._checked_behind = self._store.version
        pause = REST_SECONDS if self._is_resting else CHECK_SECONDS
        self._timer = self._loop.call_later(pause, self._check)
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
        """Entries were applied. Each removes some of the keys that are due: go on with the rest."""
        store = self._store
        if self._is_resting and self._timer is not None:  # there may be a nearer deadline
            self._timer.cancel()
            self._check()
        is_news = self._timer is not None and store.version != self._asked_behind
        if is_news and store.databases.has_due:
            self._ask(store.now_ms)
