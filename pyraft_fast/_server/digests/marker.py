"""The marker file that keeps a diverged node from serving its data again.

After a restart, the running sums would reveal the difference only after a while, and would miss
anything between sampled entries. So the node writes the reason to a file, and refuses to start
while that file exists.
"""

from pyraft_fast._storage.disk import OS_DISK, Disk, replace_file
from pyraft_fast._storage.names import NodeFile
from pyraft_fast.errors import StartError

MARK_BYTES_MAX = 4096


def mark_diverged(folder: str, nid: str, text: str, disk: Disk = OS_DISK) -> None:
    """Write and sync the marker. `text` must fit after "because its". Raises OSError."""
    data = (text.replace("\n", " ") + "\n").encode("utf-8", "replace")[:MARK_BYTES_MAX]
    replace_file(disk, NodeFile.DIVERGED.path(folder, nid), [data])


def refuse_diverged(folder: str, nid: str) -> None:
    """Raise StartError with the recorded reason if the node has a marker."""
    path = NodeFile.DIVERGED.path(folder, nid)
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            why = file.read(MARK_BYTES_MAX).strip()
    except FileNotFoundError:
        return
    except OSError as error:
        raise StartError(f"cannot read {path}: {error.strerror}") from None
    raise StartError(f"node {nid} was stopped because its {why}. {restart_advice(folder, nid)}")


def restart_advice(folder: str, nid: str) -> str:
    """The advice for a stopped node, which cannot know whether any other node has survived."""
    return (
        "Keep this node's files: if all nodes have stopped, they may be the best copy. When the "
        f"cause is fixed, remove only {NodeFile.DIVERGED.path(folder, nid)} and start the "
        "node. The cluster then repairs the difference, unless it has --on-divergence stop"
    )
