"""Limits how many connections may be in their handshake, and for how long."""

from __future__ import annotations

import asyncio
from typing import Protocol


class Guest(Protocol):
    """A connection that has not finished its handshake."""

    def abort(self) -> None:
        """Close at once."""
        ...


class Lobby:
    """Holds up to `guests_max` connections for `seconds` each.

    When it is full, the oldest is closed, so silent connections cannot lock others out.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, guests_max: int, seconds: float) -> None:
        self._loop = loop
        self._guests_max = guests_max
        self._seconds = seconds
        self._guests: dict[Guest, asyncio.TimerHandle] = {}  # oldest first

    def __len__(self) -> int:
        return len(self._guests)

    def enter(self, guest: Guest) -> None:
        """Add a new connection."""
        if len(self._guests) >= self._guests_max:
            self._expel(next(iter(self._guests)))
        self._guests[guest] = self._loop.call_later(self._seconds, self._expel, guest)

    def leave(self, guest: Guest) -> None:
        """Remove a connection that has finished its handshake or has closed."""
        timer = self._guests.pop(guest, None)
        if timer is not None:
            timer.cancel()

    def _expel(self, guest: Guest) -> None:
        self.leave(guest)
        guest.abort()
