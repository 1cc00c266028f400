"""Downloads a backup from a node."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from pyraft_fast._output.progress import ProgressLine, size_of
from pyraft_fast.errors import RaftException, StorageError

POLL_SECONDS: Final = 0.05  # while the node writes its snapshot


def fetch(client: Any, progress: ProgressLine, title: str = "") -> Iterator[bytes]:
    """Start a backup through a `Client`, and yield its bytes in pieces. Raises RaftException.

    It includes every write acknowledged so far, because a client starts each connection with a
    linearizable read.
    """
    name = client.command("RAFT.BACKUP")
    client.stay()  # no other node has this backup
    yield from filter(None, download(client.command, name, progress, title))


def download(
    command: Callable[..., Any], name: str, progress: ProgressLine, title: str = ""
) -> Iterator[bytes]:
    """Yield the pieces of a backup that has been started. They are empty until it is written."""
    offset, total = 0, -1
    while offset != total:
        total, piece = command("RAFT.BACKUP", name, offset)
        if total < 0:
            progress.show(f"{title}the node is writing a snapshot")
            time.sleep(POLL_SECONDS)
            yield b""
            continue
        if not piece:
            raise StorageError(f"only {offset} of the backup's {total} bytes arrived")
        data = piece if isinstance(piece, bytes) else piece.encode("utf-8", "surrogateescape")
        offset += len(data)
        yield data
        progress.show(f"{title}{size_of(offset)} of {size_of(total)}", offset, total)
    # Reading at the end closes the file on the node, so a retry of this request finds no backup.
    with contextlib.suppress(RaftException):
        command("RAFT.BACKUP", name, offset)
