"""Finds the data that Redis would have loaded, so that a node in its place does not start empty."""

import os
import shlex
from collections.abc import Mapping
from typing import Final

from pyraft_fast._commands.admin.redis_files import AOF_FILES, RDB_FILES
from pyraft_fast._config.settings import Settings
from pyraft_fast._config.urls import REDIS_PORT
from pyraft_fast._storage import names

REDIS_FILES: Final = AOF_FILES | RDB_FILES  # in the order in which Redis looks for its data


def redis_refusal(settings: Settings, named: Mapping[str, str], is_folder_chosen: bool) -> str:
    """Why this node must not found an empty cluster, or "". `named` has a file's directives.

    Redis leaves a dump.rdb wherever somebody has tried it. So one in the working directory counts
    only if the node has Redis' port, or if a flag or a configuration file has chosen that folder.
    """
    try:
        files = os.listdir(settings.folder)
    except OSError:
        return ""
    if settings.nid in (*names.nids(files), *names.restored_nids(files)):
        return ""
    if not (is_folder_chosen or settings.port == REDIS_PORT):
        return ""
    paths = (os.path.join(settings.folder, named.get(*pair)) for pair in REDIS_FILES.items())
    if not (found := [*filter(os.path.exists, paths)]):
        return ""
    aside = os.path.join(settings.folder, "from-redis")
    source = os.path.join(aside, os.path.basename(found[0]))
    return (
        f"{found[0]} has data of Redis, which a node does not load, so it would start empty. Run "
        f"`mkdir -p {shlex.quote(aside)} && mv {shlex.join([*found, aside])}`, and start the node. "
        f"Before clients use it, run `pyraft-fast import {shlex.quote(source)} --to "
        f"{settings.addr}`"
    )
