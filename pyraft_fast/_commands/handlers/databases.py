"""Lets a plain handler choose between its caller's database and database 0.

The choice belongs to the function and not to its entry in the table, because nodes agree on
functions. So it is rolled out like any other change of code, and each `@version` has its own.
"""

from collections.abc import Callable
from dataclasses import replace
from types import FunctionType
from typing import Any

from pyraft_fast._commands.data_view import DataView
from pyraft_fast._commands.declarations import declare, declared
from pyraft_fast._commands.fingerprint import package
from pyraft_fast._store.store import Store
from pyraft_fast._store.targets import target_of
from pyraft_fast._store.words import Handler, Words


def callers_database[HandlerT: Callable[..., Any]](handler: HandlerT) -> HandlerT:
    """Run the handler in the database that its client has selected.

    That holds for the data, deadlines and inner commands of the `node` that it receives. Without
    this decorator, they use database 0. Adding it counts as a change of the handler's code.
    """
    declare(handler, replace(declared(handler), in_callers_database=True))
    return handler


def database_0[HandlerT: Callable[..., Any]](handler: HandlerT) -> HandlerT:
    """State that the handler uses database 0 for all clients. Otherwise it refuses others."""
    declare(handler, replace(declared(handler), in_callers_database=False))
    return handler


def in_database(handler: Handler, node: object, store: Store) -> Handler:
    """Wrap a program's handler so that its `node` stands for this database."""
    view: Any = NodeInDatabase(node, store)

    def run(context: object, words: Words) -> object:
        return handler(view, words)

    return run


class NodeInDatabase:
    """The `node` of a program's handler in a database other than 0."""

    outside: Any  # the `RaftNode`, or the program's subclass, whose attributes we pass on
    store: Store

    def __init__(self, outside: Any, store: Store) -> None:
        vars(self).update(outside=outside, store=store, data=store.data, _deadlines=store.deadlines)

    @property  # type: ignore[misc]
    def __class__(self) -> Any:
        """The node's class, for `isinstance` and `super()` in the program's code."""
        return type(self.outside)

    def __getattr__(self, name: str) -> Any:
        """Bind the methods that use data to this object: `DataView`'s, and a subclass's own."""
        for cls in type(self.outside).__mro__:
            if name in vars(cls):
                member = vars(cls)[name]
                uses_data = cls is DataView or package(cls.__module__) != "pyraft_fast"
                if uses_data and isinstance(member, (FunctionType, property)):
                    return member.__get__(self)
                break
        return getattr(self.outside, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self.outside, name, value)

    def __getitem__(self, machine: type) -> Any:
        return self.outside[machine]

    def propose(self, cmd: Any, worker_offset: int = 0, async_run: bool = False) -> Any:
        """Like `RaftNode.propose`, in this database."""
        return self.outside.propose(
            cmd, worker_offset or target_of(int(self.store.number)), async_run
        )

    def call(self, *words: Any) -> Any:
        """Like `RaftNode.call`, in this database."""
        return type(self.outside).call(self, *words)

    def request(self, *cmd: Any, **options: Any) -> Any:
        """Like `RaftNode.request`, in this database."""
        return type(self.outside).request(self, *cmd, **options)

    def request_async(self, *cmd: Any) -> Any:
        """Like `RaftNode.request_async`, in this database."""
        return self.propose(cmd, async_run=True)
