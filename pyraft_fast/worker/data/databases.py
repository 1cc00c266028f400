"""Databases 1 and up: each is a store of its own, beside that of database 0.

In the log a command of another database is that of a worker at a negative offset: the one at -3
works in database 3. No worker can have such an offset, so releases that know of no other databases
would name it and stop; at level 1 of the agreement there are none.

Its handler finds the database's store in the place of the node's, and nothing else is different.
What databases share, such as the time, a store gets when it is entered. A program's own handlers
are not called like that: `node.data` is database 0.

A store with a name instead of a number holds what belongs to the program or the system, such as the
state of `machines`. No client can select it, and neither FLUSHALL nor INFO know of it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import chain
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeAlias, TypeVar

from pyraft_fast._digest import Noted
from pyraft_fast.errors import CommandError, StorageError
from pyraft_fast.limits import DATABASES_MAX, NAME_LENGTH_MAX
from pyraft_fast.worker.acl.users import Users
from pyraft_fast.worker.data.codes import DATABASE
from pyraft_fast.worker.gate import Gate
from pyraft_fast.worker.marks import mark, marks_of
from pyraft_fast.worker.words import int32

if TYPE_CHECKING:
    from pyraft_fast.worker.data.store import Store

LEVEL: Final = 2  # of the agreement that has other databases
COUNT: Final = "databases"  # name of an entry from `agreement.SYSTEM_OFFSET`
COUNT_FIRST: Final = 16  # of databases, where no entry says otherwise
Number: TypeAlias = int | str  # or the name of a store that no client can select
T = TypeVar("T")


def name_in(name: str, number: Number) -> str:
    """What a command is called that changes this database: in digests, and where it fails."""
    return f"{name} in database {number}" if isinstance(number, int) else f"{name} in {number}"


def _order(number: Number) -> tuple[int, str]:
    """Numbers first."""
    return (number, "") if isinstance(number, int) else (DATABASES_MAX, number)


def database_at(offset: int) -> int:
    """The database that commands at this worker offset work in."""
    return max(0, -offset)


class Inside:
    """A node as its handlers see it that work in another database than 0."""

    __slots__ = ("outside", "store")

    def __init__(self, outside: Any, store: Store) -> None:
        self.outside = outside
        self.store = store

    def __getattr__(self, name: str) -> Any:
        return getattr(self.outside, name)


def inside(node: Any, number: int) -> Any:
    """The same node for who works in this database."""
    outside = node.outside if isinstance(node, Inside) else node
    return Inside(outside, outside.store.databases.enter(number)) if number else outside


def within(function: Callable[..., Any], number: int) -> Callable[..., Any]:
    """A handler that works in this database, wherever it is called."""

    def handler(node: Any, words: Any) -> Any:
        return function(inside(node, number), words)

    mark(handler, **marks_of(function)._asdict())
    return handler


def select(node: Any, word: Any) -> Any:
    """The same node for a script that selects a database. Raises CommandError."""
    return inside(node, node.store.databases.find(word))


def run_apart(node: Any, function: Callable[..., Any], words: Any) -> Any:
    """Run a command of a script in another database than the script's own."""
    store = node.store
    return store.databases.change(store.number, str(words[0]), lambda _: function(node, words))


def do_count(node: Any, words: Any) -> None:
    """Entry `COUNT number`: from here on there are so many databases. Keys beyond stay."""
    node.store.databases.count = words[1]


class _Part(NamedTuple):
    """What `Noted` wants to know of a handler."""

    name: str
    function: Callable[..., Any]
    failure: Any = None
    tally: None = None  # it counts with the command that it is part of


