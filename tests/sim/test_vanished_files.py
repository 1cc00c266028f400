"""A cleanup job removes files, from running nodes and from stopped ones."""

import pytest

from pyraft_fast._server.clients.program.calls import Call
from pyraft_fast.future import Future
from tests.sim.machine import Machine
from tests.sim.scene import QuietCluster
from tests.support.samples import sample

pytestmark = pytest.mark.from_source


def write(scene: QuietCluster, count: int) -> None:
    leader = scene.leader()
    assert leader.serving is not None
    for number in range(count):
        future = Future(("set",))
        leader.serving.soon(leader.service.call, Call(["set", f"k{number}", "x" * 500], 0, future))
        leader.serving.soon(leader.service.replica.flush_replies)
        scene.until(future.done)
        assert not isinstance(future.value, Exception)


def pass_time(scene: QuietCluster, seconds: float) -> None:
    world = scene.simulation.world
    world.run(world.now + seconds)


def stop_all(scene: QuietCluster, monkeypatch: pytest.MonkeyPatch) -> list[Machine]:
    """Kill all nodes, which may refuse their next start."""
    pass_time(scene, 1.5)
    monkeypatch.setattr(scene.simulation.checks, "node_failed", lambda machine, text: None)
    machines = scene.simulation.operator.machines()
    for machine in machines:
        machine.kill()
    return machines


@pytest.mark.parametrize("ending", sample(2, [".wal", ".dat", ".tmp", ""]))
def test_no_write_is_lost_if_all_running_nodes_lose_files_at_once(ending: str) -> None:
    with QuietCluster(3, segment_bytes=8192, log_max=30) as scene:
        write(scene, 50)
        pass_time(scene, 3.5)  # the last node starts its snapshot after 2 s
        machines = scene.simulation.operator.machines()
        for machine in machines:
            assert machine.disk.remove(ending)
        write(scene, 20)
        pass_time(scene, 2.5)
        for machine in machines:
            machine.lose_power()
        for machine in machines:
            machine.start()
        scene.until(scene.simulation.operator.is_settled)
        scene.until(lambda: all(m.host is not None and "k49" in m.host.data for m in machines))


def test_nodes_that_all_lost_their_logs_found_no_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    with QuietCluster(3, log_max=10_000) as scene:
        emptied, *others = stop_all(scene, monkeypatch)
        emptied.disk.wipe()  # it has the smallest id, and would be the founder
        for machine in (emptied, *others):
            machine.disk.remove(".wal")
            machine.ensemble = scene.simulation.operator.listing(machine)
            machine.start()
        scene.until(lambda: any("A new cluster would have none" in m.fatal for m in others))
        pass_time(scene, 3.0)
        assert [machine.raft for machine in (emptied, *others)] == [None] * 3


def test_a_stopped_node_that_lost_its_log_gets_the_data_from_the_others() -> None:
    with QuietCluster(3, log_max=10_000) as scene:
        write(scene, 1)
        pass_time(scene, 1.5)
        lost = scene.followers()[0]
        lost.kill()
        lost.disk.remove(".wal")
        lost.ensemble = scene.simulation.operator.listing(lost)
        lost.start()
        scene.until(lambda: lost.raft is not None and scene.simulation.operator.is_settled())
        assert lost.host is not None and "k0" in lost.host.data


def test_a_node_says_that_it_waits_for_the_members_in_its_files(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with QuietCluster(3) as scene:
        for other in scene.simulation.operator.machines():
            other.is_held = True
        machine = stop_all(scene, monkeypatch)[0]
        said: list[str] = []
        monkeypatch.setattr(
            machine, "log_event", lambda text, *details: said.append(text % details)
        )
        machine.start()
        scene.until(lambda: any("To start afresh" in line for line in said), 20.0)
        assert any("waits for node 2 at 10.0.0.2:5000, node 3 at" in line for line in said)


def test_a_node_without_its_newest_segment_does_not_start(monkeypatch: pytest.MonkeyPatch) -> None:
    with QuietCluster(1, segment_bytes=8192, log_max=10_000) as scene:
        write(scene, 30)
        (machine,) = stop_all(scene, monkeypatch)
        machine.disk.remove(max(name for name in machine.disk.files if name.endswith(".wal")))
        machine.start()
        scene.until(lambda: "log files after" in machine.fatal)
