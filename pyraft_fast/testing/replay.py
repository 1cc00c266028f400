"""Runs a log from its beginning on a node that is new."""

from __future__ import annotations

import threading

from pyraft_fast.future import Future
from pyraft_fast.serving.clients.calls import Call
from pyraft_fast.testing.entries import Entries
from pyraft_fast.testing.history import History
from pyraft_fast.testing.programs import Program
from pyraft_fast.testing.replica import Replica
from pyraft_fast.testing.timeline import Timeline

NUMBER = 99  # of the node: no member has it


class NoCluster:
    """Of `replica.Log`: only the log speaks to this node."""

    def __init__(self) -> None:
        self.thread = threading.get_ident()

    def append(self, origin: int, start: int, batch: int, count: int, payload: bytes) -> None:
        """Of Log."""

    def ask_index(self, replica: Replica, context: int) -> None:
        """Of Log."""

    def submit(self, replica: Replica, call: Call) -> None:
        """Of Log."""

    def wait_for(self, future: Future, seconds: float | None) -> None:
        """Of Log."""


def play(program: Program, entries: Entries, history: History, where: str) -> None:
    """Let a history know what the log does there."""
    fresh = Replica(NUMBER, program, NoCluster(), Timeline(), history, where)
    if entries.base.path:
        fresh.load(entries.base.path)
    for record in entries.records:
        fresh.take(record)
    program.dismiss(fresh.node)
