"""An event loop that tests drive, and a protocol that records what it receives."""

import asyncio
import socket
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

SECONDS = 60.0  # timeout for anything that a test waits for


class Recorder(asyncio.Protocol):
    def __init__(self) -> None:
        self.got = bytearray()
        self.lost = False
        self.transport: Any = None

    def connection_made(self, transport: Any) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        self.got += data

    def connection_lost(self, exc: Exception | None) -> None:
        self.lost = True


class DrivenLoop:
    """A loop that runs only while a test waits for something."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.peers: list[socket.socket] = []

    def run_until(self, condition: Callable[[], Any]) -> None:
        """Let the loop run until `condition` holds."""
        self.loop.run_until_complete(self.wait(condition))

    async def wait(self, condition: Callable[[], Any]) -> None:
        """Like `run_until`, for use inside the running loop."""
        deadline = time.monotonic() + SECONDS
        while not condition():
            assert time.monotonic() < deadline, "it does not come"
            await asyncio.sleep(0)

    def run_a_while(self) -> None:
        """Run all pending callbacks."""
        for _ in range(10):
            self.loop.run_until_complete(asyncio.sleep(0))


@contextmanager
def world_on(new_loop: Callable[[], asyncio.AbstractEventLoop]) -> Iterator[DrivenLoop]:
    """Yield a DrivenLoop, then close its loop and sockets."""
    loop = new_loop()
    world = DrivenLoop(loop)
    try:
        yield world
    finally:
        world.run_a_while()
        loop.close()
        for peer in world.peers:
            peer.close()
