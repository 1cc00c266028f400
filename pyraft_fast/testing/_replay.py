"""Replays a log from the start on a fresh node."""

from __future__ import annotations

import threading
from typing import Any

from pyraft_fast.testing._consensus import Group
from pyraft_fast.testing._entries import RecordedEntries
from pyraft_fast.testing._history import History
from pyraft_fast.testing._programs import ProgramCode
from pyraft_fast.testing._replica import InProcessReplica
from pyraft_fast.testing._timeline import Timeline

NUMBER = 99  # a node id that no member has


def play(program: ProgramCode, entries: RecordedEntries, history: History, where: str) -> None:
    """Replay the log and report each command's effect to the history."""
    owner: Any = None  # a node that never begins does not ask for one
    group = Group(Timeline(), 1)
    group.timeline.thread = threading.get_ident()
    fresh = InProcessReplica(NUMBER, program, owner, group, history, where, entries.base)
    fresh.shard.versions.refresh()
    for _ in fresh.shard.applier.load(entries.base.path) if entries.base.path else ():
        continue
    for record in entries.records:
        fresh.shard.applier.record(record)
    program.dismiss(fresh.node)
