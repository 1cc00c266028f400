"""RAFT.ONCE as a node's clients call it: looks at the write that it carries before the log does.

So that write is refused as it would be by itself, and the nodes agree on the program's commands in
front of it. One that may wait lets the caller of RAFT.ONCE wait.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from pyraft_fast.errors import RaftException
from pyraft_fast.serving.replica.row import Row
from pyraft_fast.worker.commands.once import CARRIED, NAME, again, not_carried
from pyraft_fast.worker.records import OURS
from pyraft_fast.worker.table import unknown_command
from pyraft_fast.worker.waiting import Wait
from pyraft_fast.worker.words import Words, arity_error, integer, positive


class Known(Protocol):
    """Where the rows of all commands are."""

    waits: Any

    def find_at(self, offset: int, name: Any) -> Row | None:
        """The row for a command that is called now."""


def carrying(rows: Known, whole: Row) -> Row:
    """What clients find in place of `whole`, the row of RAFT.ONCE that goes into the log."""
    offset = whole.offset

    def inside(words: Words) -> Row:
        """The row of the write. Raises RaftException where it would be refused by itself."""
        row = rows.find_at(offset, words[CARRIED])
        if row is None:
            name = words[CARRIED].lower()  # about connections, or unknown
            raise not_carried(name) if name in OURS else unknown_command(words[CARRIED:])
        if row.refuses:
            row.function(None, words)
        if not row.whole.write or row.name == NAME:
            raise not_carried(row.name)
        if not row.least <= len(words) - CARRIED <= row.most:
            raise arity_error(row.name)
        return row

    def is_special(words: Words) -> bool:
        """Whether it is not to go straight into the log: it may wait, or is refused."""
        if len(words) <= CARRIED:
            return True
        try:
            return _may_wait(inside(words), words)
        except RaftException:
            return True

    def begin(node: Any, words: Words) -> Any:
        if _may_wait(inside(words), words):
            return rows.waits.begin(waiting, words, offset)
        return rows.waits.run(whole, words, offset)  # of this process

    def look(node: Any, words: Words) -> Any:
        """What it answers without the log while there is nothing for its caller."""
        idle = inside(words).whole.idle
        once = node.store.databases.once
        if idle is None or once.find(words[1], positive(words[2]), integer(words[3])) is not None:
            return NotImplemented
        answer = idle(node, words[CARRIED:])
        return again(answer, words, node.store.now_ms) if isinstance(answer, Wait) else answer

    def weigh(node: Any, words: Words) -> int:
        row = rows.find_at(offset, words[CARRIED])  # it was looked at a moment ago
        if row is None or row.whole.weigh is None:
            return 0
        return row.whole.weigh(node, words[CARRIED:])

    def grows(node: Any, words: Words) -> bool:
        known = inside(words).whole.grows
        return known is not None and known(node, words[CARRIED:])

    whole.weigh, whole.weigh_least, whole.grows = weigh, CARRIED + 1, grows
    waiting = _like(whole, whole.function)
    waiting.write, waiting.idle = True, look
    row = _like(whole, begin)
    row.whole, row.waits_if = whole, is_special
    return row


def _may_wait(row: Row, words: Words) -> bool:
    return row.whole is not row and (row.waits_if is None or row.waits_if(words[CARRIED:]))


def _like(row: Row, function: Callable[..., Any]) -> Row:
    other = Row(row.name, function, row.least, row.most, row.failures)
    other.offset, other.tally = row.offset, row.tally
    return other
