"""The exit status of a misplaced observer, and an observer beside a released version."""

from tests.e2e.cluster import Node


def test_nobody_founds_a_cluster_without_a_vote(node: Node) -> None:
    node.start("--observer")
    assert node.process is not None
    assert node.process.wait(60) != 0
    assert "a node without a vote cannot found a cluster" in node.text()
