"""Nodes that start with an edited handler keep the results of the earlier one."""

import os
from collections.abc import Callable
from typing import Any

import pytest

from pyraft_fast import RaftNode
from pyraft_fast._output.development import SOURCES_VARIABLE
from pyraft_fast._server.upgrades import negotiator
from pyraft_fast._store.repairs import SUSPENDED
from tests.sim.cluster import Cluster


def by_one(node: RaftNode) -> None:
    node.worker.handler["visit"] = [lambda node, words: node.call("incrby", "n", 1), "we", 0, 0]


def by_ten(node: RaftNode) -> None:
    node.worker.handler["visit"] = [lambda node, words: node.call("incrby", "n", 10), "we", 0, 0]


def visit_after_edit(cluster: Cluster) -> int:
    cluster.prepare = by_ten
    for node in cluster.nodes:
        cluster.start(node)
    cluster.wait_ready()
    cluster.run(2)  # the nodes agree on the new handler
    return cluster.client().call("visit")


def test_a_stop_waits_for_the_snapshot_that_covers_a_handler() -> None:
    with Cluster(1, prepare=by_one) as cluster:
        node = cluster.leader()
        cluster.client().call("visit")
        node.service.saving.ask()
        cluster.stop(node)
        assert visit_after_edit(cluster) == 11


def test_nodes_under_dev_may_all_be_killed_before_an_edit(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(SOURCES_VARIABLE, "")
    with Cluster(prepare=by_one) as cluster:
        cluster.client().call("visit")
        cluster.run(2)
        cluster.kill(*cluster.nodes)
        assert visit_after_edit(cluster) == 11


def charging(fee: int, note: str = "") -> Callable[..., Any]:
    return lambda function: lambda node, words: function(node, 100 - fee)


@charging(3)
def deposit(node: RaftNode, cents: int) -> int:
    return node.call("incrby", "cents", cents)


@charging(5)
def dearer_deposit(node: RaftNode, cents: int) -> int:
    return node.call("incrby", "cents", cents)


@charging(3, "an edit without any effect")
def noted_deposit(node: RaftNode, cents: int) -> int:
    return node.call("incrby", "cents", cents)


def bank(function: Callable[..., Any]) -> Callable[[RaftNode], None]:
    return lambda node: node.worker.handler.update(deposit=[function, "we", 0, 0])


def test_a_node_with_an_edited_argument_loads_the_writes_that_it_has_missed() -> None:
    with Cluster(prepare=bank(deposit)) as cluster:
        edited, client = cluster.follower(), cluster.client(cluster.leader())
        cluster.run(2)
        cluster.stop(edited)
        assert client.call("deposit") == 97
        cluster.prepare = bank(dearer_deposit)
        cluster.start(edited)
        cluster.run(6)
        assert "other code" in client.send("deposit").error
        assert int(cluster.client(edited).call("get", "cents")) == 97
        assert edited.host.store.databases.repairs.count == 0


@pytest.mark.parametrize(("size", "restarted"), [(1, 1), (3, 3), (3, 2)])
def test_killed_nodes_replay_their_log_after_an_unrelated_edit(size: int, restarted: int) -> None:
    with Cluster(size, prepare=bank(deposit)) as cluster:
        cluster.run(2)
        cluster.client().call("deposit")
        cluster.kill(*cluster.nodes)
        cluster.prepare = bank(noted_deposit)
        nodes = list(cluster.nodes)[:restarted]
        for node in nodes:
            cluster.start(node)
        cluster.run(8)
        assert {int(cluster.client(node).call("get", "cents")) for node in nodes} == {97}


def test_a_single_node_does_not_let_an_edited_argument_change_acknowledged_results() -> None:
    with Cluster(1, prepare=bank(deposit)) as cluster:
        node = cluster.leader()
        cluster.client().call("deposit")
        cluster.kill(node)
        cluster.prepare, node.may_fail = bank(dearer_deposit), True
        cluster.start(node)
        cluster.run_until(lambda: node.fatal and not node.is_up)
        assert "Start the program that wrote the entry" in str(node.fatal)
        assert "not deterministic" not in node.fatal
        cluster.prepare = bank(deposit)
        cluster.start(node)
        cluster.wait_ready()
        assert cluster.client().call("deposit") == 2 * 97


@pytest.mark.parametrize("remedy", ["earlier program", "accept"])
@pytest.mark.parametrize("size", [1, 3])
def test_an_edit_gets_no_probation_below_level_13(
    monkeypatch: pytest.MonkeyPatch, size: int, remedy: str
) -> None:
    monkeypatch.setattr(negotiator, "LEVEL", 12)
    with Cluster(size, prepare=bank(deposit)) as cluster:

        def start_all(function: Callable[..., Any], **flags: Any) -> None:
            cluster.prepare = bank(function)
            for node in cluster.nodes:
                cluster.start(node, **flags)

        cluster.run(2)
        cluster.client().call("deposit")
        cluster.run(0.1)
        cluster.kill(*cluster.nodes)
        first = cluster.nodes[0]
        first.may_fail = True
        start_all(noted_deposit)
        cluster.run(8)
        assert not any(node.is_ready for node in cluster.nodes)
        if size == 1:
            assert "Start the program that wrote the entry" in first.fatal
            assert "--accept-changes" in first.fatal

        if remedy == "earlier program":
            cluster.kill(*cluster.running())
            start_all(deposit)
            cluster.wait_ready()
            for node in cluster.nodes:
                cluster.stop(node)
            start_all(noted_deposit)
        elif size == 1:
            start_all(noted_deposit, accept_changes=True)
        else:
            cluster.client(first).call("raft.accept")
        cluster.wait_ready()
        assert {int(cluster.client(node).call("get", "cents")) for node in cluster.nodes} == {97}


def test_a_suspension_outlasts_the_rise_that_counts_sources() -> None:
    with Cluster(1, prepare=bank(deposit)) as cluster:
        node, client = cluster.leader(), cluster.client()
        client.call("deposit")
        store = node.host.store
        old = store.agreement.commands["deposit"].without_names().without_source()
        store.agree(store.agreement._replace(commands={"deposit": old}))  # as level 8 has left it
        store.databases.enter(SUSPENDED).put(
            "deposit", f"[[1, {old.code}, False, {old.reach}, ()]]"
        )
        cluster.run_until(lambda: store.agreement.commands["deposit"].named_source)
        assert "suspended" in client.send("deposit").error


def test_a_single_node_refuses_a_replay_with_another_setting(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    prepare = bank(lambda node, words: node.call("incrby", "cents", os.environ["DEPOSIT"]))
    monkeypatch.setenv("DEPOSIT", "100")
    with Cluster(1, prepare=prepare) as cluster:
        node = cluster.leader()
        cluster.client().call("deposit")
        cluster.kill(node)
        monkeypatch.setenv("DEPOSIT", "120")
        cluster.simulation.diverging.struck = cluster.now  # so the alarm is not a false one
        node.may_fail = True
        cluster.start(node)
        cluster.run_until(lambda: node.fatal or node.is_ready)
        assert "another outcome" in str(node.fatal)
        assert "its code has not changed, so the handler is not deterministic" in node.fatal

        monkeypatch.setenv("DEPOSIT", "100")
        cluster.wait_ready(cluster.start(node))
        cluster.stop(node)
        monkeypatch.setenv("DEPOSIT", "120")
        cluster.wait_ready(cluster.start(node))
        assert cluster.client().call("deposit") == 220
