"""The transaction of a running command, which spans all the stores that it uses.

A command works on private copies, which it may change in place. When it returns, all changed values
are stored. If it raises, none are. Take `self.orders["a"].state = "shipped"`:

    begin     opens the node's `MachineTransaction`
              The command runs. The table decodes "a", and holds the object in its `WriteSet`.
    settle    encodes each held object again; these bytes differ, so they become a change
    commit    captures the changes for the log, or stores them if every node runs this write
    end       drops the copies

The runner of a command (`_execution`) makes these four calls. `commit` is not Raft's commit, which
comes later for captured changes.
"""

import decimal
from collections.abc import Callable
from threading import get_ident
from typing import Any

from pyraft_fast._commands.call_context import CallContext
from pyraft_fast._store.computed import outdate
from pyraft_fast._store.results import StoreChange
from pyraft_fast._store.store import Store
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._state.interfaces import ChangeFeed, DefaultRequests, UndoLog
from pyraft_fast.machines._state.migrate_signals import MetUnknownFields
from pyraft_fast.machines._state.overlay import Overlay
from pyraft_fast.machines._state.rules import MachineRules
from pyraft_fast.machines._state.watchers import StoreWatcher
from pyraft_fast.machines._state.write_set import WriteSet
from pyraft_fast.machines._values.class_changes.unknown_fields import UnknownFields
from pyraft_fast.machines._values.conversions.state import noting
from pyraft_fast.machines._values.messages import explained
from pyraft_fast.machines._values.value_type import ValueType


def _refuse_nested(outer: str, inner: str) -> None:
    raise CommandError(f"{outer} calls {inner} through its node: use self or self.other(...)")


def _unreadable(command: str, item: str, error: Exception) -> Exception:
    """The error for a stored value that does not fit its type, such as a newer enum member."""
    return TryAgain(
        f"'{command}' was not executed: {item} has a value that only another release of this "
        f"program can read ({explained(error)})"
    )


