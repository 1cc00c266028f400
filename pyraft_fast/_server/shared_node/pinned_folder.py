"""Keeps a node in one folder for as long as its web server runs.

Many sites are deployed into release folders behind a link, and then reloaded. A setting such as
`--dir data` then leads the new workers to another place than the old ones:

    current -> releases/41     the first workers find    releases/41/data
    current -> releases/42     after HUP, they'd find    releases/42/data, and start empty

A new node refuses such a folder if it recognizes the layout (`process.startup`). For the others,
the first worker records the node's real folder, and later workers use that one.

The old workers may all be gone before a new one has imported the program, and the server's first
process usually runs none of our code. This *pin* is therefore a temporary file. Nobody is left to
delete it when the server ends, so the next server does that.
"""

import contextlib
import fcntl
import hashlib
import json
import os
import stat
import tempfile
from functools import cache
from pathlib import Path
from typing import Final

from pyraft_fast._config.settings import Settings
from pyraft_fast._runtime.platform import is_running, start_of
from pyraft_fast._server.host import Host
from pyraft_fast._storage.names import nids

PINS_PREFIX: Final = "pyraft-fast-servers-"  # of the folder with one user's pins


def pin_folder(node: Host, settings: Settings, server_pid: int) -> None:
    """Set `settings.folder` to this node's folder in this server, and record it for later workers.

    If the settings lead somewhere else, this logs an error that names both folders.
    """
    # If the server's first process starts the node, no pin is needed: it has no workers, or they
    # inherit its node by a fork, as with gunicorn's `--preload`. And pins go by the node's
    # address, which identifies no node if its port is 0 (any free port).
    if server_pid == os.getpid() or not settings.port:
        return

    # Links are resolved because a deployment may move them while the node runs.
    configured = os.path.realpath(settings.folder)
    settings.folder = folder_in_server(settings, server_pid)
    if settings.folder != configured:
        node.log_error(
            f"the node keeps its data in {settings.folder}, although its folder setting now leads "
            f"to {configured}. A restart would not find these data, and deleting an old release "
            "may destroy them. Stop the server, move them to a folder outside of your releases, "
            "and give --dir (in code: folder=) its absolute path"
        )
        return

    try:
        _write_pin(_pin_path(settings, server_pid), configured)
    except OSError as error:
        node.log_warn(
            f"cannot record the node's folder, so a reload could change it: {error}. Set TMPDIR to "
            "a folder that this user can write"
        )


def folder_in_server(settings: Settings, server_pid: int) -> str:
    """The real path of the folder in which the server has this node's data, or should put them."""
    with contextlib.suppress(OSError, ValueError):  # There is no pin, or the folder is gone.
        writer_pid, folder = json.loads(_pin_path(settings, server_pid).read_bytes())
        # A process that starts its node again in another folder does that on purpose, so it ignores
        # its own pin. A folder in which no node has files (`nids`) is ignored too.
        if writer_pid != os.getpid() and nids(os.listdir(folder)):
            return os.path.realpath(str(folder))
    return os.path.realpath(settings.folder)


def _pin_path(settings: Settings, server_pid: int) -> Path:
    """The file for one node of one server. Raises OSError."""
    # Tests that each run a server with multiprocessing look like the workers of one server, but
    # must not inherit each other's data.
    test = os.environ.get("PYTEST_CURRENT_TEST", "")
    # The server's start time tells it from an earlier one with the same pid.
    identity = ascii([start_of(server_pid), settings.place, test])
    digest = hashlib.sha256(identity.encode()).hexdigest()
    return _pins_folder(tempfile.gettempdir(), os.geteuid()) / f"{server_pid}-{digest}"


@cache
def _pins_folder(parent: str, uid: int) -> Path:
    """Make a folder that only this user can write. Raises OSError."""
    folder = Path(parent, f"{PINS_PREFIX}{uid}")
    folder.mkdir(mode=0o700, exist_ok=True)
    found = folder.lstat()
    is_private = found.st_uid == uid and not found.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
    if not (is_private and stat.S_ISDIR(found.st_mode)):
        raise PermissionError(f"{folder} is not this user's private folder")

    # systemd deletes temporary files after ten days, except in a folder that a process has locked.
    # The descriptor stays open to hold that lock, and `@cache` keeps us from opening more.
    with contextlib.suppress(OSError):
        fcntl.flock(os.open(folder, os.O_RDONLY), fcntl.LOCK_SH | fcntl.LOCK_NB)
    return folder


def _write_pin(path: Path, folder: str) -> None:
    """Replace a pin atomically, and delete those of servers that have ended. Raises OSError."""
    draft = path.with_suffix(f".{os.getpid()}")
    draft.write_text(json.dumps([os.getpid(), folder]))
    draft.replace(path)

    for pin in path.parent.iterdir():
        pid = pin.name.partition("-")[0]
        if pid.isdecimal() and not is_running(int(pid)):
            pin.unlink(missing_ok=True)
