"""Applies a change set, an entry that has nothing but calls to machines, from its results alone.

The results hold all that a node needs: each call's changes and answer, and the RAFT.ONCE number
that it uses up. So only a caller's own node decodes the commands, and even that leaves their lists
and records packed. Batches of several nodes may share the entry, and count together or not at all.

The changes are not merged, but stored call by call. The machine's change feed reports each of them,
and a read that a client has sent between two calls must not see the second.
"""

from typing import Any

from pyraft_fast._commands.data.once import Once, again
from pyraft_fast._commands.envelope import NumberedWrite, inner_command, is_wrapped
from pyraft_fast._store.computed import Executor, not_executed
from pyraft_fast._store.results import read_result, unpack_change_set
from pyraft_fast.errors import RaftException


class ChangeSet:
    """The results of one entry. `errors` has its calls' exceptions, if this node has run them."""

    def __init__(
        self, data: bytes, errors: dict[int, RaftException], executor: Executor, once: Once
    ) -> None:
        self._results, numbers = unpack_change_set(data)
        # The calls that use up a number of RAFT.ONCE, by position.
        self._writes = {position: NumberedWrite(*fields) for position, fields in numbers.items()}
        self._errors = errors
        self._executor = executor
        self._once = once

    def has_new_numbers(self, time_ms: int) -> bool:
        """Whether all RAFT.ONCE numbers of the entry are still unused. If not, it must be skipped.

        The leader has checked them. But a client may have given up on its call 7 since, and sent a
        plain SET as number 8, which goes straight to the log. Call 7 must not happen after that.
        """
        for write in self._writes.values():
            if write.number <= self._once.newest(write.session, time_ms):
                return False
        return True

    def store(self, position: int) -> None:
        """Store the result of a call whose caller is not here."""
        fields = self._results[position]
        if fields is None:
            return
        result = read_result(fields)
        self._executor.store(result.changes)
        write = self._writes.get(position)
        if write is not None:
            error = self._errors.get(position)
            value = self._executor.value_of(result, error, False, write.keeps_types)
            self._once.record(write, value)

    def answer(self, position: int, words: list[Any]) -> tuple[object, RaftException | None]:
        """Store the result of a call from this node. Returns its reply, and the error in that."""
        fields = self._results[position]
        if fields is None:
            return self._earlier_answer(words), None
        result = read_result(fields)
        self._executor.store(result.changes)

        has_envelope = is_wrapped(words)
        call = inner_command(words) if has_envelope else words
        write = self._writes.get(position) if has_envelope else None
        keeps_types = write is not None and write.keeps_types
        own_error = self._errors.get(position) if result.is_error else None
        value: Any = self._executor.answer(call, result, own_error, True, keeps_types)
        error = value if result.is_error else None
        if write is not None:
            return self._once.record(write, value), error
        if has_envelope and result.is_wait:
            return again(value, words, self._once.now_ms()), None
        return value, error

    def _earlier_answer(self, words: list[Any]) -> object:
        """Return the stored answer for a call without a result, if it is a retry.

        Otherwise this raises the reason why RAFT.ONCE refuses the call, or else TryAgain.
        """
        if not is_wrapped(words):
            raise not_executed(words)
        answer = self._once.admit(self._once.parse(words), words)
        if answer is None:
            raise not_executed(inner_command(words))
        return answer
