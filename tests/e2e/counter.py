"""A client that must notice nothing while nodes are restarted."""

import threading

from pyraft_fast.client import Client
from tests.e2e.cluster import Node, eventually


class Counter(threading.Thread):
    """Counts through any node. No call may fail, and no increment be lost or doubled."""

    def __init__(self, nodes: list[Node], key: str, **login: object) -> None:
        super().__init__()
        self.client = Client([node.addr for node in nodes], **login)
        self.key, self.count, self.is_stopped, self.has_ended_well = key, 0, False, False
        self.start()

    def run(self) -> None:
        with self.client:
            while not self.is_stopped:
                assert self.client.command("INCR", self.key) == self.count + 1
                self.count += 1
        self.has_ended_well = True

    def await_progress(self) -> None:
        wanted = self.count + 20
        eventually(lambda: self.count > wanted or not self.is_alive())
        assert self.is_alive()

    def stop(self) -> None:
        self.is_stopped = True
        self.join()
