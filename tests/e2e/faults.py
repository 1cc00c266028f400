"""Faults for real processes under client load. Each is a function of type `scene.Fault`."""

import contextlib
import os
import resource
import shutil
import signal
from collections.abc import Iterator
from typing import Final

import redis

from tests.e2e.cluster import WAIT_SECONDS, Node, alive, children_of, eventually, moment, state_of
from tests.e2e.scene import Scene, by_name

LOG_KEPT_ENTRIES: Final = 1100  # more entries than a node keeps after a snapshot
DISK_FULL_AT: Final = 4096  # file size in bytes
TAKEN_IN: Final = " joined cluster "  # logged by a new member
INSTALLED: Final = " received from "  # logged by a node that receives a snapshot


def _is_stopped(pid: int) -> bool:
    """One thread takes SIGSTOP for all. Until it gets a core, the others go on answering."""
    return not alive(pid) or state_of(pid) == "T"


@contextlib.contextmanager
def stopped(*pids: int) -> Iterator[None]:
    """Keep these processes stopped during the block."""
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        eventually(lambda: all(map(_is_stopped, pids)), what="the processes have stopped")
        yield
    finally:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGCONT)


def _kill_consensus(scene: Scene, node: Node) -> None:
    pid = eventually(node.consensus_pid, what=f"a consensus process of node {node.nid}")
    moment(scene.rng)
    os.kill(pid, signal.SIGKILL)
    eventually(lambda: node.consensus_pid() not in (0, pid), what=f"a new child of node {node.nid}")


def _kill_serving(scene: Scene, node: Node) -> None:
    """Kill only the serving process. The consensus process must notice by itself."""
    child = eventually(node.consensus_pid)
    assert node.process is not None
    moment(scene.rng)
    node.process.kill()
    node.process.wait(WAIT_SECONDS)
    eventually(lambda: not alive(child), what=f"consensus process {child} of {node.nid} gone")
    node.start()


def kill_leader(scene: Scene) -> None:
    node = scene.leader()
    moment(scene.rng)
    node.kill()
    scene.progress()
    node.start()


def kill_follower(scene: Scene) -> None:
    node = scene.follower()
    moment(scene.rng)
    node.kill()
    scene.progress()
    node.start()


def kill_two(scene: Scene) -> None:
    """Kill two nodes in turn, which leaves no majority until they return."""
    pair = scene.rng.sample(scene.cluster.nodes, 2)
    for node in pair:
        moment(scene.rng)
        node.kill()
    for node in pair:
        node.start()


def kill_all(scene: Scene) -> None:
    moment(scene.rng)
    for node in scene.cluster.nodes:
        os.kill(node.pid, signal.SIGKILL)
    for node in scene.cluster.nodes:
        node.kill()
    for node in scene.cluster.nodes:
        node.start()


def kill_leaders_consensus(scene: Scene) -> None:
    _kill_consensus(scene, scene.leader())


def kill_followers_consensus(scene: Scene) -> None:
    _kill_consensus(scene, scene.follower())


def kill_every_consensus(scene: Scene) -> None:
    for node in scene.cluster.nodes:
        _kill_consensus(scene, node)


def kill_leaders_serving(scene: Scene) -> None:
    _kill_serving(scene, scene.leader())


def kill_followers_serving(scene: Scene) -> None:
    _kill_serving(scene, scene.follower())


def stop_leaders_consensus(scene: Scene) -> None:
    node = scene.leader()
    with stopped(eventually(node.consensus_pid)):
        scene.progress()
        scene.stall()


def stop_leaders_serving(scene: Scene) -> None:
    with stopped(scene.leader().pid):
        scene.progress()
        scene.stall()


def stop_leader(scene: Scene) -> None:
    node = scene.leader()
    with stopped(node.pid, eventually(node.consensus_pid)):
        scene.progress()
        scene.stall()


def stop_follower(scene: Scene) -> None:
    node = scene.follower()
    child = eventually(node.consensus_pid)
    with stopped(*scene.rng.choice([[node.pid], [child], [node.pid, child]])):
        scene.progress()
        scene.stall()


def stop_followers(scene: Scene) -> None:
    """Pause both followers, so that nothing commits until they resume."""
    leader = scene.leader()
    pids = [eventually(n.consensus_pid) for n in scene.cluster.nodes if n is not leader]
    with stopped(*pids):
        scene.stall()


