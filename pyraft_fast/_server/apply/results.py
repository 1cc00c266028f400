"""Decides whether a computed entry takes effect, and gives each of its calls its result.

The verdict depends on the log alone, so all nodes reach the same one. See `state.computed`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyraft_fast._commands.state.agreement import unpinned
from pyraft_fast._commands.state.computed import (
    ID,
    PARTS,
    STATE,
    Executor,
    ResultHeader,
    count_parts,
    outdate,
)
from pyraft_fast._commands.state.store import Store
from pyraft_fast._commands.words import Words
from pyraft_fast._native._entry import Header, unpackb
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast.errors import RaftException, TryAgain


class Results:
    """The results of the entry that is being applied. Loop thread only."""

    def __init__(self, store: Store, executor: Executor) -> None:
        self.executor = executor
        self._store = store
        self._state = store.databases.enter(STATE).data
        self._parts = store.databases.enter(PARTS)
        self._id = b""
        self._results: dict[int, list[Any]] = {}
        self._errors: dict[int, Any] = {}
        self._changed = self._changing = 0
        self.own_errors: dict[bytes, dict[int, Any]] = {}  # by entry, if this node computed it
        self.on_skipped: Callable[[Header, ResultHeader | None], None] = lambda head, header: None

    @property
    def state_id(self) -> bytes:
        """The id of the machines' state."""
        return get_untracked(self._state, ID) or b""

    def fits(self, header: ResultHeader, head: Header) -> bool:
        """Whether an entry's results were computed from the state that it finds."""
        if header.term != head.term or header.base != self.state_id:
            return False
        if header.parts and header.parts != count_parts(self._store, header.id):
            return False
        return header.since_ms <= head.time_ms and not 0 < header.until_ms <= head.time_ms

    def begin(self, header: ResultHeader) -> None:
        """Start an entry that fits."""
        data, parts = header.results, self._parts.data
        if parts:
            data = b"".join([*(parts[str(number)] for number in range(header.parts)), data])
            self._parts.flush()
        self._results = unpackb(data)
        self._errors = self.own_errors.get(header.id, {})
        self._id = self._state[ID] = header.id
        self._changed, self._changing = 0, header.changing

    def answer(self, position: int, words: list[Any], is_awaited: bool) -> object:
        """Store the changes of the call at a position, and return its answer."""
        found = self._results.get(position)
        if found is None:
            raise not_executed(words)
        changed_before, data = found
        # An error, too, is an answer about the changes before it. They are missing if a command
        # that wraps a call has refused it, which the computing node cannot always foresee.
        if changed_before != self._changed or get_untracked(self._state, ID) != self._id:
            raise not_executed(words)
        error = self._errors.get(position)
        answer, has_changed = self.executor.apply(words, data, error, is_awaited)
        self._changed += has_changed
        if isinstance(answer, RaftException):
            raise answer
        return answer

    def end(self) -> None:
        """Finish the entry."""
        self._results = self._errors = {}
        if self._changed != self._changing:
            outdate(self._store)


def not_executed(words: Words) -> TryAgain:
    """The error for a call that has reached the log without a usable result."""
    name = unpinned(str(words[0]).lower())
    return TryAgain(f"'{name}' was not executed: it crossed a change in the cluster; send it again")
