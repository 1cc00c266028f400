"""Deletes or renames the copies of old data that a node has left in its folder for an operator.

Several nodes may share a folder, so only the files of one are touched.
"""

import contextlib
import os
import re
from urllib.parse import quote

from pyraft_fast._storage import names, pyraft_files
from pyraft_fast._storage.disk import Disk, failing, list_folder
from pyraft_fast._storage.history import delete_files, rename_retired_segments
from pyraft_fast._storage.names import NodeFile


def delete_leftovers(disk: Disk, folder: str, nid: str) -> None:
    """Durably delete the copies from migrations, upgrades, repairs, `restore` and `recover`.

    Raises StorageError.
    """
    start = re.escape(names.prefix(nid))
    is_copy = re.compile(
        rf"(before-(.+-v|.+-drops|level)\d+-{re.escape(quote(nid, safe=''))}\.dat"
        rf"|{re.escape(NodeFile.DISCARDED.name_for(nid))})(\.tmp)?"
        rf"|{re.escape(NodeFile.LOAD.name_for(nid) + names.TEMPORARY)}"
        rf"|{start}.*{re.escape(names.KEPT)}"
    ).fullmatch
    is_own = re.compile(rf"{start}|raft_{re.escape(nid)}_[\d_]+\.").match  # pyraft quotes no id

    listed = list_folder(disk, folder)
    delete_files(disk, folder, filter(is_copy, listed))
    for name in listed:
        if _is_recovered(name, nid) or name in (pyraft_files.KEPT, NodeFile.RECOVER.name_for(nid)):
            inner = names.joined(folder, name)
            delete_files(disk, inner, filter(is_own, list_folder(disk, inner)))
            with failing("sync", inner):
                disk.fsync_dir(inner)
            with contextlib.suppress(OSError):  # it has other files too
                os.rmdir(inner)
    with failing("sync", folder):
        disk.fsync_dir(folder)


def rename_recovered_segments(disk: Disk, folder: str, nid: str) -> None:
    """Give the segments that `recover` has set aside the ending WAL. Raises StorageError."""
    for name in list_folder(disk, folder):
        if _is_recovered(name, nid):
            inner = names.joined(folder, name)
            for segment in names.segments(list_folder(disk, inner), nid):
                path = names.joined(inner, segment.name)
                if path.endswith(names.LOG):
                    with failing("rename", path):
                        disk.rename(path, names.as_wal(path))
            rename_retired_segments(disk, inner, nid)


def _is_recovered(name: str, nid: str) -> bool:
    return bool(re.fullmatch(re.escape(names.backup_folder_name(nid, "")) + r"\d+T\d+Z", name))
