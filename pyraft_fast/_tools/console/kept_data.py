"""Lets `pyraft-fast dev --nodes 1` debug the data that several nodes have kept.

One of three nodes is no majority. So it runs on a copy, which is made a cluster of one as by
`recover`. The kept files stay as they are, and the three can use them again.
"""

import random
import shutil
from pathlib import Path

from pyraft_fast._consensus.log import rescue
from pyraft_fast._storage.lock import is_in_use
from pyraft_fast._storage.names import parse_segment
from pyraft_fast.errors import StartError


def node_to_copy(folder: Path, node_count: int) -> rescue.Survivor | None:
    """Return the kept node with the newest log, or None if the files can be used as they are.

    Raises RaftException if so few nodes can use neither the files nor a copy.
    """
    logs = (path for path in folder.glob("n[1-9]/raft_*") if parse_segment(path.name))
    kept = {log.parent.name[1:]: str(log.parent) for log in logs}
    if 2 * node_count > len(kept):
        return None
    if any(is_in_use(path, nid) for nid, path in kept.items()):
        raise StartError(f"nodes are running on the data in {folder}; stop them first")
    nodes = [rescue.examine(kept[nid], nid) for nid in sorted(kept)]
    newest = max(nodes, key=lambda node: (node.last_term, node.last))
    if 2 * node_count > len(newest.membership.voters):  # the others were removed
        return None
    if node_count > 1 or any(folder.glob("n[1-9]/group-*")):
        raise StartError(
            f"{folder} has the data of {len(kept)} nodes, which need a majority; start with "
            f"--nodes {len(kept)}, or leave out --dir to begin with empty data"
        )
    return newest


def copy_as_single_node(node: rescue.Survivor, folder: Path, address: str) -> None:
    """Fill a new folder, in which the node is the only member. Raises RaftException."""
    try:
        folder.mkdir()
        for path in filter(Path.is_file, Path(node.folder).glob("raft_*")):
            shutil.copy(path, folder)
    except OSError as error:
        raise StartError(f"cannot copy {node.folder} to {folder}: {error.strerror}") from None
    cluster = random.SystemRandom().getrandbits(64) | 1
    rescue.rescue(rescue.examine(str(folder), node.identity.nid), cluster, address)