class Databases:
    """All databases of one node. The stores of those that were never entered are not there."""

    __slots__ = (
        "_main",
        "_others",
        "count",
        "expired_keys",
        "first_keys",
        "gate",
        "is_noting",
        "once",
        "users",
    )

    def __init__(self, main: Store, others: dict[Number, Store]) -> None:
        self._main = main
        self._others = others
        self.count = COUNT_FIRST  # that commands may name: the same on all nodes
        self.expired_keys = 0  # for INFO; stores with a name are not counted
        self.is_noting = False  # the entry being applied is digested
        self.once: Any = None  # the writes that came by RAFT.ONCE; see `once`
        self.users = Users(self)
        self.gate = Gate()
        # Of a program's commands whose first word is a key of a store with a name: its data.
        self.first_keys: dict[str, Any] = {}

    def __len__(self) -> int:
        """How many were ever entered."""
        return 1 + len(self._others)

    def enter(self, number: Number) -> Store:
        """The store of a database, at the time that database 0 is at."""
        main = self._main
        if not number:
            return main
        store = self._others.get(number)
        if store is None:
            store = self._others[number] = type(main)(main, number)
        store.now_ms, store.shift_ms, store.level = main.now_ms, main.shift_ms, main.level
        return store

    def at(self, offset: int) -> Store:
        """The store that commands at this worker offset work in."""
        return self.enter(database_at(offset))

    def others(self) -> Iterator[Store]:
        """All but database 0, by their numbers, then those with names.

        Which of them were ever entered differs from node to node: an empty one is as none.
        """
        return map(self.enter, sorted(self._others, key=_order))

    def all(self) -> Iterator[Store]:
        """The same with database 0 in front."""
        return chain((self._main,), self.others())

    def selectable(self) -> Iterator[Store]:
        """Those that a client can select."""
        return (store for store in self.all() if isinstance(store.number, int))

    def find(self, word: Any, invalid: str = "") -> int:
        """The number of a database in a command. Raises CommandError."""
        try:
            number = int32(word)
        except CommandError as error:
            raise CommandError(invalid or str(error)) from None
        if not 0 <= number < self.count:
            raise CommandError("DB index is out of range")
        return number

    def check(self, number: Number) -> None:
        """Raise CommandError for a database that no command may change yet."""
        if number and self._main.level < LEVEL:
            raise CommandError(f"database {number} is not in use yet: SELECT tells what is missing")

    def change(self, number: Number, name: str, run: Callable[[Store], T]) -> T:
        """Do a part of a command in another database than its own; digests have it, too."""
        self.check(number)
        store = self.enter(number)
        if not self.is_noting or store.notes.on:
            return run(store)
        part = _Part(name_in(name, number), lambda node, words: run(store))
        changed: T = Noted(part, store.notes, store.data, store.deadlines).function(None, None)
        return changed

    def exchange(self, one: int, other: int) -> None:
        """Let two databases have each other's keys."""

        def swap(store: Store) -> None:
            self.change(other, "swapdb", store.exchange)

        self.change(one, "swapdb", swap)

    def flush(self) -> None:
        """Remove every key that clients can reach."""
        self.change(0, "flushall", lambda store: store.flush())
        for other in self.selectable():
            if other.number and (other.data or other.deadlines):
                self.change(other.number, "flushall", lambda store: store.flush())

    def take_notes(self) -> list[Any]:
        """What the notes of all have, as `Notes.take` of one."""
        log = self._main.notes.take()
        for number in sorted(self._others, key=_order):
            log += self._others[number].notes.take()
        return log

    # Time

    def remove_due(self, count_max: int) -> None:
        """Remove keys that are due, of database 0 and at most so many of the others."""
        for store in self.others():
            removed = store.remove_due(count_max)
            count_max -= removed
            self._main.removed += removed

    def next_deadline_ms(self) -> int | None:
        """The earliest deadline of any key, by the log's clock, or None."""
        found = [store.next_deadline_ms() for store in self.all()]
        return min((at for at in found if at is not None), default=None)

    @property
    def has_due(self) -> bool:
        """Whether a key may be due that the log has not removed yet."""
        if not self._main.may_have_due():
            return False
        at = self.next_deadline_ms()
        return at is not None and at <= self._main.now_ms

    def count_keys(self) -> int:
        """The keys of all, due ones included."""
        return sum(len(store.data) for store in self.all())

    def second_passed(self) -> None:
        """Let each look after what is its own."""
        for store in self.all():
            store.scans.second_passed()
            if store.data.cool_some(1):
                store.chores.add(store.cool)

    # Snapshots

    def clear(self) -> None:
        """Forget what all but database 0 hold; who has found one of them may keep it."""
        for other in self._others.values():
            other.watches.clear()
            other.flush()
        self.count = COUNT_FIRST

    def dump(self) -> Iterator[tuple[Any, int, Any, int | None]]:
        """Items of all but database 0: in front of those of each stands its number or name."""
        if self.count != COUNT_FIRST:
            yield 0, DATABASE, self.count, None
        for store in self.others():
            items = iter(store.dump_items())
            first = next(items, None)
            if first is not None:
                yield store.number, DATABASE, None, None
                yield first
                yield from items

    def load(self, number: Any, count: Any) -> Store:
        """Take such a number back; returns where the items behind it belong."""
        if type(number) is str:
            known = 0 < len(number) <= NAME_LENGTH_MAX
        else:
            known = type(number) is int and 0 <= number < DATABASES_MAX
        if not known or not (count is None or type(count) is int):
            raise StorageError(f"a snapshot has a database {number!r:.100}")
        if count is not None:
            self.count = count
        return self.enter(number)
