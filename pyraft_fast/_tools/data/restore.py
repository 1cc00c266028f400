"""`pyraft-fast restore`: puts a backup where a node finds it at its next start.

That start founds a cluster with a new id, so nodes of the old cluster cannot join it with their
files. Membership, terms and sessions start afresh. Deadlines follow the wall clock, so keys that
have expired since the backup are gone. See `_server.process.restore`.
"""

from __future__ import annotations

import argparse
import os
import shlex
import socket
from collections.abc import Sequence
from typing import Final, TextIO

from pyraft_fast._config.address import check_nid
from pyraft_fast._config.flags import FlagParser
from pyraft_fast._rdb.files import NAMES
from pyraft_fast._server.process.restore import has_log, restore
from pyraft_fast._server.process.startup import clean_folder, make_folder
from pyraft_fast._storage import names
from pyraft_fast._storage.lock import lock_folder
from pyraft_fast._storage.manifest import forget_log
from pyraft_fast._tools.data.inputs import read_top, unpacked
from pyraft_fast.errors import StartError, StorageError

DESCRIPTION: Final = """\
Prepare an empty node so that its next start founds a new cluster from a backup.
"""
EPILOG: Final = """\
One node:
  pyraft-fast restore monday.backup -i 1 --dir n1
  pyraft-fast -i 1 -a 10.0.0.1:5010 --dir n1

Three nodes: run `restore` on one of them, then start all three as usual, each with its -e. The
other two need empty folders and get the data from the first.

exit status: 0 the node is ready to start; 1 nothing was changed; 2 invalid flags.
"""


def run(argv: Sequence[str], out: TextIO) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    folder, nid = args.folder, socket.gethostname() if args.nid == "HOSTNAME" else args.nid
    check_nid(nid)
    with unpacked(args.file) as path:
        _refuse_redis(path)
        make_folder(folder)
        lock = lock_folder(folder, nid, advice="stop it first")
        try:
            clean_folder(folder, nid)
            _refuse_data(folder, nid)
            restore(path, folder, nid)
            forget_log(folder, nid)
        finally:
            os.close(lock)
    words = ["pyraft-fast", "-i", nid, "-a", "IP:PORT", "--dir", folder]
    out.write(
        f"The next start of node {nid} in {folder} begins a new cluster with {args.file}:\n"
        f"  {shlex.join(words)}\n"
    )
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = FlagParser(
        prog="pyraft-fast restore",
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument(
        "file", metavar="FILE", help="a backup or a node's snapshot, plain or gzipped"
    )
    parser.add_argument("-i", dest="nid", metavar="ID", required=True, help="id of the node")
    parser.add_argument("--dir", dest="folder", default=".", help="folder of the node's files")
    return parser


def _refuse_redis(path: str) -> None:
    if read_top(path).startswith(NAMES):
        raise StorageError(
            f"{path} is a Redis file: start the node without it, then load it with "
            f"pyraft-fast import {shlex.quote(path)} --to ADDRESS"
        )


def _refuse_data(folder: str, nid: str) -> None:
    """Raise StartError if the node has data that would be lost."""
    if has_log(folder, nid) or names.snapshots(os.listdir(folder), nid):
        raise StartError(
            f"{folder} holds data of node {nid}, so nothing was changed. To start over from a "
            "backup, stop all nodes of the cluster and move their folders away. A node with its "
            "old data would continue the old cluster"
        )
