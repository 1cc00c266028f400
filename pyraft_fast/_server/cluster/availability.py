"""Decides what a replica can do for clients now: serve reads, propose writes, or hold them all."""

import asyncio
from collections.abc import Callable
from typing import NamedTuple, Protocol

from pyraft_fast._server.cluster.clocks import Clocks
from pyraft_fast._server.cluster.roles import Roles
from pyraft_fast._server.digests.monitor import DivergenceMonitor
from pyraft_fast._server.dispatch.rounds import Barrier
from pyraft_fast._server.host import Host
from pyraft_fast._server.reads.reader import Reader
from pyraft_fast._server.state import ReplicaState
from pyraft_fast._server.upgrades.apply_stall import ApplyStall
from pyraft_fast._server.upgrades.versions import Versions
from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast.future import Future


class AvailabilityOwner(Protocol):
    """The replica."""

    def caught_up_changed(self) -> None:
        """`is_current` has changed."""

    def resume_senders(self) -> None:
        """Go on with the clients whose commands had to wait."""

    def availability_changed(self) -> None:
        """The result of `may_compute` may have changed."""


class Standing(NamedTuple):
    """The parts that know whether this node's data can be used."""

    state: ReplicaState
    roles: Roles
    clocks: Clocks
    versions: Versions
    stall: ApplyStall
    monitor: DivergenceMonitor


class Availability:
    """Opens and closes the paths of reads and writes. Other threads may only read `is_current`.

    It derives its decisions from the other parts, so it must be told after they have changed.
    """

    def __init__(
        self,
        host: Host,
        loop: asyncio.AbstractEventLoop,
        standing: Standing,
        reader: Reader,
        sweep_soon: Callable[[], None],
        owner: AvailabilityOwner,
    ) -> None:
        self._store, self._loop, self._sweep_soon, self._owner = host.store, loop, sweep_soon, owner
        self._state, self._roles, self._clocks = standing.state, standing.roles, standing.clocks
        self._versions, self._stall = standing.versions, standing.stall
        self._monitor = standing.monitor
        self._reader, self._read_queue, self._proposer = reader, reader.read_queue, reader.proposer
        self.is_current = False  # it has caught up with the log since its data were replaced
        self._barrier: Barrier | None = None
        self.has_unsaved_results = False  # an operator has accepted them, and no snapshot has them

    def set_unsaved_results(self, is_unsaved: bool) -> None:
        """Hold clients while a restart would lose the results that an operator has accepted."""
        self.has_unsaved_results = is_unsaved
        self.update_loading()

    def role_changed(self) -> None:
        self.update_serving()
        if self._reader.gate.loading != self._holds_clients():
            self.update_loading()  # what blocks a follower does not block a leader

    def update_serving(self) -> None:
        """Serve if both the leader and the cluster's time are known."""
        is_settled = self._clocks.is_settled and not self._versions.machines.is_switching
        self._read_queue.set_serving(self._roles.current.serving and is_settled)
        self._let_write()

    def update_loading(self) -> None:
        """Hold clients while the replica is blocked or incomplete, and resume them afterwards."""
        if self._holds_clients():
            self._hold()
        else:
            self._reader.gate.set_loading(False)
            self._reader.go_on()
            self._owner.resume_senders()
        self._let_write()

    def begin_load(self) -> None:
        """Hold clients, because a snapshot is about to replace the data."""
        self._set_current(False)
        self._state.begin_load()
        self._hold()
        self._owner.availability_changed()

    def may_compute(self) -> bool:
        """Whether the write pipeline may run the writes of machines.

        The pipeline keeps the answer, so `availability_changed` must follow each change to it.
        """
        roles = self._roles
        is_settled = self._clocks.is_settled and roles.current.role == roles.reported.role
        is_sound = self._state.is_whole() and not (self._is_blocked() or self._monitor.is_undecided)
        return is_settled and is_sound and self._proposer.start != 0

    def _hold(self) -> None:
        self._reader.begin_load(self._loop.time())
        self._sweep_soon()

    def _holds_clients(self) -> bool:
        is_uncertain = self._monitor.is_undecided or self.has_unsaved_results
        return self._is_blocked() or is_uncertain or not self._state.is_whole()

    def _is_blocked(self) -> bool:
        """Whether the log contains, or may soon contain, commands that this program cannot run.

        A write could then take effect elsewhere without an answer here. A leader is exempt: it
        disables such commands through the log before it accepts any write.
        """
        is_foreign = self._versions.chooser.foreign and self._roles.current.role != "leader"
        return bool(self._stall or is_foreign)

    def _let_write(self) -> None:
        """Allow proposals if this node will be able to answer them.

        A program with its own commands knows that only after it has caught up with the log.
        """
        role = self._roles.current
        serving = role.serving and self._clocks.is_settled
        may_catch_up = self._state.is_whole() and not self._state.is_stopping
        if serving and may_catch_up and not self.is_current:
            if role.role == "leader":  # it has applied an entry of its own term
                self._set_current(True)
            elif self._barrier is None:
                self._barrier = Barrier(self._read_queue.linearizable)
                self._barrier.future.add_serving_callback(self._barrier_passed)
        may_answer = self.is_current or not self._versions.offers
        is_too_old = self._store.level < LEVEL_MIN
        self._proposer.explain_holds(self._versions.negotiator.why_too_old if serving else str)
        self._proposer.set_serving(
            serving and may_answer and not (is_too_old or self._is_blocked())
        )
        self._owner.availability_changed()

    def _barrier_passed(self, done: Future) -> None:
        self._barrier = None
        if done.value is True and self._state.is_whole():
            self._set_current(True)
        self._loop.call_soon(self._let_write)

    def _set_current(self, is_current: bool) -> None:
        if is_current != self.is_current:
            self.is_current = is_current
            self._versions.set_current(is_current)
            self._owner.caught_up_changed()
