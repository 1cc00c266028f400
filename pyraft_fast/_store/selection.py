"""Runs a command in the database that its caller has chosen with SELECT.

A built-in command is a function of `(node, words)` that works on `node.store`, which is database 0.
To run it in another database, we pass it a proxy of the node with another `store`.
"""

from collections.abc import Callable
from typing import Any

from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import Words


class DatabaseView:
    """A proxy with its own `store`. All other attributes come from the real node, `outside`."""

    __slots__ = ("outside", "store")

    def __init__(self, outside: Any, store: Store) -> None:
        self.outside = outside
        self.store = store

    def __getattr__(self, name: str) -> Any:
        return getattr(self.outside, name)


def inside(node: Any, number: int) -> Any:
    """A view of the node whose store is database `number`."""
    outside = node.outside if isinstance(node, DatabaseView) else node

    # The node's own store is not database 0 while a handler runs in its caller's database.
    if number or outside.store.number:
        return DatabaseView(outside, outside.store.databases.enter(number))
    return outside


def within(function: Callable[..., object], number: int) -> Callable[..., object]:
    """Wrap a handler so that it always runs in database `number`."""

    def handler(node: Context, words: Words) -> object:
        return function(inside(node, number), words)

    return handler


def select(node: Any, word: object) -> Any:
    """The view of the node after a script calls SELECT. Raises CommandError."""
    return inside(node, node.store.databases.find(word))


def run_in_other_database(node: Context, function: Callable[..., object], words: Words) -> object:
    """Run a script's command in a database other than the one the script started in.

    The script's digest covers only the latter, so the command gets one of its own.
    """
    store = node.store
    return store.databases.change(store.number, str(words[0]), lambda _: function(node, words))
