"""Lets a test decide what becomes of the entries that a node hands to its consensus process."""

from collections.abc import Callable
from functools import partial
from typing import Any


class Intercepted:
    """Calls `hook(payload, send)` for each entry, until `end`. `send` lets the entry through."""

    def __init__(self, node: Any, hook: Callable[[bytes, Callable[[], Any]], Any]) -> None:
        self._state, self._hook = node.service.replica.state, hook
        self._consensus, self._state.consensus = self._state.consensus, self

    def __getattr__(self, name: str) -> Any:
        return getattr(self._consensus, name)

    def propose(self, *batch: Any) -> None:
        self._hook(batch[-1], partial(self._consensus.propose, *batch))

    def pass_on(self, *batches: Any) -> None:
        for batch in batches:
            self._hook(batch.payload, partial(self._consensus.pass_on, batch))

    def end(self) -> None:
        self._state.consensus = self._consensus
