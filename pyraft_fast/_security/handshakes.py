"""Limits how many connections may be in their handshake, and for how long."""

import asyncio
from typing import Protocol


class PendingConnection(Protocol):
    """A connection that has not finished its handshake."""

    def abort(self) -> None:
        """Close at once."""


class PendingHandshakes:
    """Holds up to `connections_max` connections for `seconds` each.

    When it is full, the oldest is closed, so silent connections cannot lock others out.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, connections_max: int, seconds: float
    ) -> None:
        self._loop = loop
        self._connections_max = connections_max
        self._seconds = seconds
        self._connections: dict[PendingConnection, asyncio.TimerHandle] = {}  # oldest first

    def __len__(self) -> int:
        return len(self._connections)

    def enter(self, connection: PendingConnection) -> None:
        """Add a new connection."""
        if len(self._connections) >= self._connections_max:
            self._expel(next(iter(self._connections)))
        self._connections[connection] = self._loop.call_later(
            self._seconds, self._expel, connection
        )

    def leave(self, connection: PendingConnection) -> None:
        """Remove a connection that has finished its handshake or has closed."""
        timer = self._connections.pop(connection, None)
        if timer is not None:
            timer.cancel()

    def _expel(self, connection: PendingConnection) -> None:
        self.leave(connection)
        connection.abort()
