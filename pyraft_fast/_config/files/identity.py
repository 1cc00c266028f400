"""Chooses the id of a node whose operator has named none.

A new node is named after its address or its machine. Both can change, and under a new id the node
would start empty beside its own data. So a folder that holds one node's data is that node's.

The exception is pyraft's way to try a cluster: several nodes in one folder, without ids, each of
which lists the earlier ones.
"""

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

    `addr` is this node's address, and `ensemble` its member list from `-e`.

    Raises ConfigError if several nodes have data there, and this one would serve none of them.
    """
    try:
        files = os.listdir(folder)
    except OSError:
        return default
    # A node counts if it has a log here, or a backup that `pyraft-fast restore` has left for it.
    found = sorted({*names.nids(files), *names.restored_nids(files)})
    if not found or default in found:
        return default

    others = [(nid, at) for nid, at in listed_members(ensemble) if at != addr]
    if len(found) > 1:
        if others:  # a new node that joins a cluster, and gets its data from there
            return default
        raise ConfigError(
            f"{folder} has the data of the nodes {', '.join(found[:NIDS_SHOWN])}; say which one "
            "this is with -i or `node-id`, or give a new node another id or an empty folder"
        )

    # The folder has one node's data. They are ours, unless that node is a neighbour in pyraft's
    # style: we list it as another member, or it is running while we join a cluster.
    (nid,) = found
    # If it was given no id, it is named after its address, so we compare with addresses too.
    is_listed = any(nid == other or _plain(nid) == _plain(at) for other, at in others)
    # A running node with a Unix socket is no neighbour. It is shared by the workers of a web
    # server, and we may be one of them, so we need the same id.
    is_running = others and names.socket_name(nid) not in files and is_in_use(folder, nid)
    return default if is_listed or is_running else nid


def _plain(address: str) -> str:
    """Spell all loopback addresses alike."""
    host, _, port = address.rpartition(":")
    return f":{port}" if is_loopback(host.strip("[]")) else address
