"""Ready-made machines for common tasks. They also serve as examples for writing your own.

For example:

    from pyraft_fast import Node
    from pyraft_fast.ready import Lock, Locks

    node = Node("1", "127.0.0.1:5010", machines=[Locks])
"""

from pyraft_fast._legacy import ready as _old_writes  # noqa: F401  # registers them for replays
from pyraft_fast.ready.config import Changed, Config, News, Value
from pyraft_fast.ready.limits import Limits, Use
from pyraft_fast.ready.lock import Lock, LockLost, NotFree
from pyraft_fast.ready.locks import Holder, Locks
from pyraft_fast.ready.queue import Job, Queue, TypedJob, TypedQueue
from pyraft_fast.ready.schedule import Run, Schedule

__all__ = [
    "Changed",
    "Config",
    "Holder",
    "Job",
    "Limits",
    "Lock",
    "LockLost",
    "Locks",
    "News",
    "NotFree",
    "Queue",
    "Run",
    "Schedule",
    "TypedJob",
    "TypedQueue",
    "Use",
    "Value",
]
