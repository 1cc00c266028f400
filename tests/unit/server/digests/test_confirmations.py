"""Output waits for a majority after a handler's write, in a node with fake peers."""

import copy
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast._ipc.notes import REPORT_PREFIX
from pyraft_fast._ipc.pipe import RoleStatus
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.digests import confirmations, held_replies
from pyraft_fast._server.digests.comparer import DigestReport, decode
from pyraft_fast._server.digests.running_digest import SAMPLE_EVERY, SAMPLED
from pyraft_fast.errors import TryAgain, Uncertain
from tests.unit.server.fake import Client, FakeNode, eventually, service
from tests.unit.server.fake_peers import apply, join_others, other_sum, receive, started


@pytest.fixture
def node(tmp_path: Path) -> Iterator[FakeNode]:
    with started(tmp_path) as node:
        join_others(node)
        yield node


def report(node: FakeNode, **changed: object) -> DigestReport:
    digest = service(node).replica.checks.monitor.running_digest
    own = node.in_loop(lambda: DigestReport(SAMPLED, digest.index, digest.sampled, None, []))
    return copy.replace(own, **changed)


def sent_to(node: FakeNode, nid: str) -> list[DigestReport]:
    notes = [note for to, note in list(node.log.notes) if to == nid]
    return [decode(note) for note in notes if note.startswith(REPORT_PREFIX)]


def await_held(node: FakeNode, count: int) -> None:
    clients = service(node).front.clients
    eventually(lambda: sum(bool(one.unconfirmed) for one in list(clients.values())) == count)


def is_silent(node: FakeNode, client: Client) -> bool:
    node.in_loop(lambda: None)
    client.socket.settimeout(0)
    try:
        client.socket.recv(1)
    except BlockingIOError:
        return True
    finally:
        client.socket.settimeout(10)
    return False


def test_all_output_waits_until_a_majority_has_the_handlers_outcome(node: FakeNode) -> None:
    with node.client() as writer, node.client() as reader, node.client() as subscriber:
        subscriber.ask("SUBSCRIBE news")
        writer.send("stamp", "PUBLISH news hello")
        await_held(node, 2)
        reader.send("GET key", "PING")
        call = node.request_async("get", "stamp")
        await_held(node, 3)
        assert sent_to(node, "2")[0].until

        receive(node, "2", report(node, excluded=["1"]))
        receive(node, "3", report(node, sampled=other_sum(node)))
        assert all(is_silent(node, one) for one in (writer, reader, subscriber))
        assert not call.done()

        receive(node, "2", report(node))
        assert [writer.reply(), reader.reply(), reader.reply()] == [1, "value", "PONG"]
        assert subscriber.reply() == ["message", "news", "hello"]
        assert str(call.get(10)) == "1"


def test_a_follower_asks_the_leader_even_if_another_voter_was_quicker(node: FakeNode) -> None:
    receive(node, "2", report(node))
    follower = RoleStatus("follower", service(node).replica.role.term, "3", "127.0.0.1:3", True)
    node.in_loop(lambda: node.consensus().events.role(follower))
    with node.client() as client:
        client.send("stamp")
        await_held(node, 1)
        # Only the first request counts, since a later sweep asks both voters anyway.
        notes = node.in_loop(node.log.notes.copy)
        asked = [to for to, note in notes if to and note.startswith(REPORT_PREFIX)]
        assert asked[:2] == ["2", "3"]


def test_scripts_and_built_in_writes_wait_for_nobody(node: FakeNode) -> None:
    with node.client() as client:
        assert client.ask("SET a 1", """EVAL "return redis.call('set', 'b', 1)" 0""") == [
            "OK",
            "OK",
        ]
    assert not sent_to(node, "2") and not sent_to(node, "3")


def test_an_operator_reaches_a_node_that_nobody_confirms(node: FakeNode) -> None:
    apply(node, ["stamp"])
    with node.client() as client:
        assert client.ask("PING") == "PONG"
        assert "raft_digests" in client.ask("INFO raft")
        assert "no new results" in str(client.ask("RAFT.ACCEPT"))


