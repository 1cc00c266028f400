"""What an accepted connection leaves behind."""

import asyncio
import contextlib
import gc
import weakref
from typing import Any

from pyraft_fast._consensus.transport.frames import FrameType
from pyraft_fast._consensus.transport.identity import Hello, Identity
from pyraft_fast._native._wire import encode_frame
from tests.unit.consensus.hosts import Host, run_with, until


def test_a_connection_that_ended_holds_no_memory() -> None:
    """Consensus collects garbage rarely, and each connection may hold a long frame."""
    host = Host("n1")
    hello = encode_frame(FrameType.HELLO, Hello(Identity(5, "n2", "", 7), "n1", 0).header())

    opened, known = host.server.opened, list[weakref.ref[Any]]()

    def note(connection: Any) -> bool:
        known.append(weakref.ref(connection))
        return opened(connection)

    host.server.opened = note  # type: ignore[method-assign]

    async def test() -> None:
        for sent in (b"", b"GET / HTTP/1.1", hello):
            _, writer = await asyncio.open_connection("127.0.0.1", host.port + 1)
            writer.write(sent)
            await until(lambda: known)
            writer.close()
            with contextlib.suppress(ConnectionError):
                await writer.wait_closed()
            await until(lambda: known[0]() is None)
            known.clear()

    gc.disable()
    try:
        run_with([host], test)
    finally:
        gc.enable()
