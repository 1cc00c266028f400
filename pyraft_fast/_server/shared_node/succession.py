"""Replaces a dedicated process when its workers have a new release.

A reload replaces the server's workers, but not the dedicated process, which would go on running old
code. So that process compares each new worker's code, files, directory and environment with its
own.

    connected workers    the process of release 1
    1 1                  serves both
    1 1 2                does not admit the new worker. If that fails to start, nothing changes.
        2 2              starts a successor as those workers would, and serves during its import
        2 2              stops its node; the successor takes the lock

The replacement begins earlier if a new worker says that it needs the node, or has waited for a
minute. If the successor fails, the workers take over as they do after a crash.

uvicorn may give up a reload even after that, and keep its old workers. When only such workers are
left, one of them runs the node itself, since no new process could import their release any more.

Some environment variables, such as a worker's number, differ within one release. We call them
*worker variables*, and ignore them for as long as the workers disagree on them.
"""

import contextlib
import enum
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from pyraft_fast._runtime.platform import is_running
from pyraft_fast._server.host import Host
from pyraft_fast._server.shared_node.code_stamp import CodeStamp, LoadedFiles
from pyraft_fast._server.shared_node.dedicated import Launch, Request
from pyraft_fast._server.shared_node.program import NotImportable
from pyraft_fast.errors import ConfigError, StartError

# Workers that start within this time of each other count as started together.
SIBLING_SECONDS_MAX: Final = 2.0
# A lone worker agrees with itself on every variable, so give its siblings this long to start.
ALONE_SECONDS_MIN: Final = 10.0
# After this long, a newer worker gets its successor even if it is idle and old workers remain.
OVERLAP_SECONDS_MAX: Final = 60.0


class ReleaseAge(enum.Enum):
    """A worker's release, compared with that of this process.

    `meet` detects only newer releases, and takes all others for SAME. That changes to OLDER, or
    NEWER to WAITING, when the worker itself says so (see `own_release`).
    """

    OLDER = enum.auto()
    SAME = enum.auto()
    NEWER = enum.auto()
    WAITING = enum.auto()  # newer, and it needs the node


@dataclass
class ConnectedProcess:
    """A connected worker. `change` says what is new in its release, if anything."""

    request: Request | None
    release_age: ReleaseAge
    change: str
    joined_at: float

    def mark_waiting(self) -> bool:
        """The worker needs the node now. Return whether that matters, because it is newer."""
        if self.change:
            self.release_age = ReleaseAge.WAITING
        return bool(self.change)

    def mark_older(self) -> bool:
        """The worker says that its release is older. Return False if we have found it newer."""
        if not self.change:
            self.release_age = ReleaseAge.OLDER
        return not self.change


