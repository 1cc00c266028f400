"""Decides whether a computed entry takes effect, and gives each of its calls its result.

The verdict depends on the log alone, so all nodes reach the same one. See `state.computed`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyraft_fast._commands.data.once import Once
from pyraft_fast._commands.state.computed import (
    ID,
    PARTS,
    STATE,
    Executor,
    ResultHeader,
    count_parts,
    not_executed,
    outdate,
)
from pyraft_fast._commands.state.results import LoggedResult, unpack_results
from pyraft_fast._commands.state.store import Store
from pyraft_fast._commands.upgrades import COMPUTED_STEP
from pyraft_fast._native._entry import Header
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._server.machine_writes.change_set import ChangeSet
from pyraft_fast.errors import RaftException


class Results:
    """The results of the entry that is being applied. Loop thread only."""

    def __init__(self, store: Store, executor: Executor) -> None:
        self.executor = executor
        self._store = store
        self._state = store.databases.enter(STATE).data
        self._parts = store.databases.enter(PARTS)
        self._id = b""
        self._results: dict[int, LoggedResult] = {}
        self._errors: dict[int, RaftException] = {}
        self._changed = 0
        self._changing = 0
        # Whether the running call's session keeps types, so that its caller decodes the answer.
        self.stays_packed = False
        # The exceptions of the calls that this node has run, by the id of their entry.
        self.own_errors: dict[bytes, dict[int, RaftException]] = {}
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

    def _data_of(self, header: ResultHeader) -> bytes:
        """The encoded results of an entry that fits."""
        if not header.parts:
            return header.results
        parts = [self._parts.data[str(number)] for number in range(header.parts)]
        return b"".join([*parts, header.results])

    def change_set(self, header: ResultHeader, once: Once) -> ChangeSet:
        """Decode the results of a change set that fits."""
        errors = self.own_errors.get(header.id, {})
        return ChangeSet(self._data_of(header), errors, self.executor, once)

    def begin(self, header: ResultHeader) -> None:
        """Start an entry that takes effect."""
        if not header.batches:
            self._results = unpack_results(self._data_of(header))
            self._errors = self.own_errors.get(header.id, {})
            self._changed = 0
            self._changing = header.changing
        if self._parts.data:
            self._parts.flush()
        self._id = self._state[ID] = header.id

    def answer(self, position: int, words: list[Any], is_awaited: bool) -> object:
        """Store the changes of the call at a position, and return its answer."""
        result = self._results.get(position)
        if result is None:
            raise not_executed(words)
        # An error, too, is an answer about the changes before it. They are missing if a command
        # that wraps a call has refused it, which the computing node cannot always foresee.
        if result.changed_before != self._changed or get_untracked(self._state, ID) != self._id:
            raise not_executed(words)
        self.executor.apply(words, result)
        if result.changes:
            self._changed += 1
        if words[0] == COMPUTED_STEP:
            return None
        error = self._errors.get(position)
        answer = self.executor.answer(words, result, error, is_awaited, self.stays_packed)
        if isinstance(answer, RaftException):
            raise answer
        return answer

    def end(self) -> None:
        """Finish the entry."""
        self._results = {}
        self._errors = {}
        if self._changed != self._changing:
            outdate(self._store)
        self._changed = 0
        self._changing = 0
