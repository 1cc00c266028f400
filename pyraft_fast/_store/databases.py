"""Holds all stores of a node, and runs the operations that span them, such as FLUSHALL.

As in Redis, clients can SELECT one of several numbered databases. Each is a separate `Store`, and
the log records each command's database in its *target* (`_store.targets`). A built-in command
sees that store as `node.store`. A program's handlers work in database 0, unless they ask for their
caller's (`_commands.handlers.databases`).

A log entry sets the time only in database 0. So always get another store through `enter`, which
copies the time and the level into it.

A store with a name instead of a number belongs to the program or the system, and holds things like
the state of `machines`. Clients cannot select it, and FLUSHALL and INFO ignore it.
"""

import operator
from collections.abc import Callable, Iterable, Iterator
from itertools import chain
from typing import Any, Final, NamedTuple, Protocol

from pyraft_fast._base.limits import DATABASES_MAX, NAME_LENGTH_MAX
from pyraft_fast._native._keyspace import DigestedCommand, Outcome
from pyraft_fast._store.codes import DATABASE
from pyraft_fast._store.full_checks import FullChecks
from pyraft_fast._store.handler_warnings import HandlerWarnings
from pyraft_fast._store.interfaces import NamedDatabases, OnceSessions
from pyraft_fast._store.repairs import Repairs
from pyraft_fast._store.scans import ScannedDatabase, Scans
from pyraft_fast._store.targets import database_of
from pyraft_fast._store.watches import Watches
from pyraft_fast._store.words import int32
from pyraft_fast.errors import CommandError, StorageError

COUNT: Final = "databases"  # the name of the log entry that sets the number of databases
COUNT_FIRST: Final = 16  # the number of databases until an entry changes it
type Number = int | str  # a str names a store that clients cannot select


def name_in(name: str, number: Number) -> str:
    """A command's name together with its database, for digests and failure reports."""
    return f"{name} in database {number}" if isinstance(number, int) else f"{name} in {number}"


def _order(number: Number) -> tuple[int, str]:
    """A sort key that puts numbers before names."""
    return (number, "") if isinstance(number, int) else (DATABASES_MAX, number)


class OwnedDatabase(ScannedDatabase, Protocol):
    """The members of `Store` that `Databases` needs. They are documented there."""

    outcome: Outcome
    removed: int
    scans: Scans
    watches: Watches

    @property
    def may_expire(self) -> bool: ...
    def new_database[StoreT: OwnedDatabase](self: StoreT, number: Number) -> StoreT: ...
    def exchange[StoreT: OwnedDatabase](self: StoreT, other: StoreT) -> None: ...
    def may_have_due(self) -> bool: ...
    def remove_due(self, count_max: int) -> int: ...
    def next_deadline_ms(self) -> int | None: ...
    def cool(self) -> bool: ...
    def dump_items(self) -> Iterable[tuple[Any, int, Any, int | None]]: ...


class _Part(NamedTuple):
    """Presents a function as a command, so that `DigestedCommand` can digest its changes."""

    name: str
    function: Callable[..., Any]
    failure: Any = None  # `DigestedCommand` copies this attribute, but nothing uses it here
    stats: None = None  # statistics go to the enclosing command
    spec: None = None


