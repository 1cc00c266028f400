"""The event loop that both processes run on."""

from __future__ import annotations

import asyncio
import concurrent.futures.thread  # noqa: F401  # too late once a program's main thread has ended


def new_loop() -> asyncio.AbstractEventLoop:
    """Create a uvloop, or asyncio's own loop if uvloop is not installed."""
    try:
        import uvloop
    except ImportError:
        return asyncio.new_event_loop()
    loop: asyncio.AbstractEventLoop = uvloop.new_event_loop()
    return loop
