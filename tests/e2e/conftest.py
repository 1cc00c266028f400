"""Fixtures for tests that start real nodes."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.conftest import ROUND
from tests.e2e.cluster import PATIENT, ROOT, Cluster, Node, cluster
from tests.e2e.scene import Judged, Verdict

SHOP = """
import sys
sys.path.insert(0, {root!r})
from pyraft_fast import raft
from tests.unit.machines.orders import Orders, Stock
raise SystemExit(raft.make_default_node(machines=[Orders, Stock]).run())
"""


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    """One node, not started yet."""
    made = Node("1", tmp_path / "n1")
    yield made
    made.cleanup()


@pytest.fixture
def nodes(tmp_path: Path) -> Iterator[Callable[..., Node]]:
    """A factory for nodes, as in `nodes("2")`. All of them are stopped when the test ends."""
    made: list[Node] = []

    def make(nid: str, **options: Any) -> Node:
        made.append(Node(nid, tmp_path / f"n{nid}-{len(made)}", **options))
        return made[-1]

    yield make
    for item in made:
        item.cleanup()


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Cluster]:
    """A running cluster of three nodes."""
    made = Cluster(tmp_path, 3)
    try:
        yield made.start()
    finally:
        made.cleanup()


@pytest.fixture
def patient(tmp_path: Path) -> Iterator[Cluster]:
    """Three running nodes that do not call an election after a brief silence."""
    with cluster(tmp_path, 3, *PATIENT) as made:
        yield made


@pytest.fixture
def judged(request: pytest.FixtureRequest) -> Judged:
    """A function that records a one-fault round for the final table, and asserts that it passed."""

    def judge(fault: str, verdict: Verdict, cluster: Cluster) -> None:
        request.node.user_properties.append((ROUND, verdict.row(fault)))
        assert not verdict.wrong, "\n".join([*verdict.wrong, cluster.tails()])
        assert verdict.operations > 50

    return judge


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Cluster]:
    """Three nodes that run a program with typed machines."""
    program = tmp_path / "shop.py"
    program.write_text(SHOP.format(root=str(ROOT)))
    with cluster(tmp_path, 3, program=[str(program)]) as made:
        made.wait_listed()
        yield made
