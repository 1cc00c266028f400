"""Finds the calls to machines among the commands of a batch."""

from __future__ import annotations

from typing import Any, Final, TypeAlias

from pyraft_fast._commands.data.once import NAME as ONCE
from pyraft_fast._commands.data.once import WRAPPED_AT
from pyraft_fast._commands.state.agreement import AGREE, SYSTEM_OFFSET, unpinned
from pyraft_fast._commands.state.watches import EXEC
from pyraft_fast._commands.upgrades import COMPUTED_STEP, MIGRATE

INSIDE_BITS: Final = 40  # the place within an EXEC is stored above these bits of a position

Calls: TypeAlias = "dict[int, tuple[list[Any], Any]]"  # words and their RAFT.ONCE, by position


class CallTally:
    """The calls in one batch. Its own node and the leader's stage must count them alike."""

    def clear_tally(self) -> None:
        self.code = 0  # unless it has to pass the leader's stage; see `pipe.Uncomputed`
        self.calls = 0
        self.has_watched_call = False  # no call behind it could know whether it will run
        self.changes_meaning = False  # a command may change what the calls behind it do

    def tally(
        self, offset: int, words: Any, codes: dict[str, int], found: Calls | None, position: int
    ) -> None:
        """Count one command. `codes` has the writes that this program knows.

        Whatever the stage has to run is added to `found`, if that is given.
        """
        name = words[0]
        if not offset and name in codes:
            self._count(codes[name], words, None, found, position)
        elif offset != SYSTEM_OFFSET:
            if offset <= 0 and "." in name:
                once = words if name.lower() == ONCE else None
                words = words if once is None else words[WRAPPED_AT:]
                name = str(words[0])
                code = codes[name] if name in codes else codes.get(unpinned(name.lower()))
                if code is not None:
                    self._count(code, words, once, found, position)
        elif name == EXEC:
            before = self.calls
            for number, write in enumerate(words[2], 1):
                offset, write = (write[0], write[1:]) if isinstance(write[0], int) else (0, write)
                self.tally(offset, write, codes, found, position | number << INSIDE_BITS)
            self.has_watched_call |= self.calls > before
        elif name == AGREE or name.startswith(MIGRATE):
            self.code, self.changes_meaning = self.code or 1, True
            if found is not None and name == COMPUTED_STEP:
                found[position] = words, None

    def _count(
        self, code: int, words: list[Any], once: object, found: Calls | None, position: int
    ) -> None:
        self.code = (self.code or 1) + code
        self.calls += 1
        if found is not None:
            found[position] = words, once
