"""Turns a command's name into a `BoundCommand`, and caches it, so that dispatch takes one lookup.

A name is looked up for two purposes:

- For a new call (`find`, `find_at`). The result says how to check and route the call. It may be a
  refusal, for example while some nodes lack the command.
- For a command in the log (`find_logged`). The result must do the same on every node. So it is the
  version that the cluster had agreed on at that point of the log, even if we have a newer one.

Either way the handler gets only the wrappers that it needs now: for its database, for hash slots in
a sharded cluster, for keyspace events, and for the checks on a program's code. When any of that
changes, all caches are cleared. They are keyed by the name as typed, which saves a `lower()` per
command.

A *data handler* is a program's read or write. With several groups, it is *confined*: it may use
only keys in the slot of its arguments. A slot may move while a command waits, so the command checks
its slot again as it runs.

A *signed* name finds a variant of its command that stays within one user's keys (`acl.scope`).
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from pyraft_fast._base.limits import USER_CHARS_MAX
from pyraft_fast._commands.acl.scope import scoped
from pyraft_fast._commands.call_context import CallContext
from pyraft_fast._commands.data.once import do_once
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.growth import may_grow
from pyraft_fast._commands.handlers.databases import in_database
from pyraft_fast._commands.handlers.key_layouts import is_data_handler
from pyraft_fast._commands.handlers.specs import spec_for
from pyraft_fast._commands.notifications.observing import observed_read, observed_write
from pyraft_fast._commands.signed_names import split_name
from pyraft_fast._commands.sources.determinism import refusal_of
from pyraft_fast._commands.sources.handlers import uses_heapq
from pyraft_fast._commands.spec import LOCAL, SPECS, UNDESCRIBED, WRITE, CommandSpec
from pyraft_fast._commands.syntax import NO_KEYS, UNLIMITED
from pyraft_fast._commands.variants import Variant
from pyraft_fast._legacy.commands.entries import as_bound_at, as_replayed
from pyraft_fast._native._keyspace import DigestedCommand, OutcomeHandler, ReadHandler, follow_heaps
from pyraft_fast._native._raw_text import ValueFilter, decode_raw
from pyraft_fast._server.dispatch.bound_command import BoundCommand, Hooks, fail
from pyraft_fast._server.dispatch.command_stats import CommandStats, Stopwatch
from pyraft_fast._server.dispatch.interfaces import BlockedClients
from pyraft_fast._server.dispatch.once import bind_once
from pyraft_fast._server.groups.interface import (
    Router,
    confined_for_calls,
    confined_for_log,
    no_keys,
    slot_checked,
    slot_checked_entry,
)
from pyraft_fast._server.host import Host
from pyraft_fast._server.upgrades.versions import Versions
from pyraft_fast._store.agreement import unpinned
from pyraft_fast._store.copies import detach_other
from pyraft_fast._store.databases import name_in
from pyraft_fast._store.mistakes import OTHER_DATABASE
from pyraft_fast._store.rules import GROUPED_HANDLERS
from pyraft_fast._store.selection import within
from pyraft_fast._store.targets import (
    NOWHERE,
    SYSTEM_TARGET,
    database_of,
    table_offset_of,
    target_of,
)
from pyraft_fast._store.value_check import writing
from pyraft_fast._store.watches import EXEC, WATCH
from pyraft_fast._store.words import Handler, Words
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.worker.worker import Worker

SPELLINGS_MAX: Final = 4096  # per cache, since clients can mix upper and lower case at will
SPELLING_CHARS_MAX: Final = 4096  # a longer name of a new call is looked up each time


class DispatchTable:
    """Cached commands by target and name.

    A *worker* is a table of handlers. Target 0 is the main worker in database 0. Its caches are
    `known` for connections, `for_calls` for other callers, and `logged` for the log.

    Built-in commands are bound once for each database, and so are handlers with
    `@callers_database`. A program's other commands use target 0. In the log, `answer_machine_write`
    stands in for every write of a machine, since its entry already has the result.
    """

    def __init__(
        self,
        host: Host,
        versions: Versions,
        connection_commands: Sequence[Variant],
        answer_machine_write: Handler,
    ) -> None:
        self._host = host
        self._versions = versions
        self.waits: BlockedClients  # set by `attach_waits`
        self.executor = versions.executor
        self._answer_machine_write = answer_machine_write
        self._searched: dict[int, Handler] = {}  # for `heapq`, by id
        self.wrap_read: Callable[[Handler], Handler] = lambda run: run  # for a test cluster

        self.failures: dict[str, int] = {}  # exceptions by handler
        self.stopwatch = Stopwatch()
        self.command_stats: dict[str, CommandStats] = {}  # by handler; they outlive its commands
        self.unknown = CommandStats()  # counts unknown commands

        self._connection = {
            one.spec.name: BoundCommand.for_connection(
                one.spec, one.function, self.failures, self._stats(one.spec.name)
            )
            for one in connection_commands
        }

        self.known: dict[str, BoundCommand] = {}
        self.logged: dict[str, BoundCommand] = {}
        # Wrappers of `logged` for entries that are digested.
        self.digested: dict[str, DigestedCommand] = {}
        # This is the cache of `find_at(0, ...)`. Any thread may look into it.
        self.for_calls: dict[str, BoundCommand] = {}
        self._calls_by_target: dict[int, dict[str, BoundCommand]] = {0: self.for_calls}
        self._known_by_database: dict[int, dict[str, BoundCommand]] = {}
        self._logged_by_target: dict[tuple[int, str], BoundCommand] = {}

        self._watched: dict[int, Worker] = {}  # the tables whose changes we hear of, by offset
        # Grows whenever all caches are cleared. A lookup notes it first, so that `_cache` can drop
        # a result that another thread has outdated meanwhile.
        self.version = 0
        # It tells the parser and the log's decoder which words may stay raw.
        self.value_filter = ValueFilter(self._values_of, SYSTEM_TARGET, EXEC)
        self.router = Router(host.store, host.command_gate, self._changed)
        host.store.attach_node(agreed=self.agreed)
        host.store.changes.attach_dispatcher(
            self._changed
        )  # an observer of changes has come or gone
        for worker_offset in host.worker_map:
            self._watch(worker_offset)

    def attach_waits(self, waits: BlockedClients) -> None:
        """Hand blocking commands to the front's `Waits`, which is built after this table."""
        self.waits = waits

    def select(self, word: str) -> int:
        """Return the target of database `word`. Raises RaftException if it is unavailable."""
        return target_of(self._host.store.databases.find(word))

    def known_at(self, target: int) -> dict[str, BoundCommand]:
        """The `known` cache of a database. Callers may keep it; it is never replaced."""
        return self._known_by_database.setdefault(target, {}) if target else self.known

    def find(self, name: str, target: int = 0) -> BoundCommand | None:
        """Look up a client's command, ignoring case. Returns None if it is unknown."""
        version = self.version
        low = name.lower()
        command = self._connection.get(low)
        # A connection command wins over a program's handler of that name, unless it `gives_way`.
        if command is None or (command.spec.admission.gives_way and self._is_replaced(low)):
            command = self.find_at(target, name)
        if command is not None and command.refusal is None and len(name) <= SPELLING_CHARS_MAX:
            self._cache(self.known_at(target), name, command, version)
        return command

    def has(self, name: str) -> bool:
        """Whether users can call a command of this name, as they cannot the nodes' own entries."""
        tables = (worker.table for worker in [*self._host.worker_map.values()])
        return name in self._connection or any(table.resolve(name) for table in tables)

    def reset_stats(self) -> None:
        for stats in (*self.command_stats.values(), self.unknown):
            stats.reset()

    def _values_of(self, name: str) -> object:
        """Say which arguments of a built-in command are values, which need not be decoded."""
        spec = self._spec(0, name)
        return spec.values if spec is not None and spec.is_built_in else None

    def _is_replaced(self, name: str) -> bool:
        spec = self._spec(0, name)
        return spec is not None and spec.source is not Source.BUILT_IN

    def find_at(self, target: int, name: object) -> BoundCommand | None:
        """Look up a new call in one worker's table."""
        if not isinstance(name, str):
            return None
        known = self._calls_by_target.get(target)
        command = known.get(name) if known is not None else None
        return command or self._resolve(target, name)

    def _resolve(self, target: int, spelling: str) -> BoundCommand | None:
        """Build and cache the command for new calls.

        Refusals are not cached. Some depend on the other nodes' reports, and so can end without any
        change that would clear the caches.
        """
        version, level = self.version, self._host.store.level
        worker = table_offset_of(target)
        name, signature = split_name(spelling)
        spec = self._spec(worker, name)
        if signature and not (spec is not None and _takes_signature(spec, signature)):
            return None
        if spec is None:
            error = self._versions.elsewhere(worker, name)  # TRYAGAIN, if other nodes have it
            return None if error is None else self._refusing(name, error)

        variant = Variant.of(spec)

        # In a sharded cluster, the router has its own version of some built-in commands.
        if spec.name in self.router.commands and (
            spec.source is Source.BUILT_IN or spec.is_wrapper
        ):
            variant = variant.running(self.router.commands[spec.name])
            variant = variant.treated_as(kind=LOCAL, source=Source.BUILT_IN)

        # The start has not seen a handler that was added later.
        if refusal := refusal_of([variant.spec]):
            return self._refusing(spec.name, CommandError(refusal.replace("\n", " ")))

        # All nodes must be able to run a write, so the cluster may still use an earlier version.
        if variant.spec.write:
            chosen = self._versions.dispatch(worker, spec.name, spec.function)
            if isinstance(chosen, RaftException):
                return self._refusing(spec.name, chosen)
            if chosen is not spec.function:
                agreed = spec_for(spec.name, chosen, WRITE, spec.words_min, spec.words_max)
                variant = Variant.of(agreed)
        # Old levels treat a program's wrapper as the built-in command that it wraps.
        variant = as_bound_at(variant, level)
        variant = confined_for_calls(self.router, variant, worker)
        if signature:
            variant = scoped(self._host, variant, signature)
        spec = variant.spec

        # In a sharded cluster, a program's write must declare its keys, which choose its group.
        is_grouped = self.router.state is not None and spec.write and is_data_handler(spec)
        if is_grouped and spec.keys == NO_KEYS:
            return self._refusing(spec.name, no_keys(spec.name))
        # NOWHERE is a client's target after a refused SELECT. Commands that use data must fail
        # then, or they would run in a database that the client did not mean.
        if target == NOWHERE and (spec.follows_select or not spec.local):
            return self._refusing(name, nowhere())

        # The client has selected another database, but this handler will work in database 0. That
        # may be another application's, so its author must have stated which one it should use.
        is_unstated = spec.source is Source.HANDLER and spec.declaration.in_callers_database is None
        if is_unstated and not spec.is_wrapper and target != NOWHERE and database_of(target):
            error = CommandError(OTHER_DATABASE.format(database_of(target)))
            return self._refusing(spec.name, error)

        command = self._for_calls(variant, target if spec.follows_select else worker)
        if len(spelling) <= SPELLING_CHARS_MAX:
            self._cache(self._calls_by_target.setdefault(target, {}), spelling, command, version)
        return command

    def _for_calls(self, variant: Variant, target: int) -> BoundCommand:
        """Build the command for new calls.

        A new write is only checked and proposed with it, and later runs as `find_logged` binds it.
        So the function that a write gets here runs only if another handler calls that write.
        """
        spec, run = variant.spec, variant.function
        if spec.write:
            run = self._in_database(target, self._writing(variant, target))
        elif not spec.local:
            run = observed_read(self._host.store.changes, spec, self._reading(spec, run, target))
            run = self._bind(spec, target, run, writes=False)
        else:
            run = self._in_database(target, self._reading(spec, run, target))

        hooks = self._hooks(variant, target)
        stats = self._stats(spec.name)
        bind = partial(
            BoundCommand.for_calls,
            spec,
            _with_text(spec, run),
            self.failures,
            stats,
            target,
            is_signed=variant.is_signed,
        )
        if spec.is_blocking:
            return self.waiting(bind(hooks), spec.blocking.waits_if)
        if variant.function is do_once:
            return bind_once(self, self._host.store, target, bind, hooks)
        return bind(hooks)

    def _hooks(self, variant: Variant, target: int) -> Hooks:
        """Bind the functions of a command that look at a call before it runs."""
        at = self._host.store.databases.at
        spec, pacing = variant.spec, variant.spec.pacing
        quick_if = pacing.quick_if if spec.is_built_in else None
        estimate = pacing.estimate_reply
        hooks = Hooks(
            route=self.router.route_of(spec),
            is_long=pacing.is_long and partial(pacing.is_long, at(target)),
            quick_if=quick_if and partial(quick_if, at(target)),
            estimate_reply=estimate and self._in_database(target, estimate),
        )
        if not spec.write:
            return hooks

        return hooks._replace(
            noop=None if variant.noop is None else self._noop(spec, variant.noop, target),
            prepare=spec.admission.prepare,
            grows=None if spec.admission.grows is False else partial(may_grow, spec, self._host),
        )

    def _noop(self, spec: CommandSpec, noop: Handler, target: int) -> Handler:
        """Wrap a write's `noop`, which runs as a read."""
        if spec.source is Source.HANDLER:
            noop = partial(_on_copy, noop)
        noop = self._reading(spec, noop, target)
        return self._bind(spec, target, _with_text(spec, noop), writes=False)

    def find_logged(self, target: int, spelling: object) -> BoundCommand | None:
        """Look up a command from the log. Returns None if this node lacks it."""
        if not isinstance(spelling, str):
            return None
        # For target 0, the applier looks into `logged` itself before it calls this.
        if target and (known := self._logged_by_target.get((target, spelling))) is not None:
            return known

        version = self.version
        name, signature = split_name(spelling)
        spec = self._logged_spec(table_offset_of(target), name)
        if spec is None:
            return None
        variant = as_replayed(Variant.of(spec), self._host.store.level, target, name)
        # A repair may have suspended a handler that made nodes differ. All nodes then refuse it.
        if variant.spec.source is Source.HANDLER and (
            refusal := self._host.store.databases.repairs.refusal(variant.spec.name)
        ):
            return self._refusing(name, refusal)
        variant = confined_for_log(self.router, variant, table_offset_of(target))
        if signature:
            variant = scoped(self._host, variant, signature)
        spec = variant.spec

        # This name goes into the digests that nodes compare, so it must be the same on all of them.
        shown = name_in(name.lower(), database_of(target)) if database_of(target) else spec.name
        has_database = (
            spec.source is Source.BUILT_IN
            or spec.declaration.in_callers_database
            or spec.follows_select
        )

        # Observers report a write to keyspace events, clients' caches and eviction. A system
        # command gets none: if it is an EXEC, the commands inside it have theirs. A handler that
        # was logged for another database, but does not work in its caller's, also runs without
        # them, in database 0.
        if target == SYSTEM_TARGET or (database_of(target) and not has_database):
            run = self._checked(shown, spec, variant.function)
            if is_data_handler(spec) and self._host.store.level >= GROUPED_HANDLERS:
                run = slot_checked(self.router, spec, run, writes=True)
        else:
            run = self._checked(shown, spec, self._writing(variant, target))
            run = self._bind(
                spec, target, observed_write(self._host.store.changes, spec, run), writes=True
            )

        stats = self._stats(name.lower() if database_of(target) else shown)
        command = BoundCommand.for_log(
            shown, spec, _with_text(spec, run), self.failures, stats, target_of(database_of(target))
        )
        # Other system commands, and those of further handler tables, are looked up each time.
        if database_of(target) or (target == SYSTEM_TARGET and name in (WATCH, EXEC)):
            self._cache(self._logged_by_target, (target, spelling), command, version)
        elif not target:
            self._cache(self.logged, spelling, command, version)
        return command

    def is_machine_write(self, name: str) -> bool:
        """Whether a name is a machine's write at this point of the log."""
        return self._versions.chooser.is_computed(0, name)

    def make_failure(self, name: str, error: BaseException) -> RaftException:
        """Count and log the exception of a machine's write, and return its caller's error."""
        command = BoundCommand(name, fail, self.failures)
        return command.failure(error, is_timer=name in self.executor.timer_writes)

    def _logged_spec(self, worker_offset: int, name: str) -> CommandSpec | None:
        """Return the spec that a name has at this point of the log, or None if we lack it."""
        spec = self._spec(worker_offset, name)
        if self._versions.chooser.is_computed(
            worker_offset, name
        ):  # a machine's write, with its result
            shown = name.lower() if worker_offset else unpinned(name.lower())
            answer = self._answer_machine_write
            return CommandSpec(shown, answer, WRITE, source=Source.BUILT_IN, applied=answer)
        function = self._versions.chooser.logged(
            worker_offset, name, None if spec is None else spec.function
        )
        if worker_offset == SYSTEM_TARGET:
            function = slot_checked_entry(self.router, name, function)
            return function and CommandSpec(name.lower(), function, WRITE, source=Source.BUILT_IN)
        if function is None:
            return None
        if spec is not None and spec.function is function:
            return spec
        # The agreed function is not the one in our table: it is another version, or a refusal.
        return spec_for(unpinned(name.lower()), function, WRITE, 1, UNLIMITED)

    def _bind(self, spec: CommandSpec, target: int, run: Handler, writes: bool) -> Handler:
        """Make `run`, which stands for a command, check its slot and work in its database."""
        return self._in_database(target, slot_checked(self.router, spec, run, writes))

    def _in_database(self, target: int, run: Handler) -> Handler:
        return within(run, database_of(target)) if database_of(target) else run

    def _spec(self, worker_offset: int, name: str) -> CommandSpec | None:
        worker = self._watch(worker_offset)
        return None if worker is None else worker.table.resolve(name)

    def _watch(self, worker_offset: int) -> Worker | None:
        """Return the worker at `worker_offset`, and subscribe to changes of its table."""
        worker: Worker | None = self._host.worker_map.get(worker_offset)
        if worker is not None and self._watched.get(worker_offset) is not worker:
            self._watched[worker_offset] = worker
            worker.watch(self._changed)
            worker.watch(self._versions.changed)
            self._versions.changed()
        return worker

    @property
    def has_used_program(self) -> bool:
        """Whether the log has needed the program's code since `used_anew`."""
        return bool(self._versions.chooser.used)

    def used_anew(self) -> None:
        """A snapshot begins: start recording which handler versions the log uses after it.

        A use is recorded when a command is looked up, so the caches have to be emptied too.
        """
        self._versions.chooser.forget_used()
        self.logged.clear()
        self._logged_by_target.clear()
        self.digested.clear()

    def waiting(self, whole: BoundCommand, waits_if: Callable[[Any], bool] | None) -> BoundCommand:
        """A command that blocks its connection, and runs `whole` until that finds something."""
        return whole.as_blocking(partial(self._wait, whole), waits_if)

    def _wait(self, whole: BoundCommand, node: object, words: Words) -> object:
        return self.waits.begin(whole, words, whole.target)

    def _stats(self, name: str) -> CommandStats:
        """The statistics that all commands of a handler share."""
        return self.command_stats.setdefault(name, CommandStats())

    def _refusing(self, name: str, error: RaftException) -> BoundCommand:
        return BoundCommand.refusing(name.lower(), error, self.failures)

    def _follow_heaps(self, spec: CommandSpec) -> None:
        """Make `heapq` tell the journal of its changes, if this handler may use it."""
        if id(spec.function) not in self._searched:
            self._searched[id(spec.function)] = spec.function
            if uses_heapq(spec):
                follow_heaps()

    def _reading(self, spec: CommandSpec, function: Handler, target: int) -> Handler:
        """Wrap a program's read, so that it cannot change the data.

        A read runs on one node, so such a change would make the nodes differ. In another database
        it needs two guards, since it can still reach database 0 through the program's own `node`.
        Built-in reads get none, because our tests check them.
        """
        store = self._host.store
        if spec.source is Source.BUILT_IN:
            return function
        self._follow_heaps(spec)
        # With a name, the guard records the read as the running handler, which warnings and time
        # limits refer to. A machine's read is not a handler, and gets none.
        name = spec.name if spec.source is Source.HANDLER else None
        if database_of(target):
            selected = store.databases.at(target)
            if spec.declaration.in_callers_database:
                function = in_database(function, self._host, selected)
            function = ReadHandler(function, selected.tracker, detach_other, CallContext, name).call
        guarded = ReadHandler(function, store.tracker, detach_other, CallContext, name)
        return self.wrap_read(guarded.call)

    def _writing(self, variant: Variant, target: int) -> Handler:
        """Wrap a program's write to check that its values can be stored."""
        if variant.applied is not None:  # this replacement for the log does its own checks
            return variant.applied
        spec, function = variant.spec, variant.function
        if spec.source is not Source.HANDLER:
            return function
        self._follow_heaps(spec)
        store = self._host.store
        if database_of(target):
            selected = store.databases.at(target)
            if spec.declaration.in_callers_database:
                function = in_database(function, self._host, selected)
            function = writing(function, selected, spec.name)
        # In any database, a handler can reach database 0 through the program's own `node`.
        return writing(function, store, spec.name)

    def _checked(self, name: str, spec: CommandSpec, run: Handler) -> Handler:
        """Wrap `run` to record its outcome, which shows whether all nodes have run it alike.

        Built-in commands are trusted to be deterministic, except for those that run users' scripts.
        """
        store = self._host.store
        if not store.outcome.is_on or (
            spec.source is Source.BUILT_IN and spec.docs.group != "scripting"
        ):
            return run
        return OutcomeHandler(name, spec.source, run, store.outcome, store.moments).call

    def cache_digested(self, name: str, digested: DigestedCommand, version: int) -> None:
        """Cache the digesting wrapper of a command that was looked up at `version`."""
        self._cache(self.digested, name, digested, version)

    def _cache[NameT, CommandT](
        self, known: dict[NameT, CommandT], name: NameT, command: CommandT, version: int
    ) -> None:
        """Cache a command that was looked up at `version`, under its name as typed."""
        if len(known) >= SPELLINGS_MAX:
            known.clear()
        known[name] = command
        if version != self.version:  # another thread has changed a table meanwhile
            self._changed()

    def agreed(self) -> None:
        """A new agreement is in force, so names may refer to different handlers."""
        self._changed()
        self._versions.agreed()

    def _changed(self) -> None:
        self.version += 1
        self.value_filter.forget()
        for known in self._calls_by_target.values():  # first: the others are filled from these
            known.clear()
        self.known.clear()
        for known in self._known_by_database.values():
            known.clear()
        self.logged.clear()
        self._logged_by_target.clear()
        self.digested.clear()


def _takes_signature(spec: CommandSpec, signature: str) -> bool:
    """Whether a new call may be signed. Any client can have a name looked up."""
    return not (spec.machine or spec.is_envelope) and len(signature) <= 2 * USER_CHARS_MAX


def _with_text(spec: CommandSpec, run: Handler) -> Handler:
    """Decode all arguments for a program's handler that replaces a built-in command.

    Long binary values of a command such as SET are left as bytes, which a program must never get.
    The parser decides that by the current table. But the log may run another version of the
    command.
    """
    if spec.is_built_in or SPECS.get(spec.name, UNDESCRIBED).values is None:
        return run
    return lambda node, words: run(node, decode_raw(words))


def _on_copy(check: Handler, node: Any, words: Words) -> object:
    """Call a program's no-op check on a copy of the words, since they may yet go into the log."""
    return check(node, [*words])


def nowhere() -> CommandError:
    """The error for commands that follow a refused SELECT."""
    return CommandError(
        "the last SELECT was refused, so this was not executed: it may not be meant for database "
        "0; SELECT one first"
    )
