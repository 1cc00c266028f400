"""Finds the calls to machines among the commands of a batch."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from pyraft_fast._commands.data.once import NAME as ONCE
from pyraft_fast._commands.data.once import WRAPPED_AT
from pyraft_fast._commands.state.agreement import AGREE, SYSTEM_OFFSET, unpinned
from pyraft_fast._commands.state.watches import EXEC
from pyraft_fast._commands.upgrades import MIGRATE

INSIDE_BITS: Final = 40  # the place within an EXEC is stored above these bits of a position


class MachineCall(NamedTuple):
    """A write of a machine. `once` is the RAFT.ONCE that wraps it, if any."""

    inside: int  # add it to the position of the command
    code: int
    words: list[Any]
    once: list[Any] | None


def calls_in(offset: int, words: Any, codes: Mapping[str, int]) -> Iterator[MachineCall]:
    """The calls in one command. `codes` has the writes that this program knows."""
    if offset == SYSTEM_OFFSET and words[0] == EXEC:
        for number, write in enumerate(words[2], 1):
            inner = (write[0], write[1:]) if isinstance(write[0], int) else (0, write)
            for call in calls_in(*inner, codes):
                yield call._replace(inside=number << INSIDE_BITS)
    elif offset <= 0 and "." in words[0]:
        once = words if words[0].lower() == ONCE else None
        words = words if once is None else words[WRAPPED_AT:]
        code = codes.get(unpinned(str(words[0]).lower()))
        if code is not None:
            yield MachineCall(0, code, words, once)


def changes_meaning(offset: int, words: Any) -> bool:
    """Whether a command may change what the calls behind it do."""
    return offset == SYSTEM_OFFSET and (words[0] == AGREE or words[0].startswith(MIGRATE))
