"""RAFT.ONCE as clients call it: the write that it wraps decides how it is treated.

The gate admits that write as if it came alone. If the write may wait, so does RAFT.ONCE.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.data.once import NAME, WRAPPED_AT, again, not_wrappable
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._commands.state.store import Context, Store
from pyraft_fast._commands.words import Words
from pyraft_fast._server.dispatch.bound_command import BoundCommand


class KnownRows(Protocol):
    """The part of `DispatchTable` that this module needs."""

    waits: Any

    def find_at(self, offset: int, name: object) -> BoundCommand | None:
        """The row for a command that is called now."""


def wrap_once(rows: KnownRows, whole: BoundCommand, store: Store) -> BoundCommand:
    """Wrap `whole`, the logged row of RAFT.ONCE, in the row that clients call."""
    offset = whole.offset

    def unwrap(words: Words) -> tuple[BoundCommand | None, Words]:
        row = rows.find_at(offset, words[WRAPPED_AT])
        if row is not None and row.name != NAME and (row.whole.write or row.refusal is not None):
            return row.whole, words[WRAPPED_AT:]
        name = str(words[WRAPPED_AT]).lower()
        if row is None and name not in SPECS:  # ours would be a connection command
            return None, words[WRAPPED_AT:]
        raise not_wrappable(name)

    def inside(words: Words) -> BoundCommand:
        return rows.find_at(offset, words[WRAPPED_AT]) or _like(whole, whole.function)

    def may_wait(words: Words) -> bool:
        row = inside(words)
        return row is not row.whole and row.chosen_by(words[WRAPPED_AT:]) is not row.whole

    def begin(node: object, words: Words) -> object:
        return rows.waits.begin(waiting, words, offset)

    def noop_reply(node: Context, words: Words) -> object:
        """Answer without the log if the wrapped command would only wait."""
        noop = inside(words).whole.noop
        once = node.store.databases.once
        if noop is None or once.find(once.parse(words)) is not None:
            return NotImplemented
        answer = noop(node, words[WRAPPED_AT:])
        return again(answer, words, node.store.now_ms) if isinstance(answer, Wait) else answer

    def estimate_reply(node: object, words: Words) -> int:
        estimator = inside(words).whole.estimate_reply
        return 0 if estimator is None else estimator(node, words[WRAPPED_AT:])

    def add_hash(words: list[Any]) -> None:
        store.databases.once.add_hash(words)

    whole.estimate_reply = estimate_reply
    whole.estimate_least = WRAPPED_AT + 1
    whole.unwrap = unwrap
    whole.prepare = add_hash
    whole.runs_program = True  # most of the writes that it carries do
    waiting = _like(whole, whole.function)
    waiting.write, waiting.noop = True, noop_reply
    row = _like(whole, begin)
    row.whole, row.waits_if = whole, may_wait
    return row


def _like(row: BoundCommand, function: Callable[..., object]) -> BoundCommand:
    other = BoundCommand(row.name, function, row.least, row.most, row.failures)
    other.offset, other.stats, other.spec = row.offset, row.stats, row.spec
    return other
