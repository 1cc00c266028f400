"""The monitor in a node with fake peers: what it sends, and what it says when it stops the node."""

import re
from pathlib import Path

import pytest

from pyraft_fast._server.digests.comparer import DigestReply, DigestReport, DigestRequest, decode
from pyraft_fast._server.digests.marker import mark_diverged
from pyraft_fast._server.digests.monitor import EXIT_DIVERGED
from pyraft_fast._server.digests.running_digest import ALL
from pyraft_fast.errors import StartError
from tests.e2e.cluster import eventually
from tests.unit.server.fake import FakeLog, FakeNode, running, service
from tests.unit.server.fake_peers import of_three, receive


def twin(node: FakeNode, wrong: bool = False) -> DigestReport:
    """The report that a peer would send. With `wrong`, that peer has different data."""
    monitor = service(node).replica.checks.monitor
    running_digest = monitor.running_digest
    every = running_digest.all
    assert every is not None
    if not wrong:
        return DigestReport(ALL, running_digest.index, running_digest.sampled, every, [])
    other = (every[0], every[1] ^ 1)
    pairs = [(running_digest.index, (running_digest.digest_of(running_digest.index) or 0) ^ 1)]
    return DigestReport(ALL, running_digest.index, running_digest.sampled, other, pairs)


def test_in_mode_all_an_answer_waits_for_the_majority(tmp_path: Path) -> None:
    log = FakeLog()
    of_three(log)
    with running(tmp_path, log, digests="all") as node, node.client() as client:
        client.send("set key value")
        eventually(lambda: node.data.get("key") == "value")
        client.socket.settimeout(0.1)
        with pytest.raises(TimeoutError):
            client.socket.recv(1)
        client.socket.settimeout(10)
        receive(node, "2", node.in_loop(lambda: twin(node)))
        assert client.socket.recv(100) == b"+OK\r\n"
        assert service(node).replica.checks.monitor.info()["digests_agreed"] == 2


