"""Chooses the id of a node whose operator has named none.

A new node is named after its address or its machine. Both can change, and under a new id the node
would start empty beside its own data. So a folder that holds one node's data is that node's.

The exception is pyraft's way to try a cluster: several nodes in one folder, without ids, each of
which lists the earlier ones.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import Final

from pyraft_fast._config.address import is_loopback, listed_members
from pyraft_fast._storage import names
from pyraft_fast._storage.lock import is_in_use
from pyraft_fast.errors import ConfigError

NIDS_SHOWN: Final = 8


def choose_nid(default: str, addr: str, folder: str, ensemble: Mapping[str, str]) -> str:
    """Return the id of the folder's data, or `default` for a new node.

    Raises ConfigError if several nodes have data there, and this one would serve none of them.
    """
    try:
        files = os.listdir(folder)
    except OSError:
        return default
    found = sorted({*names.nids(files), *names.restored_nids(files)})
    if not found or default in found:
        return default
    others = [(nid, at) for nid, at in listed_members(ensemble) if at != addr]
    if len(found) > 1:
        if others:  # it gets its data from them
            return default
        raise ConfigError(
            f"{folder} has the data of the nodes {', '.join(found[:NIDS_SHOWN])}; say which one "
            "this is with -i or `node-id`, or give a new node another id or an empty folder"
        )
    (nid,) = found
    is_listed = any(nid == other or _plain(nid) == _plain(at) for other, at in others)
    # A node with a socket runs in a web server, and we may be another of its workers.
    is_running = others and names.socket_name(nid) not in files and is_in_use(folder, nid)
    return default if is_listed or is_running else nid


def _plain(address: str) -> str:
    """Spell all loopback addresses alike."""
    host, _, port = address.rpartition(":")
    return f":{port}" if is_loopback(host.strip("[]")) else address
