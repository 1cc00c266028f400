"""The marker file that keeps a diverged node from serving its data again.

After a restart, the running sums would reveal the difference only after a while, and would miss
anything between sampled entries. So the node writes the reason to a file, and refuses to start
while that file exists.
"""

from __future__ import annotations

import os

from pyraft_fast._storage.names import diverged_name
from pyraft_fast.errors import StartError

MARK_BYTES_MAX = 4096


def mark_diverged(folder: str, nid: str, text: str) -> None:
    """Leave the mark, durable when this returns. Raises OSError."""
    data = (text.replace("\n", " ") + "\n").encode("utf-8", "replace")[:MARK_BYTES_MAX]
    path = os.path.join(folder, diverged_name(nid))
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o644)
    try:
        os.write(fd, data)
        os.fsync(fd)
    finally:
        os.close(fd)


def refuse_diverged(folder: str, nid: str) -> None:
    """Raise StartError when the mark is there."""
    path = os.path.join(folder, diverged_name(nid))
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            why = file.read(MARK_BYTES_MAX).strip()
    except FileNotFoundError:
        return
    except OSError as error:
        raise StartError(f"cannot read {path}: {error.strerror}") from None
    raise StartError(f"node {nid} was stopped because its {why}. {way_on(folder, nid)}")


def way_on(folder: str, nid: str) -> str:
    """The advice for a stopped node, which cannot know whether any other node has survived."""
    return (
        "Keep this node's files: if all nodes have stopped, they may be the best copy. Only if a "
        f"majority still serves, move them out of {folder} and start the node to get the "
        f"majority's data. To start it with what it has, remove {diverged_name(nid)} alone"
    )
