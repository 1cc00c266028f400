"""A node whose log is in memory, for programs that call machines."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from pyraft_fast import Machine, RaftNode
from pyraft_fast._server.process.engine import Engine
from tests.unit.server.fake import AnyPort, FakeConsensus, FakeLog


@contextmanager
def started(folder: Path, *machines: type[Machine], rises: bool = False) -> Iterator[RaftNode]:
    node = RaftNode("1", "127.0.0.1:5010", folder=folder, machines=machines)
    settings = AnyPort("1", "127.0.0.1:1", folder=str(folder))
    settings.port = 0
    log = FakeLog()
    log.rises = rises
    node.engine = Engine(
        node, settings, lambda *_: lambda loop, events: FakeConsensus(log, loop, events)
    )
    node.start()
    try:
        yield node
    finally:
        node.shutdown()
        node.join()
