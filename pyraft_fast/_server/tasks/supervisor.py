"""Runs the leader tasks while this node is the leader and holds the lock.

A dedicated thread renews the lock, so a busy event loop or a slow callback cannot lose it. A
renewal counts from the moment it was requested, by the local monotonic clock, and tasks are
cancelled well before the lock expires. They have therefore ended before another node can start its
own, even if this node is cut off. If a task is slow to end, its node goes on renewing the lock.

    0 s           1.5 s                4 s                   6 s
    claim asked   renewal asked ...    no answer: cancel     the lock expires, others may begin
"""

import asyncio
import secrets
import threading
from collections.abc import Callable, Sequence
from typing import Any, Final, Protocol

from pyraft_fast._calling.methods import Calls
from pyraft_fast._ipc.loop import run_until_stopped
from pyraft_fast._ipc.os_threads import start_apart, wait_for_thread
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._runtime.platform import steady_seconds
from pyraft_fast._server.tasks.lease import TaskLock
from pyraft_fast._server.tasks.runs import (
    LoopRun,
    Task,
    TaskRun,
    ThreadRun,
    check_task,
    is_coroutine,
)
from pyraft_fast.errors import RaftException
from pyraft_fast.future import Future
from pyraft_fast.machines._values.answer import Answer

logger = get_logger(__name__)

LOCK_SECONDS: Final = 6.0
RENEW_SECONDS: Final = 1.5  # between two renewals
HELD_SECONDS: Final = 4.0  # from requesting the last renewal until tasks are cancelled
PATIENCE_SECONDS: Final = 1.0  # how long a claim waits before it is sent again
AGAIN_SECONDS: Final = 0.2  # after a claim that failed
WARN_SECONDS: Final = 10.0  # how long claims may fail before we log a warning


class SupervisorHost(Protocol):
    """The parts of a node that the supervisor uses."""

    @property
    def nid(self) -> str:
        """Its id."""

    @property
    def state(self) -> str:
        """`l` while it leads."""

    @property
    def term(self) -> int:
        """The current Raft term."""


