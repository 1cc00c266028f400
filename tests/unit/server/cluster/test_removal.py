"""A removed node answers all waiting commands at once, and reports that it was removed."""

import json
import time
from pathlib import Path

import pytest

from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._native import _entry
from pyraft_fast._raft.membership import VOTER, Member, Membership
from pyraft_fast.errors import ClusterDown
from tests.unit.server.fake import Client, FakeLog, FakeNode, running
from tests.unit.server.removal import OUT, REFUSED, leave


def with_members() -> FakeLog:
    log = FakeLog()
    members = tuple(Member(n, f"127.0.0.1:{n}", 76 + int(n), VOTER) for n in "12")
    log.append(Membership(9, members).encode(), 0, kind=_entry.KIND_CONFIG)
    return log


def test_reads_and_writes_are_refused_at_once(tmp_path: Path) -> None:
    with running(tmp_path, with_members()) as node, node.client() as client:
        assert client.ask("SET key value") == "OK"
        leave(node)
        refused = client.ask("SET key other", "GET key", "PING", "INCR n")
        assert refused == [REFUSED, REFUSED, "PONG", REFUSED]
        for words in (["SET", "key", "v"], ["GET", "key"]):
            with pytest.raises(ClusterDown, match="was removed from the cluster"):
                node.engine.calls.submit(words).get(10)


@pytest.mark.parametrize("reads", ["linearizable", "local"])
def test_local_reads_are_refused_too(tmp_path: Path, reads: str) -> None:
    with running(tmp_path, with_members(), reads=reads) as node, node.client() as client:
        leave(node)
        assert client.ask("GET key") == REFUSED


def test_pending_commands_are_answered_on_removal(tmp_path: Path) -> None:
    """Writes that were sent may have been accepted before the removal. The rest had no effect."""
    log = with_members()
    with running(tmp_path, log) as node:
        with node.client() as first:
            first.ask("GET none")
        log.commit = log.answer_reads = False
        with node.client() as writer, node.client() as reader:
            writer.send("SET key value")
            reader.send("GET key")
            await_sent(log, 1)
            leave(node)
            assert reader.reply() == REFUSED
            said = writer.reply()
        assert said.startswith("-UNCERTAIN this node was removed"), said


def test_unsent_writes_surely_did_not_happen(tmp_path: Path) -> None:
    log = with_members()
    with running(tmp_path, log) as node, node.client() as client:
        no_leader = RoleStatus("follower", 2, "", "", False)
        node.in_loop(lambda: node.consensus().events.role(no_leader))
        client.send("SET key value")
        ping(node)
        leave(node)
        assert client.reply() == REFUSED
        assert log.proposals == []


def test_a_write_that_committed_before_the_removal_is_answered(tmp_path: Path) -> None:
    log = with_members()
    log.commit = False
    with running(tmp_path, log) as node, node.client() as client:
        client.send("INCR n")
        await_sent(log, 1)

        def commit_and_leave() -> None:
            log.commit_kept()
            consensus = node.consensus()
            while consensus.published is not None and consensus.published < len(log.records):
                consensus.queue.append(log.records[consensus.published])
                consensus.published += 1
            consensus.events.role(OUT)

        node.in_loop(commit_and_leave)
        assert client.reply() == 1


def test_a_removed_node_reports_its_removal(tmp_path: Path) -> None:
    with running(tmp_path, with_members()) as node, node.client() as client:
        client.ask("GET key")
        assert lines(client, "INFO raft")["raft_voters"] == "1,2"
        leave(node)
        info = lines(client, "INFO raft")
        assert (info["raft_role"], info["raft_voters"]) == ("removed", "2")
        assert client.ask("ROLE")[3] == "removed"
        cluster = lines(client, "CLUSTER INFO")
        assert (cluster["cluster_state"], cluster["cluster_my_role"]) == ("fail", "removed")
        (own,) = (line for line in client.ask("CLUSTER NODES").splitlines() if "myself" in line)
        assert own.endswith("myself,slave,fail - 0 0 3 disconnected")
        assert list(json.loads(client.ask("RAFT INFO"))["peers"]) == ["2"]


def test_a_consensus_process_that_starts_anew_may_let_it_in_again(tmp_path: Path) -> None:
    """The new process asks again, and is told again if the node is still removed."""
    log = with_members()
    with running(tmp_path, log) as node, node.client() as client:
        leave(node)
        assert client.ask("GET key") == REFUSED
        node.in_loop(lambda: node.consensus().die())
        assert client.ask("SET key value") == "OK"
        leave(node)
        assert client.ask("SET key value") == REFUSED


@pytest.mark.parametrize("reads", ["local", "max-age:60000"])
def test_a_refusal_is_for_what_waits_and_not_for_later_reads(tmp_path: Path, reads: str) -> None:
    """Reads that need no round share one group. The node is removed during a load, then rejoins."""
    with running(tmp_path, with_members(), reads=reads) as node, node.client() as client:
        client.ask("SET key value")
        client.ask("GET key")
        service = node.engine.thread.service
        assert service is not None

        def load(is_loading: bool) -> None:
            service.replica.state.is_loading = service.front.gate.loading = is_loading

        node.in_loop(lambda: load(True))
        call = node.in_loop(lambda: node.engine.calls.submit(("get", "key")))
        leave(node)
        with pytest.raises(ClusterDown, match="was removed from the cluster"):
            call.get(5)
        node.in_loop(lambda: load(False))
        node.in_loop(lambda: node.consensus().die())
        client.ask("SET key value")
        assert client.ask("GET key") == "value"


def ping(node: FakeNode) -> None:
    """Make a round trip, so that everything sent earlier has arrived."""
    with node.client() as client:
        assert client.ask("PING") == "PONG"


def await_sent(log: FakeLog, count: int) -> None:
    deadline = time.monotonic() + 60
    while len(log.proposals) < count:
        assert time.monotonic() < deadline, "the batch was not sent"


def lines(client: Client, command: str) -> dict[str, str]:
    rows = client.ask(command).splitlines()
    return dict(row.split(":", 1) for row in rows if ":" in row)
