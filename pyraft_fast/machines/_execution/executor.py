"""Runs a machine's write on one node, and stores its result on every node.

On the leader, earlier writes may not be committed yet. So a call sees each store through an
overlay, and `run` adds the call's own changes to it for the next one.

Once a result is committed, `store` writes it through the store's view, which also updates the
indexes and the change feed. That needs none of the program's code, not even the machine's class. So
a node with an older program can still apply the log.

Besides writes, the pipeline runs one command of our own, COMPUTED_STEP. That is the *switch*, the
step of a migration that puts a machine's next version in charge.
"""

from collections.abc import Callable, Iterable
from functools import partial
from threading import get_ident
from typing import Any, Final, TypeAlias

from pyraft_fast._commands.blocking import Wait, anything
from pyraft_fast._commands.running_loop import set_loop
from pyraft_fast._commands.upgrades import COMPUTED_STEP
from pyraft_fast._native._resp import encode
from pyraft_fast._store.agreement import unpinned
from pyraft_fast._store.computed import Executor, Interrupted, MakeFailure
from pyraft_fast._store.kinds import SPARE
from pyraft_fast._store.results import (
    LoggedResult,
    Result,
    StoreChange,
    answer_result,
    error_result,
    is_small,
    wait_result,
)
from pyraft_fast._store.rng import SeededRandom
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.machines._execution.deltas import short_deltas, store_delta, whole_delta
from pyraft_fast.machines._execution.interfaces import SwitchSteps
from pyraft_fast.machines._execution.raised import pack_error, unpack_error
from pyraft_fast.machines._execution.runner import CommandRunner
from pyraft_fast.machines._state.encoded_store import EncodedStore
from pyraft_fast.machines._state.in_flight import CallChanges, InFlight
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._plain import unpack_plain
from pyraft_fast.protocol.replies import as_data

# A `PackedAnswer` has only values that the Redis protocol can carry, but its reply could exceed
# REPLY_BYTES_MAX. Up to this size, it is far below that limit, so we skip the check.
SENDABLE_BYTES: Final = 1 << 20
# A call's random numbers are seeded with the count of calls. `capture` adds this offset to get
# seeds of its own, since the pipeline's count never gets so high.
CAPTURED_CALLS_FIRST: Final = 1 << 62

# Finds the version of a write that is in charge; see `VersionSwitch.find`.
FindRunner: TypeAlias = Callable[[Words], CommandRunner]


