"""What a node does about clients that are too many, or too slow to read."""

import contextlib
import resource
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyraft_fast._base.limits import FILES_KEPT, MIB
from pyraft_fast._native._resp import encode
from pyraft_fast._server.clients.features.subscriptions import SUBSCRIPTION_BYTES
from pyraft_fast._server.clients.sockets import acceptor
from pyraft_fast._server.process import standalone
from pyraft_fast._store.footprint import Footprint
from tests.unit.server.fake import Client, FakeNode, eventually, running, service

VALUE_BYTES = 24 * MIB  # far more than the kernel buffers


@pytest.fixture
def node(tmp_path: Path) -> Iterator[FakeNode]:
    with running(tmp_path) as made:
        made.engine.calls.submit(["SET", "large", "x" * VALUE_BYTES]).get()
        yield made


def stall(node: FakeNode, client: Client) -> None:
    """Ask for the large value, and wait until the node has produced the reply."""
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    connection = service(node).front.clients[client.ask("CLIENT ID")]
    client.send("GET large")
    eventually(lambda: connection.info.sent_bytes > VALUE_BYTES)


def gets_all(client: Client) -> bool:
    with contextlib.suppress(ConnectionError, AssertionError):
        return len(client.reply()) == VALUE_BYTES
    return False


def test_clients_are_evicted_when_together_they_exceed_the_limit(node: FakeNode) -> None:
    with node.client() as admin, node.client() as first, node.client() as second:
        assert admin.ask("CONFIG SET maxmemory-clients 30mb", "CLIENT NO-EVICT ON") == ["OK"] * 2
        for client in (admin, first, second):
            stall(node, client)
        eventually(lambda: service(node).front.stats.evicted)
        assert sorted(map(gets_all, (first, second))) == [False, True]
        assert gets_all(admin)
        assert "evicted_clients:1\r\n" in admin.ask("INFO stats")


def test_unfinished_commands_count_too(node: FakeNode) -> None:
    with node.client() as client:
        assert client.ask("CONFIG SET maxmemory 10gb maxmemory-clients 0%") == "OK"
        client.socket.sendall(b"*2\r\n$3\r\nGET\r\n$9999999\r\n" + bytes(2 * MIB))
        assert node.engine.calls.submit(["CONFIG", "SET", "maxmemory-clients", "1mb"]).get()
        with contextlib.suppress(ConnectionError):
            assert client.ended()
    assert service(node).front.stats.evicted == 1


LONG = "x" * 100_000
HOARDS = {
    "transaction": [["MULTI"], *[["SET", "k", LONG]] * 8],
    "short commands": [["MULTI"], *[["SET", "k", "v"]] * 3000],
    "watches": [["WATCH", f"{number}{LONG}"] for number in range(8)],
    "subscriptions": [["SUBSCRIBE", f"{number}{LONG}"] for number in range(8)],
    "prefixes": [["CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", f"{n}{LONG}"] for n in range(8)],
}


@pytest.mark.parametrize("name", [*HOARDS, "words of an unfinished command"])
def test_all_that_a_client_holds_counts(tmp_path: Path, name: str) -> None:
    with running(tmp_path) as node, node.client() as admin, node.client() as client:
        connection = service(node).front.clients[client.ask("CLIENT ID")]
        for words in HOARDS.get(name, ()):
            client.socket.sendall(encode(words))
            client.reply()
        if name not in HOARDS:
            client.socket.sendall(encode(["MSET", *[LONG] * 8, "k", "v"]).removesuffix(b"v\r\n"))
        eventually(lambda: 800_000 <= node.in_loop(lambda: connection.held_bytes()) < 1_200_000)
        assert admin.ask("CONFIG SET maxmemory-clients 500kb") == "OK"
        eventually(lambda: connection.transport is None)
        assert "evicted_clients:1\r\n" in admin.ask("INFO stats")


def test_a_client_holds_nothing_after_it_has_let_go(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        connection = service(node).front.clients[client.ask("CLIENT ID")]
        client.ask("WATCH k", "MULTI", "SET k v", "EXEC", "HELLO 3")
        client.ask("SUBSCRIBE a", "SUBSCRIBE b", "UNSUBSCRIBE b")
        assert node.in_loop(lambda: connection.held_bytes()) == 1 + SUBSCRIPTION_BYTES


def test_tracked_keys_are_invalidated_at_the_limit(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        client.ask("CONFIG SET maxmemory-clients 1mb", "CLIENT TRACKING ON")
        for number in range(30):
            client.socket.sendall(encode(["GET", f"{number}{LONG}"]))
            client.reply()
        assert len(service(node).front.host.store.changes.tracking._readers) == 10


def test_clients_are_evicted_before_keys(node: FakeNode, monkeypatch: pytest.MonkeyPatch) -> None:
    front = service(node).front
    with node.client() as slow, node.client() as admin:
        stall(node, slow)
        (held,) = (one.id for one in front.clients.values() if one.unsent_bytes())
        # As with a real transport, the memory is free only once the connection is gone.
        monkeypatch.setattr(Footprint, "used_bytes", lambda _: 99 * MIB * (held in front.clients))
        limits = "maxmemory 64mb maxmemory-policy allkeys-random maxmemory-clients 10%"
        assert admin.ask(f"CONFIG SET {limits}") == "OK"
        assert not gets_all(slow)
        assert admin.ask("SET tick 1", "EXISTS large") == ["OK", 1]


def test_the_timeout_closes_a_client_only_if_it_reads_nothing(node: FakeNode) -> None:
    front = service(node).front

    def wait_a_minute() -> None:
        for one in front.clients.values():
            one.info.seen -= 60
            one.info.read_at -= 60
        front.second_passed(50)

    with node.client() as stuck, node.client() as slow:
        for client in (stuck, slow):
            stall(node, client)
        first, second = front.clients.values()
        node.in_loop(lambda: front.second_passed(50))
        while first.transport is not None:  # the kernel may still take a little for it
            unsent = node.in_loop(lambda: second.unsent_bytes())
            while node.in_loop(lambda: second.unsent_bytes()) == unsent:
                assert slow.file.read(65536)
            node.in_loop(wait_a_minute)
        assert second.state.is_open


def test_the_command_raises_its_limit_and_config_shows_the_true_one(tmp_path: Path) -> None:
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    with running(tmp_path) as node, node.client() as client:
        # The node must accept this client before the limit drops. Earlier tests may have left so
        # many descriptors open that the lower limit leaves no room for it.
        assert client.ask("PING") == "PONG"
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (512, before[1]))
            assert client.ask("CONFIG GET maxclients") == ["maxclients", str(512 - FILES_KEPT)]
            standalone.raise_file_limit()
            soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
            assert soft == min(hard, standalone.FILES_MAX)
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, before)


def test_refused_clients_do_not_keep_descriptors_of_the_reserve(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with running(tmp_path) as node, contextlib.ExitStack() as stack:
        (port,) = service(node).ports._ports

        def crowd() -> tuple[list[Client], bool]:
            clients = [stack.enter_context(node.client()) for _ in range(20)]
            with socket.socket() as probe:
                lowest = probe.fileno()
            with monkeypatch.context() as patch:
                patch.setattr(acceptor.resource, "getrlimit", lambda _: (lowest + 1, 0))
                port._accept()
            with socket.socket() as probe:
                return clients, probe.fileno() == lowest

        clients, is_free = node.in_loop(crowd)
        assert is_free
        assert {one.reply() for one in clients} == {"-ERR max number of clients reached"}
        assert service(node).front.stats.rejected == 20
