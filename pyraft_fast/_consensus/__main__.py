"""The consensus process. The serving process starts it; it is not meant to be run by hand.

    python -m pyraft_fast._consensus --pipe FD --ring FD --mailbox FD --to-serving FD
        --to-consensus FD --listen FD --lock FD

It ignores SIGINT and SIGTERM, and exits when the serving process tells it to or dies. It imports no
user code.
"""

import asyncio
import gc
import logging
import os
import signal
import sys
from collections.abc import Coroutine
from dataclasses import replace
from functools import partial
from typing import Any, Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.event_loop import ConsensusLoop
from pyraft_fast._consensus.node import ConsensusNode
from pyraft_fast._consensus.parent import ParentPipe, watch_parent
from pyraft_fast._consensus.system import OS, ConsensusSystem
from pyraft_fast._consensus.tasks import spawn
from pyraft_fast._ipc.spawn import Ends, take_ends
from pyraft_fast._runtime.platform import IS_LINUX, has_default_policy, set_batch
from pyraft_fast._storage.lock import HeldLock

GC_THRESHOLDS: Final = (100_000, 20, 100)  # collect rarely: little here forms cycles
GC_SECONDS: Final = 5.0


async def collect_garbage() -> None:
    """Collect by the clock too, because Python's thresholds count objects and not bytes.

    A TLS connection that has ended can leave a cycle of a few objects with large buffers. While a
    peer is down we keep dialling, and would grow by 180 KB each time. A collection is quick,
    since the objects from startup are frozen.
    """
    while True:
        await asyncio.sleep(GC_SECONDS)
        gc.collect()


class ConsensusProcess:
    """Connects the pipe, the ring and the wakeups to the node."""

    def __init__(self, ends: Ends, parent_pid: int, system: ConsensusSystem = OS) -> None:
        self._system = system
        self._ends = ends
        self._parent_pid = parent_pid
        self._node: ConsensusNode | None = None
        self._parent = ParentPipe(
            self._start, self._shut_down, self._describe, ends.ring.add_received, system.exit
        )
        self._tasks: set[asyncio.Task[None]] = set()
        self._warned = "", 0

    async def run(self) -> None:
        """Run until the serving process asks us to stop, or dies."""
        await self._connect()
        gc.freeze()
        gc.set_threshold(*GC_THRESHOLDS)
        self._spawn(collect_garbage())
        await watch_parent(self._parent_pid)
        self._parent.orphaned()

    async def _connect(self) -> None:
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(self._unhandled)
        await loop.create_connection(lambda: self._parent, sock=self._ends.pipe)

    def _start(self, settings: dict[str, object]) -> ConsensusNode:
        given = Settings.from_serving(settings)
        node = ConsensusNode(
            given,
            self._parent,
            self._ends.ring,
            self._ends.mailbox,
            partial(self._system.wake, self._ends.to_serving),
            self._system,
            self._ends.to_consensus,
            self._lock(given),
        )
        self._node = node
        self._spawn(self._serve(node, given))
        return node

    def _lock(self, settings: Settings) -> HeldLock | None:
        return HeldLock(settings.folder, settings.nid, self._ends.lock_fd)

    async def _serve(self, node: ConsensusNode, settings: Settings) -> None:
        if not settings.is_unix_only:
            await node.server.start(self._ends.listener)
        node.begin()

    def _shut_down(self) -> None:
        self._spawn(self._end())

    async def _end(self) -> None:
        if self._node is not None:
            await self._node.shut_down()
        self._system.exit(0)

    def _describe(self) -> str:
        return "no node yet" if self._node is None else self._node.describe()

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = spawn(work, self._parent.fatal)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _unhandled(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        """Stop after an exception in a callback.

        asyncio also reports that it will accept connections again later (`socket`), and errors of
        futures that nobody waits for any more, such as a dial that was given up (`future`).
        """
        error, text = context.get("exception"), str(context.get("message", "unknown"))
        if "socket" in context or "future" in context:
            if self._warned != (text, second := int(loop.time())):  # accept fails in bursts
                self._warned = text, second
                self._parent.log(logging.WARNING, f"{text}: {error!r}")
        else:
            self._parent.fatal(error or RuntimeError(text))


def main() -> None:
    """Run the process."""
    system = replace(OS, set_batch=set_batch) if has_default_policy() else OS
    parent_pid = os.getppid()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    process = ConsensusProcess(take_ends(sys.argv[1:]), parent_pid, system)
    loop = ConsensusLoop() if IS_LINUX else asyncio.SelectorEventLoop()
    asyncio.set_event_loop(loop)
    loop.run_until_complete(process.run())


if __name__ == "__main__":
    main()
