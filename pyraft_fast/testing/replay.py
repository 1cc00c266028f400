"""Replays a log from the start on a fresh node."""

from __future__ import annotations

import threading

from pyraft_fast.future import Future
from pyraft_fast.serving.clients.calls import Call
from pyraft_fast.testing.entries import Entries
from pyraft_fast.testing.history import History
from pyraft_fast.testing.programs import Program
from pyraft_fast.testing.replica import Replica
from pyraft_fast.testing.timeline import Timeline

NUMBER = 99  # a node id that no member has


class NoCluster:
    """A `replica.Log` for a node that only applies entries."""

    def __init__(self) -> None:
        self.thread = threading.get_ident()

    def append(self, origin: int, start: int, batch: int, count: int, payload: bytes) -> None:
        """Do nothing."""

    def ask_index(self, replica: Replica, context: int) -> None:
        """Do nothing."""

    def submit(self, replica: Replica, call: Call) -> None:
        """Do nothing."""

    def wait_for(self, future: Future, seconds: float | None) -> None:
        """Do nothing."""


def play(program: Program, entries: Entries, history: History, where: str) -> None:
    """Replay the log and report each command's effect to the history."""
    fresh = Replica(NUMBER, program, NoCluster(), Timeline(), history, where)
    if entries.base.path:
        fresh.load(entries.base.path)
    for record in entries.records:
        fresh.take(record)
    program.dismiss(fresh.node)
