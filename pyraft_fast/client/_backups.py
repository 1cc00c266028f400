"""Downloads a backup from a node, over an ordinary client connection.

A backup is a snapshot file. It takes time to write and may not fit in one reply, so the client
polls for it, and then reads it in pieces:

    RAFT.BACKUP               starts a backup, and returns its name
    RAFT.BACKUP name offset   returns its size and the bytes at `offset`; the size is negative
                              while the node is still writing
"""

import contextlib
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from pyraft_fast._output.progress import ProgressLine, size_of
from pyraft_fast.errors import RaftException, StorageError

POLL_SECONDS: Final = 0.05  # while the node writes its snapshot


def fetch(client: Any, progress: ProgressLine, title: str = "") -> Iterator[bytes]:
    """Start a backup through a `Client`, and yield its bytes in pieces. Raises RaftException.

    With a new client, it includes every write acknowledged so far: the handshake has a linearizable
    read, which makes the node catch up first.

    From then on, `client` no longer fails over. `title` goes in front of the progress messages.
    """
    name = client.command("RAFT.BACKUP")
    client.stay()  # no other node has this backup
    yield from filter(None, download(client.command, name, progress, title))


def download(
    command: Callable[..., Any], name: str, progress: ProgressLine, title: str = ""
) -> Iterator[bytes]:
    """Yield the pieces of the backup `name`. `command` sends a command to the node that has it.

    Until the file is written, each poll yields b"", so that the caller can do other work meanwhile.
    Raises StorageError if the file ends early.
    """
    offset = 0
    total = -1
    while offset != total:
        total, piece = command("RAFT.BACKUP", name, offset)
        if total < 0:
            progress.show(f"{title}the node is writing a snapshot")
            time.sleep(POLL_SECONDS)
            yield b""
            continue

        if not piece:
            raise StorageError(f"only {offset} of the backup's {total} bytes arrived")

        # The client has decoded the reply as text. This restores the exact bytes.
        data = piece if isinstance(piece, bytes) else piece.encode("utf-8", "surrogateescape")
        offset += len(data)
        yield data
        progress.show(f"{title}{size_of(offset)} of {size_of(total)}", offset, total)

    # A read at the very end tells the node to close the file. If that request is retried, the
    # backup is already gone. We have all of it, so the error does not matter.
    with contextlib.suppress(RaftException):
        command("RAFT.BACKUP", name, offset)
