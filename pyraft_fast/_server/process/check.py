"""`pyraft-fast --check`: finds mistakes in a configuration without starting the node.

It changes no file, takes no lock and opens no port, so an operator can run it beside a live node
before a restart.
"""

import os
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.commands import restrict
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.files import check_files
from pyraft_fast._server.process.protected_mode import check_closed
from pyraft_fast._server.process.restore import check_backup, has_data
from pyraft_fast._server.process.startup import config_warnings
from pyraft_fast._storage import names
from pyraft_fast._storage.pyraft_files import files_of, pyraft_refusal
from pyraft_fast._store.agreement import LEVEL_MIN
from pyraft_fast._store.store import Store
from pyraft_fast.errors import ConfigError, printable
from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.worker import MergedWorker

SOCKET_PATH_BYTES_MAX: Final = 107 if sys.platform == "linux" else 103


def report(
    settings: Settings, warnings: list[str], logfile: str | None, backup: str | None
) -> list[str]:
    """Return the lines to print, or raise RaftException if the node could not start.

    `warnings` are those from reading the configuration file, and are printed first.
    """
    _check_writable(Path(settings.folder), logfile)
    if settings.unix_socket:
        _check_socket(Path(settings.unix_socket), Path(settings.folder))
    if backup:
        check_backup(backup, settings)
    elif not settings.others:  # with a list, it may find a cluster
        refusal = settings.redis_refusal or pyraft_refusal(settings.folder, settings.nid)
        if refusal and not has_data(settings.folder, settings.nid):
            raise ConfigError(refusal)

    # Load the password and the configured users into a throwaway store. `restrict` checks their ACL
    # rules against the built-in commands.
    users = users_of(Store())
    users.require_password(settings.password)
    restrict(users, settings, Catalogue(MergedWorker(None, BaseWorker(), RedisWorker()).table))

    warnings = [*warnings, *check_files(settings), *config_warnings(settings)]
    warnings += check_closed(settings, users.lets_in)
    warnings += _old_levels(settings)
    lines = [f"warning: {text}" for text in warnings]
    if users.configured:
        lines.append(f"users: {', '.join(users.configured)}")
    lines.append(f"ok: node {settings.nid} at {settings.place}, with its data in {settings.folder}")
    return [*map(printable, lines)]


def _old_levels(settings: Settings) -> Iterator[str]:
    """Name each group whose log is only replayed. The endings of its segments show that.

    The node may be running, so we open none of them. pyraft's own logs have such names too.
    """
    top = Path(settings.folder)
    for folder in filter(Path.is_dir, [top, *sorted(top.glob("group-*"))]):
        ours = {*os.listdir(folder)}.difference(files_of(str(folder), settings.nid))
        segments = [segment.name for segment in names.segments([*ours], settings.nid)]
        if segments and names.ending_of(segments) == names.LOG:
            yield (
                f"the log in {folder} is below level {LEVEL_MIN}. To upgrade node by node, first "
                "send RAFT.UPGRADE to that group. Otherwise stop all nodes, and start them with "
                "this release"
            )


def _check_writable(folder: Path, logfile: str | None) -> None:
    """Raise ConfigError if the node could not write its data or its log file."""
    # A start would create a missing folder, so its nearest existing parent must be writable.
    nearest = next(path for path in (folder, *folder.parents) if os.path.exists(path))
    if not (nearest.is_dir() and os.access(nearest, os.W_OK | os.X_OK)):
        raise ConfigError(f"this user cannot make or write the folder {folder}")

    if not logfile:
        return
    place = logfile if os.path.exists(logfile) else Path(logfile).absolute().parent
    # The data folder may not exist yet, and has been checked above.
    if place != folder and not os.access(place, os.W_OK):
        raise ConfigError(f"cannot log to {logfile}")


def _check_socket(path: Path, folder: Path) -> None:
    """Raise ConfigError if the node could not listen at `path`. A live node's socket passes."""
    # A start would create the data directory and its parents, but no other folder.
    if not (path.parent.is_dir() or folder.is_relative_to(path.parent)):
        problem = f"the folder {path.parent} does not exist; create it, or"
    elif path.parent.is_dir() and not os.access(path.parent, os.W_OK | os.X_OK):
        problem = f"this user cannot write in {path.parent}; allow that, or"
    elif os.path.lexists(path) and not path.is_socket():
        problem = "another file has that name;"
    elif len(os.fsencode(path)) > SOCKET_PATH_BYTES_MAX:
        problem = f"the path has more than {SOCKET_PATH_BYTES_MAX} bytes;"
    else:
        return
    raise ConfigError(f"cannot listen at {path}: {problem} choose another path with --unixsocket")
