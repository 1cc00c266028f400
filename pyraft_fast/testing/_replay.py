"""Replays a log from the start on a fresh node."""

from __future__ import annotations

import threading
from typing import cast

from pyraft_fast.testing._entries import RecordedEntries
from pyraft_fast.testing._history import History
from pyraft_fast.testing._programs import ProgramCode
from pyraft_fast.testing._replica import InProcessReplica, ReplicaLog
from pyraft_fast.testing._timeline import Timeline

NUMBER = 99  # a node id that no member has


class NoCluster:
    """The part of a `replica.ReplicaLog` that a node needs if it only applies entries."""

    size = 1

    def __init__(self) -> None:
        self.thread = threading.get_ident()


def play(program: ProgramCode, entries: RecordedEntries, history: History, where: str) -> None:
    """Replay the log and report each command's effect to the history."""
    fresh = InProcessReplica(
        NUMBER, program, cast(ReplicaLog, NoCluster()), Timeline(), history, where
    )
    if entries.base.path:
        fresh.load(entries.base.path)
    for record in entries.records:
        fresh.take(record)
    program.dismiss(fresh.node)
