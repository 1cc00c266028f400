"""A backup exists on one node only, so its download must not fail over."""

import os
import signal
import threading
from pathlib import Path

from pyraft_fast._base.limits import SNAPSHOT_CHUNK_BYTES
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._tools.data.download import write_file
from pyraft_fast.client import Client
from pyraft_fast.client._backups import fetch
from tests.e2e.cluster import cluster


def test_a_download_outlasts_a_node_that_stalls_after_each_piece(tmp_path: Path) -> None:
    with cluster(tmp_path, 2) as two:
        node = two.follower()
        node.client().set("key", "x" * SNAPSHOT_CHUNK_BYTES)
        pieces = []
        with Client(node.addr) as client:
            for piece in fetch(client, ProgressLine(None)):
                pieces.append(piece)
                client.silence = 0.25
                node.send(signal.SIGSTOP)
                os.waitpid(node.pid, os.WUNTRACED)
                threading.Timer(2 * client.silence, node.send, [signal.SIGCONT]).start()
    assert len(pieces) == 2
    assert write_file(str(tmp_path / "backup"), iter(pieces)).keys == 1
