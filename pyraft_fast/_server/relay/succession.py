"""Keeps a dedicated node on the release of its workers: their code, files, paths and environment.

The calls of a worker with a newer release never meet the old one. The process is replaced when the
last worker of its own release has gone, or when a newer one waits for the node. So a worker that
fails while it starts changes nothing.

The old process starts its successor as the newer worker would, and serves until the successor has
imported the program. If the successor fails, the workers take over as they do after a crash.

uvicorn may give up a reload even later, and keep its old workers. When only such workers are left,
one of them takes the node. No new process could import their release any more.
"""

from __future__ import annotations

import contextlib
import enum
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from pyraft_fast._runtime.platform import is_running
from pyraft_fast._server.host import Host
from pyraft_fast._server.relay.code_stamp import CodeStamp, LoadedFiles
from pyraft_fast._server.relay.dedicated import Launch, Request
from pyraft_fast._server.relay.program import NotImportable
from pyraft_fast.errors import ConfigError, StartError

SIBLING_SECONDS_MAX: Final = 2.0  # between the stamps of workers that were started together
ALONE_SECONDS_MIN: Final = 10.0  # until then, the siblings of a lone worker may be starting
OVERLAP_SECONDS_MAX: Final = 60.0  # then an idle newer worker gets its node, despite old workers


class Standing(enum.Enum):
    """A worker's release, compared with that of this process."""

    OLDER = enum.auto()
    SAME = enum.auto()
    NEWER = enum.auto()
    WAITING = enum.auto()  # newer, and it needs the node


@dataclass
class Worker:
    """A connected worker. `change` says what is new in its release, if anything."""

    request: Request | None
    standing: Standing
    change: str
    joined_at: float


class Succession:
    """The old process's side. `own` is the request with which it was started.

    The checks run in the relay loop. Once `is_due` is set, the main thread calls `hand_over`.
    """

    def __init__(self, node: Host, own: Request, files: LoadedFiles) -> None:
        self._node = node
        self._own = own
        self._files = files
        self._worker_variables = set(own.worker_variables)
        self._workers = {own.worker_pid: own}  # only kept up if they differ in a variable
        self._disagreed_at = time.monotonic()
        self._next: Request | None = None
        self._has_met_launcher = False  # the worker whose request this process runs
        self._is_for_newer_worker = False  # why the replacement is due
        self.is_superseded = False  # the youngest worker so far has a newer release
        self._youngest_at = own.code.taken_at
        self.is_due = threading.Event()
        self.has_successor = False  # it has imported the program, and waits for the lock

    def meet(self, code: CodeStamp, request: Request | None) -> Worker:
        """Compare a new client's release with ours."""
        change = "the code" if code.replaces(self._own.code) else self._files.changed_for(code)
        if not change and request is not None:
            change = self._changed_directory(request) or self._changed_variable(request)
        if request is not None and code.taken_at > self._youngest_at:
            self.is_superseded, self._youngest_at = bool(change), code.taken_at
        if not change and request is not None:
            self._has_met_launcher |= request.worker_pid == self._own.worker_pid
            if self._worker_variables:
                self._workers[request.worker_pid] = request
        return Worker(
            request, Standing.NEWER if change else Standing.SAME, change, time.monotonic()
        )

    def follow(self, workers: Sequence[Worker]) -> None:
        """Begin or call off a replacement. Call this regularly, and when the workers change."""
        standings = {worker.standing for worker in workers}
        newer = [worker for worker in workers if worker.change]
        if newer:
            newest = max(newer, key=lambda worker: worker.joined_at)
            is_overdue = time.monotonic() > newest.joined_at + OVERLAP_SECONDS_MAX
            if Standing.WAITING in standings or Standing.SAME not in standings or is_overdue:
                self._is_for_newer_worker = True
                self._replace(newest.change, newest.request)
        elif Standing.SAME in standings and self._is_for_newer_worker:
            self._is_for_newer_worker = False
            self.is_due.clear()
        elif standings == {Standing.OLDER} and not self.is_due.is_set():
            is_expected = not self._has_met_launcher and is_running(self._own.worker_pid)
            if not is_expected:
                self._node.log_warn("no worker of this release is left, so an older one takes over")
                self._next = None
                self.is_due.set()

    def check_worker_variables(self) -> None:
        """Follow a variable again once the workers agree on it. Call this regularly.

        After two quick reloads, a corrected setting looks like a worker's number at first.
        """
        if not self._worker_variables:
            return
        for pid in [*self._workers]:
            if not is_running(pid):
                del self._workers[pid]
        workers = [*self._workers.values()]
        agreed = {
            name
            for name in self._worker_variables
            if len({worker.interpreter.environment.get(name) for worker in workers}) == 1
        }
        if not agreed:
            self._disagreed_at = time.monotonic()
            return
        if len(workers) == 1 and time.monotonic() < self._disagreed_at + ALONE_SECONDS_MIN:
            return
        if names := sorted(agreed & self._differences(workers[-1])):
            self._worker_variables.difference_update(names)
            self._replace(f"the environment variable {names[0]}", workers[-1])

    def _replace(self, changed: str, request: Request | None) -> None:
        if self.is_due.is_set():
            return
        self._node.log_info(f"{changed} has changed, so a new process takes over the node")
        self._next = request and request._replace(worker_variables=sorted(self._worker_variables))
        self.is_due.set()

    def _changed_directory(self, worker: Request) -> str:
        is_later = worker.code.taken_at > self._own.code.taken_at
        if is_later and worker.interpreter.directory != self._own.interpreter.directory:
            return "the working directory"
        return ""

    def _differences(self, worker: Request) -> set[str]:
        ours, theirs = self._own.interpreter.environment, worker.interpreter.environment
        return {name for name, _ in ours.items() ^ theirs.items()}

    def _changed_variable(self, worker: Request) -> str:
        own = self._own
        names = sorted(self._differences(worker) - self._worker_variables)
        if not names:
            return ""
        later_seconds = worker.code.taken_at - own.code.taken_at
        if later_seconds <= 0:
            return ""
        if later_seconds < SIBLING_SECONDS_MAX and is_running(own.worker_pid):
            # Otherwise a variable with a worker's number would restart the node for every worker.
            self._worker_variables.update(names)
            self._node.log_warn(
                f"workers that started together differ in {', '.join(names)}, so the node ignores "
                "that until they agree"
            )
            return ""
        return f"the environment variable {names[0]}"

    def hand_over(self, is_stopping: Callable[[], bool], stop_node: Callable[[], None]) -> None:
        """Let a successor import the program, and then stop the node, unless it is called off."""
        request = self._next

        def is_called_off() -> bool:
            return is_stopping() or not self.is_due.is_set() or self._next is not request

        with contextlib.ExitStack() as after_stop:
            try:
                if request is not None:
                    request.program.check_modules()
                    launch = after_stop.enter_context(contextlib.closing(Launch(request)))
                    self.has_successor = (
                        launch.wait_for_report(is_called_off) and not is_called_off()
                    )
                    if not self.has_successor:
                        launch.stop()
            except (NotImportable, ConfigError, StartError) as error:
                self._node.log_warn(f"the new process has failed, so a worker takes over: {error}")
            if self.has_successor or not is_called_off():
                stop_node()
