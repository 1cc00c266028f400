"""Replays a test's log on a fresh node, as a node that joins or restarts later would.

This reveals a handler that depends on something that has changed since its first run, such as a
global variable. It is used both in the test's process and in the twin.
"""

import threading
from typing import Any

from pyraft_fast.testing._callbacks import CallbackQueue
from pyraft_fast.testing._consensus import Group
from pyraft_fast.testing._entries import RecordedEntries
from pyraft_fast.testing._history import History
from pyraft_fast.testing._programs import ProgramCode
from pyraft_fast.testing._replica import InProcessReplica
from pyraft_fast.testing._timeline import Timeline

NUMBER = 99  # a node id that no member has


def replay_log(
    program: ProgramCode, entries: RecordedEntries, history: History, where: str
) -> None:
    """Apply all entries, and report each command's effect to the history.

    `where` names this replay in the report of differences, as in "on a new node".
    """
    # The node never joins a cluster, so it needs no owner, and its group is a dummy. We feed it the
    # entries ourselves, and mark this thread as the loop's, where handlers expect to run.
    owner: Any = None
    group = Group(Timeline(), 1)
    group.timeline.running_thread = threading.get_ident()
    events = CallbackQueue(threading.RLock())  # nobody runs it, so a replay calls no callbacks
    fresh = InProcessReplica(NUMBER, program, owner, group, history, where, entries.base, events)
    versions = fresh.replica.agreement.versions
    versions.refresh()

    # After `Cluster.upgrade`, the log builds on a snapshot, `base`. Loading that is a generator,
    # which we must run to its end.
    if entries.base.path:
        for _ in fresh.replica.log.loading_steps(entries.base.path):
            continue
    for record in entries.records:
        fresh.applier.record(record)  # applies the entry
    program.dismiss(fresh.node)  # or the program would go on adding new handlers to this node
