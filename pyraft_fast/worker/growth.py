"""Which writes may take more memory: a node that has no more to give refuses these.

The record of a command says it with `grows`: True, False, or a function where that depends on its
words (a `Handler` that changes nothing). A program's own commands are taken for such ones, unless
they are marked with `no_growth`.

A script runs on every node alike, so it cannot be stopped where one of them is full. Whether it may
grow is guessed before it goes into the log: not if each command that it calls is named in its text
and none of them does. So a script that gives a lock back runs also on a full node.
"""

from __future__ import annotations

import re
from typing import Any, Final, TypeVar

from pyraft_fast.worker.marks import mark, marks_of
from pyraft_fast.worker.records import OURS, WRITE
from pyraft_fast.worker.words import Handler, Words, option

HandlerT = TypeVar("HandlerT", bound=Handler)
_CALL: Final = re.compile(r"\bp?call\b")
_NAMED: Final = re.compile(r"\bredis\.p?call\s*\(\s*(['\"])([\w.]+)\1")
_FREE: Final = frozenset({"allow-oom", "no-writes"})  # flags of scripts and functions


def no_growth(handler: HandlerT) -> HandlerT:
    """Say of a program's write that it takes no more memory, so that a full node lets it run.

    @no_growth
    def do_forget(node, words): ...
    """
    mark(handler, grows=False)
    return handler


def may_grow(handler: Handler, node: Any, words: Words) -> bool:
    """Whether a write may take more memory."""
    grows = marks_of(handler).grows
    return grows if isinstance(grows, bool) else bool(grows(node, words))


def of_verbs(*verbs: str) -> Handler:
    """For commands that grow where the word behind their name is one of these."""

    def grows(node: Any, words: Words) -> bool:
        return option(words[1]) in verbs

    return grows


def of_carried(at: int) -> Handler:
    """For a command that runs the one of ours which stands there."""

    def grows(node: Any, words: Words) -> bool:
        command = OURS.get(str(words[at]).lower())
        return command is not None and may_grow(command.function, node, words[at:])

    return grows


def of_text(script: str) -> bool:
    """Whether a script may call a command that grows."""
    first = script.partition("\n")[0] if script.startswith("#!") else ""
    if not _FREE.isdisjoint(re.split(r"[\s=,]+", first)):
        return False
    named = [match[2].lower() for match in _NAMED.finditer(script)]
    if len(named) != len(_CALL.findall(script)):
        return True  # a call under another name, or of a command that is made up
    called = [OURS[name] for name in named if name in OURS]
    return any(one.kind == WRITE and marks_of(one.function).grows is not False for one in called)


def of_script(node: Any, words: Words) -> bool:
    """For EVAL."""
    return of_text(str(words[1]))


def of_loaded(node: Any, words: Words) -> bool:
    """For EVALSHA. What is not there is not run."""
    return of_text(node.store.scripts.get(str(words[1]).lower(), ""))


def of_function(node: Any, words: Words) -> bool:
    """For FCALL: all that its library calls counts."""
    found = node.store.libraries.find(str(words[1]))
    if found is None:
        return False
    library, function = found
    return _FREE.isdisjoint(function.flags) and of_text(library.code)
