"""Lets a handler answer a write that changes nothing without using the log.

Pollers send such writes all day: `LPOP` on an empty queue, `SETNX` on a held lock, `SADD` of an
existing member. Redis does not propagate them. We answer them like linearizable reads, with no log
entry, no sync and no work on other nodes.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, Final

from pyraft_fast._commands.declarations import declare, declared
from pyraft_fast._commands.handlers.signatures import taking_words
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Handler, Words

Own = Callable[..., Any]  # a user's handler, which takes words or has a signature of its own

# An answer for a built-in write whose only effect is on this node's clients. It tells the node to
# run the write's own handler, once, at the point where a no-op would have been answered.
RUN_HERE: Final = sentinel("RUN_HERE")


@dataclass(frozen=True, slots=True)
class NoOp:
    """The part of a spec that recognizes and answers the calls of a write that change nothing."""

    answer: Handler | None = None  # as for `idle`
    applies_if: Callable[[Words], bool] | None = None  # which calls may be no-ops, if not all
    words_min: int = 0  # calls with fewer words never are; cheaper to test than `applies_if`


def idle[HandlerT: Own](answer: Own) -> Callable[[HandlerT], HandlerT]:
    """Decorate a write handler so that `answer(node, words)` replies when nothing would change.

    `answer` must not change anything. It returns what the handler would return, or NotImplemented
    if the handler might change something; the command then goes through the log. It may be called
    several times for one command.

    The node may also skip `answer`, so the handler must cope with such a call itself. `answer` may
    be a `@read_handler`, with the same typed arguments as the write.
    """

    def decorate(handler: HandlerT) -> HandlerT:
        declare(handler, replace(declared(handler), noop=taking_words(answer)))
        return handler

    return decorate


def or_if_absent(handler: Handler, noop: Handler | None) -> Handler:
    """For commands that change nothing if their first key is absent: let their handler answer.

    The given `noop` is for keys that exist.
    """
    return partial(_answer_if_absent, handler, noop)


def _answer_if_absent(handler: Handler, noop: Handler | None, context: Any, words: Words) -> object:
    if context.store.is_absent(words[1]):
        return handler(context, words)
    return NotImplemented if noop is None else noop(context, words)


def missing(reply: Callable[[], object]) -> Handler:
    """For commands whose only argument is a key: answer `reply()` if it does not exist."""

    def answer(context: Context, words: Words) -> object:
        if len(words) == 2 and not context.store.has(words[1]):
            return reply()
        return NotImplemented

    return answer


def nothing() -> None:
    """Redis' nil."""


def has_none(members: Callable[[Any], Any]) -> Handler:
    """For commands that remove members: answer 0 if none of them exists.

    `members(value)` gets the value or a view of it, and must return a container that supports `in`.
    """

    def answer(context: Context, words: Words) -> object:
        value = context.store.peek(words[1], words)
        if value is None:
            return 0
        known = members(value)
        if not known:  # a program's handler emptied it, so the write must remove the key
            return NotImplemented
        for member in words[2:]:
            if member in known:
                return NotImplemented
        return 0

    return answer


def present(context: Context, words: Words) -> object:
    """Answer 0 if the key exists."""
    return 0 if context.store.has(words[1]) else NotImplemented


def no_keys(context: Context, words: Words) -> object:
    """Answer 0 if none of the keys exists."""
    store = context.store
    for key in words[1:]:
        if key in store.data and store.check_ttl(key):
            return NotImplemented
    return 0
