"""The last phase of some runs: a member whose link is faster than the writes catches up.

It comes back behind a slow link and needs a snapshot, which takes time to write, send and load.
Meanwhile the writes go on, and the others keep taking snapshots.
"""

import asyncio
from contextlib import ExitStack
from random import Random
from typing import TYPE_CHECKING, Final
from unittest import mock

from pyraft_fast._base.limits import PEER_QUEUE_BYTES_MAX
from pyraft_fast._consensus.snapshots import disk_space
from pyraft_fast._consensus.snapshots.disk_space import TAIL_BYTES_MAX
from pyraft_fast._consensus.transport import sender
from pyraft_fast._consensus.transport.silence import SILENT_SECONDS
from tests.sim import patches
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.machine import Machine
    from tests.sim.run import Simulation

BALLAST_KEYS: Final = 25  # one entry each, which is more than most runs keep behind a snapshot
WRITE_SECONDS: Final = 0.1
CATCH_UP_SECONDS: Final = 60.0
SENDING: Final = "sending the snapshot"
# Other phases shrink these. A queue that is smaller than the leader's window drops entries, and the
# probes after each drop would fill a slow link.
SHIPPED_LIMITS: Final = (
    (disk_space, "TAIL_BYTES_MAX", TAIL_BYTES_MAX),
    (sender, "PEER_QUEUE_BYTES_MAX", PEER_QUEUE_BYTES_MAX),
)


class Distance:
    """Plays that phase on a healthy cluster."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation, self.world = simulation, simulation.world
        self.random = Random(f"{simulation.seed} distance")
        self._is_over = False

    def play(self) -> None:
        simulation, leader = self.simulation, self.simulation.leader()
        if leader is None or len(leader.raft.membership.voters) < 3:
            return
        far = self.random.choice([one for one in simulation.members() if one is not leader])
        near = [one for one in simulation.members() if one is not far]
        simulation.log_event("", "%s moves far away", far.nid)
        self._leave_behind(far, near)
        simulation.connections.spawn(self._keep_busy(near))
        self._slow_down(far, near)
        with ExitStack() as stack:
            for replacement in (*SHIPPED_LIMITS, *patches.slow_loads(0.005)):
                stack.enter_context(mock.patch.object(*replacement))
            self._bring_back(far, near)
        far.is_held, self._is_over = False, True
        simulation.nemesis.heal()
        simulation.finish_again()

    def _leave_behind(self, far: Machine, near: list[Machine]) -> None:
        far.is_held = True
        far.kill()
        send = self.simulation.progress.send
        for number in range(BALLAST_KEYS):
            written = send(near[0], "set", f"ballast{number}", "b" * 1500)
            self.world.run(self.world.now + 3, written.done)
        for machine in near:
            saved = send(machine, "save")
            self.world.run(self.world.now + 3, saved.done)
            is_saved = saved.done() and not isinstance(saved.value, Exception)
            require(is_saved, "a healthy node saves a snapshot when asked", machine.nid, saved)

    def _slow_down(self, far: Machine, near: list[Machine]) -> None:
        network = self.simulation.network
        for way in network.ways.values():
            way.sent_bytes = 0
        self.world.run(self.world.now + 1)
        needed = max(way.sent_bytes for way in network.ways.values())  # per second
        speed = max(20_000, needed * self.random.uniform(2, 4))
        has_window = self.simulation.shape.inflight >= 64  # else a round trip may carry one entry
        delay = self.random.uniform(0.002, 0.01) if has_window else 0.001
        for machine in near:
            for ends in ((far.host_ip, machine.host_ip), (machine.host_ip, far.host_ip)):
                way = network.way(*ends)
                way.delay, way.speed = delay, speed
        self.simulation.shape.snapshot_seconds = 0.4

    async def _keep_busy(self, near: list[Machine]) -> None:
        while not self._is_over:
            self.simulation.progress.send(self.random.choice(near), "incr", "beats")
            self.simulation.progress.send(self.random.choice(near), "bgsave")
            await asyncio.sleep(WRITE_SECONDS)

    def _bring_back(self, far: Machine, near: list[Machine]) -> None:
        simulation, world = self.simulation, self.world

        def count_transfers() -> int:
            return sum(machine.log.count(SENDING) for machine in near)

        def has_caught_up() -> bool:
            return far.service is not None and not far.service.readiness.why_not()

        def count_links() -> int:
            return near[0].log.count(f"link to {far.nid} at")

        links_before = count_links()
        before, elections = count_transfers(), simulation.checks.elections
        far.service = None
        far.start()
        world.run(world.now + self.random.uniform(0.1, 1.0))
        is_stuck = self.random.random() < 0.2
        if is_stuck:
            # Until then, the fault may strike only the unused direction of the other link.
            world.run(world.now + SILENT_SECONDS, lambda: count_links() > links_before)
            simulation.network.swallow(*self.random.sample([far.host_ip, near[0].host_ip], 2))
            is_replaced = world.run(world.now + 2 * SILENT_SECONDS, self._has_no_dead_connection)
            require(is_replaced, "a connection that carries nothing is replaced")
        require(
            world.run(world.now + CATCH_UP_SECONDS, has_caught_up),
            "a member whose link is faster than the writes catches up",
            far.nid,
            far.service and far.service.readiness.why_not(),
        )
        transfers = count_transfers() - before
        allowed = 1 + is_stuck + simulation.checks.elections - elections
        require(transfers <= allowed, "a snapshot crosses a link once", transfers)
        if transfers:
            simulation.count("snapshot over a slow link")

    def _has_no_dead_connection(self) -> bool:
        return not any(stream.is_swallowed for stream in self.simulation.network.streams)
