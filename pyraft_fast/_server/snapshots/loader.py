"""Replaces a replica's data with a snapshot, in slices, so that the loop keeps running.

Loading a large snapshot takes seconds, during which clients must still get their LOADING replies.
`Applier.load` does the work as a generator, and this module decides when to pause it.
"""

import asyncio
from collections.abc import Callable, Iterator
from typing import Final

from pyraft_fast._ipc.system import System
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.consensus import Consensus
from pyraft_fast._server.state import ReplicaState

SLICE_SECONDS: Final = 0.01  # of loading, before sockets are polled again


class SnapshotLoader:
    """Calls `on_begin` with the path, and `on_end` when all is loaded. Loop thread only."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        applier: Applier,
        state: ReplicaState,
        system: System,
        on_begin: Callable[[str], None],
        on_end: Callable[[Consensus | None], None],
    ) -> None:
        self._loop, self._applier, self._state = loop, applier, state
        self._system, self._on_begin, self._on_end = system, on_begin, on_end
        self._next_step: asyncio.Handle | None = None

    def load(self, path: str, consensus: Consensus | None) -> None:
        """Load a snapshot. `consensus` is the process that offered it, and is passed to `on_end`.

        A restarted consensus process may offer one during a load. That load is then given up, or
        the data would be a mix of both.
        """
        if self._next_step is not None:
            self._next_step.cancel()
        self._on_begin(path)
        self._step(self._applier.load(path), consensus)

    def _step(self, steps: Iterator[None], consensus: Consensus | None) -> None:
        """Load for SLICE_SECONDS, and schedule the rest. Any error stops the node."""
        until = self._system.monotonic() + SLICE_SECONDS
        try:
            for _ in steps:
                if self._system.monotonic() > until:
                    self._next_step = self._loop.call_soon(self._step, steps, consensus)
                    return
        except Exception as error:  # half a snapshot must never be served
            self._state.fail(f"snapshot cannot be loaded: {error or error!r}", 1)
            return
        self._on_end(consensus)
