"""Repairs in a node with fake peers: what it declares, and what the entry does."""

from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._server.digests import peers, ties
from pyraft_fast._server.digests.comparer import DigestReply, DigestReport, decode
from pyraft_fast._server.digests.monitor import EXIT_DIVERGED
from pyraft_fast._server.digests.peers import Stuck
from pyraft_fast._server.repair import repair
from pyraft_fast._storage.snapshot import read_items
from pyraft_fast._store import repairs
from pyraft_fast._store.repairs import REPAIR, Declaration
from pyraft_fast._store.script_cache import sha_of
from pyraft_fast._store.targets import SYSTEM_TARGET
from tests.unit.server.fake import FakeNode, eventually, service
from tests.unit.server.fake_peers import apply, join_others, other_sum, receive, started

OURS = "return redis.call('set', 'ours', 1)"
THEIRS = "return redis.call('set', 'theirs', 1)"
NEVER_MS = 2**60


def do_stamp_anew(node: Any, words: Any) -> int:
    node.data["stamp"] = 2
    return 2


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repair, "POLL_SECONDS", 0.005)
    monkeypatch.setattr(repair, "LEADER_SECONDS", 0.0)


def declare(node: FakeNode, number: int, **changed: Any) -> None:
    running_digest = service(node).replica.checks.monitor.running_digest
    declaration = Declaration(
        number, NEVER_MS, "2", running_digest.index, [*running_digest.saved()], True, "", "why"
    )
    apply(node, [REPAIR, *declaration._replace(**changed)], offset=SYSTEM_TARGET)


def suspend(node: FakeNode, name: str) -> None:
    for _ in range(2):
        declare(node, node.in_loop(lambda: node.store.databases.repairs.count) + 1, culprit=name)


def all_differ(node: FakeNode, *odd: str, stuck: str = "23") -> None:
    """Nodes 2 and 3 have other results for these commands of the last entry, and are stuck."""
    running_digest = service(node).replica.checks.monitor.running_digest
    index, every = running_digest.index, running_digest.all and other_sum(node)
    same = [
        one for name, one in zip(*running_digest.details(index), strict=True) if name not in odd
    ]
    for nid in "23":
        receive(node, nid, DigestReport(running_digest.mode, index, other_sum(node), every, []))
        receive(node, nid, DigestReply(index, index, [(index, 1)], [*same, 1]))
    for nid in stuck:
        note = Stuck().encode(ties.Testimony(index, index, 0, [], [(index, int(nid))], {}))
        node.in_loop(lambda nid=nid, note=note: node.consensus().events.note(nid, note))


def info(node: FakeNode) -> dict[str, Any]:
    return node.in_loop(node.store.databases.repairs.info)


def script(text: str) -> str:
    return f"script {sha_of(text)}"


@pytest.mark.parametrize(
    ("mode", "odd", "suspended"),
    [
        ("sampled", [script(THEIRS), script(OURS), "stamp"], [script(THEIRS)]),
        ("all", ["eval", script(THEIRS), script(OURS), "stamp"], [script(THEIRS)]),
        ("sampled", ["stamp"], ["stamp"]),
        ("all", ["set", "stamp"], []),
    ],
)
def test_only_the_first_handler_or_script_that_differs_is_suspended(
    tmp_path: Path, mode: str, odd: list[str], suspended: list[str]
) -> None:
    with started(tmp_path, digests=mode) as node:
        join_others(node)
        apply(node, ["set", "a", "1"], ["eval", THEIRS, "0"], ["eval", OURS, "0"], ["stamp"])
        all_differ(node, *odd)
        eventually(lambda: info(node)["repairs_uncleared"])
        assert info(node)["commands_suspended"] == suspended
        assert service(node).front.gate.loading, "no majority has the declared data yet"


def test_a_tie_waits_for_a_silent_voter_or_for_the_operator(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repair, "HELP_SECONDS", 0.05)
    monkeypatch.setattr(peers, "STUCK_SECONDS", 60)
    with started(tmp_path) as node:
        join_others(node)
        apply(node, ["stamp"])
        all_differ(node, "stamp", stuck="2")
        eventually(lambda: any("First start node 3" in line for line in node.lines))
        assert not info(node)["repairs_uncleared"]
        with node.client() as client:
            assert client.ask("RAFT.ACCEPT") == "OK"
        eventually(lambda: info(node)["repairs_uncleared"])


def test_a_majoritys_declaration_overrules_no_node_that_differs_only_later(tmp_path: Path) -> None:
    with started(tmp_path) as node:
        join_others(node)
        apply(node, ["stamp"])
        running_digest = service(node).replica.checks.monitor.running_digest
        at, sums = running_digest.index, [*running_digest.saved()]
        apply(node, ["stamp"])
        receive(node, "2", DigestReport("sampled", running_digest.index, other_sum(node), None, []))
        declare(node, 1, at=at, sums=sums)
        assert info(node)["repairs_uncleared"] and not service(node).replica.agreement.stall


def test_the_setting_makes_a_node_stop_instead(tmp_path: Path) -> None:
    with started(tmp_path, on_divergence="stop") as node:
        join_others(node)
        apply(node, ["stamp"])
        all_differ(node, "stamp")
        eventually(lambda: node.failures)
        assert node.failures[0][1] == EXIT_DIVERGED and not info(node)["repairs_uncleared"]


def test_a_second_or_late_declaration_has_no_effect(tmp_path: Path) -> None:
    with started(tmp_path) as node:
        declare(node, 1, text="first")
        declare(node, 1, text="second", sums=[*other_sum(node)])
        declare(node, 2, text="late", sums=[*other_sum(node)], deadline_ms=1)
        assert (info(node)["repairs_uncleared"], info(node)["last_repair"]) == (1, "first")
        assert not service(node).replica.agreement.stall


