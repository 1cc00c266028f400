"""The log entries with which the nodes look after their databases."""

from __future__ import annotations

from pyraft_fast._commands.state.repairs import Declaration
from pyraft_fast._commands.state.store import Context
from pyraft_fast._commands.words import Words


def do_count(context: Context, words: Words) -> None:
    """Apply `COUNT number`, which sets the number of databases. Higher ones keep their keys."""
    context.store.databases.count = words[1]


def do_full_check(context: Context, words: Words) -> None:
    """Apply `FULL_CHECK database keys`."""
    databases = context.store.databases
    databases.full_checks.run(databases.enter(words[1]), words[2])


def do_repair(context: Context, words: Words) -> None:
    """Apply `REPAIR *declaration`."""
    store, declaration = context.store, Declaration(*words[1:])
    is_valid = store.now_ms <= declaration.deadline_ms
    if is_valid and declaration.number == store.databases.repairs.count + 1:
        store.databases.repairs.record(declaration)


def do_resume(context: Context, words: Words) -> None:
    """Apply `RESUME command suspension`."""
    context.store.databases.repairs.end_suspension(words[1], words[2])
