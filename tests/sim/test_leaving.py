"""A member is removed on purpose while its clients write, and each learns its command's outcome.

The seed decides when the removal is requested, and at which node. Windows, messages and rings are
as small as in any run. The node applies the log in small pieces, and sometimes pauses briefly.
"""

from random import Random

import pytest

from pyraft_fast._server.replica import turn
from tests.sim.machine import Machine
from tests.sim.scene import QuietCluster
from tests.support.samples import sample

pytestmark = pytest.mark.from_source

WRITES = 100
SMALL = {
    "inflight": (1, 3),
    "append_bytes": (1, 300),
    "ring_bytes": (4096, 65536),
    "disk_delay": ((0.0002, 0.001), (0.001, 0.01)),
    "log_max": (5, 1000),
    "tail_entries": (0, 20),
}


def pause_serving(machine: Machine, seconds: float) -> None:
    """Pause a node's serving process, as a slow handler would."""
    for process in machine.pause("serving"):
        machine.world.harness.after(seconds, process.go_on)


@pytest.mark.parametrize("seed", sample(3, range(40)))
def test_nobody_is_left_in_doubt_by_a_removal(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every write appends its own text to one key. At the end, the text of an acknowledged write
    must be there once, and that of a failed write not at all."""
    monkeypatch.setattr(turn, "SLICE_SECONDS", -1.0)
    monkeypatch.setattr(turn, "TAKE_BYTES", 500)
    rng = Random(seed)
    shape = {name: rng.choice(sizes) for name, sizes in SMALL.items()}
    with QuietCluster(
        rng.choice((3, 4, 5)), answer_seconds=2.0, digests="sampled", **shape
    ) as scene:
        simulation, clients = scene.simulation, scene.simulation.clients
        leaving = rng.choice([scene.leader(), *scene.followers()])
        asked = rng.choice([scene.leader(), *scene.followers()])
        pause, length = rng.choice((0.0002, 0.001, 0.003)), rng.choice((1, 500))
        harness = simulation.world.harness
        staying = next(one for one in simulation.machines.values() if one is not leaving)
        for number in range(WRITES):
            text = f"<{number}{'x' * length}>"
            machine = rng.choice((leaving, staying))
            harness.after(number * pause, clients.call, machine, None, "append", "all", text)
        leaving.wants_out = True
        removal = ("change", "remove", leaving.nid, "")
        removed_seconds = rng.random() * WRITES * pause
        harness.after(removed_seconds, simulation.operator.ask, asked, *removal)
        if rng.random() < 0.5:
            harness.after(removed_seconds, pause_serving, leaving, rng.uniform(0.0, 0.1))
        scene.until(lambda: len(clients.history) == WRITES)
        assert not clients.doubts  # except on a node that falls so far behind as to need a snapshot
        scene.until(lambda: leaving.is_gone or simulation.operator.is_settled())
        left = scene.leader()
        scene.until(lambda: left.service.replica.log.applier.index == left.raft.log.commit)
        for operation in clients.history:
            shown = left.host.store.data["all"].count(operation.argument)
            assert shown in {"ok": [1], "failed": [0], "unknown": [0, 1]}[operation.outcome.value]
