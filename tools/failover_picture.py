"""Takes the README's picture: the status page of a real cluster whose leader has just been killed.

Run `.venv/bin/python -m tools.failover_picture` in a checkout. It needs Chromium.
"""

import math
import tempfile
from pathlib import Path

from tests.e2e.browser import Browser
from tests.e2e.cluster import Node, eventually
from tests.e2e.pages import PagedCluster, customers

PICTURE = Path(__file__).resolve().parent.parent / "docs" / "pictures" / "failover.png"
WIDTH = 860  # the narrowest layout with four figures in a row, so the text stays large at 800 px
SCALE = 1.5  # keeps it sharp on dense screens
MARGIN = 12
# The curves get a sample every two seconds. These are enough to show the dip between them.
SAMPLES_BEFORE = 10
SAMPLES_AFTER = 5


def wait_for_samples(cluster: PagedCluster, node: Node, more: int) -> None:
    def count() -> int:
        return len(cluster.fetch(node)["rates"]["writes"])

    wanted = count() + more
    eventually(lambda: count() >= wanted, poll_seconds=0.5)


def take(folder: Path) -> None:
    """Put load on a follower, kill the leader, and save the top of the follower's page."""
    with PagedCluster(folder, 3) as cluster, Browser(folder / "profile") as browser:
        leader, follower = cluster.start().leader(), cluster.follower()
        browser.open(cluster.url(follower))
        with customers(follower):
            wait_for_samples(cluster, follower, SAMPLES_BEFORE)
            leader.kill()
            browser.shows("#events", "became the leader")
            wait_for_samples(cluster, follower, SAMPLES_AFTER)
            browser.shows("#health", f"Node {leader.nid} is down")

            browser.call("Emulation.setScrollbarsHidden", hidden=True)
            browser.resize(WIDTH)
            end = browser.evaluate("document.querySelector('.pair').getBoundingClientRect().bottom")
            browser.resize(WIDTH, math.ceil(end) + MARGIN, SCALE)
            browser.capture(PICTURE)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        take(Path(temporary))
    print(f"{PICTURE}: {PICTURE.stat().st_size // 1000} kB")
