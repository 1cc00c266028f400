"""Clients that send further commands before they have read their answers."""

import socket

import pytest

from pyraft_fast._server.bounds import bounds
from tests.unit.server.fake import eventually, running, service

PAGE = "x" * 20_000


@pytest.fixture
def node(tmp_path):
    with running(tmp_path) as started:
        yield started


def parked(node, client, *lines):
    client.send(*lines)
    eventually(lambda: node.in_loop(service(node).waits.count_parked))


def test_a_pipeline_that_is_written_before_it_is_read_is_answered(node):
    with node.client() as client:
        client.send(*[f"echo {PAGE}"] * 2000, "incr n")
        client.socket.shutdown(socket.SHUT_WR)
        assert [client.reply() for _ in range(2001)] == [*[PAGE] * 2000, 1]
        assert client.ended()


def test_a_pipeline_past_the_limit_ends_with_an_error(node, monkeypatch):
    monkeypatch.setattr(bounds, "input_bytes_max", 1 << 20)
    with node.client() as client:
        client.send(*[f"echo {PAGE}"] * 2000, "incr n")
        while (answer := client.reply()) == PAGE:
            continue
        assert "send shorter pipelines" in answer
    assert not node.data


@pytest.mark.parametrize("command", ["blpop q 0", "blmove q to left left 0", "blmpop 0 1 q left"])
def test_a_client_that_leaves_with_a_command_behind_its_wait_gets_no_job(node, command):
    with node.client() as worker:
        parked(node, worker, command, "set behind 1")
    eventually(lambda: not service(node).front.clients)
    with node.client() as client:
        assert client.ask("rpush q job") == 1
        assert client.ask("llen q", "get behind") == [1, None]


def test_commands_that_arrive_during_a_wait_run_after_it(node):
    with node.client() as worker, node.client() as client:
        parked(node, worker, "blpop q 0", "incr n")
        worker.send("incr n")
        client.ask("rpush q job")
        assert [worker.reply() for _ in range(3)] == [["q", "job"], 1, 2]


def test_a_pusher_does_not_overtake_a_waiting_client(node):
    with node.client() as worker, node.client() as client:
        parked(node, worker, "blpop q 0")
        client.send("rpush q job", "blpop q 0")
        assert worker.reply() == ["q", "job"]


def test_an_element_that_is_promised_to_a_waiting_client_is_not_counted(node):
    with node.client() as worker, node.client() as client:
        parked(node, worker, "blpop q 0")
        node.log.commit = False
        node.log.append_commands(["rpush", "q", "job"])
        node.in_loop(node.consensus().pump)
        eventually(lambda: node.log.kept)
        client.send("llen q")
        eventually(lambda: len(node.log.kept) == 2)
        node.in_loop(lambda: (node.log.commit_kept(), node.consensus().pump()))
        assert (client.reply(), worker.reply()) == (0, ["q", "job"])


@pytest.mark.parametrize("command", ["blpop a b 0", "blmpop 0 2 a b left", "brpoplpush b to 0"])
def test_a_key_that_changes_its_type_does_not_end_a_wait(node, command):
    with node.client() as worker, node.client() as client:
        parked(node, worker, command)
        for line in ("set a text", "set b text", "del b", "rpush b job"):
            client.ask(line)
        assert "job" in str(worker.reply())


@pytest.mark.parametrize(
    ("command", "code"),
    [("del s", "-NOGROUP"), ("set s text", "-WRONGTYPE"), ("flushall", "-NOGROUP")],
)
def test_a_consumer_learns_that_its_stream_is_gone(node, command, code):
    with node.client() as worker, node.client() as client:
        client.ask("xgroup create s g $ mkstream")
        parked(node, worker, "xreadgroup group g c block 0 streams s >")
        client.ask(command)
        assert worker.reply().startswith(code)


@pytest.mark.parametrize("first", ["get k", "set k 1"])
def test_questions_about_the_node_work_in_a_transaction(node, first):
    with node.client() as client:
        number = client.ask("client id")
        lines = first, "time", "client id", "config get timeout", "pubsub numpat"
        _, now, *rest = client.ask("multi", *lines, "exec")[-1]
        assert (len(now), rest) == (2, [number, ["timeout", "0"], 0])