class TaskSupervisor:
    """Manages one node's leader tasks, if it has any. Thread-safe.

    `is_barred` tells whether the node is in a group that runs no leader tasks.
    """

    def __init__(
        self,
        node: SupervisorHost,
        submit: Callable[[list[Any]], Future],
        tasks: Sequence[Task],
        is_barred: Callable[[], bool] = lambda: False,
    ) -> None:
        for task in tasks:
            check_task(task)
        self._node = node
        self._tasks = tuple(tasks)
        self._is_barred = is_barred
        self._task_lock: Any = Calls(TaskLock, submit)
        self._owner = ""
        self._wakeup = threading.Event()  # wakes the thread
        self._is_ending = False
        self._thread: threading.Thread | None = None
        self.loop: asyncio.AbstractEventLoop | None = None  # the program's, if it has one
        self._own_loop: asyncio.AbstractEventLoop | None = None
        self._failing_since: float | None = None  # when claims began to fail
        self._has_warned = False

    def __bool__(self) -> bool:
        return bool(self._tasks)

    def run_tasks_in(self, loop: asyncio.AbstractEventLoop | None) -> None:
        self.loop = loop

    def start(self) -> None:
        """Start the thread. Tasks begin once the node is the leader."""
        if not self._tasks or self._thread is not None:
            return
        self._is_ending = False
        self._owner = f"{self._node.nid} {secrets.token_hex(8)}"
        self._thread = threading.Thread(
            target=self._run, name=f"pyraft-tasks-{self._node.nid}", daemon=True
        )
        self._thread.start()

    def wake(self) -> None:
        """Wake the thread, because the node's role may have changed."""
        self._wakeup.set()

    def stop(self) -> None:
        """End the tasks and release the lock, before the node stops."""
        thread, self._thread = self._thread, None
        self._is_ending = True
        self._wakeup.set()
        if thread is not None:
            wait_for_thread(thread, LOCK_SECONDS)
        if self._own_loop is not None:
            self._own_loop.call_soon_threadsafe(self._own_loop.stop)
            self._own_loop = None

    # The thread

    def _run(self) -> None:
        while not self._is_ending:
            self._wakeup.clear()
            if self._node.state != "l" or self._is_barred():
                self._wakeup.wait()
                continue
            asked = steady_seconds()
            token = self._claim()
            if token is not None:
                self._hold(token, asked)

    def _claim(self) -> int | None:
        """Claim the lock and return its token, or None if it is not available yet."""
        try:
            claim = self._task_lock.claim(self._owner, LOCK_SECONDS, PATIENCE_SECONDS)
            token: int | None = claim.get(None)
        except RaftException as error:
            self._complain(error)
            self._wakeup.wait(AGAIN_SECONDS)
            return None
        self._failing_since = None
        return token

    def _complain(self, error: RaftException) -> None:
        """Warn once if claims keep failing. A few failures are normal right after a start."""
        now = steady_seconds()
        if self._failing_since is None:
            self._failing_since, self._has_warned = now, False
        if not self._has_warned and now >= self._failing_since + WARN_SECONDS:
            self._has_warned = True
            logger.warning("leader tasks cannot start yet: %s", error)

    def _give_back(self, token: int, until: float) -> None:
        """Release the lock, so that the next leader need not wait for it to expire."""
        while steady_seconds() < until:
            try:
                self._task_lock.give_back(token).get(None)
                return
            except RaftException as error:
                logger.info("could not release the lock for leader tasks: %s", error)
            if self._is_ending:
                return
            self._wakeup.wait(AGAIN_SECONDS)

    def _hold(self, token: int, asked: float) -> None:
        """Run the tasks as long as the lock can be renewed and this node leads."""
        term = self._node.term
        runs = [self._begin(task, token) for task in self._tasks] if self._leads(term) else []
        asked = self._keep(token, asked, runs, lambda: self._leads(term))
        # A candidate has begun no tasks, and may win this very term.
        are_done = bool(runs) and all(run.has_ended for run in runs)
        if not self._leads(term):
            asked = self._keep_until_ended(token, asked, runs)
        self._end(runs, asked + LOCK_SECONDS)
        self._give_back(token, asked + LOCK_SECONDS)
        while are_done and self._leads(term):  # they returned: do not rerun them in this term
            self._wakeup.wait()
            self._wakeup.clear()

    def _leads(self, term: int) -> bool:
        node = self._node
        return not self._is_ending and node.state == "l" and node.term == term

    def _begin(self, task: Task, token: int) -> TaskRun:
        given = self._node, token
        if not is_coroutine(task):
            return ThreadRun(task, given, self._wakeup.set)
        return LoopRun(task, given, self.loop or self._make_loop(), self._wakeup.set)

    def _make_loop(self) -> asyncio.AbstractEventLoop:
        """Start an event loop for the coroutines of a program that has none."""
        if self._own_loop is None:
            self._own_loop = start_apart(self._start_loop)
        return self._own_loop

    def _start_loop(self) -> asyncio.AbstractEventLoop:
        loop = asyncio.new_event_loop()

        def run() -> None:
            asyncio.set_event_loop(loop)
            run_until_stopped(loop)
            loop.close()

        name = f"pyraft-tasks-loop-{self._node.nid}"
        threading.Thread(target=run, name=name, daemon=True).start()
        return loop

    def _keep_until_ended(self, token: int, asked: float, runs: Sequence[TaskRun]) -> float:
        """Cancel the tasks, and keep the next leader from starting its own while any still runs."""
        for run in runs:
            run.cancel()
        late = asked + LOCK_SECONDS
        asked = self._keep(token, asked, runs, lambda: steady_seconds() < late)
        left = [run for run in runs if not run.has_ended]
        if not left or steady_seconds() < late:  # they have ended, or we cannot renew the lock
            return asked

        for run in left:
            run.interrupt()
        titles = ", ".join(run.title for run in left)
        logger.warning("%s has not ended, so the next leader's tasks must wait", titles)
        return self._keep(token, asked, runs, lambda: True)

    def _keep(
        self, token: int, asked: float, runs: Sequence[TaskRun], goes_on: Callable[[], bool]
    ) -> float:
        """Renew the lock while tasks run. Returns when its last renewal was requested."""
        renewal: Answer[bool] | None = None
        sent = asked
        while True:
            self._wakeup.clear()
            if renewal is not None and renewal.done():
                kept = self._kept(renewal)
                renewal = None
                if kept:
                    asked = sent
                elif kept is False:
                    logger.warning("lost the lock for leader tasks")
                    return asked
            now, until = steady_seconds(), asked + HELD_SECONDS
            is_over = self._is_ending or all(run.has_ended for run in runs)
            if now >= until or is_over or not goes_on():
                return asked
            if renewal is None and now >= sent + RENEW_SECONDS:
                sent = now
                renewal = self._task_lock.renew(token, LOCK_SECONDS)
                renewal.future.add_done_callback(lambda _: self._wakeup.set())
            due = until if renewal is not None else min(until, sent + RENEW_SECONDS)
            self._wakeup.wait(due - now)

    def _kept(self, renewal: Answer[bool]) -> bool | None:
        """Whether a renewal succeeded, or None if that is unknown."""
        try:
            return renewal.get(0)
        except RaftException as error:
            logger.info("could not renew the lock for leader tasks: %s", error)
            return None

    def _end(self, runs: Sequence[TaskRun], until: float) -> None:
        """Cancel all tasks and wait for them. Another node may start its own at `until`."""
        for run in runs:
            run.cancel()
        is_late = False
        while left := [run for run in runs if not run.has_ended]:
            self._wakeup.clear()
            if all(run.has_ended for run in left):
                return
            now = steady_seconds()
            if now >= until and not is_late:
                is_late = True
                for run in left:
                    run.interrupt()
                logger.error(
                    "%s should have ended but is still running: another node may be running it too",
                    ", ".join(run.title for run in left),
                )
            self._wakeup.wait(None if is_late else until - now)
