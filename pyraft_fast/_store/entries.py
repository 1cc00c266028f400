"""Handlers for the maintenance entries that nodes, rather than clients, put into the log.

These actions go through the log so that every node performs them on the same state. The entries'
names are defined where they are explained: in `databases`, `full_checks` and `repairs`.
"""

from pyraft_fast._store.repairs import Declaration
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Words


def do_count(context: Context, words: Words) -> None:
    """Apply `COUNT number`, which sets how many databases clients can select.

    If the number shrinks, the databases beyond it keep their keys.
    """
    context.store.databases.count = words[1]


def do_full_check(context: Context, words: Words) -> None:
    """Apply `FULL_CHECK database keys`, which validates all of those keys' values."""
    databases = context.store.databases
    databases.full_checks.run(databases.enter(words[1]), words[2])


def do_repair(context: Context, words: Words) -> None:
    """Apply `REPAIR *declaration`, which says whose data count after the nodes have differed."""
    store, declaration = context.store, Declaration(*words[1:])

    is_valid = store.now_ms <= declaration.deadline_ms
    if is_valid and declaration.number == store.databases.repairs.count + 1:
        store.databases.repairs.record(declaration)


def do_resume(context: Context, words: Words) -> None:
    """Apply `RESUME command suspension`, which lets a command run that a repair had suspended.

    `suspension` is the stored record that is to end, so that a late entry cannot end a newer one.
    """
    context.store.databases.repairs.end_suspension(words[1], words[2])
