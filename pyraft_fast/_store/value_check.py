"""Wraps a program's write handler, so that it is checked as the cluster's level demands."""

from collections.abc import Callable

from pyraft_fast._legacy.store.value_check import OldChecker
from pyraft_fast._native._keyspace import JournaledHandler, WriteHandler
from pyraft_fast._store import rules
from pyraft_fast._store.handler_checker import HandlerChecker
from pyraft_fast._store.store import Store


def writing(
    function: Callable[..., object], store: Store, name: str | None = None
) -> Callable[..., object]:
    """Wrap the write handler called `name`. The result holds until the level changes."""
    if store.level >= rules.JOURNAL:
        return JournaledHandler(function, store, HandlerChecker(store, name)).call
    if not store.behaviour.guards_handlers:
        return function
    store.databases.expect_aliases()
    return WriteHandler(function, store, OldChecker(store, name)).call
