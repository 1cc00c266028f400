"""Decides which writes may need more memory. A full node refuses those.

A command's spec states this in `grows`: True, False, or a function of the node and the command
that changes nothing. A program's own commands count as growing unless they are marked `no_growth`.

As in Redis, a script runs on a full node, and is refused when its first write is one that grows. It
must do the same on every node, so a full node begins its batches with the command `MEMORY_IS_FULL`.
Older levels lack that. There a script may run only if its text shows that nothing in it grows.
"""

import re
from collections.abc import Callable
from typing import Final

from pyraft_fast._commands.spec import SPECS, WRITE, CommandSpec, mark
from pyraft_fast._store import rules
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Handler, Words, option

MEMORY_IS_FULL: Final = "memory is full"
_CALL: Final = re.compile(r"\bp?call\b")
_NAMED: Final = re.compile(r"\bredis\.p?call\s*\(\s*(['\"])([\w.]+)\1")
_FREE: Final = frozenset({"allow-oom", "no-writes"})  # flags of scripts and functions


def no_growth[HandlerT: Callable[..., object]](handler: HandlerT) -> HandlerT:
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
    if context.store.level >= rules.SCRIPTS_WHEN_FULL:
        return False
    return of_text(str(words[1]))


def of_loaded(context: Context, words: Words) -> bool:
    """For EVALSHA. An unknown script does not run, so it cannot grow."""
    if context.store.level >= rules.SCRIPTS_WHEN_FULL:
        return False
    return of_text(context.store.scripts.get(str(words[1]).lower(), ""))


def of_function(context: Context, words: Words) -> bool:
    """For FCALL. Every call in the function's library counts."""
    found = context.store.libraries.find(str(words[1]))
    if found is None or context.store.level >= rules.SCRIPTS_WHEN_FULL:
        return False
    library, function = found
    return _FREE.isdisjoint(function.flags) and of_text(library.code)
