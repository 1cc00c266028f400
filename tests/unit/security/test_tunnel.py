"""TLS between a transport and a protocol, and how long unidentified clients may stay connected."""

import asyncio
import contextlib
import os
import socket
import ssl
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._ipc.loop import new_loop
from pyraft_fast._security.handshakes import PendingHandshakes
from pyraft_fast._security.tunnel import Tunnel, is_tls, make_buffer
from tests.support.certificates import Authority

WAIT_SECONDS = 20.0


class Echo(asyncio.BufferedProtocol):
    """Echoes what it receives. After `stops_at` bytes, it pauses reading until it is resumed."""

    def __init__(self, stops_at: int = 0) -> None:
        self.buffer = memoryview(bytearray(7000))  # less than a TLS record
        self.heard = 0
        self.stops_at = stops_at
        self.ends: list[Exception | None] = []
        self.transport: Any = None

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def get_buffer(self, sizehint: int) -> memoryview:
        return self.buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.heard += nbytes
        if self.stops_at and self.heard >= self.stops_at:
            self.transport.pause_reading()
        self.transport.write(bytes(self.buffer[:nbytes]))

    def eof_received(self) -> bool:
        self.transport.write(b"end")
        return False

    def connection_lost(self, error: Exception | None) -> None:
        self.ends.append(error)


class TlsPort:
    """A port that speaks TLS, on either kind of loop."""

    def __init__(self, folder: Path) -> None:
        self.authority = Authority(folder)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(*self.authority.sign("server"))
        self.echo = Echo()
        self.failures: list[Exception | None] = []
        self.handshakes: PendingHandshakes
        self.server: asyncio.Server
        self.port = 0
        self.accepted = 0
        self.writers: list[asyncio.StreamWriter] = []

    async def serve(self, connections_max: int = 4, seconds: float = WAIT_SECONDS) -> None:
        loop = asyncio.get_running_loop()
        self.handshakes = PendingHandshakes(loop, connections_max, seconds)
        buffer = make_buffer()

        def made() -> Tunnel:
            self.accepted += 1
            return Tunnel(
                self.echo,
                self.context,
                buffer,
                is_server=True,
                handshakes=self.handshakes,
                failed=self.failures.append,
            )

        self.server = await loop.create_server(made, "127.0.0.1", 0)
        self.port = self.server.sockets[0].getsockname()[1]

    async def connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        context = self.authority.context()
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, ssl=context)
        self.writers.append(writer)
        return reader, writer

    async def closed(self) -> None:
        """Wait until both ends of all connections are closed. An open one would cause a warning."""
        for writer in self.writers:
            with contextlib.suppress(OSError):
                await writer.wait_closed()
        await until(lambda: len(self.failures) + len(self.echo.ends) == self.accepted)


Runs = Callable[[TlsPort, Coroutine[Any, Any, None]], None]


@pytest.fixture(params=[asyncio.new_event_loop, new_loop], ids=["asyncio", "ours"])
def runs(request: pytest.FixtureRequest) -> Any:
    loop = request.param()

    def run(world: TlsPort, work: Coroutine[Any, Any, None]) -> None:
        async def whole() -> None:
            try:
                await asyncio.wait_for(work, WAIT_SECONDS)
                await asyncio.wait_for(world.closed(), WAIT_SECONDS)
            finally:
                world.server.close()
                await asyncio.sleep(0.01)  # for transports to close

        loop.run_until_complete(whole())
        loop.close()  # uvloop would wait for connections that a failed test left open

    return run


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.002)


def test_data_pass_both_ways_and_a_half_close_is_answered(runs: Runs, tmp_path: Path) -> None:
    world = TlsPort(tmp_path)
    sent = bytes(range(256)) * 4000

    async def test() -> None:
        await world.serve()
        reader, writer = await world.connect()
        writer.write(sent)
        assert await reader.readexactly(len(sent)) == sent
        assert len(world.handshakes) == 0
        with socket.socket(fileno=os.dup(writer.get_extra_info("socket").fileno())) as sock:
            sock.shutdown(socket.SHUT_WR)  # no TLS shutdown, as when a client is killed
        assert await reader.read() == b"end"
        writer.close()
        await until(lambda: world.echo.ends == [None])

    runs(world, test())


def test_a_paused_reader_gets_all_data_when_it_resumes(runs: Runs, tmp_path: Path) -> None:
    world = TlsPort(tmp_path)
    world.echo = Echo(stops_at=10_000)

    async def test() -> None:
        await world.serve()
        reader, writer = await world.connect()
        writer.write(b"x" * 200_000)
        await reader.readexactly(14_000)
        assert world.echo.heard == 14_000
        world.echo.stops_at = 0
        world.echo.transport.resume_reading()
        await reader.readexactly(186_000)
        writer.close()
        with contextlib.suppress(OSError):
            await writer.wait_closed()

    runs(world, test())


def test_silent_strangers_have_to_go_and_others_get_in(runs: Runs, tmp_path: Path) -> None:
    world = TlsPort(tmp_path)

    async def test() -> None:
        await world.serve(connections_max=4, seconds=0.5)
        strangers = [await asyncio.open_connection("127.0.0.1", world.port) for _ in range(10)]
        await until(lambda: len(world.failures) >= 6)
        assert len(world.handshakes) <= 4
        # Only the strangers get the short limit: a stall must not end the real client's handshake.
        await until(lambda: len(world.failures) + len(world.handshakes) == 10)
        world.handshakes._seconds = WAIT_SECONDS
        _, writer = await world.connect()
        writer.write(b"x")
        await until(lambda: world.echo.heard == 1)
        for reader, stranger in strangers:
            with contextlib.suppress(ConnectionError):
                assert await reader.read() == b""
            stranger.close()
        await until(lambda: len(world.failures) == 10 and not len(world.handshakes))
        writer.close()

    runs(world, test())


def test_nonsense_ends_its_own_connection(runs: Runs, tmp_path: Path) -> None:
    world = TlsPort(tmp_path)

    async def test() -> None:
        await world.serve()
        for sent in (b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01" + bytes(500), b"\x16"):
            reader, writer = await asyncio.open_connection("127.0.0.1", world.port)
            writer.write(sent)
            writer.write_eof()
            with contextlib.suppress(ConnectionError):
                await reader.read()
            writer.close()
        await until(lambda: len(world.failures) == 3)
        assert world.echo.transport is None

    runs(world, test())


def test_the_first_bytes_tell_tls_from_frames() -> None:
    hello = b"\x16\x03\x01\x02\x00"
    assert all(is_tls(hello[:size]) for size in range(2, 6))
    assert not is_tls(b"\x16\x03\x00\x00")  # a frame of 790 bytes
    assert not is_tls(b"*1\r\n")
