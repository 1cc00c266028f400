"""`pyraft-fast --check`: finds mistakes in a configuration without starting the node.

It changes no file, takes no lock and opens no port, so an operator can run it beside a live node
before a restart.
"""

import os
from pathlib import Path

from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.commands import restrict
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.files import check_files
from pyraft_fast._server.process.protected_mode import check_closed
from pyraft_fast._server.process.restore import check_backup
from pyraft_fast._server.process.startup import config_warnings
from pyraft_fast._store.store import Store
from pyraft_fast.errors import ConfigError, printable
from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.worker import MergedWorker


def report(
    settings: Settings, warnings: list[str], logfile: str | None, backup: str | None
) -> list[str]:
    """Return the lines to print, or raise RaftException if the node could not start.

    `warnings` are those from reading the configuration file, and are printed first.
    """
    _check_writable(Path(settings.folder), logfile)
    if backup:
        check_backup(backup, settings)
    if settings.redis_refusal and not settings.others:  # with a list, it may find a cluster
        raise ConfigError(settings.redis_refusal)

    # Load the password and the configured users into a throwaway store. `restrict` checks their ACL
    # rules against the built-in commands.
    users = users_of(Store())
    users.require_password(settings.password)
    restrict(users, settings, Catalogue(MergedWorker(None, BaseWorker(), RedisWorker()).table))

    warnings = [*warnings, *check_files(settings), *config_warnings(settings)]
    warnings += check_closed(settings, users.lets_in)
    lines = [f"warning: {text}" for text in warnings]
    if users.configured:
        lines.append(f"users: {', '.join(users.configured)}")
    lines.append(f"ok: node {settings.nid} at {settings.addr}, with its data in {settings.folder}")
    return [*map(printable, lines)]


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
