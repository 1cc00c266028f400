"""Lets `pyraft-fast dev` run on a backup.

Its data are production's, so the node gets `--drill`. It works on a copy, which is made anew when
the user starts over.
"""

import io
import os
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from pyraft_fast._storage.barrier import restored_fingerprint
from pyraft_fast._storage.names import NodeFile, restored_nids
from pyraft_fast._tools.console.members import DevMember
from pyraft_fast._tools.data import restore

NID: Final = "1"


def restored_backup(folder: Path) -> str:
    """The backup that `restore` has left in a folder for a node's first start, or ""."""
    for nid in sorted(restored_nids([path.name for path in folder.glob("raft_*")])):
        if restored_fingerprint(str(folder), nid):
            return NodeFile.LOAD.path(str(folder), nid)
    return ""


class DrillMember(DevMember):
    """The only node of `dev`. It restores `backup` whenever it starts without files."""

    def __init__(
        self, backup: str, ports: Sequence[int], folder: str, words: list[str], report: Path
    ) -> None:
        super().__init__(1, ports, folder, words, report, NID)
        self._backup = backup

    def start(self, *extra_flags: str) -> None:
        """Start the process. Raises RaftException."""
        if not os.path.isdir(self.folder):
            # The tool's output is about starting the node by hand, so nobody needs to see it.
            restore.run(["-i", NID, "--dir", self.folder, "--", self._backup], io.StringIO())
        super().start("--drill", *extra_flags)
