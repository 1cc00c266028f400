"""The exit status of a misplaced observer, and an observer beside a released version."""

from __future__ import annotations

from collections.abc import Callable

from tests.e2e.cluster import Node, eventually
from tests.e2e.released import released


def test_nobody_founds_a_cluster_without_a_vote(node: Node) -> None:
    node.start("--observer")
    assert node.process is not None
    assert node.process.wait(60) != 0
    assert "a node without a vote cannot found a cluster" in node.text()


def test_a_leader_of_the_released_version_gives_an_observer_no_vote(
    nodes: Callable[..., Node],
) -> None:
    old = nodes("1")
    old.env = released()
    old.start()
    eventually(old.answers)
    observer = nodes("2").start("--observer", "-e", f"1/{old.addr}")
    eventually(lambda: "an older release does not support" in observer.text())
    assert old.info()["raft_voters"] == "1"
    assert old.stop() == 0
    old.env = {}
    old.start()  # it is upgraded
    eventually(lambda: observer.role() == "observer", what=observer.text)
    assert old.info()["raft_voters"] == "1"
