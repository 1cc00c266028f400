"""Connects the stage of a real node to its consensus process."""

from __future__ import annotations

from pyraft_fast._ipc.pipe import Computed, Uncomputed
from pyraft_fast._ipc.system import System
from pyraft_fast._server.apply.applier import Applier
from pyraft_fast._server.cluster.availability import Availability
from pyraft_fast._server.cluster.clocks import Clocks
from pyraft_fast._server.stage.call_supervisor import CallSupervisor
from pyraft_fast._server.state import ShardState


class StageLink:
    """See `StageOwner`."""

    def __init__(
        self, state: ShardState, applier: Applier, availability: Availability, clocks: Clocks,
        supervisor: CallSupervisor, system: System,
    ) -> None:  # fmt: skip
        self._state = state
        self._applier = applier
        self.may_compute = availability.may_compute
        self.log_time_ms = clocks.now_ms
        self.monotonic = system.monotonic
        self.begin_calls, self.end_calls = supervisor.begin, supervisor.end
        self.run_call = supervisor.run

    def submit(self, batch: Computed | Uncomputed) -> None:
        consensus = self._state.consensus
        if consensus is None:
            return
        is_own = batch.incarnation == self._applier.incarnation
        if is_own and isinstance(batch, Computed) and not batch.time_ms:  # the mailbox is faster
            consensus.propose(batch.start, batch.batch, batch.count, batch.payload)
        else:
            consensus.pass_on(batch)