class Succession:
    """Decides when this process is replaced. `own` is the request with which it was started.

    The checks run in the relay loop. Once `is_due` is set, the main thread calls `hand_over`.
    """

    def __init__(self, node: Host, own: Request, files: LoadedFiles) -> None:
        self._node = node
        self._own = own
        self._files = files
        self._process_variables = set(own.process_variables)
        # The requests that `check_process_variables` compares, by pid. Further workers of our
        # release are added only while there are worker variables.
        self._processes = {own.sender_pid: own}
        # When the workers last differed in all worker variables.
        self._disagreed_at = time.monotonic()
        self._next: Request | None = None  # for the successor; None leaves the node to a worker
        self._has_met_launcher = False  # the worker that `own` came from has connected
        self._is_for_newer_process = False  # the replacement is due because of a newer worker
        # The youngest worker so far has a newer release. The owner's status passes this on, and so
        # our own workers learn that they are old.
        self.is_superseded = False
        self._youngest_at = own.code.taken_at
        self.is_due = threading.Event()
        self.has_successor = False  # it has imported the program, and waits for the lock

    def meet(self, code: CodeStamp, request: Request | None) -> ConnectedProcess:
        """Compare a new client's release with ours. Our own forked children have no `request`."""
        change = "the code" if code.replaces(self._own.code) else self._files.changed_for(code)
        if not change and request is not None:
            change = self._changed_directory(request) or self._changed_variable(request)

        if request is not None and code.taken_at > self._youngest_at:
            self.is_superseded = bool(change)
            self._youngest_at = code.taken_at

        if not change and request is not None:
            self._has_met_launcher |= request.sender_pid == self._own.sender_pid
            if self._process_variables:
                self._processes[request.sender_pid] = request
        return ConnectedProcess(
            request, ReleaseAge.NEWER if change else ReleaseAge.SAME, change, time.monotonic()
        )

    def follow(self, processes: Sequence[ConnectedProcess]) -> None:
        """Begin or call off a replacement. Call this regularly, and when the workers change."""
        ages = {process.release_age for process in processes}
        newer = [process for process in processes if process.change]
        if newer:
            newest = max(newer, key=lambda process: process.joined_at)
            is_overdue = time.monotonic() > newest.joined_at + OVERLAP_SECONDS_MAX
            if ReleaseAge.WAITING in ages or ReleaseAge.SAME not in ages or is_overdue:
                self._is_for_newer_process = True
                self._replace(newest.change, newest.request)
        elif ReleaseAge.SAME in ages and self._is_for_newer_process:
            # The newer workers have gone, and ours are still here: the reload was given up. A
            # replacement from `check_process_variables` must go on, although its workers count as
            # SAME, and so we test the flag.
            self._is_for_newer_process = False
            self.is_due.clear()
        elif ages == {ReleaseAge.OLDER} and not self.is_due.is_set():
            # Right after our start, old workers may just have reconnected faster than the new one.
            is_expected = not self._has_met_launcher and is_running(self._own.sender_pid)
            if not is_expected:
                self._node.log_warn("no worker of this release is left, so an older one takes over")
                self._next = None
                self.is_due.set()

    def check_process_variables(self) -> None:
        """Replace this process if all workers have come to agree on a variable, and we differ.

        Suppose an operator reloads with RATE=5, and a second later with RATE=6. The workers seem to
        have started together, so RATE is taken for a worker variable. Once all of them have 6, we
        know that it was a new setting. Call this regularly.
        """
        if not self._process_variables:
            return
        for pid in [*self._processes]:
            if not is_running(pid):
                del self._processes[pid]

        processes = [*self._processes.values()]
        agreed = {
            name
            for name in self._process_variables
            if len({process.interpreter.environment.get(name) for process in processes}) == 1
        }
        if not agreed:
            self._disagreed_at = time.monotonic()
            return
        if len(processes) == 1 and time.monotonic() < self._disagreed_at + ALONE_SECONDS_MIN:
            return

        # All workers have the same values for `agreed`, so one can stand for them all.
        if names := sorted(agreed & self._differences(processes[-1])):
            self._process_variables.difference_update(names)
            self._replace(f"the environment variable {names[0]}", processes[-1])

    def _replace(self, changed: str, request: Request | None) -> None:
        """Ask the main thread for a replacement, unless one is due. `changed` is for the log."""
        if self.is_due.is_set():
            return
        self._node.log_info(f"{changed} has changed, so a new process takes over the node")
        self._next = request and request._replace(process_variables=sorted(self._process_variables))
        self.is_due.set()

    def _changed_directory(self, process: Request) -> str:
        is_later = process.code.taken_at > self._own.code.taken_at
        if is_later and process.interpreter.directory != self._own.interpreter.directory:
            return "the working directory"
        return ""

    def _differences(self, process: Request) -> set[str]:
        """Return the names of the environment variables in which a worker differs from us."""
        ours, theirs = self._own.interpreter.environment, process.interpreter.environment
        return {name for name, _ in ours.items() ^ theirs.items()}

    def _changed_variable(self, process: Request) -> str:
        """Describe a variable that shows a new release, or return "". May add worker variables."""
        own = self._own
        names = sorted(self._differences(process) - self._process_variables)
        if not names:
            return ""

        # Any of a server's first workers may win the lock, so a sibling can be older than ours.
        # After a takeover, however, an older worker may belong to the release before.
        later_seconds = process.code.taken_at - own.code.taken_at
        earlier_seconds_max = 0.0 if own.is_takeover else SIBLING_SECONDS_MAX
        has_started_together = -earlier_seconds_max < later_seconds < SIBLING_SECONDS_MAX
        if has_started_together and is_running(own.sender_pid):
            # This looks like a sibling of the worker that `own` came from. If that one had ended,
            # this could be its replacement in a quick reload. Differences between siblings must not
            # count, or a worker's number would restart the node for every worker.
            self._process_variables.update(names)
            self._node.log_warn(
                f"workers that started together differ in {', '.join(names)}, so the node ignores "
                "that until they agree"
            )
            return ""
        if later_seconds <= 0:  # a worker that started before ours cannot have a newer release
            return ""
        return f"the environment variable {names[0]}"

    def hand_over(self, is_stopping: Callable[[], bool], stop_node: Callable[[], None]) -> None:
        """Let a successor import the program, and then stop the node, unless it is called off."""
        request = self._next

        def is_called_off() -> bool:
            # `_next` differs if this replacement was called off and another has become due since.
            return is_stopping() or not self.is_due.is_set() or self._next is not request

        # Closing the launch tells the successor to take the lock, so that must follow `stop_node`.
        with contextlib.ExitStack() as after_stop:
            try:
                if request is not None:
                    # This raises if the main script starts the node.
                    request.program.check_modules()
                    launch = after_stop.enter_context(contextlib.closing(Launch(request)))
                    self.has_successor = (
                        launch.wait_for_report(is_called_off) and not is_called_off()
                    )
                    if not self.has_successor:
                        launch.stop()
            except (NotImportable, ConfigError, StartError) as error:
                self._node.log_warn(f"the new process has failed, so a worker takes over: {error}")

            # Without a successor we stop too, unless called off, so that a worker can take over.
            if self.has_successor or not is_called_off():
                stop_node()
