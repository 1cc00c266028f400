"""Ready-made machines for common tasks. They also serve as examples for writing your own.

    from pyraft_fast import Node
    from pyraft_fast.ready import Lock, Locks

    node = Node("1", "127.0.0.1:5010", machines=[Locks])

- `locks`: locks with leases and fencing tokens; `lock` holds one of them for a `with` block
- `queue`: jobs that workers take in order
- `schedule`: jobs that are due at certain times
- `limits`: rate limits and quotas
- `config`: values that programs can watch

How to read a machine
---------------------
A machine is a class whose annotated fields are replicated. The leader runs its `@write` methods one
at a time, and every node stores their changes. An exception undoes the whole write.

- A dict is stored item by item. So `dict[int, bool]` serves as an ordered set that is cheap to
  change, however large it grows.
- A `Table` is a dict whose items vanish after `expire(key, seconds)`. `Leases` is a table whose
  time stands still while the cluster is down. No method runs when an item expires.
- `self.wait(seconds)` never returns. It undoes the command, which starts again when an item that it
  has looked at changes or expires. After `seconds`, the caller gets None, or `otherwise`. Writes
  that wait in the same `line` take turns.
- `grows=False` lets a write run even at the memory limit.

If you copy a machine
---------------------
Drop `is_upgraded`, `check_upgraded` and the comparisons with `store.level`, and keep the branch for
the higher level. A *level* says which release's rules a part of the log follows, and these checks
keep the earlier behaviour in replays of old logs.

Import `Machine`, `read` and `write` from `pyraft_fast`. Drop the attributes that begin with
`__raft`. A restore or a recovery then leaves the copy's tokens and ids alone, so you must raise
them yourself, and `pyraft-fast repair` can change its fields.

If you change one here
----------------------
The names of fields are stored, and logs hold fingerprints of the commands' code, down to the names
of local variables. Only comments, docstrings and layout are free to change. `_legacy.ready` keeps
the earlier text of changed writes, which calls the private methods here. Those have no
fingerprints, so they may be rewritten if their results stay the same. The first line of a command's
docstring is its help in COMMAND DOCS.
"""

# In these modules, `self._work.store.level` is the cluster's level, and each constant in `rules` is
# the level at which one behaviour begins. `self.now` is the time of the running command.
from pyraft_fast._legacy import ready as _old_writes  # noqa: F401  # registers them for replays
from pyraft_fast.ready.config import Changed, Config, Forgotten, News, Value
from pyraft_fast.ready.limits import Limits, Use
from pyraft_fast.ready.lock import Lock, LockLost, NotFree
from pyraft_fast.ready.locks import Holder, Locks
from pyraft_fast.ready.queue import Job, Queue, TypedJob, TypedQueue
from pyraft_fast.ready.schedule import Run, Schedule

__all__ = [
    "Changed",
    "Config",
    "Forgotten",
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
