"""Cheap subscribers for the PUBLISH benchmark."""

from __future__ import annotations

import select
import threading
from collections.abc import Sequence
from typing import Final

from pyraft_fast.bench.replies import Client
from pyraft_fast.bench.works import CHANNEL

PAUSE_SECONDS: Final = 0.005  # between polls


class Subscribers(threading.Thread):
    """`count` subscribers on each port, which read in bulk and discard everything."""

    def __init__(self, ports: Sequence[int], count: int) -> None:
        super().__init__(daemon=True)
        self._clients = [Client(port) for port in ports for _ in range(count)]
        for client in self._clients:
            client.ask("SUBSCRIBE", CHANNEL)
        self._ended = threading.Event()

    def run(self) -> None:
        """Read until stopped."""
        waiting = select.poll()
        clients = {client.fileno(): client for client in self._clients}
        for number in clients:
            waiting.register(number, select.POLLIN)
        while not self._ended.wait(PAUSE_SECONDS):
            for number, _ in waiting.poll(0):
                clients[number].skip()

    def __enter__(self) -> Subscribers:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ended.set()
        self.join()
        for client in self._clients:
            client.close()