class MachineTransaction:
    """Holds the uncommitted changes of the running command. Each node has one, and reuses it.

    It has three states. `end` closes it from any of them, and drops what was not committed.

    - Closed: no command runs, and a store raises if it is used.
    - Open, after `begin`: each store that the command uses joins `write_sets`.
    - Settled, after `settle`: every change is encoded and checked, so `commit` refuses none.

    These always hold:

    - A command changes the stores only in `commit`, so one that raises leaves no trace.
    - A `WriteSet` is in `write_sets` exactly while its `is_used` is set.
    - While `overlays` is set, commands see the changes that are in flight.
    - While `captured` is set, `commit` appends the changes to it and leaves the stores alone.
    """

    def __init__(
        self,
        store: Store,
        rules_of: Callable[[int], MachineRules],
        on_level: Callable[[int], None],
        in_direct_read: Callable[[], bool],
        cluster: Callable[[], int],
    ) -> None:
        self.store = store  # database 0 of the node
        self.databases = store.databases
        # It knows which callers are blocked on keys, and whether a log entry is being applied.
        self.tracker = store.tracker

        # The level at which the last command began, and its rules.
        self.level = 0
        self.rules = rules_of(self.level)
        self._rules_of = rules_of
        self._on_level = on_level  # called before the first command at another level
        # A digest of what writes have done, which nodes compare to notice that they have diverged.
        self.outcome = store.outcome

        # The running command.
        self.command = ""
        self.is_open = False
        self.is_write = False
        self._moment_us = 0  # once it has reserved one
        self.write_sets: tuple[WriteSet, ...] = ()  # one for each store that it has used
        # If it may block, the keys of all that it has read. A change to one wakes it.
        self.read_set: list[Any] | None = None
        # The exception from `Machine.wait` or `uncatchable`. The runner raises it again after the
        # command, in case the program has swallowed it.
        self.pending_exception: Any = None
        self.assignments: Any = None  # an `Assignments`, once it has replaced a whole dict
        self.savepoint: UndoLog | None = None  # during a call through `self.other`
        # A script that browses a snapshot file does so in one read that never ends. Its copies are
        # not held, since they would pile up.
        self.is_snapshot = False

        # The write pipeline sets these.
        self.overlays: dict[str, Overlay] | None = None  # by store name
        self.captured: list[StoreChange] | None = None
        self.thread = 0  # the id of its thread
        self._spare_overlays: dict[str, Overlay] = {}  # empty ones, which are costly to make

        # These serve a running `migrate`.
        self.scan_items_max = 0  # the size of the largest table that it may scan; 0 sets no limit
        self.migrate_signal: BaseException | None = None

        # These keep unknown fields, as `track_unknown` explains.
        self.unknown = UnknownFields()
        self.has_unknown = False  # whether the running write has met any
        self.fetched: list[Any] = []  # (form, value) of fetched records that `held` may lack
        self.keeps_fetched = True  # a large `migrate` turns that list off, to save memory
        self.decoder_notes = noting()  # whether the last value had unknown or missing fields

        # These connect the transaction to the rest of the node.
        self.watchers: dict[str, list[StoreWatcher]] = {}  # by their table's store name
        self.feed: ChangeFeed | None = None  # once it has a reader
        self.default_writer: DefaultRequests | None = None  # while the node serves
        # Called when a timer has changed. `bool` serves as a function that does nothing.
        self.on_timers: Callable[[], object] = bool
        self.cluster = cluster  # the id of the node's cluster, or 0 until it is known
        self.in_direct_read = in_direct_read  # whether the command runs in its caller's thread
        # These clear the caches and unreplicated attributes that a command has left in a machine.
        self.resets: dict[Any, Callable[[], Any]] = {}
        self.adopt_decimals()

        # These are attributes so that `_legacy` can replace them while it replays an old log.
        self.refuse_nested = _refuse_nested
        self.unreadable = _unreadable

    def write_defaults_with(self, writer: DefaultRequests) -> None:
        self.default_writer = writer

    def watch_timers(self, changed: Callable[[], object]) -> None:
        self.on_timers = changed

    def report_changes_to(self, feed: ChangeFeed | None) -> None:
        self.feed = feed

    def begin_migrate(self, scan_items_max: int) -> None:
        """The open command is a `migrate`, which may scan tables up to that size (0: any)."""
        self.scan_items_max = scan_items_max
        self.migrate_signal = None

    def end_migrate(self) -> None:
        self.scan_items_max = 0

    def adopt_decimals(self) -> None:
        """From now on, give every command a copy of this thread's decimal context.

        A command then rounds alike in any thread, and cannot change how the next one rounds.
        """
        self.decimals = decimal.getcontext().copy()
        self._spare_context: CallContext | None = None

    def take_context(self) -> CallContext:
        """Return a context for one call, which no other gets before `put_context_back`."""
        context = self._spare_context
        self._spare_context = None
        if context is not None and context.is_unchanged():
            return context
        return CallContext(self.decimals)

    def put_context_back(self, context: CallContext) -> None:
        """Offer a finished call's context to the next one."""
        self._spare_context = context

    # The life of a command

    def begin(self, command: str, is_write: bool, may_wait: bool) -> None:
        """Start a command. Raises CommandError inside a write, whose changes `end` would drop.

        `may_wait` says that the command may block in `Machine.wait`, and so needs a `read_set`.
        """
        # A read also begins with `is_write` set, so that it can note its machine's version. A
        # signal handler's call may interrupt a direct read just then, and is not inside a write.
        if self.is_open and self.is_write and not self.in_direct_read():
            self.refuse_nested(self.command, command)
        if self.write_sets:  # the last `end` has failed, as it may when memory runs out
            self.end()

        self.command = command
        self.is_write = is_write
        self.read_set = [] if may_wait else None
        self.pending_exception = None
        self._moment_us = 0
        self.follow_level()
        if self.resets:
            for reset in self.resets.values():
                reset()
        self.is_open = True

    def moment_us(self) -> int:
        """The wall-clock time that the running command sees, in epoch microseconds."""
        store = self.store
        if self.captured is None:  # a read, or a write inside a handler
            return store.moment_us
        if not self._moment_us:
            self._moment_us = store.moments.reserve(store.now_ms)
        return self._moment_us + store.shift_ms * 1000

    def settle(self) -> bool:
        """Encode the changes, and return whether there are any. Raises CommandError."""
        has_changes = False
        for write_set in self.write_sets:
            if write_set.unstated_expiries:
                raise write_set.unstated_expiry_error()
            if write_set.held:
                write_set.settle()
            if write_set.changes or write_set.deadlines:
                has_changes = True

        if self.assignments is not None:
            self.assignments.settle()
            for write_set in self.write_sets:
                has_changes = has_changes or bool(write_set.changes)

        # Only now are all changes known, so unique indexes can check them. Each version of a class
        # has its own indexes on the same store, and only those of the running one count.
        for write_set in self.write_sets:
            if write_set.watchers and write_set.changes:
                for watcher in write_set.watchers:
                    if watcher.table is write_set:
                        watcher.check()
        return has_changes

    def commit(self) -> None:
        """Capture the changes for the log, or else store them. Call `settle` first."""
        if self.has_unknown:
            self.unknown.report(self.command)

        databases = self.databases
        if self.captured is not None:
            for write_set in self.write_sets:
                if write_set.changes or write_set.deadlines:
                    write_set.capture(self.captured)
            return

        # This write has bypassed the pipeline, so the results in flight rest on a stale state.
        # `outdate` makes all nodes skip them.
        outdate(self.store)
        for write_set in self.write_sets:
            if write_set.changes or write_set.deadlines:
                # For a sample of the log's entries (`is_digesting`), nodes compare a digest of the
                # changed data, to which `change` adds this store. It is separate from `outcome`.
                if databases.is_digesting:
                    store = getattr(write_set, "store_directly")  # noqa: B009 - a cpdef method
                    databases.change(write_set.store_name, self.command, store)
                else:
                    write_set.store_directly(write_set.store)

    def end(self) -> None:
        """Finish the command, and drop its copies."""
        self.is_open = False
        if self.has_unknown:
            self.has_unknown = False
            self.unknown.clear()
        if self.fetched:
            self.fetched.clear()
        if self.assignments is not None:
            self.assignments.undo()
            self.assignments = None
        for write_set in self.write_sets:
            write_set.forget()
        self.write_sets = ()

    def overlay_of(self, store_name: str) -> Overlay:
        """Return the overlay of a store, which is empty at first. `overlays` must be set."""
        overlays: Any = self.overlays
        overlay: Overlay | None = overlays.get(store_name)
        if overlay is None:
            overlay = self._spare_overlays.pop(store_name, None)
            if overlay is None:
                overlay = Overlay(self.databases.enter(store_name))
            elif overlay.needs_clock():
                self.databases.enter(store_name)
            overlays[store_name] = overlay
        return overlay

    def put_overlay_back(self, store_name: str, overlay: Overlay) -> None:
        """Keep an overlay that is no longer in `overlays`, for the next write to its store."""
        overlay.clear()
        self._spare_overlays[store_name] = overlay

    # Levels

    def follow_level(self) -> None:
        """If the level has changed, choose its rules and call `on_level`."""
        level = self.store.level
        if level != self.level:
            self._on_level(level)
            self.rules = self._rules_of(level)
            self.level = level

    def current_rules(self) -> MachineRules:
        """The rules that a command would get if it began now."""
        return self._rules_of(self.store.level)

    def is_replicated_write(self) -> bool:
        """Whether every node runs this write: a plain handler calls it, or it is in an old log."""
        return self.is_write and (self.tracker.is_applying or not self.rules.computes_writes)

    def refuses_mistakes(self) -> bool:
        """Whether the running command fails for a likely mistake, which earlier releases let pass.

        It always does if one node decides. In a handler or an old log, the level must say so.
        """
        return self.rules.refuses_mistakes or self._runs_on_one_node()

    def refuses_unsafe_arguments(self) -> bool:
        """Like `refuses_mistakes`, for those of `rules.SAFE_ARGUMENTS`."""
        return self.rules.has_safe_arguments or self._runs_on_one_node()

    def _runs_on_one_node(self) -> bool:
        return self.rules.computes_writes and (
            not self.tracker.is_applying or self.in_direct_read()
        )

    # Unknown fields

    def track_unknown(self) -> UnknownFields:
        """Return the object that saves the running write's unknown fields, now that it has met one.

        Unknown fields are rare, so tracking begins only here. A new record inherits those of the
        item that it replaces, but a fetched one does not. So we first register all records that the
        write has fetched so far, none of which had unknown fields.
        """
        # Without the list `fetched` we cannot do that, so `migrate` must run again with the list.
        if not self.keeps_fetched:
            self.stop_migrate(MetUnknownFields())
        if not self.has_unknown:
            self.has_unknown = True
            for write_set in self.write_sets:
                for name in write_set.held:
                    write_set.list_as_fetched(name)
            for form, value in self.fetched:
                self.unknown.note_plain(form, value)
        return self.unknown

    def note_unknown(self, form: ValueType, data: Any, value: Any) -> None:
        """Track the unknown fields in an argument, which was decoded from `data` to `value`."""
        self.track_unknown().note(form, data, value)

    # Stopping a command

    def uncatchable(self, error: Exception) -> Exception:
        """Return `error` for raising. A TryAgain will fail the command even if it is caught.

        Otherwise a program's `except` could take an unreadable item for a missing one. In an old
        log the error can be caught, since a replayed write must give its original result.
        """
        if type(error) is TryAgain and self.rules.computes_writes:
            self.pending_exception = error
        return error

    def enforces_waits(self) -> bool:
        """Whether a method that has caught the exception of its own `wait` must wait anyway.

        A write must, or half of its changes would be stored. In the pipeline, one node decides, so
        this holds at every level. For a write that every node runs, it holds only from the level at
        which all nodes enforce it.
        """
        return self.captured is not None or (self.is_write and self.rules.undoes_swallowed_waits)

    def stop_migrate(self, signal: BaseException) -> None:
        """Raise an exception like TooManyItems, and save it in case a bare `except` swallows it."""
        self.migrate_signal = signal
        raise signal

    def may_change(self) -> bool:
        """Whether the caller may change the state: it is a write, in that write's own thread.

        A thread that a write has started could outlive it, and change the next write's data. We
        check that only while changes are captured, since only those writes set `thread`.
        """
        return self.is_write and (self.captured is None or self.thread == get_ident())

    def refuse(self, what: str) -> CommandError:
        """The error for a change that `may_change` does not allow."""
        if self.is_snapshot:
            return CommandError(f"a snapshot is read-only: to change {what}, call the cluster")
        if self.is_write:
            return CommandError(
                f"another thread cannot change {what}: return its result to the write, or call "
                "the write through the node"
            )
        return CommandError(
            f"{self.command} changes {what}, but it is a @read: make it a @write, or copy the value"
        )
