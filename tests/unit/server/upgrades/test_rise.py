"""The level rises once every member has this release and has saved a snapshot."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast._server.upgrades import peers, rise
from pyraft_fast._server.upgrades.agreement import Program, encode
from pyraft_fast._storage.disk import OS_DISK
from pyraft_fast._storage.leftovers import delete_leftovers
from pyraft_fast._storage.names import before_level_name
from pyraft_fast._storage.snapshot import read_meta
from pyraft_fast._store.agreement import LEVEL, GroupLevels
from tests.unit.server.fake import FakeLog, FakeNode, eventually, running, service
from tests.unit.server.fake_peers import of_three

OLD = LEVEL - 1
SAVED = before_level_name("1", LEVEL)


def old_log() -> FakeLog:
    log = FakeLog()
    log.level, log.rises = OLD, True
    return log


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeNode]:
    """The leader of three. The others announce themselves only when a test says so."""
    monkeypatch.setattr(peers, "REPORT_SECONDS", 600)
    of_three(log := old_log())
    with running(tmp_path, log) as node:
        eventually(lambda: service(node).availability.is_current)
        yield node


def rise_of(node: FakeNode) -> rise.LevelRise:
    return service(node).replica.agreement.rise


def announce(node: FakeNode, nid: str, level: int, saved_level: int = 0) -> None:
    note = encode(Program(level, {}, saved_level=saved_level))
    node.in_loop(lambda: node.consensus().events.note(nid, note))


def awaited(node: FakeNode) -> str:
    return node.in_loop(rise_of(node).delay).partition(" waits for ")[2]


def test_a_single_node_saves_a_snapshot_and_rises(tmp_path: Path) -> None:
    log = old_log()
    log.append_commands(["set", "key", "old"])
    with running(tmp_path, log) as node, node.client() as client:
        eventually(lambda: node.store.level == LEVEL)
        assert client.ask("RAFT.UPGRADE") == LEVEL
    saved = read_meta(str(tmp_path / SAVED))
    assert (saved.level, saved.keys) == (OLD, 1)

    delete_leftovers(OS_DISK, str(tmp_path), "1")  # as `purge` does
    assert not (tmp_path / SAVED).exists()


def test_the_rise_waits_for_each_member_and_names_it(node: FakeNode, tmp_path: Path) -> None:
    assert awaited(node) == "the nodes 2, 3 to be started or removed"
    announce(node, "2", LEVEL)
    announce(node, "3", OLD)
    assert awaited(node) == "node 3 to be upgraded"
    assert not (tmp_path / SAVED).exists()

    announce(node, "3", LEVEL)
    eventually(lambda: awaited(node) == "node 2 to save a snapshot")
    announce(node, "2", LEVEL, LEVEL)
    assert (awaited(node), node.store.level) == ("node 3 to save a snapshot", OLD)
    announce(node, "3", LEVEL, LEVEL)
    eventually(lambda: node.store.level == LEVEL)
    assert awaited(node) == ""


def test_raft_upgrade_only_waits(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rise, "ANSWER_SECONDS_MAX", 0.1)
    announce(node, "2", LEVEL, LEVEL)
    announce(node, "3", OLD)
    with node.client() as client:
        refusal = client.ask("RAFT.UPGRADE")
        assert refusal == f"-TRYAGAIN the rise to level {LEVEL} waits for node 3 to be upgraded"
        monkeypatch.setattr(rise, "ANSWER_SECONDS_MAX", 60)
        client.send("RAFT.UPGRADE")
        announce(node, "3", LEVEL, LEVEL)
        assert client.reply() == LEVEL


def test_a_snapshot_is_saved_again_if_a_member_has_gone_back(
    node: FakeNode, tmp_path: Path
) -> None:
    for nid in "23":
        announce(node, nid, LEVEL)
    eventually(lambda: awaited(node) == "node 2 to save a snapshot")
    announce(node, "3", OLD)
    with node.client() as client:
        assert client.ask("SET key meanwhile") == "OK"
    for nid in "23":
        announce(node, nid, LEVEL, LEVEL)
    eventually(lambda: node.store.level == LEVEL)
    assert read_meta(str(tmp_path / SAVED)).keys == 1


def test_a_failed_snapshot_holds_up_the_rise(
    node: FakeNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rise, "RETRY_SECONDS", 0.1)
    (obstacle := tmp_path / SAVED).mkdir()
    for nid in "23":
        announce(node, nid, LEVEL, LEVEL)
    eventually(lambda: any("waits for a snapshot" in line for line in node.lines))
    assert (awaited(node), node.store.level) == ("node 1 to save a snapshot", OLD)
    obstacle.rmdir()
    eventually(lambda: node.store.level == LEVEL)


def test_the_rise_waits_for_other_groups(node: FakeNode, tmp_path: Path) -> None:
    groups = {1: GroupLevels()}  # a report of the previous release
    node.in_loop(lambda: setattr(rise_of(node), "_other_groups", lambda: groups))
    for nid in "23":
        announce(node, nid, LEVEL, LEVEL)
    assert awaited(node) == "all members of group 1 to run this release"
    assert not (tmp_path / SAVED).exists()

    groups[1] = GroupLevels(LEVEL, OLD, OLD)
    eventually(lambda: awaited(node) == "group 1")
    assert node.in_loop(rise_of(node).levels) == (LEVEL, LEVEL, OLD)

    groups[1] = GroupLevels(LEVEL, LEVEL, OLD)
    eventually(lambda: node.store.level == LEVEL)
    assert awaited(node) == "group 1"
    groups[1] = GroupLevels(LEVEL, LEVEL, LEVEL)
    assert awaited(node) == ""
