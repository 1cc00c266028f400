"""A log of an old level takes no writes until it has risen to that of the release before."""

from pathlib import Path

import pytest

from pyraft_fast._ipc.pipe import BatchToExecute, RoleStatus
from pyraft_fast._native._entry import Batch
from pyraft_fast._server.upgrades.agreement import Program, encode
from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN
from pyraft_fast._store.rules import NAMED_TIMERS
from tests.unit.server.fake import FakeLog, FakeNode, eventually, running, service, time_out_after
from tests.unit.server.fake_peers import of_three


def old_log() -> FakeLog:
    log = FakeLog()
    log.level = 1
    of_three(log)
    log.append_commands(["set", "key", "old"])
    return log


def announce(node: FakeNode, nid: str, level: int) -> None:
    node.in_loop(lambda: node.consensus().events.peer_message(nid, encode(Program(level, {}))))


def test_writes_wait_until_every_member_has_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    time_out_after(monkeypatch, 0.2)
    log = old_log()
    with running(tmp_path, log) as node, node.client() as client:
        assert client.ask("GET key") == "old"
        announce(node, "2", LEVEL)
        refusal = client.ask("SET key new")
        assert refusal.startswith("-TRYAGAIN") and "some nodes (3) have not reported" in refusal
        assert node.in_loop(service(node).readiness.why_not) in refusal
        assert (len(log.records), node.store.level) == (2, 1)
        announce(node, "3", LEVEL)
        eventually(lambda: client.ask("SET key new") == "OK")
        assert node.store.level == LEVEL_MIN, "the way back stays open"


def test_the_pipeline_waits_for_a_level_that_the_sender_has_seen_first(tmp_path: Path) -> None:
    log, batch = old_log(), Batch()
    batch.add(["set", "key", "new"], 0)
    log.fault = lambda start, number: "drop"
    with running(tmp_path, log) as node:
        eventually(lambda: service(node).availability.is_current)
        driver = service(node).replica.machines.driver
        node.in_loop(
            lambda: driver.batch_arrived(BatchToExecute(78, log.starts, 1, 1, 1, batch.take()))
        )
        node.in_loop(driver.run)
        assert not log.proposals
        for nid in "23":
            announce(node, nid, LEVEL)
        eventually(lambda: log.proposals)


def test_a_follower_raises_the_level_for_a_leader_of_the_release_before(tmp_path: Path) -> None:
    log = old_log()
    log.role = RoleStatus("follower", 1, "2", "127.0.0.1:2", True)
    with running(tmp_path, log) as node:
        eventually(lambda: service(node).availability.is_current)
        for nid in "23":
            announce(node, nid, LEVEL_MIN)
        eventually(lambda: node.store.level == LEVEL_MIN)


def test_a_follower_asks_again_for_a_level_that_it_asked_for_in_an_outage(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    time_out_after(monkeypatch, 0.2)
    log = FakeLog()
    of_three(log)
    log.role = following = RoleStatus("follower", 1, "2", "127.0.0.1:2", True)
    with running(tmp_path, log) as node, node.client() as client:
        eventually(lambda: service(node).availability.is_current)
        for nid in "23":
            announce(node, nid, LEVEL)
        node.in_loop(lambda: node.consensus().events.role(following._replace(serving=False)))
        assert client.ask("RAFT.TIMER RELEASE").startswith("-CLUSTERDOWN")
        node.in_loop(lambda: node.consensus().events.role(following))
        eventually(lambda: node.store.level == NAMED_TIMERS)