class Databases[StoreT: OwnedDatabase]:
    """All databases of one node. Each store is created when it is first entered."""

    __slots__ = (
        "_attached",
        "_digested_parts",
        "_main",
        "_others",
        "_store_names",
        "count",
        "expired_keys",
        "first_keys",
        "full_checks",
        "is_digesting",
        "may_have_aliases",
        "once",
        "repairs",
        "seed",
        "warnings",
    )

    def __init__(self, main: StoreT) -> None:
        self._main = main
        self._others: dict[Number, StoreT] = {}
        self._store_names: dict[str, list[str]] = {}  # the names of the stores, by machine
        self._digested_parts: dict[tuple[Number, str], DigestedCommand] = {}  # see `change`
        self.count = COUNT_FIRST  # how many can be selected; the same on every node
        self.seed = b""  # the cluster's seed for random numbers; see `rng`
        self.expired_keys = 0  # for INFO; stores with a name are not counted
        self.is_digesting = False  # true while an entry is applied whose changes are digested
        self.may_have_aliases = False  # only handlers below level 12 make them; see `aliases`
        self.once: OnceSessions  # the record of retried writes; the applier sets it
        self._attached: dict[object, Any] = {}  # by class; see `attached`
        self.repairs = Repairs(self)
        self.warnings = HandlerWarnings()
        self.full_checks = FullChecks(main.outcome)
        # Maps the name of a machine's command to the table in which its first argument is likely to
        # be a key. The server prefetches those keys into the CPU's cache before it runs a batch.
        self.first_keys: dict[str, Any] = {}

    def attach_once(self, once: OnceSessions) -> None:
        self.once = once

    def attached[T](self, kind: Callable[[NamedDatabases], T]) -> T:
        """The node's one object of a class that keeps its state in named stores, such as `Users`.

        Such classes belong to later layers, so each is built when one of those first asks for it.
        """
        found: T | None = self._attached.get(kind)
        if found is None:  # two threads may get here, and `setdefault` gives both the same
            found = self._attached.setdefault(kind, kind(self))
        return found

    def expect_aliases(self) -> None:
        """Note that two keys may share a value from now on."""
        self.may_have_aliases = True

    def reset_stats(self) -> None:
        self.expired_keys = 0

    def __len__(self) -> int:
        """The number of stores that have been created."""
        return 1 + len(self._others)

    def __contains__(self, number: Number) -> bool:
        """Whether a store other than database 0 has been created."""
        return number in self._others

    def enter(self, number: Number) -> StoreT:
        """Return a database's store, with its time and level copied from database 0."""
        main = self._main
        if not number:
            return main
        store = self._others.get(number)
        if store is None:
            store = self._others[number] = main.new_database(number)
            self._store_names.setdefault(str(number).partition(".")[0], []).append(str(number))
        store.now_ms, store.shift_ms, store.level = main.now_ms, main.shift_ms, main.level
        return store

    def at(self, target: int) -> StoreT:
        """The store that commands at this target work in."""
        return self.enter(database_of(target))

    def others(self) -> Iterator[StoreT]:
        """All stores except database 0: numbered ones in order, then named ones.

        Nodes differ in which stores they have created, so treat an empty store like a missing one.
        """
        return map(self.enter, sorted(self._others, key=_order))

    def store_names_of(self, machine: str) -> list[str]:
        """The names of a machine's stores, such as "shop" and "shop.orders"."""
        return self._store_names.get(machine, [])

    def all(self) -> Iterator[StoreT]:
        """Database 0, followed by `others`."""
        return chain((self._main,), self.others())

    def selectable(self) -> Iterator[StoreT]:
        """The stores that a client can select."""
        return (store for store in self.all() if isinstance(store.number, int))

    def find(self, word: object, invalid: str = "") -> int:
        """Parse a database number.

        Raises CommandError, with the text `invalid` for a non-number.
        """
        try:
            number = int32(word)
        except CommandError as error:
            raise CommandError(invalid or str(error)) from None
        if not 0 <= number < self.count:
            raise CommandError("DB index is out of range")
        return number

    def change[T](self, number: Number, name: str, run: Callable[[StoreT], T]) -> T:
        """Call `run` with a store, and return its result. Use this to write to another database.

        A command's digest covers only its own database. So the changes of `run` get a separate
        digest under `name`, unless that store is being digested already.
        """
        self._main.behaviour.check_database(number)  # raises at a level that has only database 0
        store = self.enter(number)
        if not self.is_digesting or store.tracker.is_digesting:
            return run(store)

        command = self._digested_parts.get((number, name))
        if command is None:
            part = _Part(name_in(name, number), operator.call)
            command = DigestedCommand(part, store.tracker, store.data, store.deadlines)
            self._digested_parts[number, name] = command
        # This calls `run(store)`, and leaves the digest with the tracker for `take_touched`.
        result: T = command.function(run, store)
        return result

    def exchange(self, one: int, other: int) -> None:
        """Swap the keys of two databases. The calls of `change` nest, so that both are digested."""

        def swap(store: StoreT) -> None:
            self.change(other, "swapdb", store.exchange)

        self.change(one, "swapdb", swap)

    def flush(self, frees_later: bool = False) -> None:
        """Remove every key that clients can reach."""
        self.change(0, "flushall", lambda store: store.flush(frees_later))
        for other in self.selectable():
            # Skip empty stores. Other nodes may not have created them, and would lack their
            # digests.
            if other.number and (other.data or other.deadlines):
                self.change(other.number, "flushall", lambda store: store.flush(frees_later))

    def finish_checks(self) -> None:
        """Do at once what full checks would do later, since the journal's level has none."""
        if self.may_have_aliases:
            self.may_have_aliases = False
            for store in self.selectable():
                self.full_checks.settle_all(store)

    def take_touched(self) -> list[Any]:
        """Return and reset the digests of all stores, as alternating command names and digests.

        The stores are sorted, because nodes may have created them in different orders.

        The server calls this after an entry that it has chosen to digest (`is_digesting`).
        """
        log = self._main.tracker.digest.take()
        others = {
            at: some for at, other in self._others.items() if (some := other.tracker.digest.take())
        }
        for number in sorted(others, key=_order):
            log += others[number]
        return log

    def begin_digest(self) -> None:
        self.is_digesting = True

    def end_digest(self) -> list[Any]:
        self.is_digesting = False
        return self.take_touched()

    # Time

    def remove_due(self, count_max: int) -> None:
        """Remove up to `count_max` expired keys from the stores other than database 0."""
        for store in self.others():
            # Go on even when `count_max` is 0, so that each store notes whether it has a backlog.
            removed = store.remove_due(count_max)
            count_max -= removed
            # Database 0 keeps the total for all stores, which goes into the digests.
            self._main.removed += removed

    def next_deadline_ms(self) -> int | None:
        """The earliest deadline of any key, or None; see `Store.next_deadline_ms`."""
        timed = [store for store in [*self._others.values()] if store.may_expire]
        stores = (self._main, *timed)
        found = [self.enter(store.number).next_deadline_ms() for store in stores]
        return min((at for at in found if at is not None), default=None)

    @property
    def has_due(self) -> bool:
        """Whether there may be an expired key that the log has not removed yet."""
        if not self._main.may_have_due():
            return False
        at = self.next_deadline_ms()
        return at is not None and at <= self._main.now_ms

    def count_keys(self) -> int:
        """The number of keys in all stores, including expired ones."""
        return sum(len(store.data) for store in self.all())

    def growth_bytes(self) -> int:
        """The memory of the larger hash tables that are being built to replace full ones."""
        return sum(store.data.growth_bytes for store in [self._main, *self._others.values()])

    def second_passed(self) -> None:
        """Drop unused scan indexes, and start jobs to pack idle values and resize hash tables."""
        for store in self.all():
            store.scans.second_passed()
            if store.data.cool_some(1):
                store.background_jobs.add(store.cool)
            if store.data.grow_some():
                store.background_jobs.add(store.data.grow_some)

    # Snapshots

    def clear(self) -> None:
        """Empty all stores except database 0. References to them stay valid."""
        for other in self._others.values():
            other.watches.clear()
            other.flush()
        self.full_checks.faults.clear()
        self.seed = b""
        self.count = COUNT_FIRST

    def dump(self) -> Iterator[tuple[Any, int, Any, int | None]]:
        """The snapshot items of the other stores, each store preceded by its number or name."""
        # An item for database 0 carries the number of databases, unless that is the default.
        if self.count != COUNT_FIRST:
            yield 0, DATABASE, self.count, None
        for store in self.others():
            items = iter(store.dump_items())
            first = next(items, None)
            if first is not None:
                yield store.number, DATABASE, None, None
                yield first
                yield from items

    def load(self, number: Any, count: Any) -> StoreT:
        """Load a DATABASE item, and return the store that the following items belong to.

        `count` is the number of databases that clients can select, or None to leave it as it is.
        """
        if type(number) is str:
            known = 0 < len(number) <= NAME_LENGTH_MAX
        else:
            known = type(number) is int and 0 <= number < DATABASES_MAX
        if not known or not (count is None or type(count) is int):
            raise StorageError(f"a snapshot has an invalid database: {number!r:.100}")
        if count is not None:
            self.count = count
        return self.enter(number)