def test_an_answer_that_nobody_confirms_never_leaves(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("pyraft_fast._server.digests.held_replies.HELD_SECONDS_MAX", 0.15)
    log = FakeLog()
    of_three(log)
    with running(tmp_path, log, digests="all") as node, node.client() as client:
        client.send("set key value")
        future = node.request_async("set", "other", "value")
        assert "UNCERTAIN" in str(client.reply())
        with pytest.raises(Exception, match="no majority confirmed"):
            future.get(10)


@pytest.mark.parametrize("mode", ["sampled", "all", "off"])
def test_a_single_node_holds_back_no_reply(tmp_path: Path, mode: str) -> None:
    with running(tmp_path, digests=mode) as node, node.client() as client:
        assert client.ask("set key value", "get key") == ["OK", "value"]
        assert not node.log.notes


def test_a_node_in_the_minority_answers_nothing_and_fails(tmp_path: Path) -> None:
    """The other nodes have not said that their release can repair."""
    log = FakeLog()
    of_three(log)
    with (
        running(tmp_path, log, digests="all", on_divergence="stop") as node,
        node.client() as client,
    ):
        client.send("set key value", "incr number")
        eventually(lambda: node.data.get("number") == "1")
        wrong = node.in_loop(lambda: twin(node, wrong=True))
        index = wrong.index
        details = service(node).replica.checks.monitor.running_digest.details(index)
        receive(node, "2", wrong)
        receive(node, "2", DigestReply(index, index, wrong.pairs, [*details.digests[:-1], 5]))
        receive(node, "3", wrong)
        assert all("UNCERTAIN" in str(client.reply()) for _ in range(2)) and client.ended()
        eventually(lambda: node.failures)
        ((text, status),) = node.failures
        assert status == EXIT_DIVERGED
        assert (tmp_path / "raft_1.diverged").read_text().startswith("data differ from those of")
        assert f"nodes 2, 3: in entry {index}, 'incr' had a different result" in text
        assert "Keep this node's files" in text
        assert not re.search("delete|empty|those of the majority", text), "2 and 3 may differ too"


def test_without_an_answer_all_handlers_of_the_entry_are_named(tmp_path: Path) -> None:
    log = FakeLog()
    of_three(log)
    with running(tmp_path, log, digests="all", on_divergence="stop") as node:
        log.append_commands(["set", "key", "value"], ["lpush", "list", "a"])
        node.in_loop(node.consensus().pump)
        eventually(lambda: "list" in node.data)
        wrong = node.in_loop(lambda: twin(node, wrong=True))
        receive(node, "2", wrong)
        receive(node, "3", wrong)
        eventually(lambda: node.failures)
        assert "one of 'lpush', 'set' had a different result" in node.failures[0][0]


def test_the_first_difference_is_found_although_a_later_one_shows_first(tmp_path: Path) -> None:
    log = FakeLog()
    of_three(log)
    with running(tmp_path, log, digests="all") as node:
        for number in range(5):
            log.append_commands(["set", "key", str(number)])
        node.in_loop(node.consensus().pump)
        eventually(lambda: node.data.get("key") == "4")
        receive(node, "2", node.in_loop(lambda: twin(node, wrong=True)))
        known = service(node).replica.checks.monitor.running_digest.between(1, 6, 10)
        theirs = [(index, digest if index < 4 else 5) for index, digest in known]
        receive(node, "2", DigestReply(1, 6, theirs, []))
        asked = {decode(note) for nid, note in node.log.notes if nid == "2"}
        assert asked == {DigestRequest(1, 6), DigestRequest(4, 4)}
        receive(node, "2", DigestReply(4, 4, [(4, 5)], [7]))
        search = service(node).replica.checks.monitor.search
        assert search.describe([]) == "in entry 4, 'set' had a different result"


def test_a_node_in_the_majority_names_the_odd_one_once(tmp_path: Path) -> None:
    log = FakeLog()
    of_three(log)
    with running(tmp_path, log, digests="all") as node:
        log.append_commands(["set", "key", "value"])
        node.in_loop(node.consensus().pump)
        eventually(lambda: "key" in node.data)
        good = node.in_loop(lambda: twin(node))
        wrong = node.in_loop(lambda: twin(node, wrong=True))
        receive(node, "2", good)
        receive(node, "3", wrong)
        receive(node, "3", wrong)
        lines = [line for line in node.lines if "node 3 has differed" in line]
        assert len(lines) == 1 and "since entry 2" in lines[0]
        assert not node.failures


def test_a_question_is_answered_from_what_is_known(tmp_path: Path) -> None:
    log = FakeLog()
    of_three(log)
    with running(tmp_path, log, digests="all") as node:
        log.append_commands(["set", "key", "value"])
        node.in_loop(node.consensus().pump)
        eventually(lambda: "key" in node.data)
        for low, high in ((1, 2), (2, 2), (50, 50)):
            receive(node, "3", DigestRequest(low, high))
        notes = [decode(note) for nid, note in node.log.notes if nid == "3"]
        wide, narrow, unknown = notes
        assert isinstance(wide, DigestReply) and [index for index, _ in wide.pairs] == [1, 2]
        assert isinstance(narrow, DigestReply) and len(narrow.commands) == 1
        assert unknown == DigestReply(50, 50, [], [])
        node.in_loop(lambda: node.consensus().events.note("3", b"\xc1"))
        assert not node.failures, "nonsense is ignored"


def test_info_shows_the_state_of_the_digests(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("set key value")
        text = client.ask("info raft")
        assert re.search(r"raft_digests:sampled\r\nraft_digests_count:\d+\r\n", text)
        assert "raft_digests_differing:\r\n" in text


def test_a_marked_node_does_not_start_until_the_mark_is_gone(tmp_path: Path) -> None:
    mark_diverged(str(tmp_path), "1", "data differ\nat entry 7")
    with (
        pytest.raises(StartError, match=r"data differ at entry 7\. Keep this node's files"),
        running(tmp_path),
    ):
        raise AssertionError("started")
    (tmp_path / "raft_1.diverged").unlink()
    with running(tmp_path) as node, node.client() as client:
        assert client.ask("ping") == "PONG"
