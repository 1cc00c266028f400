"""Collects the clients that have replies ready, and sends to them together.

A send that has to wake its client costs more than a GET does. If we answered each client as soon as
we had read its command, a program with 50 connections would fall asleep between any two replies:

    at once    read 1, send 1 (wake), read 2, send 2 (wake), read 3, send 3 (wake)
    staged     read 1, read 2, read 3, send 1 (wake), send 2, send 3

So replies wait here until the turn ends. They leave earlier in two cases:

- The stage is full. Otherwise the clients and the node would take turns, instead of working at the
  same time.
- The node is about to do something that may be slow. That is any command that is not known to be
  quick, and any callback other than a client's input.
"""

import asyncio

from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.dispatch.requester import Requester


class OutputStage:
    """The clients whose output is waiting for `Requester.flush`. Loop thread only."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._clients: list[Requester] = []  # a duplicate does no harm
        self._is_end_due = False  # somebody will call `end_turn`
        self.is_empty = True

    def add(self, client: Requester) -> None:
        """Have a client's output sent by the end of this turn."""
        self._clients.append(client)
        self.is_empty = False
        if len(self._clients) >= bounds.staged_clients_max:
            self.send()
        elif not self._is_end_due:
            self._is_end_due = True
            self._loop.call_soon(self.end_turn)

    def send(self) -> None:
        """Send all staged output now."""
        if self.is_empty:
            return
        clients = self._clients
        self._clients = []
        self.is_empty = True
        for client in clients:
            client.flush()

    def take_turn(self) -> None:
        """Promise to call `end_turn`, which saves a callback on the loop."""
        self._is_end_due = True

    def end_turn(self) -> None:
        """Send what is left."""
        self._is_end_due = False
        self.send()
