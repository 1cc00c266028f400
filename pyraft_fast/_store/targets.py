"""A command's target: the number in the log that says where the command runs.

    0, -1, -2 ...   the main handler table, in database 0, 1, 2 ...
    1               the system, for entries that nodes write themselves
    2, 3 ...        the table of the worker on the node's port plus this offset, in database 0

No worker has the offset 1, because that port is for the other nodes. So no client can send a system
entry. pyraft's API calls the whole number `worker_offset`.
"""

from typing import Final

from pyraft_fast._base.limits import DATABASES_MAX

SYSTEM_TARGET: Final = 1
NOWHERE: Final = -DATABASES_MAX  # for a client whose SELECT was refused


def target_of(database: int) -> int:
    """The target of the main table's commands in a database."""
    return -database


def database_of(target: int) -> int:
    """The database that a target's commands work in."""
    return max(0, -target)


def table_offset_of(target: int) -> int:
    """The offset of the worker whose table has a target's commands, or SYSTEM_TARGET."""
    return max(0, target)
