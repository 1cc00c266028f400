"""Replies wait on the output stage for the end of the turn, but never for a slow command."""

import contextlib

import pytest

from pyraft_fast._server.bounds import bounds
from tests.unit.server.fake import running, service

MANY = " ".join(map(str, range(2000)))


class Clients:
    """Connections whose input the test delivers itself, so that it decides what shares a turn."""

    def __init__(self, node, sockets):
        self.node = node
        self.sockets = sockets
        clients = service(node).front.clients
        self.connections = [clients[client.ask("CLIENT ID")] for client in sockets]

    def turn(self, *inputs):
        """Deliver (client, line) pairs. Returns who has unsent replies after the last of them."""

        def deliver():
            for number, line in inputs:
                protocol = self.connections[number].transport.get_protocol()
                protocol.data_received(line.encode() + b"\r\n")
            return self.unsent()

        return self.node.in_loop(deliver)

    def unsent(self):
        return [number for number, client in enumerate(self.connections) if client.out]

    def reply(self, number):
        return self.sockets[number].reply()


@pytest.fixture
def clients(tmp_path):
    with running(tmp_path, reads="local") as node, contextlib.ExitStack() as stack:
        sockets = [stack.enter_context(node.client()) for _ in range(bounds.staged_clients_max + 2)]
        sockets[-1].ask("SET k v", f"RPUSH long {MANY}", f"SADD large {MANY}", "SADD small a")
        yield Clients(node, sockets)


def test_the_replies_of_a_turn_leave_together_at_its_end(clients):
    assert clients.turn((0, "GET k"), (1, "PING"), (2, "NOSUCH")) == [0, 1, 2]
    assert [clients.reply(0), clients.reply(1), clients.reply(2)[:4]] == ["v", "PONG", "-ERR"]


def test_a_full_stage_is_sent_before_the_turn_ends(clients):
    count = bounds.staged_clients_max
    assert clients.turn(*((number, "GET k") for number in range(count + 1))) == [count]
    assert [clients.reply(number) for number in range(count + 1)] == ["v"] * (count + 1)


def test_a_lone_client_gets_its_reply_at_once(clients):
    clients.turn((0, "GET k"))
    assert clients.turn((0, "GET k")) == []


@pytest.mark.parametrize(
    "line", ["GET k", "LRANGE long 0 9", "LRANGE long -5 -1", "SMEMBERS small", "LRANGE long a b"]
)
def test_replies_stay_during_a_quick_read(clients, line):
    assert clients.turn((0, "GET k"), (1, line)) == [0, 1]


@pytest.mark.parametrize(
    "line",
    [
        "KEYS *",
        "LRANGE long 0 -1",
        "LRANGE long 0 199",
        pytest.param("MGET" + " k" * 200, id="MGET of many"),
        "SMEMBERS large",
        "SUNION small large",
        "EVAL_RO 'return 1' 0",
        "INFO",
        "GET k\r\nKEYS *",
    ],
)
def test_replies_leave_before_a_command_that_may_be_slow(clients, line):
    assert clients.turn((0, "GET k"), (1, line)) == [1]


def test_replies_leave_before_a_handler_of_the_program_starts(clients):
    clients.node.worker.handler["unsent"] = [lambda node, words: clients.unsent(), "r", 0, 0]
    clients.turn((0, "GET k"), (1, "UNSENT"))
    assert clients.reply(1) == []


def test_replies_leave_before_any_other_callback(clients):
    seen = []

    def read_then_call():
        protocol = clients.connections[0].transport.get_protocol()
        service(clients.node).front.loop.call_soon(lambda: seen.append(clients.unsent()))
        protocol.data_received(b"GET k\r\n")
        return clients.unsent()

    assert clients.node.in_loop(read_then_call) == [0]
    clients.node.in_loop(bool)
    assert seen == [[]]


def test_quit_closes_the_connection_after_its_staged_replies(clients):
    clients.turn((0, "GET k"), (1, "GET k"), (0, "QUIT\r\nGET k"))
    assert [clients.reply(0), clients.reply(0), clients.reply(1)] == ["v", "OK", "v"]
    assert clients.sockets[0].ended()
