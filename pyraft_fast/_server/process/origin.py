"""Tells a `-l` that has stayed in a command line from one that asks for other data.

A node with a log cannot load a backup. If an operator adds `-l` to undo a FLUSHALL, it must not go
on serving the empty store. But the flag may also be left from the day on which the cluster was
founded. So a new node records which backup it was given, and later accepts only that one.
"""

import contextlib
import os
import shlex

from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process.restore import fingerprint_of, has_log
from pyraft_fast._storage.disk import failing
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.pyraft_files import current_path
from pyraft_fast._storage.small_files import read_small, write_small
from pyraft_fast.errors import ConfigError, StorageError


def record_origin(backup: str, settings: Settings) -> None:
    """If the node is new, record its backup, or that it has none. Raises StorageError.

    The caller must hold the lock.
    """
    folder, nid = settings.folder, settings.nid
    if has_log(folder, nid):
        return
    path = NodeFile.ORIGIN.path(folder, nid)
    if not backup:  # an earlier start may have had one, and failed
        with failing("remove", path), contextlib.suppress(FileNotFoundError):
            os.unlink(path)
    elif not write_small(path, [_name_of(backup), settings.backup or _content_of(backup)]):
        raise StorageError(f"cannot write {path}")


def refuse_other_backup(backup: str, settings: Settings) -> None:
    """Raise ConfigError if the node has a log, and began with another backup or with none.

    Raises StorageError if its files cannot be read.
    """
    folder, nid = settings.folder, settings.nid
    match read_small(NodeFile.ORIGIN.path(folder, nid)):
        case [name, recorded]:
            # The backup may have been deleted since, and then only its name is left to go by.
            content = _content_of(current_path(backup))
            if content == recorded if content else name == _name_of(backup):
                return
    if os.path.isdir(folder) and has_log(folder, nid):
        raise ConfigError(
            f"node {nid} already has data in {folder}, so it cannot load {shlex.quote(backup)}. "
            "To keep those data, leave out -l. To replace them with the backup, stop all nodes and "
            "move their data directories away"
        )


def _name_of(backup: str) -> bytes:
    return os.fsencode(os.path.basename(backup))


def _content_of(backup: str) -> str:
    return fingerprint_of(backup) if os.path.exists(backup) else ""
