"""`pyraft-fast backup`: saves a point-in-time copy of a running cluster.

The file is an ordinary snapshot (`_storage.snapshot`). It ends with a count and a checksum, and
`pyraft-fast dump` can print it. It gets its final name only once it is complete and verified.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final, TextIO

from pyraft_fast._commands.state.agreement import read_agreement
from pyraft_fast._commands.words import raw
from pyraft_fast._config.flags import FlagParser
from pyraft_fast._limits import MIB
from pyraft_fast._server.sharding.backups import BackupParts
from pyraft_fast._storage.disk import OS_DISK, failed
from pyraft_fast._storage.names import TEMPORARY
from pyraft_fast._storage.snapshot import Meta, verify_snapshot
from pyraft_fast._tools.data.connection_flags import (
    ADDRESS_HELP,
    add_client_flags,
    client_options,
    explained,
)
from pyraft_fast._tools.data.inputs import unpacked
from pyraft_fast._tools.data.outages import Outages
from pyraft_fast._tools.data.progress import ProgressLine, size_of
from pyraft_fast.client.threads import Client
from pyraft_fast.errors import ConfigError, RaftException, StorageError

POLL_SECONDS: Final = 0.05  # while the node writes its snapshot
ROUNDS_MAX: Final = 10  # of fetching snapshots, while slots move
PIPE: Final = "-"
DESCRIPTION: Final = """\
Write a point-in-time backup of a running cluster: all databases with their deadlines, scripts,
functions, and the state of machines. The cluster keeps serving.
"""
EPILOG: Final = """\
  pyraft-fast backup 10.0.0.1:5010 monday.backup
  pyraft-fast backup 10.0.0.1:5010 - | gzip > monday.backup.gz
  pyraft-fast backup --check monday.backup

`pyraft-fast restore` starts a new cluster from a backup.

exit status: 0 the backup is intact; 1 it is damaged or could not be made; 2 invalid flags.
"""


def run(argv: Sequence[str], out: TextIO, err: TextIO | None) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    if args.check is not None:
        if args.address is not None:
            raise ConfigError("--check FILE takes no other arguments")
        with unpacked(args.check) as path:
            summary = shown(path, verify_snapshot(path))
        out.write(f"{args.check}: {summary}\n")
        return 0
    if args.file is None or "://" in args.file:
        raise ConfigError("name the cluster, then the file: pyraft-fast backup ADDRESS FILE")
    if args.file == PIPE and sys.stdout.isatty():
        raise ConfigError("standard output is a terminal; name a file, or use a pipe")
    options, progress = client_options(args), ProgressLine(err)
    connect = partial(Client, args.address, **options)
    client = connect()

    def warn(text: str) -> None:
        progress.clear()
        (err or sys.stderr).write(f"warning: {text}\n")

    with explained(), progress, Outages(args.address, options, warn), client:
        if groups := client.groups():
            beside = None if args.file == PIPE else os.path.dirname(args.file) or "."
            pieces = fetch_groups(connect, groups, progress, beside)
        else:
            pieces = fetch(client, progress)
        if args.file == PIPE:
            for piece in pieces:
                sys.stdout.buffer.write(piece)
            sys.stdout.buffer.flush()
        else:
            meta = write_file(args.file, pieces)
            progress.print_line(f"{args.file}: {shown(args.file, meta)}")
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = FlagParser(
        prog="pyraft-fast backup",
        description=DESCRIPTION,
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    parser.add_argument("address", nargs="?", metavar="ADDRESS", help=ADDRESS_HELP)
    parser.add_argument(
        "file", nargs="?", metavar="FILE", help="where to write it; - is standard output"
    )
    parser.add_argument("--check", metavar="FILE", help="verify every byte of an existing backup")
    add_client_flags(parser)
    return parser


def fetch(client: Client, progress: ProgressLine, title: str = "") -> Iterator[bytes]:
    """Start a backup and yield its bytes in pieces. Raises RaftException.

    It includes every write acknowledged so far, because a client starts each connection with a
    linearizable read.
    """
    name = client.command("RAFT.BACKUP")
    client.stay()  # no other node has this backup
    offset, total = 0, -1
    while offset != total:
        total, piece = client.command("RAFT.BACKUP", name, offset)
        if total < 0:
            progress.show(f"{title}the node is writing a snapshot")
            time.sleep(POLL_SECONDS)
            continue
        if not piece:
            raise StorageError(f"only {offset} of the backup's {total} bytes arrived")
        data = raw(piece)
        offset += len(data)
        yield data
        progress.show(f"{title}{size_of(offset)} of {size_of(total)}", offset, total)
    # Reading at the end closes the file on the node, so a retry of this request finds no backup.
    with contextlib.suppress(RaftException):
        client.command("RAFT.BACKUP", name, offset)


def fetch_groups(
    connect: Callable[..., Client], groups: list[int], progress: ProgressLine, beside: str | None
) -> Iterator[bytes]:
    """Like `fetch`, for several groups. Temporary files go into the folder `beside`."""
    with tempfile.TemporaryDirectory(prefix="pyraft-fast-", dir=beside) as folder:
        parts, paths, whole = BackupParts(), [], os.path.join(folder, "whole")
        for turn in range(ROUNDS_MAX):
            for group in groups:
                paths.append(os.path.join(folder, f"{turn}.{group}"))
                with connect(group=group) as client:
                    write_file(paths[-1], fetch(client, progress, f"group {group}: "))
                parts.add(paths[-1])
            groups = parts.wanted()
        progress.clear()
        progress.show("merging the groups")
        parts.merge(whole)
        for path in paths:
            os.unlink(path)
        with open(whole, "rb") as file:
            yield from iter(partial(file.read, MIB), b"")


def write_file(path: str, pieces: Iterator[bytes]) -> Meta:
    """Write, verify and atomically rename a backup, and return its header."""
    temporary = path + TEMPORARY
    try:
        fd = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        try:
            with open(fd, "wb") as file:
                for piece in pieces:
                    file.write(piece)
                file.flush()
                os.fsync(fd)
            meta = verify_snapshot(temporary)
            os.replace(temporary, path)
            OS_DISK.fsync_dir(os.path.dirname(path) or ".")
        except BaseException:
            with contextlib.suppress(OSError):
                os.unlink(temporary)
            raise
    except OSError as error:
        raise failed("write", path, error) from error
    return meta


def shown(path: str, meta: Meta) -> str:
    """Describe a backup in one line."""
    shift_ms = read_agreement(meta.agreement).shift_ms if meta.agreement else 0
    stamp = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime((meta.time_ms + shift_ms) / 1000))
    size = size_of(os.path.getsize(path))
    return f"{meta.keys:,} keys as of {stamp} UTC, {size}; all checksums match"
