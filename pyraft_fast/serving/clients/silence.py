"""Clients that say nothing for long: closed, where the node's settings want that, as in Redis."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from pyraft_fast.serving.clients.connection import Connection
from pyraft_fast.serving.clients.subscribing import find

CLOCK_SECONDS: Final = 1  # by which what came last may be younger than `seen`: nobody goes early


def close_silent(clients: Iterable[Connection], now: float, seconds_max: int) -> None:
    """Close who has sent nothing for that long and waits for nothing; 0: nobody."""
    if not seconds_max:
        return
    since = now - seconds_max - CLOCK_SECONDS
    for client in list(clients):
        if client.seen < since and not (client.waiting or client.owed or find(client)):
            client.close()
            client.flush()
