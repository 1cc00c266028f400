"""An import target whose commands run on a node in this process."""

from pathlib import Path
from typing import Any

from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.selection import inside
from pyraft_fast._store.words import text
from pyraft_fast._tools.data.files import copy_file
from pyraft_fast._tools.data.target import ImportTarget
from pyraft_fast.errors import RaftException
from tests.unit.commands.fake_node import FakeNode


class LocalClient:
    def __init__(self, target: LocalTarget, database: int) -> None:
        self.target, self.node = target, target.node
        self.database = self.node.store.databases.find(database)

    def command(self, *given: Any) -> Any:
        if given == ("PING",):
            return "PONG"
        words = [text(word) if isinstance(word, bytes) else str(word) for word in given]
        self.target.sent.append(words)
        self.node.store.begin(self.node.clock_ms)
        row = self.node.worker.table.resolve(words[0])
        return row.function(inside(self.node, self.database), words)

    def groups(self) -> list[int]:
        return []

    def batch(self, commands: list[Any]) -> list[Any]:
        replies = []
        for command in self.target.disturb(commands):
            try:
                replies.append(self.command(*command))
            except RaftException as error:
                replies.append(error)
        return replies


class LocalTarget(ImportTarget):
    """At level 2, since imports must also work for clusters of release 0.2."""

    def __init__(self, node: FakeNode | None = None, replaces: bool = False) -> None:
        super().__init__("", {}, replaces)
        self.node = node or FakeNode()
        self.node.store.agree(Agreement(level=2))
        self.run = self.node.run
        self.sent: list[list[str]] = []
        self.warnings: list[str] = []
        self.disturb = lambda commands: commands

    def client(self, database: int) -> Any:
        return LocalClient(self, database)

    def load(self, path: Path, data: bytes | None = None) -> LocalTarget:
        if data is not None:
            path.write_bytes(data)
        copy_file(str(path), self, lambda *progress: None, self.warnings.append)
        return self
