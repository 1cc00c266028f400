"""Stands in for the engine in a client, so that the program can use its node as if it ran there.

Commands go straight to the owner's serving loop (`_calling.node_connections`). This module only
lets them through once that node is ready, and stops them when the owner is gone.

The reads behind `node.until` and `node.changes` run here, as tasks of the relay loop. They use the
current *link* (see `links`), which leads to the mirror, or to our own node after a takeover. A
`RemoteNode` outlasts its links, so a waiting read survives a change of owner.
"""

import asyncio
import contextlib
import socket
import threading
import time
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

from pyraft_fast._base.limits import CALLS_MAX
from pyraft_fast._calling.node_connections import NodeConnections
from pyraft_fast._calling.operation import TAKEOVER_PAUSE_SECONDS, TAKEOVER_SECONDS_MAX
from pyraft_fast._calling.program import ProgramSender, too_many_calls
from pyraft_fast._calling.sessions import end_session_commands
from pyraft_fast._commands.blocking import PendingRead, Wait
from pyraft_fast._ipc.loop import soon, value_of
from pyraft_fast._server.process.engine_calls import NOT_RUNNING
from pyraft_fast._server.shared_node.links import Link, OwnerLink
from pyraft_fast._server.shared_node.mirror import Mirror
from pyraft_fast._store.store import Store
from pyraft_fast._store.words import Words
from pyraft_fast.errors import TryAgain, Unavailable
from pyraft_fast.future import Future
from pyraft_fast.machines._machines import Machines

SYNC_SECONDS: Final = 60.0  # the interval at which a mirror in use is synced
DRAIN_SECONDS_MAX: Final = 0.5  # for each of the two waits in `close`
SUCCESSOR_SECONDS_MAX: Final = 60.0  # for a new dedicated process to admit this worker
POLL_SECONDS: Final = 0.01


