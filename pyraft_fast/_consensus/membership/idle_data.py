"""Keeps a node from founding an empty cluster beside data that no node is running on.

After volumes were swapped or an id was changed, a node finds another's files and none of its own. A
new cluster would look healthy, and have neither the data nor the users. Joining a cluster is
harmless.

Programs of pyraft keep the files of all their nodes in the working directory. There, a single node
may start beside a stopped one, unless that one has had its port or knows it as a member.
"""

import os

from pyraft_fast._config.address import parse_address
from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.log.rescue import examine
from pyraft_fast._storage import names
from pyraft_fast._storage.barrier import restored_fingerprint
from pyraft_fast._storage.disk import Disk, list_folder
from pyraft_fast._storage.lock import idle_nids, is_in_use
from pyraft_fast._storage.pyraft_files import pyraft_refusal
from pyraft_fast.errors import StartError, StorageError


def refusal_to_found(settings: Settings, disk: Disk) -> StartError | None:
    """For a node without a log, return why it must not found a cluster. Raises StorageError."""
    folder, nid = settings.folder, settings.nid
    if settings.backup:
        return None
    files = list_folder(disk, folder)
    for other in idle_nids(folder, files):
        if settings.others or not _is_neighbour(settings, other, disk):
            return StartError(
                f"{folder} has the files of node {other}, which is not running on them, and none "
                f"of node {nid}. A new cluster would have none of their data or passwords. To use "
                f"them, start with -i {other}. If folders were swapped, give each node its own; to "
                "start afresh, use an empty --dir"
            )
    for other in sorted({*names.restored_nids(files)} - {*names.nids(files), nid}):
        if restored_fingerprint(folder, other, disk) and not is_in_use(folder, other):
            return StartError(
                f"{folder} was restored for node {other}, so node {nid} would start without those "
                f"data. Start with -i {other}, or restore again with -i {nid}; to start afresh, "
                "use an empty --dir"
            )
    refusal = settings.redis_refusal or pyraft_refusal(folder, nid)
    return StartError(refusal) if refusal else None


def _is_neighbour(settings: Settings, other: str, disk: Disk) -> bool:
    """Whether node `other` only shares the working directory with this one."""
    if not os.path.samefile(settings.folder, os.curdir):
        return False
    try:
        found = examine(settings.folder, other, disk)
    except StartError, StorageError:  # it has no data, or they are those of pyraft itself
        return True
    has_port = found.me is not None and parse_address(found.me.addr).port == settings.port
    return not has_port and all(member.nid != settings.nid for member in found.others)
