"""Applies the log entries that change users."""

from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Words
from pyraft_fast.protocol.replies import Status


def do_change(context: Context, words: Words) -> Status | int:
    """Entry `SET name rules`, or `DELETE names`."""
    return users_of(context.store).apply(words)
