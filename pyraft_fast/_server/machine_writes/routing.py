"""Finds the calls to machines among the commands of a batch."""

from __future__ import annotations

from typing import Any, Final, TypeAlias

from pyraft_fast._commands.envelope import inner_command, is_wrapped
from pyraft_fast._commands.state.agreement import AGREE, unpinned
from pyraft_fast._commands.state.watches import EXEC
from pyraft_fast._commands.targets import SYSTEM_TARGET
from pyraft_fast._commands.upgrades import COMPUTED_STEP, MIGRATE

INSIDE_BITS: Final = 40  # the place within an EXEC is stored above these bits of a position


class BatchedCall:
    """A call that the stage has to run. `wrapped` has it in its envelope, if it came in one."""

    words: list[Any]
    wrapped: list[Any] | None


def _batched_call(words: list[Any], wrapped: list[Any] | None) -> BatchedCall:
    call = BatchedCall.__new__(BatchedCall)
    call.words = words
    call.wrapped = wrapped
    return call


# The calls of a batch, by their positions among its commands.
Calls: TypeAlias = "dict[int, BatchedCall]"


class CallTally:
    """The calls in one batch. Its own node and the leader's stage must count them alike."""

    def clear_tally(self) -> None:
        self.code = 0  # unless it has to pass the leader's stage; see `pipe.BatchToExecute`
        self.calls = 0
        self.has_watched_call = False  # no call behind it could know whether it will run
        self.changes_meaning = False  # a command may change what the calls behind it do

    def tally(
        self, target: int, words: Any, codes: dict[str, int], calls: Calls | None, position: int
    ) -> None:
        """Count one command. `codes` has the writes that this program knows.

        Whatever the stage has to run is added to `calls`, if that is given.
        """
        name = words[0]
        code = None if target else codes.get(name)
        if code is not None:
            self._count(code, words, None, calls, position)
        elif target != SYSTEM_TARGET:
            if target <= 0 and "." in name:
                wrapped = None
                if is_wrapped(words):
                    wrapped = words
                    words = inner_command(wrapped)
                name = str(words[0])
                code = codes[name] if name in codes else codes.get(unpinned(name.lower()))
                if code is not None:
                    self._count(code, words, wrapped, calls, position)
        elif name == EXEC:
            before = self.calls
            for number, write in enumerate(words[2], 1):
                target, write = (write[0], write[1:]) if isinstance(write[0], int) else (0, write)
                self.tally(target, write, codes, calls, position | number << INSIDE_BITS)
            self.has_watched_call |= self.calls > before
        elif name == AGREE or name.startswith(MIGRATE):
            self.code, self.changes_meaning = self.code or 1, True
            if calls is not None and name == COMPUTED_STEP:
                calls[position] = _batched_call(words, None)

    def _count(
        self,
        code: int,
        words: list[Any],
        wrapped: list[Any] | None,
        calls: Calls | None,
        position: int,
    ) -> None:
        self.code = (self.code or 1) + code
        self.calls += 1
        if calls is not None:
            calls[position] = _batched_call(words, wrapped)