def restart_each(scene: Scene) -> None:
    """A rolling restart, as for an upgrade."""
    for node in scene.rng.sample(scene.cluster.nodes, len(scene.cluster.nodes)):
        eventually(node.answers)  # until then, it may have no signal handlers
        assert node.stop() == 0, node.text()
        node.start()
        eventually(lambda n=node: n.client().get("x") is None)


def wipe_follower(scene: Scene) -> None:
    """A follower loses its files, rejoins as a learner, and votes again once it has caught up."""
    node = scene.follower()
    kill_and_settle(node)
    start_over(scene, node)


def kill_and_settle(node: Node) -> None:
    """Kill a node, and wait until none of its children can change its folder any more."""
    node.send(signal.SIGSTOP)  # so that it forks no snapshot writer after we have looked
    os.waitpid(node.pid, os.WUNTRACED)
    children = children_of(node.pid)
    node.kill()
    eventually(lambda: not any(alive(pid) for pid in children), what="no snapshot is being written")


def start_over(scene: Scene, node: Node) -> None:
    """Empty a stopped node's folder, start it, and wait until it is a voter again."""
    shutil.rmtree(node.folder)
    node.folder.mkdir()
    begun = node.text().count(TAKEN_IN)
    node.start()
    eventually(lambda: node.text().count(TAKEN_IN) > begun, what=f"node {node.nid} taken in")
    scene.voters(len(scene.cluster.nodes))


def move_leadership(scene: Scene) -> None:
    """Transfer leadership a few times."""
    for _ in range(3):
        leader, heir = scene.leader(), scene.follower()
        with leader.client() as client, contextlib.suppress(redis.RedisError):
            client.execute_command("RAFT", "TRANSFER", heir.nid)
        scene.progress()


def _fill_disk(scene: Scene, node: Node) -> None:
    """Limit the consensus process's file size. The node must stop and say why."""
    said = len(node.text())
    child = eventually(node.consensus_pid)
    resource.prlimit(child, resource.RLIMIT_FSIZE, (DISK_FULL_AT, resource.RLIM_INFINITY))
    assert node.process is not None
    assert node.process.wait(WAIT_SECONDS) == 1, node.text()
    stops = [line for line in node.text()[said:].splitlines() if "this node stops" in line]
    assert len(stops) == 1, node.text()[said:]
    assert "File too large" in stops[0], stops
    scene.progress()
    node.start()


def fill_disk_of_leader(scene: Scene) -> None:
    _fill_disk(scene, scene.leader())


def fill_disk_of_follower(scene: Scene) -> None:
    _fill_disk(scene, scene.follower())


def lag_behind_log(scene: Scene) -> None:
    """Keep a follower away until the others have compacted their logs, so it needs a snapshot."""
    node = scene.follower()
    eventually(node.answers)
    node.kill()
    others = scene.cluster.running()
    end = max(eventually(lambda o=other: int(o.info()["raft_applied_index"])) for other in others)

    def forgotten() -> bool:
        """Whether the logs are compacted. Adds entries, since the clients alone are too slow."""
        with others[0].client() as client:
            for _ in range(LOG_KEPT_ENTRIES // 10):
                client.set("filler", "")
        return all(
            int(other.info()["raft_snapshot_index"]) > end + LOG_KEPT_ENTRIES for other in others
        )

    eventually(forgotten, what=lambda: f"a log that begins behind {end}\n{scene.cluster.tails()}")
    installs = node.text().count(INSTALLED)
    node.start()
    eventually(lambda: node.text().count(INSTALLED) > installs, what="a snapshot install")


FAULTS: Final = by_name(
    kill_leader,
    kill_follower,
    kill_two,
    kill_all,
    kill_leaders_consensus,
    kill_followers_consensus,
    kill_every_consensus,
    kill_leaders_serving,
    kill_followers_serving,
    stop_leaders_consensus,
    stop_leaders_serving,
    stop_leader,
    stop_follower,
    stop_followers,
    restart_each,
    move_leadership,
    wipe_follower,
    fill_disk_of_leader,
    fill_disk_of_follower,
    lag_behind_log,
)
