"""Deletes the copies of old data that a node has left in its folder for an operator.

Several nodes may share a folder, so only the files of one are touched.
"""

import contextlib
import os
import re
from urllib.parse import quote

from pyraft_fast._storage import names, pyraft_files
from pyraft_fast._storage.disk import Disk, failing, list_folder
from pyraft_fast._storage.history import delete_files
from pyraft_fast._storage.names import NodeFile


def delete_leftovers(disk: Disk, folder: str, nid: str) -> None:
    """Durably delete what migrations, repairs, `recover` and earlier clusters have left.

    Raises StorageError.
    """
    start = re.escape(names.prefix(nid))
    is_copy = re.compile(
        rf"(before-.+-(v|drops)\d+-{re.escape(quote(nid, safe=''))}\.dat"
        rf"|{re.escape(NodeFile.DISCARDED.name_for(nid))})(\.tmp)?"
        rf"|{start}.*{re.escape(names.KEPT)}"
    ).fullmatch
    is_recovered = re.compile(re.escape(names.backup_folder_name(nid, "")) + r"\d+T\d+Z").fullmatch
    is_own = re.compile(rf"{start}|raft_{re.escape(nid)}_[\d_]+\.").match  # pyraft quotes no id

    listed = list_folder(disk, folder)
    delete_files(disk, folder, filter(is_copy, listed))
    for name in listed:
        if is_recovered(name) or name == pyraft_files.KEPT:
            inner = names.joined(folder, name)
            delete_files(disk, inner, filter(is_own, list_folder(disk, inner)))
            with failing("sync", inner):
                disk.fsync_dir(inner)
            with contextlib.suppress(OSError):  # it has other files too
                os.rmdir(inner)
    with failing("sync", folder):
        disk.fsync_dir(folder)
