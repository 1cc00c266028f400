"""The client port: which connections it accepts, and what it does when resources run out."""

import asyncio
import errno
import os
import resource
import socket
from collections.abc import Iterator
from typing import Any

import pytest
import uvloop

from pyraft_fast._server.clients.sockets import acceptor
from pyraft_fast._server.clients.sockets.acceptor import ClientPort
from tests.support.spies import spy
from tests.unit.server.socket_world import DrivenLoop, Recorder, world_on


@pytest.fixture(params=[asyncio.new_event_loop, uvloop.new_event_loop], ids=["asyncio", "uvloop"])
def world(request: pytest.FixtureRequest) -> Iterator[DrivenLoop]:
    with world_on(request.param) as world:
        yield world


class Port:
    """A client port, the protocols that it created, and its address."""

    def __init__(self, world: DrivenLoop, listener: Any) -> None:
        self.world = world
        self.listener = listener
        self.where = listener.getsockname()
        self.family = listener.family
        self.made: list[Recorder] = []
        self.port = ClientPort(world.loop, listener, self.make)

    def make(self) -> Recorder:
        self.made.append(Recorder())
        return self.made[-1]

    def connect(self) -> socket.socket:
        client = socket.socket(self.family)
        self.world.peers.append(client)
        client.connect(self.where)
        return client

    def serves(self, client: socket.socket) -> bool:
        """Whether data from this client arrive."""
        client.sendall(b"hello")
        self.world.run_until(lambda: any(one.got == b"hello" for one in self.made))
        (served,) = [one for one in self.made if one.got == b"hello"]
        served.got.clear()
        return True


class Listener:
    """A listening socket whose first calls to `accept` fail."""

    def __init__(self, sock: socket.socket, failures: list[int]) -> None:
        self.sock = sock
        self.failures = failures

    def accept(self) -> Any:
        if self.failures:
            raise OSError(self.failures.pop(0), "as asked for")
        return self.sock.accept()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.sock, name)


@pytest.fixture
def port(world: DrivenLoop) -> Iterator[Port]:
    port = Port(world, socket.create_server(("127.0.0.1", 0)))
    yield port
    port.port.close()


def test_connected_clients_stay_when_the_listener_closes(world: DrivenLoop, port: Port) -> None:
    clients = [port.connect() for _ in range(100)]
    assert all(port.serves(client) for client in clients)
    option = port.made[0].transport.get_extra_info("socket").getsockopt
    assert option(socket.IPPROTO_TCP, socket.TCP_NODELAY)
    assert option(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    assert option(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == acceptor.KEEPALIVE_SECONDS
    port.port.stop_accepting()
    port.port.stop_accepting()
    assert port.listener.fileno() == -1
    with pytest.raises(ConnectionRefusedError):
        port.connect()
    assert port.serves(clients[7])
    port.port.close()
    world.run_until(lambda: all(one.lost for one in port.made))
    assert clients[7].recv(1) == b""


def test_a_connection_that_died_in_the_queue_is_passed_over(world: DrivenLoop) -> None:
    listener = Listener(socket.create_server(("127.0.0.1", 0)), [errno.ECONNABORTED, errno.EPROTO])
    port = Port(world, listener)
    assert port.serves(port.connect())
    port.port.close()


def test_without_descriptors_nobody_comes_in_for_a_while(
    world: DrivenLoop, port: Port, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(acceptor, "PAUSE_SECONDS", 0.01)
    waits: list[Any] = []
    monkeypatch.setattr(ClientPort, "_pause_accepting", spy(ClientPort._pause_accepting, waits))
    inside, client = port.connect(), socket.socket()
    world.peers.append(client)
    assert port.serves(inside)

    async def crowd() -> None:
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        taken: list[int] = []
        resource.setrlimit(resource.RLIMIT_NOFILE, (client.fileno() + 20, hard))
        try:
            with pytest.raises(OSError, match="Too many open files"):
                while True:
                    taken.append(os.dup(client.fileno()))
            client.connect(port.where)
            await world.wait(lambda: len(waits) == 3)
            inside.sendall(b"still served")
            await world.wait(lambda: port.made[0].got == b"still served")
            assert len(port.made) == 1
        finally:
            for number in taken:
                os.close(number)
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))

    world.loop.run_until_complete(crowd())
    assert port.serves(client)
    lines = [record.getMessage() for record in caplog.records]
    assert lines == ["cannot accept more clients for now: Too many open files"]


def test_closing_ends_a_pause(world: DrivenLoop) -> None:
    listener = Listener(socket.create_server(("127.0.0.1", 0)), [errno.ENFILE])
    port = Port(world, listener)
    port.connect()
    world.run_until(lambda: port.port._pause is not None)
    port.port.close()
    world.run_a_while()
    assert listener.fileno() == -1 and not port.made


def test_closing_ends_a_connection_that_was_just_accepted(world: DrivenLoop, port: Port) -> None:
    client = port.connect()
    port.port._accept()
    port.port.close()
    world.run_until(lambda: port.made and port.made[0].lost)
    assert client.recv(1) == b""


def test_a_connection_is_closed_if_its_setup_fails(
    world: DrivenLoop, port: Port, caplog: pytest.LogCaptureFixture
) -> None:
    def fail() -> Any:
        raise MemoryError

    port.port._protocol = fail
    client = port.connect()
    world.run_until(lambda: "MemoryError" in caplog.text)
    assert client.recv(1) == b""
    port.port._protocol = port.make
    assert port.serves(port.connect())
