"""`pyraft-fast --check`: what a node would say at its start. No file is changed."""

from __future__ import annotations

import os
from pathlib import Path

from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.acl.commands import restrict
from pyraft_fast._commands.state.store import Store
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.files import check_files
from pyraft_fast._server.process.protected_mode import exposure
from pyraft_fast._server.process.startup import doubts
from pyraft_fast.errors import ConfigError, printable
from pyraft_fast.worker.base_worker import BaseWorker
from pyraft_fast.worker.redis_worker import RedisWorker
from pyraft_fast.worker.worker import MergedWorker


def report(settings: Settings, warnings: list[str], logfile: str | None) -> list[str]:
    """The lines to print. `warnings` are those about the file. Raises RaftException."""
    folder = Path(settings.folder)
    nearest = next(path for path in (folder, *folder.parents) if os.path.exists(path))
    if not (nearest.is_dir() and os.access(nearest, os.W_OK | os.X_OK)):
        raise ConfigError(f"this user cannot make or write the folder {folder}")
    place = logfile if not logfile or os.path.exists(logfile) else Path(logfile).absolute().parent
    if place and place != folder and not os.access(place, os.W_OK):
        raise ConfigError(f"cannot log to {logfile}")
    users = Store().databases.users
    users.ask_for(settings.password)
    restrict(users, settings, Catalogue(MergedWorker(None, BaseWorker(), RedisWorker()).table))
    warnings = [*warnings, *check_files(settings), *doubts(settings)]
    warnings += exposure(settings, users.lets_in)
    lines = [f"warning: {text}" for text in warnings]
    if users.configured:
        lines.append(f"users: {', '.join(users.configured)}")
    lines.append(f"ok: node {settings.nid} at {settings.addr}, with its data in {settings.folder}")
    return [*map(printable, lines)]
