"""Applies an entry that consists of calls to machines, without looking at the calls.

Its results hold all that a node needs: each call's changes and answer, and the RAFT.ONCE number
that it uses up. The changes stay in the order of their calls, since the change feed reports each,
and a read between two calls of a pipeline must not see the second. Only a caller's own node decodes
the commands.
"""

from __future__ import annotations

from typing import Any

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.data.once import NAME as ONCE
from pyraft_fast._commands.data.once import WRAPPED_AT, NumberedWrite, Once, again
from pyraft_fast._commands.state.computed import Executor, not_executed
from pyraft_fast._native._entry import unpackb
from pyraft_fast.errors import RaftException


class ChangeSet:
    """The results of one entry. `errors` has its calls' exceptions, if this node has run them."""

    def __init__(self, data: bytes, errors: dict[int, Any], executor: Executor, once: Once) -> None:
        self._results, self._sessions = unpackb(data)  # by position
        self._errors = errors
        self._executor = executor
        self._once = once

    def has_new_numbers(self, time_ms: int) -> bool:
        """False if a session has moved on, through a write that did not pass the stage."""
        for name, number, *_ in self._sessions.values():
            if number <= self._once.newest(name, time_ms):
                return False
        return True

    def store(self, position: int) -> None:
        """Store the result of a call whose caller is not here."""
        result = self._results[position]
        if result is None:
            return
        kind, packed, deltas = result
        self._executor.store(deltas)
        if position in self._sessions:
            value = self._executor.value_of(kind, packed, self._errors.get(position), False)
            self._once.record(NumberedWrite(*self._sessions[position]), value)

    def answer(self, position: int, words: list[Any]) -> tuple[object, RaftException | None]:
        """Store the result of a call from this node. Returns its reply, and the error in that."""
        is_wrapped = position in self._sessions or words[0].lower() == ONCE
        call = words[WRAPPED_AT:] if is_wrapped else words
        result = self._results[position]
        if result is None:
            earlier = self._once.admit(self._once.parse(words), words) if is_wrapped else None
            if earlier is None:
                raise not_executed(call)
            return earlier, None
        kind, packed, deltas = result
        self._executor.store(deltas)
        value = self._executor.answer(call, kind, packed, self._errors.get(position), True)
        error = value if isinstance(value, RaftException) else None
        if position in self._sessions:
            return self._once.record(NumberedWrite(*self._sessions[position]), value), error
        if is_wrapped and isinstance(value, Wait):
            return again(value, words, self._once.now_ms()), None
        return value, error