class RemoteNode:
    """Implements `RemoteEngine`. `connect` opens a connection for calls.

    `sender` sends the program's commands over `connections`. They pass only while
    `connections.why_not_ready` is None. Otherwise that is the reason which callers are given.

    The methods under "From any thread" are thread-safe. The rest are for the relay loop.
    """

    def __init__(
        self,
        store: Store,
        machines: Machines,
        sender: ProgramSender,
        connect: Callable[[], socket.socket],
    ) -> None:
        self.status: dict[str, Any] = {}  # as the owner last reported it
        self.has_status = threading.Event()
        # The node has been ready in this server before, or has changed owners. A new worker's web
        # application then starts without waiting for it (`SharedNode.joins_running_server`).
        self.is_established = False
        self._is_admitted = False  # the owner has accepted this worker's release
        self._was_refused = False  # an owner has told us to wait for the next one
        self.mirror = Mirror(machines, store)
        self.connections = NodeConnections(connect)
        self._store = store
        self._sender = sender
        self._loop = asyncio.get_running_loop()
        self._ident = threading.get_ident()  # of the loop's thread
        self._link: Link | None = None  # None until the node is ready
        self._link_task: asyncio.Task[None] | None = None
        self._uses_mirror = False  # the program has used the mirror
        self._is_closed = False
        # By the future that each completes. The task is None until the relay loop has started it.
        self._tasks: dict[Future, asyncio.Task[None] | None] = {}

    # From any thread

    def submit(self, words: Words, target: int, blocks: bool) -> Future:
        """Send a command to the handler table `target`. With `blocks`, this thread will wait."""
        return self._sender.request([*words], target, blocks)

    def catch_up(self) -> Future:
        """Return a future that completes when the node serves, and has every acknowledged write."""
        answer = Future(("catch up",))

        async def ask() -> object:
            link = self._link
            return self._no_node() if link is None else await value_of(link.catch_up())

        self._begin(answer, ask)
        return answer

    def read(self, name: str, function: Callable[[], object]) -> PendingRead:
        """Run a function as a read in the relay loop, and return the future of its result."""
        pending = PendingRead(name)
        self._uses_mirror = True
        self._begin(pending, partial(self._read, pending, name, function, time.monotonic()))

        def leave() -> None:
            soon(self._loop, pending.set, None)

        pending.parked(leave)  # `leave` is called if the caller gives up
        return pending

    def cluster(self) -> int:
        """The cluster's id, or 0 until the mirror is loaded. Asking starts the mirror."""
        if not self._uses_mirror:
            self.read("follow", lambda: None)
        return self.mirror.cluster

    def wait_for_reload(self, is_cancelled: Callable[[], bool]) -> None:
        """If a dedicated node is being replaced, give its successor time to get ready."""

        def wait(condition: Callable[[], bool], seconds: float) -> None:
            until = time.monotonic() + seconds
            while not condition() and not is_cancelled() and time.monotonic() < until:
                time.sleep(POLL_SECONDS)

        # A worker that is admitted straight away has met no replacement, and waits no further.
        wait(lambda: self._is_admitted, SUCCESSOR_SECONDS_MAX)
        if self._was_refused:
            wait(lambda: self._link is not None, TAKEOVER_SECONDS_MAX)

    def _begin(self, answer: Future, work: Callable[[], Awaitable[Any]]) -> None:
        """Have the relay loop run `work`, and complete `answer` with its result or exception."""
        if len(self._tasks) >= CALLS_MAX:
            answer.set(too_many_calls())
            return
        self._tasks[answer] = None
        answer.resolver_thread_id = self._ident  # that thread must never block on `answer`
        if self._is_closed or not soon(self._loop, self._launch, answer, work):
            self._tasks.pop(answer, None)
            answer.set(TryAgain(NOT_RUNNING))

    # Reads of the mirror

    def _launch(self, answer: Future, work: Callable[[], Awaitable[Any]]) -> None:
        """Start the task for `_begin`. It is cancelled if the caller leaves or times out first."""

        async def run() -> None:
            try:
                value = await work()
            except Exception as error:
                value = error
            del self._tasks[answer]
            answer.set(value)

        def end(_: Future) -> None:
            if (task := self._tasks.pop(answer, None)) is not None:
                task.cancel()

        self._tasks[answer] = self._loop.create_task(run())
        answer.add_done_callback(end)

    async def _read(
        self, pending: PendingRead, name: str, function: Callable[[], object], began_at: float
    ) -> object:
        """Run a read on the current link, and retry it if the node moves.

        Once the function has waited on the mirror, its time limit counts from `began_at`, even
        across a takeover. A `LocalLink` never calls `on_wait`, so a read that has waited only there
        is timed by our own node, and `has_waited` stays False.
        """
        timer: asyncio.TimerHandle | None = None
        has_waited = False

        def on_wait(wait: Wait) -> None:
            nonlocal timer, has_waited
            if not has_waited and wait.seconds is not None:
                left = began_at + wait.seconds - time.monotonic()
                timer = self._loop.call_later(max(0.0, left), pending.set, wait.otherwise)
            has_waited = True

        until: float | None = None  # when we stop waiting for a takeover
        try:
            while True:
                link = self._link
                value = (
                    self._no_node() if link is None else await link.read(name, function, on_wait)
                )
                if self._is_closed or not isinstance(value, Unavailable):
                    return value

                if link is None or link.is_leaving:
                    until = until or time.monotonic() + TAKEOVER_SECONDS_MAX
                # The node is unavailable. A read that has begun to wait for its condition is
                # retried until its own time limit, as on a node. Any other read is retried only
                # during a change of owner, for up to TAKEOVER_SECONDS_MAX.
                if not has_waited and (until is None or time.monotonic() > until):
                    return value
                await asyncio.sleep(TAKEOVER_PAUSE_SECONDS)
        finally:
            if timer is not None:
                timer.cancel()

    def _no_node(self) -> TryAgain:
        return TryAgain(NOT_RUNNING) if self._is_closed else self.connections.no_node()

    # Links

    def use(self, link: Link | None, on_ready: Callable[[], None] | None = None) -> None:
        """Use this link as soon as its node is ready. None means that there is no owner.

        If the node is in this process, `on_ready` then switches the calls to its engine.
        """
        if self._link_task is not None:
            self._link_task.cancel()
        self._link = None
        if link is None:
            self.status = {}
            self.connections.mark_not_ready("its process has ended")
            self.connections.close()
        else:
            self._link_task = self._loop.create_task(self._activate(link, on_ready))

    def report(self, status: dict[str, Any]) -> None:
        self.status = status
        if status.get("is_established"):
            self.is_established = True
        if "level" in status:
            # A client applies no log, so its store must be told the agreement's level.
            self._store.level = status["level"]
        self.has_status.set()

    def note_admission(self, is_admitted: bool) -> None:
        """Note whether a dedicated node accepts the release that we described on connecting."""
        self._is_admitted = is_admitted
        if not is_admitted:
            self._was_refused = True

    async def _activate(self, link: Link, on_ready: Callable[[], None] | None) -> None:
        """Wait until a link's node is ready, start to use it, and then keep the mirror in sync."""
        while isinstance(error := await value_of(link.catch_up()), BaseException):
            self.connections.mark_not_ready(str(error))
            await asyncio.sleep(TAKEOVER_PAUSE_SECONDS)

        # An owner that is leaving may have older code, on which this worker's calls must not run.
        if link.is_leaving:
            return

        self._link = link
        if on_ready is not None:
            on_ready()
            return
        self.connections.mark_ready()

        # A new owner sends nothing to the mirror until it gets a `sync`. A read sends its own, but
        # an idle `node.changes` waits on the buffer of changes, outside any read, so we send one
        # for it. Each repeat also updates the mirror's time and log index, which otherwise arrive
        # only with changes and reads.
        while isinstance(link, OwnerLink):
            if self._uses_mirror:
                link.sync()
            await asyncio.sleep(SYNC_SECONDS)

    async def close(self) -> None:
        """Let commands in flight finish, end our RAFT.ONCE sessions, and fail blocked commands."""
        self._is_closed = True
        for answer in list(self._tasks):
            answer.set(TryAgain(NOT_RUNNING))

        # The first wait lets writes give their sessions back, since only idle sessions are ended.
        # The second is for the commands that end them. Without a ready owner, we skip both.
        if self.connections.why_not_ready is None:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._drain(), DRAIN_SECONDS_MAX)
            for words in end_session_commands(self._sender.sessions.close()):
                self.submit(words, 0, False)
            with contextlib.suppress(TimeoutError):  # sessions also expire on their own
                await asyncio.wait_for(self._drain(), DRAIN_SECONDS_MAX)
        self.use(None)

    async def _drain(self) -> None:
        """Wait until the only open calls are blocking commands."""
        while not all(call.operation.kind.waits for call in list(self._sender.calls)):
            # Read the replies here. The callers' event loops normally do that, but they
            # may be blocked in this shutdown.
            self.connections.read_all()
            await asyncio.sleep(POLL_SECONDS)
