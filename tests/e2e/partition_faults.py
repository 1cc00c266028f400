"""Network partitions, and the checks that must hold while they last.

The majority side must keep serving. The other side must refuse commands promptly, with a clear
error. Every reply goes into the history that is checked at the end.
"""

import contextlib
import itertools
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import redis

from tests.e2e.cluster import Node, eventually
from tests.e2e.history import told
from tests.e2e.partition import Way, both, isolate
from tests.e2e.scene import Scene, by_name

FLAP_SECONDS: Final = (0.05, 0.3)


@contextlib.contextmanager
def cut(scene: Scene, ways: Iterable[Way]) -> Iterator[None]:
    """Drop all traffic on these routes until the block exits."""
    scene.network.cut(ways)
    try:
        yield
    finally:
        scene.network.heal()


def names(scene: Scene) -> list[str]:
    """The ids of all nodes."""
    return [node.nid for node in scene.cluster.nodes]


def others(scene: Scene, *ones: Node) -> list[Node]:
    """All nodes except the given ones."""
    return [node for node in scene.cluster.nodes if node not in ones]


def term(node: Node) -> int:
    """The term that a node has reached."""
    return int(eventually(node.info)["raft_term"])


def refusal(node: Node, words: Sequence[str]) -> None:
    """Assert that a command is refused."""
    with node.client() as client:
        try:
            answer = client.execute_command(*words)
        except redis.RedisError as error:
            assert not isinstance(error, redis.TimeoutError), f"no answer to {words}: {error}"
            told(error)
        else:
            raise AssertionError(f"node {node.nid} alone answered {words}: {answer!r}")


def refuses(nodes: Sequence[Node]) -> None:
    """Assert that nodes without a majority refuse writes and linearizable reads."""
    asked = [
        (node, words) for node in nodes for words in (("SET", "alone", node.nid), ("GET", "alone"))
    ]
    with ThreadPoolExecutor(len(asked)) as pool:
        list(pool.map(lambda one: refusal(*one), asked))


def cut_leader(scene: Scene) -> None:
    """Isolate the leader. It must stop serving, and the others must soon elect a new one."""
    leader = scene.leader()
    with cut(scene, isolate(leader.nid, names(scene))):
        scene.progress()
        scene.stall()
        refuses([leader])


def cut_follower(scene: Scene) -> None:
    """Isolate a follower. PreVote must keep it from deposing the leader when it returns."""
    node = scene.follower()
    with cut(scene, isolate(node.nid, names(scene))):
        alone = term(node)
        scene.progress()
        scene.stall()
        refuses([node])
        assert term(node) == alone, f"node {node.nid} raised its term while it was alone"
        leading = eventually(lambda: _leader_among(others(scene, node)))
        before = term(leading)
    healed = time.monotonic()
    eventually(
        lambda: node.info()["raft_leader_id"] == leading.nid,
        what=lambda: f"node {node.nid} follows {leading.nid} again\n{scene.cluster.tails()}",
    )
    eventually(lambda: node.client().get("x") is None)
    scene.notes.append(f"serves {time.monotonic() - healed:.2f} s after the cut")
    scene.progress()
    assert (term(leading), leading.role()) == (before, "leader"), scene.cluster.tails()


def _leader_among(nodes: Iterable[Node]) -> Node | None:
    return next((node for node in nodes if node.role() == "leader"), None)


def cut_minority(scene: Scene) -> None:
    """Cut off the largest possible minority, which may include the leader."""
    nodes = scene.cluster.nodes
    size = (len(nodes) - 1) // 2
    few = [node.nid for node in scene.rng.sample(nodes, size)]
    rest = [node.nid for node in nodes if node.nid not in few]
    with cut(scene, both(few, rest)):
        scene.progress()
        scene.stall()


def cut_everybody(scene: Scene) -> None:
    """Isolate every node, so that none can serve reads or writes."""
    ways = [way for nid in names(scene) for way in isolate(nid, names(scene))]
    with cut(scene, ways):
        eventually(lambda: _leader_among(scene.cluster.nodes) is None)
        refuses(scene.cluster.nodes)
        scene.stall()


def leader_hears_nobody(scene: Scene) -> None:
    """The leader's heartbeats arrive, but the replies do not. It must step down by itself."""
    leader = scene.leader()
    with cut(scene, [(node.nid, leader.nid) for node in others(scene, leader)]):
        scene.progress()
        scene.stall()


def nobody_hears_leader(scene: Scene) -> None:
    leader = scene.leader()
    with cut(scene, [(leader.nid, node.nid) for node in others(scene, leader)]):
        scene.progress()
        scene.stall()


def follower_hears_nobody(scene: Scene) -> None:
    """A follower hears nothing and keeps asking for votes. The others must refuse."""
    node = scene.follower()
    with cut(scene, [(other.nid, node.nid) for other in others(scene, node)]):
        scene.progress()
        scene.stall()


def nobody_hears_follower(scene: Scene) -> None:
    node = scene.follower()
    with cut(scene, [(node.nid, other.nid) for other in others(scene, node)]):
        scene.progress()
        scene.stall()


def bridge(scene: Scene) -> None:
    """Split the cluster into two sides that share one node. The leader may be anywhere."""
    nodes = scene.rng.sample(names(scene), len(names(scene)))
    half = len(nodes) // 2
    with cut(scene, both(nodes[:half], nodes[half + 1 :])):
        scene.progress()
        scene.stall()


def bridge_around_leader(scene: Scene) -> None:
    """Cut the leader off from one follower, which another follower can still reach."""
    leader, node = scene.leader(), scene.follower()
    with cut(scene, both([leader.nid], [node.nid])):
        scene.progress()
        scene.stall()


def flapping(scene: Scene) -> None:
    """Keep changing which routes are cut."""
    everywhere = list(itertools.permutations(names(scene), 2))
    until = time.monotonic() + 2 * scene.rng.uniform(*scene.stall_seconds)
    while time.monotonic() < until:
        ways = scene.rng.sample(everywhere, scene.rng.randint(0, len(everywhere) // 2))
        change = time.monotonic() + scene.rng.uniform(*FLAP_SECONDS)
        with cut(scene, ways):
            eventually(lambda moment=change: time.monotonic() >= moment)


def delay_leader(scene: Scene) -> None:
    """Delay messages from or to the leader until its term is over."""
    leader = scene.leader()
    ways = isolate(leader.nid, names(scene))
    said = [way for way in ways if way[0] == leader.nid]
    scene.network.hold(scene.rng.choice([ways, said]))
    try:
        scene.progress()
        scene.stall()
    finally:
        scene.network.heal()


def restart_while_cut(scene: Scene) -> None:
    """Kill and restart a node while it is isolated."""
    node = scene.rng.choice(scene.cluster.nodes)
    with cut(scene, isolate(node.nid, names(scene))):
        scene.progress()
        node.kill()
        node.start()
        eventually(node.answers)
        scene.progress()
        scene.stall()


PARTITIONS: Final = by_name(
    cut_leader,
    cut_follower,
    cut_minority,
    cut_everybody,
    leader_hears_nobody,
    nobody_hears_leader,
    follower_hears_nobody,
    nobody_hears_follower,
    bridge,
    bridge_around_leader,
    flapping,
    delay_leader,
    restart_while_cut,
)
