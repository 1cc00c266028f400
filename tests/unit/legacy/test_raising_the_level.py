"""A log of an old level takes no writes until it has risen to `LEVEL_MIN`."""

from pathlib import Path

import pytest

from pyraft_fast._ipc.pipe import BatchToExecute, RoleStatus
from pyraft_fast._native._entry import Batch, decode_record
from pyraft_fast._server.upgrades import peers
from pyraft_fast._server.upgrades.agreement import Program, encode
from pyraft_fast._store.agreement import AGREE, LEVEL, LEVEL_MIN, NEEDS_RELEASE
from pyraft_fast._store.databases import COUNT
from tests.unit.server.fake import FakeLog, FakeNode, eventually, running, service, time_out_after
from tests.unit.server.fake_peers import of_three

FOLLOWING = RoleStatus("follower", 1, "2", "127.0.0.1:2", True)


def old_log(level: int = 1) -> FakeLog:
    log = FakeLog()
    log.level = level
    of_three(log)
    log.append_commands(["set", "key", "old"])
    return log


def announce(node: FakeNode, nid: str, level: int) -> None:
    node.in_loop(lambda: node.consensus().events.note(nid, encode(Program(level, {}))))


def stop_waiting_for_reports(node: FakeNode) -> None:
    members = service(node).replica.agreement.versions.announcer.peers.members
    node.in_loop(lambda: members.update(dict.fromkeys(members, -2 * peers.SILENT_SECONDS)))


def why_no_write(node: FakeNode) -> str:
    with node.client() as client:
        refusal = client.ask("SET key new")
        assert client.ask("GET key") == "old"
    assert refusal.startswith("-TRYAGAIN")
    assert node.in_loop(service(node).readiness.why_not) in refusal
    assert len(node.log.records) == 2
    return refusal


@pytest.mark.parametrize("level", [1, 5, LEVEL_MIN - 1])
def test_writes_wait_for_members_that_are_about_to_report(tmp_path, monkeypatch, level) -> None:
    time_out_after(monkeypatch, 0.2)
    with running(tmp_path, old_log(level)) as node, node.client() as client:
        assert client.ask("GET key") == "old"
        announce(node, "2", LEVEL)
        assert "some nodes (3) have not reported" in why_no_write(node)
        announce(node, "3", LEVEL)
        eventually(lambda: client.ask("SET key new") == "OK")
        assert node.store.level == LEVEL_MIN

        names = [words[0] for _, words in decode_record(node.log.records[2])]
        assert names == [NEEDS_RELEASE[LEVEL_MIN], AGREE], "an old release stops before the rise"


def test_a_majority_rises_without_a_dead_member(tmp_path, monkeypatch) -> None:
    time_out_after(monkeypatch, 0.2)
    with running(tmp_path, old_log(7)) as node, node.client() as client:
        assert client.ask("GET key") == "old"
        stop_waiting_for_reports(node)
        assert "some nodes (2, 3) have not reported" in why_no_write(node)
        announce(node, "2", LEVEL)
        eventually(lambda: client.ask("SET key new") == "OK")


def test_a_member_with_an_older_release_holds_up_the_rise(tmp_path, monkeypatch) -> None:
    time_out_after(monkeypatch, 0.2)
    with running(tmp_path, old_log(7)) as node, node.client() as client:
        assert client.ask("GET key") == "old"
        announce(node, "3", LEVEL_MIN - 1)
        announce(node, "2", LEVEL)
        stop_waiting_for_reports(node)
        assert "some nodes (3) run a release before 0.12" in why_no_write(node)
        announce(node, "3", LEVEL)
        eventually(lambda: client.ask("SET key new") == "OK")


def test_the_commands_of_the_node_itself_wait_too(tmp_path, monkeypatch) -> None:
    time_out_after(monkeypatch, 0.2)
    with running(tmp_path, old_log(7)) as node:
        eventually(lambda: service(node).availability.is_current)
        node.in_loop(lambda: service(node).replica.write_ahead([COUNT, 4]))
        why_no_write(node)


@pytest.mark.parametrize("level", [1, 7])
def test_a_snapshot_replaces_the_old_entries(tmp_path, level) -> None:
    log = old_log(level)
    with running(tmp_path, log) as node:
        eventually(lambda: service(node).availability.is_current)
        for nid in "23":
            announce(node, nid, LEVEL)
        eventually(lambda: log.snapshots)
        assert log.snapshots[0][1] >= node.store.agreement.index > 2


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


def test_a_follower_raises_the_level_for_a_leader_of_the_last_release(tmp_path: Path) -> None:
    log = old_log(LEVEL_MIN - 1)
    log.role = FOLLOWING
    with running(tmp_path, log) as node:
        eventually(lambda: service(node).availability.is_current)
        for nid in "23":
            announce(node, nid, LEVEL_MIN)
        eventually(lambda: node.store.level == LEVEL_MIN)