def test_an_unconfirmed_write_is_uncertain_and_a_read_may_be_repeated(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(held_replies, "HELD_SECONDS_MAX", 0.15)
    with node.client() as client:
        assert "UNCERTAIN no majority confirmed" in str(client.ask("stamp"))
        assert "TRYAGAIN no majority confirmed" in str(client.ask("GET key"))
        assert client.ask("PING") == "PONG"
    with pytest.raises(Uncertain):
        node.request_async("stamp").get(10)
    with pytest.raises(TryAgain):
        node.request_async("get", "key").get(10)
    assert sent_to(node, "3"), "the other voter was asked too"


def test_muted_commands_get_no_error(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(held_replies, "HELD_SECONDS_MAX", 0.15)
    with node.client() as client:
        client.send("CLIENT REPLY SKIP", "stamp", "GET key", "CLIENT REPLY OFF", "GET key")
        assert "TRYAGAIN" in str(client.reply())
        assert client.ask("CLIENT REPLY ON") == "OK"


def test_an_error_in_a_sampled_entry_waits_too(node: FakeNode) -> None:
    while (report(node).index + 2) % SAMPLE_EVERY:
        apply(node, ["set", "a", "1"])
    apply(node, ["stamp"])
    with node.client() as client:
        client.send("LPUSH stamp x")
        await_held(node, 1)
        receive(node, "2", report(node))
        assert "WRONGTYPE" in str(client.reply())


def test_a_reply_that_a_snapshot_overtakes_names_that_cause(node: FakeNode) -> None:
    monitor = service(node).replica.checks.monitor
    with node.client() as client:
        client.send("stamp")
        await_held(node, 1)
        node.in_loop(lambda: monitor.snapshot_loaded(True))
        assert "UNCERTAIN a snapshot install" in str(client.reply())


def test_held_output_pauses_a_pipeline(node: FakeNode) -> None:
    value = "x" * bounds.output_bytes_pause
    apply(node, ["set", "large", value], ["stamp"])
    with node.client() as client:
        client.send(*["GET large"] * 8)
        await_held(node, 1)
        (connection,) = service(node).front.clients.values()
        assert node.in_loop(connection.unsent_bytes) < 3 * len(value)
        receive(node, "2", report(node))
        assert all(client.reply() == value for _ in range(8))


def test_a_request_is_answered_as_soon_as_its_entry_is_applied(node: FakeNode) -> None:
    apply(node, ["stamp"])
    index = report(node).index + 1
    receive(node, "3", report(node, index=index, until=index))
    assert not sent_to(node, "3")
    apply(node, ["set", "a", "1"])
    assert [note.index for note in sent_to(node, "3")] == [index]


def test_a_request_that_looks_ahead_gets_a_report_after_each_handler(node: FakeNode) -> None:
    apply(node, ["stamp"])
    first = report(node).index
    receive(node, "3", report(node, until=first + 3))
    for words in (["stamp"], ["set", "a", "1"], ["stamp"], ["stamp"]):
        apply(node, words)
    assert [note.index - first for note in sent_to(node, "3")] == [0, 1, 3]


def test_a_silent_voter_is_excluded_until_it_is_heard(
    node: FakeNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    apply(node, ["stamp"])
    with monkeypatch.context() as patch:
        patch.setattr(confirmations, "REPORT_SECONDS", 0.0)
        node.in_loop(service(node).replica.checks.monitor.tick)
    receive(node, "2", report(node, until=1))
    assert sent_to(node, "2")[-1].excluded == ("3",)


def test_a_node_that_has_testified_confirms_nothing(node: FakeNode) -> None:
    with node.client() as client:
        client.send("stamp")
        await_held(node, 1)
        receive(node, "3", report(node, sampled=other_sum(node)))
        node.in_loop(service(node).replica.checks.monitor.confirmations.testify)
        receive(node, "2", report(node, until=1))
        assert is_silent(node, client)
        assert sent_to(node, "2")[-1].excluded == ("2", "3")


def test_a_testimony_ends_even_if_its_difference_was_never_logged(node: FakeNode) -> None:
    """A stalled node learns of a difference in silence, and testifies when it goes on."""
    node.in_loop(service(node).replica.checks.monitor.confirmations.testify)
    with node.client() as client:
        client.send("stamp")
        await_held(node, 1)
        receive(node, "2", report(node))
        assert client.reply() == 1