class MachineExecutor(Executor):
    """The executor of a node that has machines.

    `find_view` returns the active version's view of a store, if this program has one. `get_steps`
    returns the object that runs migrations, which is built from this executor and so comes later.
    """

    def __init__(
        self,
        transaction: MachineTransaction,
        find_view: Callable[[str], StoreView | None],
        get_steps: Callable[[], SwitchSteps],
    ) -> None:
        Executor.__init__(self)
        self._transaction = transaction
        self._in_flight = InFlight(transaction)
        self._find_view = find_view
        # The views of the machines that have only one version, by the name of their store.
        self._sole_views: dict[str, StoreView] = {}
        # By each usual spelling of a write's name, such as "shop.buy", "SHOP.BUY" or "shop.buy@2".
        self.writes: dict[str, FindRunner] = {}
        self._get_steps = get_steps
        self._rng = SeededRandom(0)
        self._calls = 0  # counts the calls, so that each gets other random numbers
        self._seeded = 0  # the call for which `_rng` was seeded; most calls never use it
        self._watches_unknown = False
        self._has_met_unknown = False
        self._hidden_loop: object = None  # from `begin` until `end`
        # Between these two, the tracker keeps a method away from the Redis keys.
        self._begin_write = transaction.tracker.begin_machine_write
        self._end_write = transaction.tracker.end_machine_write

    def add_machine(self, timer_writes: Iterable[str]) -> None:
        """Register the hidden writes that run a machine's timers, and enable the pipeline."""
        self.timer_writes.update(timer_writes)

        # The server uses the pipeline only if `schema_checksums` is not empty. A machine without
        # writes still needs the pipeline for its switch, so we enter a dummy checksum.
        self.schema_checksums[COMPUTED_STEP] = 0

    def add_sole_view(self, view: StoreView) -> None:
        """Register a store of a machine that has one version, so that its view never changes."""
        self._sole_views[view.store_name] = view

    def add_write(self, spelling: str, find: FindRunner, schema_checksum: int) -> None:
        """Register a write under one spelling of its name.

        The checksum covers its types, and shows the leader whether a sender has the same ones.
        """
        self.writes[spelling] = find
        self.schema_checksums[spelling] = schema_checksum

    @property
    def random(self) -> SeededRandom:
        """The random generator of the call that is being computed."""
        if self._seeded != self._calls:
            self._seeded = self._calls
            store = self._transaction.store
            self._rng.start_at(store.databases.seed, store.now_ms, self._calls)
        return self._rng

    # Computing

    def begin(self, in_flight: list[list[CallChanges]]) -> None:
        """Start a batch. Its calls see the changes of these uncommitted batches, oldest first."""
        self._transaction.thread = get_ident()
        self._in_flight.begin(in_flight)
        self._hidden_loop = set_loop(None)  # methods must not see this thread's event loop

    def end(self) -> tuple[bool, int]:
        """Finish a batch, and say at which times its results are valid.

        `_state.overlay` explains why the timestamp of the log entry must lie within them.
        """
        set_loop(self._hidden_loop)
        self._hidden_loop = None
        self._watches_unknown = False
        return self._in_flight.end()

    def run(self, words: list[Any], failure: MakeFailure) -> Result:
        """Compute one call. `failure` turns an exception of the program into its caller's error."""
        self._transaction.captured = []
        self._calls += 1
        try:
            result = self._compute(words, self._transaction.captured)
        except Interrupted:  # the time limit has struck, and our caller will call `abort`
            raise
        except MemoryError:
            error: RaftException = CommandError(
                f"{words[0]} ran out of memory, and has changed nothing"
            )
        except RaftException as raised:
            error = raised
        except BaseException as raised:  # SystemExit too
            error = failure(unpinned(words[0].lower()), raised)
        else:
            self._in_flight.add(result.changes)
            return result
        finally:
            self._transaction.captured = None
        return error_result(error, pack_error(error))

    def _compute(self, words: list[Any], changes: CallChanges) -> Result:
        """Run a call, whose transaction fills `changes`. Raises whatever the program raises."""
        transaction = self._transaction
        name = words[0]
        find = self.writes.get(name) or self.writes.get(unpinned(name.lower()))
        self._begin_write()
        try:
            # The only call that is not in `writes` is the switch, COMPUTED_STEP.
            if find is None:
                answer: object = self._get_steps().compute_switch(words)
            elif self._watches_unknown:
                answer = self._write_tentatively(find(words), words)
            else:
                runner = find(words)
                answer = runner.write(None, words)
        finally:
            self._end_write()

        if type(answer) is Wait:
            return wait_result(answer)
        # The switch's answer has the converted items, and is meant for `finish_switch`, not for a
        # client. A small answer is None or an int of 64 bits, which can always be sent.
        if find is not None and not is_small(answer):
            _check_sendable(name, answer)

        if find is None:
            # A migration may rename tables, so the overlays may not show the values that it
            # replaces. Its changes are therefore logged in full, without patches.
            return answer_result(answer, changes, [whole_delta(change) for change in changes])
        return answer_result(answer, changes, short_deltas(transaction, changes))

    def capture(self, write: Callable[[], object]) -> CallChanges:
        """Run a write between batches, and return its changes. No later call sees them.

        Migrations use this to rehearse the program's `migrate`, and to run a large one. The write
        sees only the stored state, without any changes in flight.
        """
        transaction = self._transaction
        store = transaction.store

        # A migration may run this in a forked child, whose count the parent's next call repeats.
        # The offset keeps the two from drawing the same random numbers.
        self._calls += 1
        self._seeded = self._calls
        self._rng.start_at(store.databases.seed, store.now_ms, CAPTURED_CALLS_FIRST + self._calls)

        changes: CallChanges = []
        transaction.thread = get_ident()
        transaction.overlays = {}
        transaction.captured = changes
        self._begin_write()
        try:
            write()
        finally:
            transaction.overlays = transaction.captured = None
            self._end_write()
        return changes

    def watch_unknown(self) -> None:
        """Until `end`, note whether a call meets unknown fields.

        The pipeline asks for this if another node has a newer program, and then tests
        `has_met_unknown()` after each call. `_versions.serving.outlines` explains why.
        """
        self._watches_unknown = True
        self._has_met_unknown = False

    def has_met_unknown(self) -> bool:
        return self._has_met_unknown

    def _write_tentatively(self, runner: CommandRunner, words: list[Any]) -> object:
        """Run a write that a newer node will repeat if it meets fields that we do not know."""
        runner.is_tentative = True
        try:
            return runner.write(None, words)
        finally:
            runner.is_tentative = False
            self._has_met_unknown = runner.has_met_unknown

    def abort(self, error: RaftException) -> Result:
        """Clean up after an interrupted call, and make `error` its result."""
        self._transaction.captured = None
        self._transaction.end()  # the interruption may have struck while it cleaned up
        self._end_write()  # `_compute` may have done so already, but a second call is safe
        return error_result(error, pack_error(error))

    # Applying

    def apply(self, words: list[Any], result: LoggedResult) -> None:
        """Store the committed result of a call or of a migration's step."""
        if words[0] == COMPUTED_STEP:
            values = None if result.is_error else result.value()
            # For `self.store` as a value, Cython generates C code that GCC 14 refuses.
            store = getattr(self, "store")  # noqa: B009 - a cpdef method
            self._get_steps().finish_switch(words, values, partial(store, result.deltas))
        else:
            self.store(result.deltas)

    def store(self, changes: CallChanges) -> None:
        """Store one call's committed changes, and update the indexes and the change feed."""
        for change in changes:
            view = self._sole_views.get(change.store_name)
            if view is None:
                view = self._find_view(change.store_name)
            if view is None:
                self._store_without_class(change)
            else:
                store_delta(view, change)

    def _store_without_class(self, change: StoreChange) -> None:
        """Store a change for which this program has no view, through a temporary one."""
        store_name = change.store_name
        store_delta(EncodedStore(store_name, self._transaction), change)
        if store_name.endswith(SPARE):
            # A migration keeps a table's converted values in a spare store, which has no view. They
            # hide the table's own values, so a write makes two changes: it stores the item in the
            # table, and then deletes the spare value. This is the second change. Only now is the
            # written value visible, so the table's indexes must read the item again.
            for watcher in self._transaction.watchers.get(store_name.removesuffix(SPARE), ()):
                watcher.update(change.items)

    # Answering

    def answer(
        self,
        words: list[Any],
        result: LoggedResult,
        error: RaftException | None,
        is_awaited: bool,
        keeps_types: bool,
    ) -> object:
        """Return the answer in a call's result: a value, an error, or a `Wait` if the call blocks.

        Unless the call ran on this node, we rebuild its exception from the log. That has its own
        class only if the caller is on this node (`is_awaited`).
        """
        if result.is_wait:
            return self._wait_of(result, words)

        # Remember which writes changed nothing last time. If such a write is declared as `idle`,
        # its next call gets a dry run, which may save a log entry.
        if result.deltas:
            if self.idle:
                self.idle.discard(unpinned(words[0].lower()))
        elif not result.is_error:
            self.idle.add(unpinned(words[0].lower()))
        return self.value_of(result, error, is_awaited, keeps_types)

    def value_of(
        self,
        result: LoggedResult,
        error: RaftException | None,
        is_awaited: bool,
        keeps_types: bool,
    ) -> object:
        """Like `answer`, for a call that does not wait."""
        if result.is_error:
            return unpack_error(result.packed, is_awaited) if error is None else error
        if keeps_types:
            return result.packed_answer()
        value = result.value()
        # `as_data` keeps a connection from taking an answer like {"quit": True} for an instruction.
        return as_data(value) if type(value) is dict else value

    def _wait_of(self, result: LoggedResult, words: list[Any]) -> Wait:
        """Rebuild the `Wait` that blocks a caller until one of the items that it needs changes."""
        wait = result.logged_wait()
        find = self.writes.get(unpinned(words[0].lower()))

        # After a change, the server calls `room` for the number of callers to wake. We find that by
        # a dry run of the write. If this program lacks the write, `anything` wakes a caller at
        # every change.
        room = anything if find is None else partial(self._callers_to_wake, find, words)

        # A write may consume the item that it has waited for, so waking all callers for one new job
        # would make all but one block again. So callers with the same `share` are woken
        # one at a time. By default, those are the ones that sent the same words. A method can group
        # other competing calls by passing a common name, the `line`, to `Machine.wait`.
        wakes_singly = True
        share = wait.line or str(words)
        return Wait(wait.keys, wait.seconds, as_data(wait.otherwise), wakes_singly, room, share)

    def _callers_to_wake(
        self, find: FindRunner, words: list[Any], key: object, value: object
    ) -> int:
        """The number of blocked callers to wake: 1 if the write would now finish or fail.

        The server passes the changed `key` and its `value`, but the dry run needs neither.
        """
        try:
            return int(not isinstance(self.guard.dry_run(find(words).dry_run, words), Wait))
        except Exception:
            return 1


def _check_sendable(name: str, answer: object) -> None:
    """Raise CommandError for an answer that a connection could not carry.

    We check this before the changes are logged. Afterwards, the caller would get an error for a
    write that has taken effect.
    """
    if type(answer) is PackedAnswer:
        if len(answer.data) <= SENDABLE_BYTES:
            return
        answer = unpack_plain(answer.data)
    reply = encode(answer, 3)  # in RESP3; a failure gives an error reply, which begins with "-"
    if reply[0] == ord("-"):
        why = reply.decode(errors="replace").rpartition("cannot be sent: ")[2].strip()
        name = unpinned(name.lower())
        raise CommandError(f"{name} was undone, because its answer cannot be sent: {why}")
