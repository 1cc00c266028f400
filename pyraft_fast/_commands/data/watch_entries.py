"""Applies the log entries behind WATCH, UNWATCH and EXEC. Their state is in `data.watches`."""

from typing import Any

from pyraft_fast._store.store import Context
from pyraft_fast._store.watches import Watch
from pyraft_fast._store.words import Words
from pyraft_fast.protocol.replies import Status


def do_watch(context: Context, words: Words) -> Status:
    """Apply `WATCH name keys is_new [database]`; `is_new` refers to that database."""
    _, name, keys, is_new, *databases = words
    for number in databases or (0,):
        context.store.databases.enter(number).watches.add(Watch(*name), keys, is_new)
    return Status("OK")


def do_unwatch(context: Context, words: Words) -> None:
    """Apply `UNWATCH names`."""
    for store in context.store.databases.all():
        for name in words[1]:
            store.watches.end(Watch(*name))


def do_exec(context: Context, words: Words) -> object:
    """Apply `EXEC name writes [database ...]`. Databases are listed unless only 0 is watched.

    A write to a database other than 0 has its target before its name.
    """
    execute: Any = context.store.watches.execute
    return execute(context, words)
