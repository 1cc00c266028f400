"""Keeps a node from founding an empty cluster beside data that no node is running on.

After volumes were swapped, each node finds another's files and none of its own. A new cluster would
look healthy, and have neither the data nor the users. Joining a cluster is harmless.
"""

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.log.rescue import examine
from pyraft_fast._storage.disk import Disk, list_folder
from pyraft_fast._storage.lock import idle_nids
from pyraft_fast.errors import StartError, StorageError


def refusal_to_found(settings: Settings, disk: Disk) -> StartError | None:
    """For a node without a log, return why it must not found a cluster. Raises StorageError."""
    folder, nid = settings.folder, settings.nid
    if settings.backup:
        return None
    for other in idle_nids(folder, list_folder(disk, folder)):
        # Single nodes that know nothing of each other may share a folder, and get only a warning.
        if settings.others or _names_member(folder, other, nid, disk):
            return StartError(
                f"{folder} has the files of node {other}, which is not running on them, and none "
                f"of node {nid}. A new cluster would have none of their data or passwords. If "
                "folders were swapped, give each node its own; to start afresh, use an empty folder"
            )
    return None


def _names_member(folder: str, owner: str, nid: str, disk: Disk) -> bool:
    """Whether the files of node `owner` list `nid` as a member of their cluster."""
    try:
        return any(member.nid == nid for member in examine(folder, owner, disk).others)
    except StartError, StorageError:
        return False
