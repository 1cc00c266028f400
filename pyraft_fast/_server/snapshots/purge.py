"""One node's part of `pyraft-fast purge`, which removes deleted data from its files.

The node applies the log up to an index that the tool names, waits until the log has removed what
has expired, and forgets the stored answers that no caller can ask for any more. Consensus then
*cuts* the log, a snapshot covers everything before the cut, and consensus deletes all older files
(`_consensus.snapshots.purge`). `remains` lists what else that snapshot may hold.

Nothing of this is logged, because nodes never compare their stored answers. A purge that is
interrupted leaves a valid folder, and can simply be started again.
"""

import asyncio
from collections.abc import Callable, Generator
from typing import Any, Final

from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.consensus import ConsensusRequest
from pyraft_fast._server.groups.interface import Router
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.snapshots import remains
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._store.store import Store
from pyraft_fast.errors import RaftException, TryAgain, Uncertain
from pyraft_fast.future import Future

POLL_SECONDS: Final = 0.02
DROP_AGAIN_SECONDS: Final = 0.25
WAIT_SECONDS_MAX: Final = 60.0  # for the log to be applied, and for readers of the old log
IDLE: Final = "idle"
RUNNING: Final = "running"
DONE: Final = "done"
FAILED: Final = "failed"

Steps = Generator[float, None, Any]  # yields the seconds to wait


class Purge:
    """Runs at most one purge at a time. Loop thread only.

    `want(future, None)` writes a new snapshot and sets the future to its path.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        store: Store,
        applier: Applier,
        link: Link,
        state: ReplicaState,
        want: Callable[[Future, None], None],
    ) -> None:
        self._loop = loop
        self._store = store
        self._applier = applier
        self._link = link
        self._state = state
        self._want = want
        self._steps: Steps | None = None
        self.status = (IDLE, "")  # with the current step, or the reason for a failure

    def survey(self, reply: Future, router: Router, timer_counts: list[dict[str, Any]]) -> None:
        """Reply with the applied index, and with the results of `remains.survey`."""

        def look(status: dict[str, Any] | RaftException) -> object:
            if isinstance(status, RaftException):
                return status
            now_ms = status.get("clock_ms", 0)
            wait_ms, found = remains.survey(self._store, router, timer_counts, now_ms)
            return [self._applier.index, wait_ms, [[text, [*marks]] for text, marks in found]]

        reply.follow(self._ask("status"), look)

    def start(self, index: int) -> None:
        """Purge what the entries up to `index` have deleted. This replaces a purge in progress."""
        self._steps = self._run(index)
        self._advance(self._steps)

    def _advance(self, steps: Steps) -> None:
        if steps is not self._steps or self._state.is_ending():
            return
        try:
            self._loop.call_later(next(steps), self._advance, steps)
        except StopIteration:
            self.status = (DONE, "")
        except RaftException as error:
            self.status = (FAILED, str(error))

    def _run(self, index: int) -> Steps:
        self.status = (RUNNING, "applying the log")
        yield from self._applied(index)
        status = yield from _result(self._ask("status"))
        now_ms = status.get("clock_ms", 0)

        self.status = (RUNNING, "removing expired keys")
        yield from self._expired(now_ms)
        last = yield from _result(self._ask("cut"))
        yield from self._applied(last)
        self._store.databases.once.drop_unneeded_answers(now_ms)

        self.status = (RUNNING, "writing a snapshot")
        written = Future(("snapshot",))
        self._want(written, None)
        yield from _result(written)

        self.status = (RUNNING, "deleting old files")
        deadline = self._loop.time() + WAIT_SECONDS_MAX
        while not (yield from self._dropped(last)):
            if self._loop.time() > deadline:
                raise TryAgain("a member or an archiver is behind, and still needs its old log")
            yield DROP_AGAIN_SECONDS

    def _applied(self, index: int) -> Steps:
        deadline = self._loop.time() + WAIT_SECONDS_MAX
        while self._applier.index < index or self._state.is_partial():
            if self._loop.time() > deadline:
                raise TryAgain(f"it has applied the log up to {self._applier.index}, not {index}")
            yield POLL_SECONDS

    def _expired(self, now_ms: int) -> Steps:
        """Wait for the entries that remove what is due at `now_ms`. Each removes only some."""
        removed, deadline = -1, 0.0
        while self._state.is_partial() or self._has_due(now_ms):
            if self._store.removed != removed:
                removed, deadline = self._store.removed, self._loop.time() + WAIT_SECONDS_MAX
            if self._loop.time() > deadline:
                raise TryAgain("it still has expired keys; it needs a leader and a majority")
            yield POLL_SECONDS

    def _has_due(self, now_ms: int) -> bool:
        due_ms = self._store.databases.next_deadline_ms()
        return due_ms is not None and due_ms <= now_ms

    def _dropped(self, last: int) -> Steps:
        try:
            return (yield from _result(self._ask("drop", last)))
        except Uncertain:  # deleting large files can take longer than a request may
            return False

    def _ask(self, name: str, *fields: object) -> Future:
        answer = Future((name,))
        self._link.ask(answer, ConsensusRequest(name, fields))
        return answer


def _result(future: Future) -> Steps:
    """Wait for a future, and return its value or raise its error."""
    while not future.done():
        yield POLL_SECONDS
    return future.get()
