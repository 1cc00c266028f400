"""Stands in for the engine in a client, and carries its calls over a change of owner.

A write is wrapped in RAFT.ONCE, so it can be sent again if the owner ends before it answers. While
the owner stays the same, a client gets the errors that the owner itself would get.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
import secrets
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from itertools import count
from typing import Any, Final

from pyraft_fast._commands.blocking import PendingRead, Wait
from pyraft_fast._commands.data.once import END, IN_PROCESS, NAME, WRAPPED_AT
from pyraft_fast._commands.words import Words
from pyraft_fast._ipc.loop import soon, value_of
from pyraft_fast._limits import CALLS_MAX
from pyraft_fast._server.clients.calls import too_many_calls
from pyraft_fast._server.host import Host
from pyraft_fast._server.relay.links import Link, OwnerLink
from pyraft_fast._server.relay.mirror import Mirror
from pyraft_fast._server.relay.values import pack
from pyraft_fast.client._retrier import answer_of
from pyraft_fast.client._rules import ENDED_AT_ONCE, ClientSession
from pyraft_fast.errors import SURELY_NOT, CommandError, RaftException, TryAgain, Uncertain
from pyraft_fast.future import Future
from pyraft_fast.machines._machines import Machines
from pyraft_fast.protocol.replies import NilArray

TAKEOVER_SECONDS_MAX: Final = 8.0  # that a call waits for a node; less than `Answer.get` does
AGAIN_SECONDS: Final = 0.05
CLOCK_SECONDS: Final = 60.0  # between two readings of the cluster's clock
WRITE_MS_MAX: Final = 600_000  # a write's deadline; long, so that the clock need not be precise
FAREWELL_SECONDS_MAX: Final = 0.5
WORD: Final = re.compile(r"word (\d+)")  # starts the error for one that the log cannot hold
NOT_RUNNING: Final = "the node is not running; the command was not executed"


class RelayedReply(Future):
    """The answer to a command. `news` is set in `loop` when it is paused, resumed or abandoned."""

    __slots__ = ("loop", "news")

    loop: asyncio.AbstractEventLoop
    news: asyncio.Event

    def abandon(self) -> None:
        """See `Future`."""
        super().abandon()
        soon(self.loop, self.news.set)

    def _pause_changed(self) -> None:
        super()._pause_changed()
        soon(self.loop, self.news.set)

    async def is_wanted(self) -> bool:
        """Wait while it is paused. A blocking command must not take a job for nobody."""
        while self.is_paused and not self.is_abandoned:
            self.news.clear()
            await self.news.wait()
        return not self.is_abandoned


class Proxy:
    """Implements `engine.RemoteEngine`.

    Those methods are for any thread, and the rest for `loop`.
    """

    def __init__(self, host: Host, machines: Machines, loop: asyncio.AbstractEventLoop) -> None:
        self.status: dict[str, Any] = {}  # as the owner last reported it
        self.has_status = threading.Event()
        self.mirror = Mirror(machines, host.store)
        self.trouble = "it is starting"  # why there is no link
        self._host = host
        self._machines = machines
        self._loop = loop
        self._ident = threading.get_ident()  # of the loop's thread
        self._link: Link | None = None  # to a node that has been ready
        self._news = asyncio.Event()  # there is a new link
        self._keeping: asyncio.Task[None] | None = None
        self._is_following = False
        self._is_closed = False
        self._tasks: dict[Future, asyncio.Task[None] | None] = {}
        self._ahead_ms = 0.0  # of the cluster's clock, compared with ours
        self._names = (
            f"{token}.{at}" for token in [IN_PROCESS + secrets.token_urlsafe(12)] for at in count()
        )
        self._sessions: list[ClientSession] = []  # idle ones

    # From any thread

    def submit(self, words: Words, offset: int) -> Future:
        """See `Engine.submit`."""
        answer = RelayedReply(words, offset)
        answer.loop, answer.news = self._loop, asyncio.Event()
        try:
            packed = pack(words)
        except RaftException as error:
            answer.set(error)
            return answer
        self._begin(answer, partial(self._command, answer, packed))
        return answer

    def catch_up(self) -> Future:
        """See `Engine.catch_up`."""
        answer = Future(("catch up",))

        async def ask() -> object:
            link = self._link
            return self._no_node() if link is None else await value_of(link.catch_up())

        self._begin(answer, ask)
        return answer

    def read(self, name: str, function: Callable[[], object]) -> PendingRead:
        """See `Engine.read`."""
        pending = PendingRead(name)
        self._is_following = True
        self._begin(pending, partial(self._read, pending, name, function, time.monotonic()))

        def leave() -> None:
            soon(self._loop, pending.set, None)

        pending.parked(leave)
        return pending

    def cluster(self) -> int:
        """The cluster's id, or 0 until the mirror is loaded. Asking starts the mirror."""
        if not self._is_following:
            self.read("follow", lambda: None)
        return self.mirror.cluster

    def _begin(self, answer: Future, work: Callable[[], Coroutine[Any, Any, Any]]) -> None:
        if len(self._tasks) >= CALLS_MAX:
            answer.set(too_many_calls())
            return
        self._tasks[answer], answer.giver = None, self._ident
        if self._is_closed or not soon(self._loop, self._launch, answer, work):
            self._tasks.pop(answer, None)
            answer.set(TryAgain(NOT_RUNNING))

    # Calls

    def _launch(self, answer: Future, work: Callable[[], Coroutine[Any, Any, Any]]) -> None:
        async def run() -> None:
            try:
                value = await work()
            except Exception as error:
                value = error
            del self._tasks[answer]
            answer.set(value)

        def end(_: Future) -> None:
            if (task := self._tasks.pop(answer, None)) is not None:  # left, or timed out
                task.cancel()

        self._tasks[answer] = self._loop.create_task(run())
        if isinstance(answer, PendingRead):  # a command with a callback could not be paused
            answer.add_done_callback(end)

    async def _command(self, answer: RelayedReply, words: bytes) -> object:
        offset, name = answer.worker_offset, answer.cmd[0] if answer.cmd else ""
        is_once = not offset and str(name).lower() in (NAME, END)
        row = self._row(offset, name)
        inner = self._row(0, answer.cmd[WRAPPED_AT]) if is_once and answer.cmd[WRAPPED_AT:] else row
        may_block = inner is not None and inner.is_blocking
        session = None
        if row is not None and row.logged and not (offset or is_once):
            session = self._sessions.pop() if self._sessions else ClientSession(next(self._names))
            session.number += 1

        async def attempt(link: Link) -> object:
            if may_block and not await answer.is_wanted():
                return None
            if session is None:
                return await value_of(link.submit([], words, offset), answer)
            session.until_ms = int(self._ahead_ms + time.monotonic() * 1000) + WRITE_MS_MAX
            prefix = [NAME, session.name, session.number, session.until_ms]
            reply = await value_of(link.submit(prefix, words, offset), answer)
            if isinstance(reply, dict) and IN_PROCESS in reply:
                return None if isinstance(value := reply[IN_PROCESS], NilArray) else value
            if type(reply) is CommandError and (word := WORD.match(str(reply))):
                return CommandError(f"word {int(word[1]) - len(prefix)}{str(reply)[word.end() :]}")
            method = self._method(row)
            return answer_of(reply, "" if method is None else method.function.__module__)

        is_read = row is None or not (row.logged or row.local)
        try:
            return await self._repeat(attempt, is_read, may_repeat=is_once or session is not None)
        finally:
            if session is not None:
                self._sessions.append(session)

    def _row(self, offset: int, name: object) -> Any:
        """A command's row in our own handler table, which is the same as the owner's; or None."""
        worker = self._host.worker_map.get(offset)
        return worker.table.resolve(name) if worker is not None and isinstance(name, str) else None

    def _method(self, row: Any) -> Any:
        """The machine's method behind a row of the handler table, or None."""
        lineage = self._machines.versions.lineages.get(row.name.partition(".")[0])
        return lineage.newest.methods.get(row.name) if lineage else None

    async def _read(
        self, pending: PendingRead, name: str, function: Callable[[], object], born: float
    ) -> object:
        timer: asyncio.TimerHandle | None = None
        has_waited = False

        def on_wait(wait: Wait) -> None:
            nonlocal timer, has_waited
            if not has_waited and wait.seconds is not None:  # it runs on through a takeover
                left = born + wait.seconds - time.monotonic()
                timer = self._loop.call_later(max(0.0, left), pending.set, wait.otherwise)
            has_waited = True

        try:
            while True:
                value = await self._repeat(lambda link: link.read(name, function, on_wait), True)
                # A condition that is waiting outlasts an outage, as it does on a node.
                if self._is_closed or not (has_waited and isinstance(value, SURELY_NOT)):
                    return value
                await asyncio.sleep(AGAIN_SECONDS)
        finally:
            if timer is not None:
                timer.cancel()

    async def _repeat(
        self, attempt: Callable[[Link], Awaitable[Any]], is_read: bool, may_repeat: bool = False
    ) -> object:
        """Make attempts until one has a final answer, or no node has come in time."""
        doubt: Uncertain | None = None  # an attempt may have taken effect
        until = time.monotonic() + TAKEOVER_SECONDS_MAX
        while (link := await self._wait_for_link(until)) is not None:
            began = time.monotonic()
            value = await attempt(link)
            if type(value) is Uncertain and (is_read or may_repeat):
                doubt = None if is_read else value
            elif not (isinstance(value, SURELY_NOT) and (link.is_leaving or doubt is not None)):
                return value
            if link.is_leaving:
                until += time.monotonic() - began  # it may have been blocked for hours
            await asyncio.sleep(AGAIN_SECONDS)
        return self._no_node() if doubt is None else doubt

    async def _wait_for_link(self, until: float) -> Link | None:
        while not self._is_closed and (left := until - time.monotonic()) > 0:
            if self._link is not None and not self._link.is_leaving:
                return self._link
            self._news.clear()
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._news.wait(), left)
        return None

    def _no_node(self) -> TryAgain:
        if self._is_closed:
            return TryAgain(NOT_RUNNING)
        return TryAgain(f"this server's node is not ready ({self.trouble}); nothing was executed")

    # Links

    def use(self, link: Link | None, on_ready: Callable[[], None] = lambda: None) -> None:
        """Send calls this way as soon as its node is ready. None means that there is no owner."""
        if self._keeping is not None:
            self._keeping.cancel()
        self._link = None
        if link is None:
            self.status, self.trouble = {}, "its process has ended"
        else:
            self._keeping = self._loop.create_task(self._keep(link, on_ready))

    def report(self, status: dict[str, Any]) -> None:
        """Take the owner's status."""
        self.status = status
        self.has_status.set()
        self._host.store.level = status["level"]  # decides how calls to machines are named

    async def _keep(self, link: Link, on_ready: Callable[[], None]) -> None:
        while not link.is_leaving:
            clock_ms = await value_of(link.catch_up())
            if not isinstance(clock_ms, BaseException):
                clock_ms = await value_of(link.submit([], pack(["raft.clock"]), 0))
            if isinstance(clock_ms, BaseException):
                self.trouble = str(clock_ms).partition(";")[0]
                await asyncio.sleep(AGAIN_SECONDS)
                continue
            self._ahead_ms = clock_ms - time.monotonic() * 1000
            if self._link is not link:
                self._link = link
                self._news.set()
                on_ready()
            if self._is_following and isinstance(link, OwnerLink):
                link.sync()  # readers of changes make no calls that would restart the mirror
            await asyncio.sleep(CLOCK_SECONDS)

    async def close(self) -> None:
        """Let commands in flight finish, fail the blocked ones, and end the sessions."""
        self._is_closed = True
        self._news.set()
        link = self._link
        if tasks := [task for task in self._tasks.values() if task is not None]:
            await asyncio.wait(tasks, timeout=FAREWELL_SECONDS_MAX)
        for answer in list(self._tasks):
            late = Uncertain("the node was stopped before the answer came")
            answer.set(TryAgain(NOT_RUNNING) if isinstance(answer, PendingRead) else late)
        self.use(None)
        if link is not None and not link.is_leaving and self._sessions:
            ended = self._sessions[:ENDED_AT_ONCE]  # any others expire on their own
            words = [
                END,
                max(session.until_ms for session in ended),
                *(session.name for session in ended),
            ]
            with contextlib.suppress(asyncio.TimeoutError):
                farewell = value_of(link.submit([], pack(words), 0))
                await asyncio.wait_for(farewell, FAREWELL_SECONDS_MAX)
