"""A client's two ways to read the node's state, behind one interface.

An `OwnerLink` is the client's end of the control socket, and runs reads on the mirror. If this
process takes the node over, a `LocalLink` replaces it, and runs them on the node itself. So a
`node.until(...)` that is waiting in `remote` can carry on across a takeover.

A read is a function. It returns a `Wait` if its condition does not hold yet, and then runs again
when the data change. Its `name` stands in for a command's name, as in error messages. The mirror
ignores a `Wait`'s time limit, so `on_wait` shows each `Wait` to the caller, who sets a timer. Only
the first one counts: a read that waits again gets no more time.

Methods return errors instead of raising them, and run in the relay loop.
"""

from collections.abc import Callable
from itertools import count
from typing import Any

from pyraft_fast._calling.failures import OURS, failure_of
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._ipc.loop import value_of
from pyraft_fast._server.process.engine_calls import EngineCalls
from pyraft_fast._server.process.exits import FinalExit
from pyraft_fast._server.shared_node.channel import Channel, frame
from pyraft_fast._server.shared_node.mirror import Mirror
from pyraft_fast.errors import ReplyError, TryAgain
from pyraft_fast.future import Future


class LocalLink:
    """The node in this process."""

    is_leaving = False  # set when this process hands the node over

    def __init__(self, calls: EngineCalls) -> None:
        self._calls = calls

    def begin_leaving(self) -> None:
        self.is_leaving = True

    def catch_up(self) -> Future:
        return self._calls.catch_up_here()

    async def read(
        self, name: str, function: Callable[[], object], on_wait: Callable[[Wait], None]
    ) -> object:
        """Run a function as a read on the node. The node does the waiting, without `on_wait`."""
        pending = self._calls.read_here(name, function)
        try:
            return await value_of(pending)
        finally:
            pending.leave()  # ends the wait if we were cancelled


class OwnerLink(Channel):
    """The connection to the owner. `Channel` calls `on_NAME` for each message NAME.

    The future `closed` completes when the connection ends. Its value is the node's exit status and
    reason if the node stays down, and None if a client may take over. `on_admission` gets True if
    we may use this owner, and False if we must wait for the next one.
    """

    def __init__(
        self,
        mirror: Mirror,
        on_status: Callable[[dict[str, Any]], None],
        on_admission: Callable[[bool], None],
    ) -> None:
        super().__init__()
        # `is_leaving` says that the owner has announced its node's stop, or that the connection has
        # ended. `is_outdated` is set only if the announcement also tells us to leave the lock to a
        # process with newer code.
        self.is_leaving = self.is_outdated = False
        self.closed = Future(("owner",))
        self.on_status = on_status
        self.on_admission = on_admission
        self.on_begin = mirror.begin
        self.on_items = mirror.add_items
        self.on_history = mirror.add_history
        self.on_loaded = mirror.finish
        self.on_updates = mirror.update
        self._mirror = mirror
        self._numbers = count()
        self._requests: dict[int, Future] = {}
        self._ended: FinalExit | None = None

    def connection_lost(self, error: Exception | None) -> None:
        super().connection_lost(error)
        self.is_leaving = True
        self._mirror.invalidate()
        requests, self._requests = self._requests, {}
        for request in requests.values():
            request.set(TryAgain("the process with the node ended before it answered"))
        self.closed.set(self._ended)

    def on_answer(self, number: int, line: str | None) -> None:
        """Complete a request. `line` is None, or an error's text from which we rebuild it."""
        self._requests.pop(number).set(line and failure_of(ReplyError(line), OURS))

    def on_leaving(self, is_outdated: bool) -> None:
        self.is_leaving, self.is_outdated = True, is_outdated

    def on_ended(self, status: int, reason: str) -> None:
        self._ended = FinalExit(status, reason)

    def _ask(self, name: str) -> Future:
        request, number = Future((name,)), next(self._numbers)
        if self.transport is None:
            request.set(TryAgain("the process with the node has ended; nothing was executed"))
        else:
            self.send(frame(name, number))
            self._requests[number] = request
        return request

    def catch_up(self) -> Future:
        return self._ask("catch_up")

    def sync(self) -> Future:
        """Bring the mirror up to date, and keep it so."""
        return self._ask("sync")

    async def read(
        self, name: str, function: Callable[[], object], on_wait: Callable[[Wait], None]
    ) -> object:
        """Run a function on the mirror until it has a result. Call `on_wait` before each wait."""
        # If the mirror becomes invalid during a wait, the next sync awaits a new copy, or fails.
        while (error := await value_of(self.sync())) is None:
            while self._mirror.is_loaded:
                value = self._mirror.run(name, function)
                if not isinstance(value, Wait):
                    return value
                on_wait(value)
                await self._mirror.wait(value)
        return error


type Link = LocalLink | OwnerLink
