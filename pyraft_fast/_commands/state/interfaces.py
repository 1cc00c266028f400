"""The view that the parts of a store have of it. The store imports them, so they cannot name it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol, TypeVar

from pyraft_fast._native._keyspace import Keyspace, KeyTracker

Key = Any  # str from clients; in-process calls can use other types, such as bytes
T = TypeVar("T")


class Database(Protocol):
    """The keys and deadlines of one `Store`, which documents these members."""

    number: int | str
    data: Keyspace
    deadlines: Keyspace
    tracker: KeyTracker
    now_ms: int

    def is_due(self, deadline: int) -> bool: ...
    def date_ms(self, deadline: int) -> int: ...
    def check_ttl(self, key: Key) -> bool: ...
    def drop_due(self, key: Key) -> None: ...
    def put(self, key: Key, value: object) -> None: ...
    def delete(self, key: Key) -> bool: ...


class NamedDatabases(Protocol):
    """Access to the hidden stores of `Databases`, which documents these members."""

    def enter(self, number: str) -> Database: ...
    def change(self, number: str, name: str, run: Callable[[Database], T]) -> T: ...


class OnceSessions(Protocol):
    """The record of writes that were sent with RAFT.ONCE; see `Once`."""

    def run(self, context: Any, words: Any) -> object: ...
    def end(self, until_ms: int, names: Any) -> None: ...
    def add_hash(self, words: list[Any]) -> None: ...
    def parse(self, words: Any) -> Any: ...
    def find(self, write: Any) -> dict[str, object] | None: ...
