"""One node's part of `pyraft-fast purge`, which removes deleted data from its files.

The node applies the log up to an index that the tool names, and forgets the stored answers that no
caller can ask for any more. Consensus then *cuts* the log, a snapshot covers everything before the
cut, and consensus deletes all older files (`_consensus.purge`).

Nothing of this is logged, because nodes never compare their stored answers. A purge that is
interrupted leaves a valid folder, and can simply be started again.
"""

import asyncio
from collections.abc import Callable, Generator
from typing import Any, Final

from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.consensus import ConsensusRequest
from pyraft_fast._server.link.link import Link
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._store.store import Store
from pyraft_fast.errors import RaftException, TryAgain, Uncertain
from pyraft_fast.future import Future

POLL_SECONDS: Final = 0.02
DROP_AGAIN_SECONDS: Final = 0.25
WAIT_SECONDS_MAX: Final = 60.0  # for the log to be applied, and for readers of the old log
ANSWERS_WAIT_MS_MAX: Final = 120_000  # covers callers whose timeout is up to a minute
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

    def survey_answers(self, reply: Future) -> None:
        """Reply with the milliseconds for which a purge should wait for stored answers.

        Two more numbers follow: how many answers are needed for too long to wait, and how long.
        """

        def survey(status: dict[str, Any]) -> list[int]:
            left = self._store.databases.once.answers_needed_ms(status.get("clock_ms", 0)).values()
            late = [ms for ms in left if ms > ANSWERS_WAIT_MS_MAX]
            wait_ms = max((ms for ms in left if 0 < ms <= ANSWERS_WAIT_MS_MAX), default=0)
            return [wait_ms, len(late), max(late, default=0)]

        reply.follow(self._ask("status"), survey)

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
        last = yield from _result(self._ask("cut"))
        status = yield from _result(self._ask("status"))
        yield from self._applied(last)
        self._store.databases.once.drop_unneeded_answers(status.get("clock_ms", 0))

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
