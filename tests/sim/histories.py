"""Gives each run a history of some length, squeezes and purges it, and checks what is left.

Runs last only seconds, so the durations are short too. All draws come from a generator of our own.
"""

import os
import tempfile
from random import Random
from typing import TYPE_CHECKING, Final

from pyraft_fast._native._entry import header
from pyraft_fast._server.snapshots.purge import DONE
from pyraft_fast._storage import names
from pyraft_fast._storage.history import SEGMENT, retired_files
from pyraft_fast._tools.data.rewind import NEVER, find_moment
from pyraft_fast._tools.data.timeline import open_history
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

DURATIONS_SECONDS: Final = (0, 1, 3, 3600, 3600, 3600)
PACE_SECONDS: Final = 1.5  # between our actions, on average


class Histories:
    """Acts while the nemesis does, and checks the folders once the cluster has recovered."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self._random = Random(f"{simulation.seed} history")
        self.duration_seconds = self._random.choice(DURATIONS_SECONDS)
        self._purges: dict[Machine, tuple[object, int]] = {}  # the latest, and its index

    def begin(self) -> None:
        self.simulation.world.harness.after(self._random.expovariate(1 / PACE_SECONDS), self._act)

    def _act(self) -> None:
        simulation = self.simulation
        if simulation.nemesis.is_over:
            return
        self.begin()
        members = [one for one in simulation.members() if one.service is not None]
        if members and simulation.nemesis.may_strike:
            self._random.choice((self._purge, self._squeeze))(self._random.choice(members))

    def _purge(self, machine: Machine) -> None:
        purge, index = machine.service.replica.log.saving.purge, machine.raft.log.commit
        machine.log_event("is purged up to entry %s", index)
        machine.serving.soon(purge.start, index)
        self._purges[machine] = purge, index

    def _squeeze(self, machine: Machine) -> None:
        """Fill a disk whose history could make room."""
        if self.simulation.shape.weights.get("full disk") and _retired(machine):
            machine.log_event("has a full disk, and a history")
            self.simulation.count("full disk with a history")
            machine.disk.fill(self._random.choice([0, 5000]))
            self.simulation.world.harness.after(self._random.uniform(0.5, 1.5), machine.disk.disarm)

    def check(self) -> None:
        for machine in self.simulation.members():
            if not machine.is_rotten and not machine.disk.rotten:
                self._check_purge(machine)
                self._check_reach(machine)

    def _check_purge(self, machine: Machine) -> None:
        purge, index = self._purges.get(machine, (None, 0))
        if purge is not machine.service.replica.log.saving.purge or purge.status[0] != DONE:
            return
        self.simulation.count("purge")
        listed = [os.path.basename(path) for path in machine.disk.files]
        oldest = [one.first_index for one in names.segments(listed, machine.nid)]
        oldest += [one.index + 1 for one in names.snapshots(listed, machine.nid)]
        oldest += [one.contents.first for one in retired_files(listed, machine.nid, SEGMENT)]
        require(min(oldest) > index, "a purge leaves no older file", machine.nid, index, listed)

    def _check_reach(self, machine: Machine) -> None:
        """A restore must get from the oldest state that the node names to its newest snapshot."""
        snapshots = machine.child.main._node._driver.snapshots
        # Trim now, so that the plan describes the very files that we copy.
        keeper = snapshots._history
        now_seconds = machine.clock.wall_ns(machine.world.now) // 10**9
        plan = keeper._trim(now_seconds, self.duration_seconds, 1 << 40)
        if plan.reach is None or not plan.kept:
            return
        self.simulation.count("history restored")
        with tempfile.TemporaryDirectory() as folder:
            for path, data in machine.disk.copy().items():
                with open(os.path.join(folder, os.path.basename(path)), "wb") as file:
                    file.write(data)
            history = open_history(folder, machine.nid)
            first, last = plan.reach.last + 1, snapshots._newest.place.index
            found = {header(record).index: record for record in history.entries(first - 1)}
            committed = self.simulation.checks.rules.committed
            wrong = [at for at in found if at <= last and found[at] != committed[at].record]
            require(not wrong, "the history has the committed log", machine.nid, wrong[:5])
            ends = [at for at in range(first, last + 1) if at not in found and at + 1 in found]
            lost = [at for at in ends if at not in history.metas]
            require(not lost, "a snapshot follows each gap", machine.nid, lost)
            if first > 1 or 1 in found:
                moment = find_moment(history, max(first, 2), NEVER)
                require(moment.last == max(first - 1, 1), "a restore reaches the oldest", moment)
            history.disk.release()


def _retired(machine: Machine) -> bool:
    return bool(retired_files(map(os.path.basename, machine.disk.files), machine.nid))
