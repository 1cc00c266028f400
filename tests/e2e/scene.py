"""Runs one round of faults against a cluster under load, and checks the result.

A fault is a function that takes the scene, disrupts the cluster and heals it again. It returns once
all nodes are running and connected. The checks run at the end of the round.
"""

import random
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from tests.e2e.cluster import Cluster, Node, eventually
from tests.e2e.history import Load, final_reads, longest_silence
from tests.e2e.linearizability import judge
from tests.e2e.namespaces import Namespaces
from tests.e2e.partition import Network
from tests.e2e.rig import Rig


@dataclass
class Scene:
    """The cluster and load that a fault acts on. `stall_seconds` is the range of stall times."""

    cluster: Cluster
    load: Load
    rng: random.Random
    stall_seconds: tuple[float, float]
    notes: list[str] = field(default_factory=list)  # extra figures for the report

    def progress(self, writes: int = 20) -> None:
        """Wait until this many more writes have been acknowledged."""
        goal = self.load.acknowledged + writes
        eventually(
            lambda: self.load.check() and self.load.acknowledged >= goal,
            what=lambda: f"{writes} more writes\n{self.cluster.tails()}",
        )

    def voters(self, count: int) -> None:
        """Wait until every node reports this number of voters."""
        eventually(
            lambda: all(
                len(node.info()["raft_voters"].split(",")) == count for node in self.cluster.nodes
            ),
            what=lambda: f"{count} voters\n{self.cluster.tails()}",
        )

    def writes_a_second(self) -> float:
        """Measure acknowledged writes per second for the length of a stall."""
        before, began = self.load.acknowledged, time.monotonic()
        self.stall()
        return (self.load.acknowledged - before) / (time.monotonic() - began)

    def stall(self) -> None:
        """Sleep for the length of a stall, while the clients keep running."""
        until = time.monotonic() + self.rng.uniform(*self.stall_seconds)
        eventually(lambda: time.monotonic() >= until)

    def leader(self) -> Node:
        return self.cluster.leader()

    def follower(self) -> Node:
        leader = self.leader()
        return self.rng.choice([node for node in self.cluster.nodes if node is not leader])

    @property
    def rig(self) -> Rig:
        """The cluster as a Rig, for faults that need one."""
        assert isinstance(self.cluster, Rig), "this fault needs a Rig"
        return self.cluster

    @property
    def network(self) -> Network | Namespaces:
        """The network between the nodes."""
        return self.rig.network


PATIENCE_SECONDS: Final = 8.0  # timeout of clients that measure how late replies are
HASTE_SECONDS: Final = 1.5  # timeout of clients that quickly try another node

Fault = Callable[[Scene], None]


def by_name(*faults: Fault) -> dict[str, Fault]:
    """Faults by the names of their functions."""
    return {fault.__name__: fault for fault in faults}


@dataclass
class Verdict:
    """What one round found; `wrong` is empty when all is well."""

    wrong: list[str]
    operations: int
    unknown: int
    silence_seconds: float
    slowest_seconds: float
    notes: list[str]

    def row(self, fault: str) -> str:
        """A line of the table at the end of a test run."""
        line = f"{fault:31}{self.operations:11}{self.unknown:9}"
        line += f"{self.silence_seconds:8.2f} s{self.slowest_seconds:8.2f} s"
        return "  ".join([line, *self.notes])


Judged = Callable[[str, Verdict, Cluster], None]  # the fixture that asserts a good verdict


def everything(node: Node) -> dict[str, str | None]:
    """Read all keys and values from one node."""
    with node.client() as client:
        return {key: client.get(key) for key in sorted(client.keys("*"))}


def one_round(
    cluster: Cluster,
    name: str,
    faults: Sequence[Fault],
    rng: random.Random,
    stall_seconds: tuple[float, float],
    timely: bool = False,
    think_seconds: float = 0.0,
) -> Verdict:
    """Start the load, run the faults in turn, heal the cluster, and return the verdict.

    With `timely`, no client gives up early, so no fault may pause a whole node.
    """
    patience = (PATIENCE_SECONDS,) if timely else (HASTE_SECONDS, PATIENCE_SECONDS)
    load = Load(name, cluster.nodes, rng, answer_seconds=patience, think_seconds=think_seconds)
    with load:
        scene = Scene(cluster, load, rng, stall_seconds)
        scene.progress()
        begin = time.monotonic()
        for fault in faults:
            fault(scene)
        scene.progress()
        end = time.monotonic()
    cluster.leader()
    for node in cluster.nodes:
        eventually(lambda n=node: n.client().get("x") is None, what=f"node {node.nid} reads")
        eventually(lambda n=node: len(list(n.folder.glob("*.dat"))) <= 3, what="old snapshots gone")
    history = load.operations()
    silence = longest_silence(history, begin, end)
    wrong = judge([*history, *final_reads(cluster.nodes, load.keys)])
    held = [everything(node) for node in cluster.nodes]
    for node, data in zip(cluster.nodes[1:], held[1:], strict=True):
        for key in sorted(held[0].keys() | data.keys()):
            if held[0].get(key) != data.get(key):
                wrong.append(f"key {key} differs on nodes {cluster.nodes[0].nid} and {node.nid}")
    unknown = sum(op.outcome.value == "unknown" for op in history)
    return Verdict(wrong, len(history), unknown, silence, load.slowest_seconds, scene.notes)
