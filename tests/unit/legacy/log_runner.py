"""Runs the commands of typed machines as if they came from the log."""

from typing import Any

from pyraft_fast import RaftNode
from pyraft_fast._commands.declarations import declared
from pyraft_fast._store.agreement import Agreement, unpinned

NOW_MS = 1_800_000_000_000


class LogRunner:
    """A node that never starts, and runs commands as if they were log entries.

    With `is_called`, it runs the function in the handler table, as scripts do, instead of the one
    that the log uses.
    """

    def __init__(self, node: RaftNode, is_called: bool = False) -> None:
        self.node = node
        self.is_called = is_called
        self.time_ms = NOW_MS
        node.store.agree(Agreement(level=2))

    def __call__(self, *words: Any) -> Any:
        self.time_ms += 1
        self.node.store.begin(self.time_ms)
        function = self.node.get_handler_func(unpinned(words[0]))
        method = declared(function).method
        applied = None if self.is_called or method is None else method.applied
        return (applied or function)(self.node, list(words))

    def state(self) -> dict[str, Any]:
        stores = self.node.store.databases.others()
        return {str(store.number): dict(store.data) for store in stores if store.data}
