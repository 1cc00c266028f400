"""Keys keep their deadlines while the machine of a node is switched off."""

import time

from pyraft_fast._server.cluster.clocks import MOVED_MS
from tests.e2e.cluster import eventually


def test_the_time_of_a_reboot_counts_toward_a_deadline(node):
    node.start()
    with node.client() as client:
        eventually(lambda: client.set("session", "x", ex=1000))
        deadline_ms = client.pexpiretime("session")
    node.kill()
    (clock,) = node.folder.rglob("raft_*.clock")
    clock.unlink()  # it is valid only until the machine restarts
    time.sleep(2 * MOVED_MS / 1000)  # the downtime
    node.start()
    with node.client() as client:
        eventually(lambda: client.set("other", "x"))
        left_ms = deadline_ms - time.time() * 1000
        assert client.pttl("session") < left_ms + MOVED_MS
        assert client.pexpiretime("session") == deadline_ms
