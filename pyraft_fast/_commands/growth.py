"""Decides which writes may need more memory. A full node refuses those.

A command's spec states this in `grows`: True, False, or a function of the node and the command
that changes nothing. A program's own commands count as growing unless they are marked `no_growth`.

As in Redis, a script runs on a full node, and is refused when its first write is one that grows. It
must do the same on every node, so a full node begins its batches with the command `MEMORY_IS_FULL`.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from pyraft_fast._commands.declarations import declare, declared
from pyraft_fast._commands.spec import SPECS, CommandSpec
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Handler, Words, option

MEMORY_IS_FULL: Final = "memory is full"


def no_growth[HandlerT: Callable[..., object]](handler: HandlerT) -> HandlerT:
    """Mark a write handler as needing no more memory, so that it still runs on a full node.

    @no_growth
    def do_forget(node, words): ...
    """
    declare(handler, replace(declared(handler), grows=False))
    return handler


def may_grow(spec: CommandSpec, context: object, words: Words) -> bool:
    """Whether a write may take more memory."""
    grows = spec.admission.grows
    return grows if isinstance(grows, bool) else bool(grows(context, words))


def do_memory_is_full(context: Context, words: Words) -> None:
    """Apply `MEMORY_IS_FULL`, which holds for the rest of its log entry."""
    context.store.scripts.full_index = context.store.version


def of_verbs(*verbs: str) -> Handler:
    """For a command that grows only with one of these subcommands."""

    def grows(context: Context, words: Words) -> bool:
        return option(words[1]) in verbs

    return grows


def of_wrapped(at: int) -> Handler:
    """For a command that wraps the built-in command starting at word `at`."""

    def grows(context: Context, words: Words) -> bool:
        command = SPECS.get(str(words[at]).lower())
        return command is not None and may_grow(command, context, words[at:])

    return grows
