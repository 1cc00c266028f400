"""RAFT.ONCE as clients call it: the write that it carries decides how it is treated.

The gate admits that write as if it came alone. If the write may wait, so does RAFT.ONCE.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from pyraft_fast.serving.replica.row import Row
from pyraft_fast.worker.commands.once import CARRIED, NAME, again, not_carried
from pyraft_fast.worker.spec import SPECS
from pyraft_fast.worker.waiting import Wait
from pyraft_fast.worker.words import Words, integer, positive


class Known(Protocol):
    """The part of `Rows` that this module needs."""

    waits: Any

    def find_at(self, offset: int, name: Any) -> Row | None:
        """The row for a command that is called now."""


def carrying(rows: Known, whole: Row) -> Row:
    """Wrap `whole`, the logged row of RAFT.ONCE, in the row that clients call."""
    offset = whole.offset

    def carried(words: Words) -> tuple[Row | None, Words]:
        row, name = rows.find_at(offset, words[CARRIED]), str(words[CARRIED]).lower()
        if row is None and name not in SPECS:  # ours would be a connection command
            return None, words[CARRIED:]
        if row is None or name == NAME or not (row.whole.write or row.refusal is not None):
            raise not_carried(name)
        return row.whole, words[CARRIED:]

    def inside(words: Words) -> Row:
        return rows.find_at(offset, words[CARRIED]) or _like(whole, whole.function)

    def may_wait(words: Words) -> bool:
        row = inside(words)
        return row.chosen_by(words[CARRIED:]) is not row.whole

    def begin(node: Any, words: Words) -> Any:
        return rows.waits.begin(waiting, words, offset)

    def look(node: Any, words: Words) -> Any:
        """Answer without the log if the carried command would only wait."""
        idle = inside(words).whole.idle
        once = node.store.databases.once
        if idle is None or once.find(words[1], positive(words[2]), integer(words[3])) is not None:
            return NotImplemented
        answer = idle(node, words[CARRIED:])
        return again(answer, words, node.store.now_ms) if isinstance(answer, Wait) else answer

    def weigh(node: Any, words: Words) -> int:
        weigher = inside(words).whole.weigh
        return 0 if weigher is None else weigher(node, words[CARRIED:])

    whole.weigh, whole.weigh_least, whole.carried = weigh, CARRIED + 1, carried
    waiting = _like(whole, whole.function)
    waiting.write, waiting.idle = True, look
    row = _like(whole, begin)
    row.whole, row.waits_if = whole, may_wait
    return row


def _like(row: Row, function: Callable[..., Any]) -> Row:
    other = Row(row.name, function, row.least, row.most, row.failures)
    other.offset, other.tally, other.spec = row.offset, row.tally, row.spec
    return other
