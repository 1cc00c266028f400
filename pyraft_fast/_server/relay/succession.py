"""Replaces a dedicated process when a new worker has other code, files or environment variables.

The old process starts its successor as that worker would, and serves until the successor has
imported the program. If the successor fails, the workers take over as they do after a crash.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable
from typing import Final

from pyraft_fast._platform import is_running
from pyraft_fast._server.host import Host
from pyraft_fast._server.relay.code_stamp import CodeStamp, LoadedFiles
from pyraft_fast._server.relay.dedicated import Launch, Request
from pyraft_fast._server.relay.program import NotImportable
from pyraft_fast.errors import ConfigError, StartError

SIBLING_SECONDS_MAX: Final = 2.0  # between the stamps of workers that were started together
ALONE_SECONDS_MIN: Final = 10.0  # until then, the siblings of a lone worker may be starting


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
        self.is_due = threading.Event()
        self.has_successor = False  # it has imported the program, and waits for the lock

    def check_worker(self, code: CodeStamp, request: Request | None) -> bool:
        """Whether a worker needs a new process, which is then due."""
        changed = "the code" if code.replaces(self._own.code) else self._files.changed_for(code)
        if not changed and request is not None:
            changed = self._changed_variable(request)
        if changed:
            self._replace(changed, request)
        elif request is not None and self._worker_variables:
            self._workers[request.worker_pid] = request
        return bool(changed)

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
        if request is not None:
            self._next = request._replace(worker_variables=sorted(self._worker_variables))
        self.is_due.set()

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
        """Let a successor import the program, and then stop the node."""
        with contextlib.ExitStack() as after_stop:
            try:
                if self._next is not None:
                    self._next.program.check_modules()
                    launch = after_stop.enter_context(contextlib.closing(Launch(self._next)))
                    self.has_successor = launch.wait_for_report(is_stopping) and not is_stopping()
                    if not self.has_successor:
                        launch.stop()
            except (NotImportable, ConfigError, StartError) as error:
                self._node.log_warn(f"the new process has failed, so a worker takes over: {error}")
            stop_node()