def test_a_suspension_ends_with_other_code_or_on_request(tmp_path: Path) -> None:
    with started(tmp_path) as node, node.client() as client:
        assert client.ask("stamp") == 1
        suspend(node, "stamp")
        suspend(node, script(THEIRS))
        wrapped = "RAFT.ONCE s 1 2000000 stamp"
        for command in ("stamp", wrapped, f'EVAL "{THEIRS}" 0', f"EVALSHA {sha_of(THEIRS)} 0"):
            assert "is suspended" in str(client.ask(command))
        assert client.ask(f'EVAL "{OURS}" 0') == "OK"
        node.worker.handler["stamp"] = [do_stamp_anew, "we", 0, 0]
        assert client.ask("stamp") == 2
        assert info(node)["commands_suspended"] == [script(THEIRS)]
        suspend(node, "stamp")
        assert client.ask("RAFT.REPAIR RESUME", "stamp", f'EVAL "{THEIRS}" 0') == ["OK", 2, "OK"]


def test_a_difference_long_ago_is_forgotten(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repairs, "RECURS_MS", 0)
    with started(tmp_path) as node:
        suspend(node, "stamp")
        suspend(node, script(OURS))
        assert info(node)["commands_suspended"] == []
        keys = node.in_loop(lambda: [*node.store.databases.enter(repairs.RECORD).data])
        assert keys == ["count", "last", repairs.SUSPECT + script(OURS)]


def test_the_oldest_suspensions_make_room(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(repairs, "SUSPENDED_MAX", 2)
    with started(tmp_path) as node:
        for name in "abc":
            suspend(node, f"script {name}")
        assert info(node)["commands_suspended"] == ["script b", "script c"]


def test_a_repair_is_shown_until_it_is_cleared(tmp_path: Path) -> None:
    with started(tmp_path) as node, node.client() as client:
        declare(node, 1)
        log = node.log
        eventually(lambda: log.snapshots)
    with started(tmp_path, log) as node, node.client() as client:
        shown = client.ask("INFO raft")
        assert "raft_repairs_uncleared:1\r\nraft_last_repair:data were repaired;" in shown
        assert "raft_last_repair:why\r\n" in client.ask("INFO details")
        eventually(lambda: any("data were repaired: why" in line for line in node.lines))
        assert "syntax" in str(client.ask("RAFT.REPAIR CLAER"))
        assert "no new results" in str(client.ask("RAFT.ACCEPT"))
        assert client.ask("RAFT.REPAIR CLEAR") == "OK"
        assert "raft_repairs_uncleared:0\r\n" in client.ask("INFO raft")


def test_an_outvoted_node_keeps_its_data_aside_and_stops_the_second_time(tmp_path: Path) -> None:
    kept = tmp_path / "raft_1.discarded.dat"
    with started(tmp_path) as node, node.client() as client:
        join_others(node)
        apply(node, ["stamp"])
        node.in_loop(service(node).replica.checks.monitor.tick)
        declare(node, 1, sums=[*other_sum(node)])
        assert client.ended()
        eventually(kept.exists)
        assert {"key", "stamp"} <= {item.key for item in read_items(str(kept))}
        replica = service(node).replica
        assert replica.agreement.stall and not node.log.snapshots and not node.failures
        reports = [decode(note) for _, note in node.log.notes if note[1:3] == b"\0\1"]
        assert max(one.index for one in reports) < replica.checks.monitor.running_digest.index, (
            "it is no source"
        )
        node.in_loop(
            lambda: (
                replica.agreement.stall.end(),
                setattr(replica.log.applier, "index", replica.checks.monitor.running_digest.index),
            )
        )
        declare(node, 2, sums=[*other_sum(node)])
        eventually(lambda: node.failures)
        assert "differ from the majority's again: why" in node.failures[0][0]


def test_the_last_member_keeps_its_data_if_a_removed_node_has_declared_others(
    tmp_path: Path,
) -> None:
    with started(tmp_path, digests="all") as node:
        apply(node, ["set", "key", "value"])
        since, total = service(node).replica.checks.monitor.running_digest.sampled
        declare(node, 1, sums=[since, total ^ 1], is_majority=False)
        assert any("this node's are kept" in line for line in node.lines)
        eventually(lambda: not service(node).front.gate.loading)
        with node.client() as client:
            assert client.ask("GET key") == "value"
        assert not node.failures


def one_differs(node: FakeNode, odd: str) -> None:
    """Node 3 has another result for this command of the last entry, and node 2 has ours."""
    running_digest, count = (
        service(node).replica.checks.monitor.running_digest,
        info(node)["repairs_uncleared"],
    )
    index = running_digest.index
    same = [one for name, one in zip(*running_digest.details(index), strict=True) if name != odd]
    receive(node, "3", DigestReport(running_digest.mode, index, other_sum(node), None, []))
    receive(node, "3", DigestReply(index, index, [(index, 1)], [*same, 1]))
    receive(node, "2", node.in_loop(service(node).replica.checks.monitor.comparer.report))
    eventually(lambda: info(node)["repairs_uncleared"] > count)


def test_a_script_that_differs_twice_on_a_minority_is_suspended(tmp_path: Path) -> None:
    with started(tmp_path) as node:
        join_others(node)
        for suspended in ([], [script(OURS)]):
            apply(node, ["eval", OURS, "0"])
            one_differs(node, script(OURS))
            assert info(node)["commands_suspended"] == suspended
