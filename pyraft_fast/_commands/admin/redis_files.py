"""Keeps a backup job that was written for Redis from copying a stale file for ever.

Such a job sends SAVE, and then copies dump.rdb. A node's snapshots have other names, so the copy
would hold the data of the day on which Redis last ran.
"""

import os
from typing import Final

from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast.errors import CommandError

# The directives that name what a command writes in Redis, each with its default.
RDB_FILES: Final = {"dbfilename": "dump.rdb"}
AOF_FILES: Final = {"appenddirname": "appendonlydir", "appendfilename": "appendonly.aof"}


def check_stale(node: AdminHost, command: str, files: dict[str, str]) -> None:
    """Raise CommandError if a file that the node's redis.conf names is still in its folder.

    A file that merely has the default name may have got there in any way, so we only warn of it.
    """
    named = node.settings.redis_files
    for directive, default in files.items():
        path = os.path.join(node.settings.folder, named.get(directive, default))
        if not os.path.exists(path):
            continue
        text = (
            f"{command} does not update {path}, so a copy of that is no backup. Move it away, and "
            "back up with `pyraft-fast backup`"
        )
        node.log_warn(text)
        if directive in named:
            raise CommandError(text)
