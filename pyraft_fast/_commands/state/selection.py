"""Runs a command in the database that its caller has selected; see `databases`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from pyraft_fast._commands.state.store import Context, Store
from pyraft_fast._commands.words import Words


class DatabaseView:
    """The node as a handler sees it in a database other than 0."""

    __slots__ = ("outside", "store")

    def __init__(self, outside: Any, store: Store) -> None:
        self.outside = outside
        self.store = store

    def __getattr__(self, name: str) -> Any:
        return getattr(self.outside, name)


def inside(node: Any, number: int) -> Any:
    """A view of the node whose store is database `number`."""
    outside = node.outside if isinstance(node, DatabaseView) else node
    if number or outside.store.number:  # a program's handler may be in another database already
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


def run_apart(node: Context, function: Callable[..., object], words: Words) -> object:
    """Run a script's command in a database other than the one the script started in."""
    store = node.store
    return store.databases.change(store.number, str(words[0]), lambda _: function(node, words))
