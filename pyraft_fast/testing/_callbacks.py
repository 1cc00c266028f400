"""Runs a program's callbacks, such as `on_leader`, in a test cluster.

A callback may make calls, and may wait for a thread that makes calls. So it can run neither on the
timeline nor under the cluster's lock. As on a real node, it runs in its node's thread for
callbacks, which we start only if the program has any.

A test should not have to wait for those threads, or depend on which is faster. So the events of all
nodes go into one queue. The timeline pauses while we hand them out one by one, and wait for each
callback to return. So `on_candidate` finds its node a candidate. If it makes a call, that runs the
timeline, and the election ends meanwhile, as it would on real nodes.
"""

import contextlib
import threading
from collections import Counter, deque
from collections.abc import Callable, Iterator
from typing import Final

from pyraft_fast._commands.table import CALLBACKS
from pyraft_fast._server.callbacks import ON_START_SECONDS, Callbacks
from pyraft_fast.node import RaftNode
from pyraft_fast.worker.worker import Worker

# A callback may loop for as long as its node leads, so we wait only for this much real time.
WAIT_SECONDS = ON_START_SECONDS

# The events by which a starting node reaches each `state`.
START_EVENTS: Final = {
    "l": ("on_start", "on_follower", "on_ready", "on_membership", "on_leader"),
    "f": ("on_start", "on_follower", "on_ready", "on_membership"),
    "c": ("on_start", "on_follower", "on_membership", "on_candidate"),
}


class CallbackQueue:
    """The events of all nodes whose callbacks have yet to run. `lock` is the cluster's."""

    def __init__(self, lock: threading.RLock) -> None:
        self.returned = threading.Condition(lock)  # notified when a callback returns
        self._events: deque[tuple[NodeCallbacks, str]] = deque()
        self._is_held = False

    def add(self, callbacks: NodeCallbacks, event: str) -> None:
        """Queue an event until the next `run`."""
        self._events.append((callbacks, event))

    @contextlib.contextmanager
    def held(self) -> Iterator[None]:
        """Make `run` do nothing during a `with` block."""
        was_held, self._is_held = self._is_held, True
        try:
            yield
        finally:
            self._is_held = was_held

    def is_due(self) -> bool:
        """Whether `run` has anything to do."""
        return bool(self._events) and not self._is_held

    def run(self) -> None:
        """Run the queued callbacks. The caller holds the lock, which is released while we wait."""
        if self.is_due():
            # A callback's own calls come here too, and must not start the next callback.
            with self.held():
                while self._events:
                    callbacks, event = self._events.popleft()
                    callbacks.run(event)


class NodeCallbacks(Callbacks):
    """The callbacks of one node object: its own methods, and the functions in `worker`."""

    def __init__(self, node: RaftNode, worker: Worker, queue: CallbackQueue) -> None:
        super().__init__(node)
        self._node = node
        self._worker = worker
        self._queue = queue
        self._unfinished: Counter[str] = Counter()  # the events that the thread has been given
        self._listeners: list[Callable[[str], None]] = []

    def has(self, event: str) -> bool:
        """Whether the program has a callback for this event."""
        method = getattr(self._node, event)
        is_overridden = getattr(method, "__func__", None) is not getattr(RaftNode, event)
        return is_overridden or bool(self._worker.callbacks(event))

    def has_any(self) -> bool:
        """Whether the program has any callback."""
        return any(map(self.has, CALLBACKS))

    def forward_to(self, listener: Callable[[str], None]) -> None:
        """Also report all further events to `listener`."""
        self._listeners.append(listener)

    def notify(self, event: str) -> None:
        """Queue an event, if there is a callback for it."""
        if self.has(event):
            self._queue.add(self, event)
        for listener in self._listeners:
            listener(event)

    def notify_of_stop(self) -> None:
        """Queue the events of a clean shutdown."""
        if self._node.state == "l":
            self.notify("on_leader_lost")
        self.notify("on_shutdown")

    def run(self, event: str) -> None:
        """Give an event to the node's thread, and wait until its callback has returned."""
        if self._thread is None:
            self.start()
        self._unfinished[event] += 1
        super().notify(event)
        if not self._queue.returned.wait_for(lambda: not self._unfinished[event], WAIT_SECONDS):
            self._node.log_warn(
                f"{event} has not returned after {WAIT_SECONDS:g} s, so the test goes on without "
                "waiting for it; do long work in a thread of your own"
            )

    def _call(self, event: str) -> None:
        super()._call(event)
        with self._queue.returned:
            self._unfinished[event] -= 1
            self._queue.returned.notify_all()


class ReplacedCallbacks:
    """The callbacks of a program's own node, which `Cluster.replace` has turned into node 1.

    That node is running already. But the program expects `on_start` when it calls `start`, which
    may be after it has opened what its callbacks need. So it hears of node 1's events only between
    its `start` and its `shutdown`, and we make up the events of those two.
    """

    def __init__(self, node: RaftNode, queue: CallbackQueue, settle: Callable[[], None]) -> None:
        self.worker = node.worker  # the program's table, which `replace` is about to swap out
        self.callbacks = NodeCallbacks(node, node.worker, queue)
        self._node = node
        self._settle = settle
        self._is_started = False
        self._needs_reminder = True

    def start(self) -> None:
        """Run the callbacks of a start, unless the node is started already."""
        if not self._is_started:
            self._is_started, self._needs_reminder = True, False
            for event in START_EVENTS[self._node.state]:
                self.callbacks.notify(event)
            self._settle()

    def shutdown(self) -> None:
        """Run the callbacks of a shutdown, if the node was started."""
        if self._is_started:
            self._is_started = False
            self.callbacks.notify_of_stop()
            self._settle()

    def notify(self, event: str) -> None:
        """Take an event of node 1."""
        if self._is_started:
            self.callbacks.notify(event)
        elif self._needs_reminder and self.callbacks.has(event) and not self._node.shutdown_flag:
            self._needs_reminder = False
            self._node.log_warn(
                f"{event} is not called, because the test has not started this node: call "
                "node.start() after cluster.replace(node)"
            )
