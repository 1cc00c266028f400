"""Caches the handler tables as rows, so that dispatch costs one dictionary lookup.

Rows are cached under the name as typed, which saves a `lower()` per command. The caches are cleared
when a table changes, or when too many spellings appear.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final, TypeVar

from pyraft_fast._digest import BUILT_IN, HANDLER, MACHINE, Checked, Noted, Reading
from pyraft_fast.errors import CommandError, RaftException, TryAgain
from pyraft_fast.serving.host import Host
from pyraft_fast.serving.replica.carrying import carrying
from pyraft_fast.serving.replica.row import NOWHERE, UNLIMITED, Row, fail
from pyraft_fast.serving.replica.timing import Stopwatch, Tally
from pyraft_fast.serving.upgrades.versions import Versions
from pyraft_fast.sharding.guards import guarded, guarded_entry
from pyraft_fast.sharding.router import Router
from pyraft_fast.worker import table
from pyraft_fast.worker.acl.acting import do_as
from pyraft_fast.worker.commands.dumping import do_dump, is_long_dump
from pyraft_fast.worker.commands.functions import do_fcall, do_function
from pyraft_fast.worker.commands.once import do_once
from pyraft_fast.worker.commands.scripts import do_eval, do_evalsha
from pyraft_fast.worker.data.agreement import MACHINES_LEVEL, SYSTEM_OFFSET, unpinned
from pyraft_fast.worker.data.databases import LEVEL, database_at, name_in, within
from pyraft_fast.worker.data.keeping import writing
from pyraft_fast.worker.growth import may_grow
from pyraft_fast.worker.idle import idle_answer_of
from pyraft_fast.worker.marks import marks_of
from pyraft_fast.worker.records import ANY, Commands
from pyraft_fast.worker.upgrading import MIGRATE
from pyraft_fast.worker.waiting import waits
from pyraft_fast.worker.weights import weigher_of
from pyraft_fast.worker.words import Handler, int32

SPELLINGS_MAX: Final = 4096
# A program's handler with one of these names takes precedence, for compatibility.
GIVING_WAY: Final = frozenset({"latency", "monitor", "slowlog"})
NEED_DATA: Final = frozenset({"psubscribe", "ssubscribe", "subscribe", "watch"})
OURS: Final = "pyraft_fast."  # handlers in these modules are trusted
RUN_SCRIPTS: Final = (do_eval, do_evalsha, do_fcall, do_function, do_as)
RowT = TypeVar("RowT")
NameT = TypeVar("NameT")


def connection_rows(commands: Commands, failures: dict[str, int]) -> dict[str, Row]:
    """The rows of the commands that concern the connection alone."""
    rows = {}
    for name, command in commands.items():
        most = command.most + 1 if command.most != ANY else UNLIMITED
        row = Row(name, command.function, command.least + 1, most, failures)
        row.connection = True
        row.at_once, row.before_auth = command.at_once, command.before_auth
        row.needs_data = name in NEED_DATA
        rows[name] = row
    return rows


class Rows:
    """Cached rows by worker offset and name.

    `known` serves clients, and prefers connection commands. `logged` serves the log at offset 0,
    where a name must mean the same on every node (see `versions`).

    Negative offsets select databases (`worker.data.databases`). Built-in commands have a row for
    each database. A program's commands always use offset 0.
    """

    def __init__(self, host: Host, versions: Versions, about_connections: Commands) -> None:
        self._host = host
        self._versions = versions
        self.waits: Any = None  # `Waits`
        self.failures: dict[str, int] = {}  # exceptions by handler
        self.stopwatch = Stopwatch()
        self.tallies: dict[str, Tally] = {}  # by handler; they outlive its rows
        self.unknown = Tally()  # counts unknown commands
        self._connection = connection_rows(about_connections, self.failures)
        for row in self._connection.values():
            self._count(row, row.name)
        self.known: dict[str, Row] = {}
        self.logged: dict[str, Row] = {}
        self.noted: dict[str, Noted] = {}  # wrappers of `logged` for entries that are digested
        self._known: dict[int, dict[str, Row]] = {}
        self._inside: dict[int, dict[str, Row]] = {}  # as `known`, of other databases
        self._logged_inside: dict[tuple[int, str], Row] = {}
        self._watched: dict[int, Any] = {}
        self.version = 0  # grows with every change of a table
        self.router = Router(host.store, self._changed)
        host.store.agreed = self.agreed
        host.store.changes.on_switch = self._changed
        for offset in host.worker_map:
            self._watch(offset)

    def select(self, word: str) -> int:
        """Return the offset of database `word`. Raises RaftException if it is unavailable."""
        databases, number = self._host.store.databases, int32(word)
        if 0 < number < max(databases.count, self._versions.databases):  # not agreed on yet
            error = self._versions.need(LEVEL, f"select {number}")
            if error is not None:
                raise error
        return -databases.find(word)

    def known_at(self, offset: int) -> dict[str, Row]:
        """The `known` cache of a database. Callers may keep it; it is never replaced."""
        return self._inside.setdefault(offset, {}) if offset else self.known

    def find(self, name: str, offset: int = 0) -> Row | None:
        """Look up a client's command, ignoring case. Returns None if it is unknown."""
        version = self.version
        low = name.lower()
        row = self._connection.get(low)
        if row is None or (low in GIVING_WAY and self._entry(0, low) is not None):
            row = self.find_at(offset, name)
        if row is not None and row.refusal is None:
            entry = self._entry(0, low) if low == "dump" else None
            if entry is not None and entry.function is do_dump:
                row.is_long = partial(is_long_dump, self._host.store.databases.at(offset))
            self._cache(self.known_at(offset), name, row, version)
        return row

    def reset_stats(self) -> None:
        for tally in (*self.tallies.values(), self.unknown):
            tally.reset()

    def hidden(self) -> list[str]:
        """List the program's handlers that are shadowed by connection commands."""
        entries = (
            (name, self._entry(0, name)) for name in sorted(self._connection.keys() - GIVING_WAY)
        )
        return [name for name, one in entries if one is not None and not is_ours(one.function)]

    def find_at(self, offset: int, name: Any) -> Row | None:
        """Look up a new call in one worker's table."""
        if not isinstance(name, str):
            return None
        known = self._known.get(offset)
        row = known.get(name) if known is not None else None
        return row or self._resolve(offset, name)

    def _resolve(self, offset: int, name: str) -> Row | None:
        if offset < 0:
            return self._resolve_inside(offset, name)
        version = self.version
        entry = self._entry(offset, name)
        if entry is None:
            error = self._versions.elsewhere(offset, name)
            return None if error is None else self._refusing(name, error)
        if entry.name in self.router.commands and is_ours(entry.function):
            local = self.router.commands[entry.name]
            entry = table.Row(entry.name, [local, "a", entry.min, entry.max])
        function = entry.function
        if entry.logged:
            chosen = self._versions.dispatch(offset, entry.name, function)
            if isinstance(chosen, RaftException):
                return self._refusing(entry.name, chosen)
            function = chosen
        row = self._row(entry, function)
        row.offset = offset
        if waits(function):
            row = self._waiting(row, marks_of(function).waits_if)
        elif function is do_once:
            row = carrying(self, row)
        self._cache(self._known.setdefault(offset, {}), name, row, version)
        return row

    def _resolve_inside(self, offset: int, name: str) -> Row | None:
        version = self.version
        row = self.find_at(0, name)
        if row is None or not (row.read or row.write or row.whole is not row):
            return row  # it uses no database
        if offset == NOWHERE:
            return self._refusing(name, nowhere())
        entry = self._entry(0, name)
        if entry is not None and is_ours(entry.function):
            whole, number = row.whole, database_at(offset)
            inner = Row(row.name, within(whole.function, number), row.least, row.most, row.failures)
            inner.read, inner.write, inner.offset = whole.read, whole.write, offset
            inner.idle = None if whole.idle is None else within(whole.idle, number)
            inner.idle_if, inner.idle_least = whole.idle_if, whole.idle_least
            inner.weigh = None if whole.weigh is None else within(whole.weigh, number)
            inner.weigh_least = whole.weigh_least
            inner.tally, inner.is_internal = whole.tally, whole.is_internal
            inner.grows, inner.route = whole.grows, whole.route
            if entry.function is do_once:
                row = carrying(self, inner)
            else:
                row = inner if row.whole is row else self._waiting(inner, row.waits_if)
        self._cache(self._known.setdefault(offset, {}), name, row, version)
        return row

    def find_logged(self, offset: int, name: Any) -> Row | None:
        """Look up a command from the log. Returns None if this node lacks it."""
        if not isinstance(name, str):
            return None
        if offset < 0:
            return self._logged_inside.get((offset, name)) or self._find_inside(offset, name)
        version = self.version
        entry = self._entry(offset, name)
        own = None if entry is None else entry.function
        function = self._versions.logged(offset, name, own)
        if offset == SYSTEM_OFFSET:
            function = guarded_entry(self.router, name, function)
        if function is None:
            return None
        has_pins = self._host.store.level >= MACHINES_LEVEL  # digests include the name
        shown = unpinned(name.lower()) if has_pins else name.lower()
        kind = _kind_of(offset, name, function)
        handler, function = function, self._checked(shown, kind, function, self._writing(function))
        if offset != SYSTEM_OFFSET:  # its EXEC has commands, which are observed
            function = self._host.store.changes.observed(name.lower(), function)
            function = guarded(self.router, name.lower(), handler, function, writes=True)
        row = Row(shown, function, 1, UNLIMITED, self.failures)
        row.write, row.is_built_in = True, kind == BUILT_IN
        self._count(row, row.name)
        if not offset:
            self._cache(self.logged, name, row, version)
        return row

    def _find_inside(self, offset: int, name: str) -> Row | None:
        version = self.version
        entry, number = self._entry(0, name), database_at(offset)
        function = self._versions.logged(0, name, None if entry is None else entry.function)
        if function is None:
            return None
        if self._host.store.level < LEVEL:
            return self._refusing(name, too_early())
        kind, shown = _kind_of(offset, name, function), name_in(name.lower(), number)
        run = self._checked(shown, kind, function, function)
        if is_ours(function):
            run = self._host.store.changes.observed(name.lower(), run)
            run = within(guarded(self.router, name.lower(), function, run, writes=True), number)
        row = Row(shown, run, 1, UNLIMITED, self.failures)
        row.write, row.offset, row.is_built_in = True, offset, kind == BUILT_IN
        self._count(row, name.lower())
        self._cache(self._logged_inside, (offset, name), row, version)
        return row

    def _entry(self, offset: int, name: str) -> table.Row | None:
        worker = self._watch(offset)
        found: table.Row | None = None if worker is None else worker.table.resolve(name)
        return found

    def _watch(self, offset: int) -> Any:
        """Return the worker at `offset`, and subscribe to changes of its table."""
        worker: Any = self._host.worker_map.get(offset)
        if worker is not None and self._watched.get(offset) is not worker:
            self._watched[offset] = worker
            worker.watch(self._changed)
            worker.watch(self._versions.changed)
            self._versions.changed()
        return worker

    def used_anew(self) -> None:
        """A snapshot begins: start recording which handler versions the log uses after it."""
        self._versions.used.clear()
        self.logged.clear()
        self._logged_inside.clear()
        self.noted.clear()

    def _row(self, entry: table.Row, function: Callable[..., Any]) -> Row:
        most = entry.max + 1 if entry.max > 0 else UNLIMITED
        row = Row(entry.name, function, entry.min + 1, most, self.failures)
        self._count(row, entry.name)
        row.write, row.route = entry.logged, self.router.route(entry.name)
        row.is_internal = marks_of(entry.function).is_internal
        guard = partial(guarded, self.router, entry.name, function, writes=False)
        if row.write:
            row.function = self._writing(function)
            idle = idle_answer_of(function)
            row.idle = None if idle is None else guard(self._reading(idle))
            row.idle_if, row.idle_least = marks_of(function).idle_if, marks_of(function).idle_least
            row.weigh, row.weigh_least = weigher_of(function)
            row.prepare = marks_of(function).prepare
            if marks_of(function).grows is not False:
                row.grows = partial(may_grow, function, self._host)
        row.read = not entry.logged and not entry.local
        if row.read:
            function = self._reading(function)
            row.function = guard(self._host.store.changes.observed_read(entry.name, function))
        return row

    def _waiting(self, whole: Row, waits_if: Callable[[Any], bool] | None) -> Row:
        """A row that runs `whole` until it finds something; its connection is blocked meanwhile."""
        row = Row(whole.name, partial(self._wait, whole), whole.least, whole.most, self.failures)
        row.whole, row.tally = whole, whole.tally
        row.offset, row.waits_if = whole.offset, waits_if
        return row

    def _wait(self, whole: Row, node: Any, words: Any) -> Any:
        return self.waits.begin(whole, words, whole.offset)

    def _count(self, row: Row, name: str) -> None:
        """Share one tally among all rows of a handler."""
        row.tally = self.tallies.setdefault(name, row.tally)

    def _refusing(self, name: str, error: RaftException) -> Row:
        """A row that answers with `error`, at once and on this node alone."""
        row = Row(name.lower(), partial(fail, error), 1, UNLIMITED, self.failures)
        row.refusal = error
        return row

    def _reading(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a program's read to catch changes to the data. Tests check the built-in ones."""
        if is_ours(function):
            return function
        store = self._host.store
        return Reading(function, store.notes, store.data)

    def _writing(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap a program's write to check that its values can be stored."""
        applied = marks_of(function).applied
        if applied is not None and self._host.store.level >= LEVEL:
            return applied
        return function if is_ours(function) else writing(function, self._host.store)

    def _checked(self, name: str, kind: int, handler: Handler, run: Handler) -> Handler:
        """Wrap `run`, which stands for `handler`, if nodes compare each of its outcomes."""
        outcome = self._host.store.outcome
        if not outcome.is_on or (kind == BUILT_IN and handler not in RUN_SCRIPTS):
            return run
        return Checked(name, kind, run, outcome).call

    def note(self, name: str, noted: Noted, version: int) -> None:
        """Cache the digesting wrapper of a row that was looked up at `version`."""
        self._cache(self.noted, name, noted, version)

    def _cache(self, known: dict[NameT, RowT], name: NameT, row: RowT, version: int) -> None:
        """Cache a row that was looked up at `version`, under its name as typed."""
        if len(known) >= SPELLINGS_MAX:
            known.clear()
        known[name] = row
        if version != self.version:  # another thread has changed a table meanwhile
            self._changed()

    def agreed(self) -> None:
        """A new agreement is in force, so names may refer to different handlers."""
        self._changed()
        self._versions.agreed()

    def _changed(self) -> None:
        self.version += 1
        for known in self._known.values():  # first: the others are filled from these
            known.clear()
        self.known.clear()
        for known in self._inside.values():
            known.clear()
        self.logged.clear()
        self._logged_inside.clear()
        self.noted.clear()


def is_ours(function: Callable[..., Any]) -> bool:
    """Whether a handler is built in."""
    return str(getattr(function, "__module__", "")).startswith(OURS)


def _kind_of(offset: int, name: str, function: Handler) -> int:
    """Whose code a logged command runs. A step of a migration runs a machine's."""
    if offset == SYSTEM_OFFSET:
        return MACHINE if name.startswith(MIGRATE) else BUILT_IN
    if marks_of(function).machine:
        return MACHINE
    return BUILT_IN if is_ours(function) else HANDLER


def nowhere() -> CommandError:
    """The error for commands that follow a refused SELECT."""
    return CommandError(
        "the last SELECT was refused, so this was not executed: it may not be meant for database "
        "0; SELECT one first"
    )


def too_early() -> TryAgain:
    """The error for a command that some nodes may not understand."""
    return TryAgain("other databases came into the log before all nodes knew them; try again")
