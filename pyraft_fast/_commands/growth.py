"""Decides which writes may need more memory. A full node refuses those.

A command's spec states this in `grows`: True, False, or a function of the node and the command
that changes nothing. A program's own commands count as growing unless they are marked `no_growth`.

A script must do the same on every node, so one full node cannot stop it halfway. We therefore
decide before it enters the log. It may run if its text names every command it calls and none of
them grows. A script that releases a lock, for example, still runs on a full node.
"""

from __future__ import annotations

import re
from typing import Final, TypeVar

from pyraft_fast._commands.spec import SPECS, WRITE, CommandSpec, mark
from pyraft_fast._commands.state.store import Context
from pyraft_fast._commands.words import Handler, Words, option

HandlerT = TypeVar("HandlerT", bound=Handler)
_CALL: Final = re.compile(r"\bp?call\b")
_NAMED: Final = re.compile(r"\bredis\.p?call\s*\(\s*(['\"])([\w.]+)\1")
_FREE: Final = frozenset({"allow-oom", "no-writes"})  # flags of scripts and functions


def no_growth(handler: HandlerT) -> HandlerT:
    """Mark a write handler as needing no more memory, so that it still runs on a full node.

    @no_growth
    def do_forget(node, words): ...
    """
    mark(handler, grows=False)
    return handler


def may_grow(spec: CommandSpec, context: object, words: Words) -> bool:
    """Whether a write may take more memory."""
    grows = spec.grows
    return grows if isinstance(grows, bool) else bool(grows(context, words))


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


def of_text(script: str) -> bool:
    """Whether a script may call a command that grows."""
    first = script.partition("\n")[0] if script.startswith("#!") else ""
    if not _FREE.isdisjoint(re.split(r"[\s=,]+", first)):
        return False
    named = [match[2].lower() for match in _NAMED.finditer(script)]
    if len(named) != len(_CALL.findall(script)):
        return True  # `redis.call` is aliased, or a command name is computed
    called = [SPECS[name] for name in named if name in SPECS]
    return any(spec.kind == WRITE and spec.grows is not False for spec in called)


def of_script(context: Context, words: Words) -> bool:
    """For EVAL."""
    return of_text(str(words[1]))


def of_loaded(context: Context, words: Words) -> bool:
    """For EVALSHA. An unknown script does not run, so it cannot grow."""
    return of_text(context.store.scripts.get(str(words[1]).lower(), ""))


def of_function(context: Context, words: Words) -> bool:
    """For FCALL. Every call in the function's library counts."""
    found = context.store.libraries.find(str(words[1]))
    if found is None:
        return False
    library, function = found
    return _FREE.isdisjoint(function.flags) and of_text(library.code)
