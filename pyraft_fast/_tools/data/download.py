"""Downloads a snapshot from a node, and writes files that appear only once they are whole."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterable, Iterator
from typing import Final

from pyraft_fast._commands.words import raw
from pyraft_fast._storage.disk import OsDisk, failing, replacing_file
from pyraft_fast._storage.snapshot import Meta, verify_snapshot
from pyraft_fast._tools.data.progress import ProgressLine, size_of
from pyraft_fast._tools.data.timeline import wall_ms_of
from pyraft_fast.client._threads import Client
from pyraft_fast.errors import RaftException, StorageError

POLL_SECONDS: Final = 0.05  # while the node writes its snapshot


def fetch(client: Client, progress: ProgressLine, title: str = "") -> Iterator[bytes]:
    """Start a backup and yield its bytes in pieces. Raises RaftException.

    It includes every write acknowledged so far, because a client starts each connection with a
    linearizable read.
    """
    name = client.command("RAFT.BACKUP")
    client.stay()  # no other node has this backup
    yield from filter(None, download(client, name, progress, title))


def download(client: Client, name: str, progress: ProgressLine, title: str = "") -> Iterator[bytes]:
    """Yield the pieces of a backup that has been started. They are empty until it is written."""
    offset, total = 0, -1
    while offset != total:
        total, piece = client.command("RAFT.BACKUP", name, offset)
        if total < 0:
            progress.show(f"{title}the node is writing a snapshot")
            time.sleep(POLL_SECONDS)
            yield b""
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


@contextlib.contextmanager
def replacing(path: str, pieces: Iterable[bytes]) -> Iterator[str]:
    """Write a temporary file and yield its path. It becomes `path` if the block succeeds."""
    with failing("write", path), replacing_file(OsDisk(mode=0o600), path, pieces) as temporary:
        yield temporary


def write_file(path: str, pieces: Iterable[bytes]) -> Meta:
    """Write, verify and atomically rename a backup, and return its header."""
    with replacing(path, pieces) as temporary:
        return verify_snapshot(temporary)


def shown(path: str, meta: Meta) -> str:
    """Describe a backup in one line."""
    stamp = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(wall_ms_of(meta) / 1000))
    size = size_of(os.path.getsize(path))
    return f"{meta.keys:,} keys as of {stamp} UTC, {size}; all checksums match"
