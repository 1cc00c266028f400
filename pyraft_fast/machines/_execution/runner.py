"""Runs one call to a machine: a write, a read, or a dry run that shows if a write changes anything.

A `CommandRunner` parses the arguments, calls the method, encodes the answer, and only then commits
the changes. An exception at any earlier point leaves the state untouched.

A method should behave alike in whichever thread it runs. So it gets fresh context variables and
decimal settings, and does not see the thread's event loop. `_grant_loop` explains the
exception for earlier levels.

A write, a read and a dry run all take the same steps inside their transaction: `check_version`,
`call`, and `answer`, which turns the method's result into plain data.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, TypeAlias

from pyraft_fast._commands.machine_call import PROGRAM, source_of, trace_of
from pyraft_fast._commands.pins import is_typed
from pyraft_fast._commands.running_loop import set_loop
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._native._records import is_unshared
from pyraft_fast._runtime.asyncio_internals import loop_or_none
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.copies import Unshared
from pyraft_fast._store.words import Words, arity_error
from pyraft_fast.errors import CommandError, TryAgain
from pyraft_fast.machines._classes.machine import Machine, NothingYet
from pyraft_fast.machines._classes.mistakes import explain_missing_timers
from pyraft_fast.machines._execution.missing_defaults import MissingDefaultCheck
from pyraft_fast.machines._execution.orm import close_broken_connections
from pyraft_fast.machines._state.attributes import (
    MISSING,
    bindings_of,
    implicit_bindings_of,
    refuse_rebound,
)
from pyraft_fast.machines._state.fields import Field
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.protocol._answers import PackedAnswer
from pyraft_fast.protocol._tracing import enter_trace

# Parses an argument, given its word and whether a Python caller has sent it.
ArgumentReader: TypeAlias = Callable[[Any, bool], object]


class CommandRunner:
    """Runs one version of a machine's command on one node.

    - `function` is the method, which takes `machine` and then all arguments by position.
    - `readers` has a parser for each parameter, and `more` is that of `*args`, if there is one.
    - `kinds` has a class such as `int`, or None, for each parameter. A word of exactly that class
      is used as it is, without its parser.
    - `form` is the type of the answers, or None if they are passed on as they are.
    - `wait` turns the `NothingYet` that `self.wait()` raises into an answer that blocks the caller.
      With `may_wait`, the transaction records which items the method reads, so that a change to one
      of them can wake the caller.
    - `admit(name)` raises if a call by that name may not use the state, for example because it is
      pinned to another version. Its verdict holds until the machine's catalog entry changes. If the
      catalog has no version yet, it assigns the class's version to a hidden field of the machine,
      as part of the running command. It returns whether it has done so.

    `make_runner` sets `pinned_name` and `default_check` afterwards, and the executor sets
    `is_tentative`.
    """

    def __init__(
        self,
        transaction: MachineTransaction,
        machine: Machine,
        name: str,
        function: Callable[..., Any],
        kinds: Sequence[type | None],
        readers: Sequence[ArgumentReader],
        more: ArgumentReader | None,
        form: ValueType | None,
        wait: Callable[[Words, NothingYet], object],
        may_wait: bool,
        admit: Callable[[str], bool],
    ) -> None:
        self.transaction = transaction
        self.machine = machine

        # If a method replaced one of these bindings (`_state.attributes`), later changes would stay
        # on this node. So we check them after the call.
        self.bindings = bindings_of(machine)
        # A read checks only the descriptors of the single values in the class.
        self.field_bindings = [
            (owner, namespace, attribute, value)
            for owner, namespace, attribute, value in self.bindings
            if type(value) is Field
        ]
        self.implicit_bindings = implicit_bindings_of(machine)

        self.name = name
        self.function = function
        self.kinds = list(kinds)
        self.readers = list(readers)
        self.more = more
        self.form = form
        self.answer: Callable[[Any], Any] = self._reply
        self._call_in_context = self._call
        # The pinned name that this program's own callers send, such as "orders.get@2". A read by
        # that name may answer with objects or their msgpack, which is faster than plain data. It is
        # None for earlier versions, whose classes those callers do not use.
        self.pinned_name: str | None = None
        self.wait = wait
        self.may_wait = may_wait

        self.admit = admit
        self.machine_name = machine.machine_name
        self.catalog = transaction.databases.enter(MACHINES).data
        # The catalog entry and the name that `admit` has last accepted.
        self.admitted_entry: object = None
        self.admitted_name: str | None = None
        self.is_typed = False  # whether that name is a Python caller's
        self.parameter_count = len(self.readers)

        # Refuses a write whose arguments lack a generated default that this version has added.
        self.default_check: MissingDefaultCheck | None = None

        # Set while the leader runs a write that it will leave to a node with a newer program if it
        # meets unknown fields. Its changes must not be committed in that case.
        self.is_tentative = False
        # Whether the last write has met such fields.
        self.has_met_unknown = False

        # Whether the method has asked for the event loop in a log entry before.
        self._needs_loop = False

    def check_version(self, name: str) -> bool:
        """Call `admit`, unless its last verdict still holds.

        Each change of the catalog entry stores a new object, so comparing identities is enough.
        Returns whether `admit` has assigned the version in this command.
        """
        entry = get_untracked(self.catalog, self.machine_name)
        # Without an entry, `admit` must run every time: the version that it assigns is dropped with
        # any command that is not committed.
        if entry is not None and entry is self.admitted_entry and name == self.admitted_name:
            return False
        has_changed = self.admit(name)
        self.admitted_entry = entry
        self.admitted_name = name
        self.is_typed = is_typed(name)
        return has_changed

    def _reply(self, value: Any) -> Any:
        if self.form is None:
            return value
        # The rule says whether a True in `bool | int` is sent as a boolean, rather than as 1.
        return self.form.reply(value, self.is_typed, self.transaction.rules.tells_true_in_unions)

    def argument(self, words: Words, at: int) -> Any:
        """Parse the argument at position `at`. Raises CommandError."""
        word = words[at]
        if at > self.parameter_count:
            if self.more is None:
                raise arity_error(self.name)
            return self.more(word, self.is_typed)
        if type(word) is self.kinds[at - 1]:
            return word
        return self.readers[at - 1](word, self.is_typed)

    def call(self, words: Words) -> Any:
        """Call the method, in a context that is the same in every thread."""
        # A computed write runs on one node only, so it may make up an argument's generated default
        # itself. Reads have no `default_check`.
        if self.default_check is not None and self.transaction.captured is None:
            self.default_check.refuse(self.name, words, self.transaction.rules)

        # `loop` is the event loop that this thread sees now, and `method_loop` is the one that the
        # method is to see. `running_loop.with_loop` would do the same, but more slowly.
        loop = loop_or_none()
        method_loop = loop if self._needs_loop and self._may_get_loop() else None
        if self.transaction.is_write:
            for binding in self.implicit_bindings:
                binding[3] = binding[1].get(binding[2], MISSING)
        context = self.transaction.take_context()
        try:
            if method_loop is not loop:
                set_loop(method_loop)
            value = context.new().run(self._call_in_context, words)
        except BaseException as error:
            close_broken_connections()

            # Restore any attributes that the method has replaced, but report its own error. Old
            # logs were written without this repair, and must replay in the same way.
            if self.transaction.rules.computes_writes:
                explain_missing_timers(error)
                with suppress(CommandError):
                    self._check_bindings(self.bindings)
                with suppress(CommandError):
                    self._check_implicit_bindings()
            raise
        finally:
            self.transaction.put_context_back(context)
            if method_loop is not loop:
                set_loop(loop)

        # A computed write and a dry run check the bindings later, after `settle`.
        if not self.transaction.is_write:
            self._check_bindings(self.field_bindings)
        self._check_implicit_bindings()

        # The method may have caught the exception that was to make it wait or try again. The
        # transaction's `uncatchable` and `enforces_waits` explain when we raise it again.
        pending = self.transaction.pending_exception
        if pending is not None and (type(pending) is TryAgain or self.transaction.enforces_waits()):
            raise pending
        return value

    def _call(self, words: Words) -> Any:
        """Call the method with its parsed arguments. Up to three need no list, which is faster."""
        traceparent = trace_of(words)
        if traceparent is not None:
            enter_trace(traceparent)
        total = len(words)
        if total == 2:
            return self.function(self.machine, self.argument(words, 1))
        if total == 3:
            return self.function(self.machine, self.argument(words, 1), self.argument(words, 2))
        if total == 4:
            return self.function(
                self.machine,
                self.argument(words, 1),
                self.argument(words, 2),
                self.argument(words, 3),
            )
        return self.function(self.machine, *[self.argument(words, at) for at in range(1, total)])

    def write(self, node: object, words: Words) -> Any:
        """Run the command as a write: its changes are committed if it returns.

        Returns its answer, or the result of `wait`. `node` is unused, and only gives this method
        the signature of a handler.
        """
        transaction = self.transaction
        transaction.begin(self.name, True, self.may_wait)
        try:
            self.check_version(words[0])
            value = self.call(words)
            # The answer is encoded first, so that a write changes nothing if that fails. None is
            # plain data already. So is a string, but a Python caller may take it for another type.
            is_checked = self.is_typed and transaction.captured is not None
            if value is not None and (is_checked or type(value) is not str):
                # `_packed_answer` gives None if it cannot be used, and `answer` then makes plain
                # data.
                value = self._packed_answer(value) or self.answer(value)

            has_changes = transaction.settle()  # encodes the fetched values, to find changes
            if transaction.captured is not None or transaction.rules.refuses_mistakes:
                self._check_bindings(self.bindings)
            # A tentative write that has met unknown fields will be run again by a newer node.
            if has_changes and not (self.is_tentative and transaction.has_unknown):
                transaction.commit()
            return value
        except NothingYet as nothing:
            return self.wait(words, nothing)
        except RuntimeError as error:
            if not self._grant_loop(error):
                raise
        finally:
            # Calling `end` can fail, as when memory runs out. If the transaction stayed open,
            # `begin` would refuse every later command as a nested one.
            transaction.is_open = False
            self.has_met_unknown = transaction.has_unknown
            transaction.end()

        # We get here only if the method has just been granted the event loop.
        return self.write(node, words)

    def _packed_answer(self, value: Any) -> PackedAnswer | None:
        """The bytes of an answer that goes into the log, if its type can make them directly."""
        if self.form is None or not self.is_typed or self.transaction.captured is None:
            return None
        return self.form.pack_reply(value)

    def _check_bindings(self, bindings: list[Any]) -> None:
        """Undo a `cls.orders = []` or `vars(self).update(saved)`, and raise CommandError.

        If one of `bindings` has changed, we restore all those of the machine.
        """
        for _, namespace, name, value in bindings:
            if (namespace[name] if name in namespace else MISSING) is not value:  # faster
                refuse_rebound(self.bindings, self.name)
                break

    def _check_implicit_bindings(self) -> None:
        """Undo a `Shop.issued += 1` for a field without an annotation, and raise CommandError."""
        if not self.transaction.is_write:
            return
        for binding in self.implicit_bindings:
            is_changed = binding[1].get(binding[2], MISSING) is not binding[3]
            if is_changed and self.transaction.refuses_mistakes():
                refuse_rebound(self.implicit_bindings, self.name)

    def dry_run(self, words: Words) -> Any:
        """Try a write and discard its changes. Return its answer, or NotImplemented if it had any.

        NotImplemented tells the caller to send the write through the log. Assigning an equal value
        counts as a change, because the change feed reports it.
        """
        transaction = self.transaction
        transaction.begin(self.name, True, self.may_wait)
        try:
            self.check_version(words[0])
            # For a computed write the executor does this, but a dry run does not pass through it.
            transaction.tracker.begin_machine_write()
            try:
                value = self.answer(self.call(words))
            finally:
                transaction.tracker.end_machine_write()
            has_changes = transaction.settle()
            self._check_bindings(self.bindings)
            return NotImplemented if has_changes else value
        except NothingYet as nothing:
            return self.wait(words, nothing)
        finally:
            transaction.is_open = False  # in case `end` fails, as in `write`
            transaction.end()

    def read(self, words: Words) -> Any:
        """Run the command as a read. Changes to its decoded copies are discarded."""
        transaction = self.transaction

        # It begins as a write, since `admit` may note the version among the machine's fields. That
        # change is never committed.
        transaction.begin(self.name, True, self.may_wait)
        try:
            self.check_version(words[0])
            transaction.is_write = False
            source = source_of(words)

            # A caller with our own classes can take a shortcut. In this process (PROGRAM), it gets
            # the objects themselves, and elsewhere their msgpack. All others get plain data.
            if source is not None and self.form is not None and words[0] == self.pinned_name:
                if source is PROGRAM:
                    return self._hand_over(self.form, [self.call(words)])
                value = self.call(words)
                # `encode_reply` gives None if the type has no records, or if the value might not be
                # decoded to an equal one.
                return self.form.encode_reply(value) or self.answer(value)
            return self.answer(self.call(words))
        except NothingYet as nothing:
            return self.wait(words, nothing)
        except RuntimeError as error:
            if not self._grant_loop(error):
                raise
        finally:
            # Unlike `write`, we need not reset `is_open` first: `begin` tolerates an open read.
            transaction.end()
        return self.read(words)  # again, now with the event loop

    def _grant_loop(self, error: RuntimeError) -> bool:
        """If `error` says that the method misses the loop that we hid, show it that from now on.

        Returns whether to run the command again, which is safe since it has committed nothing.

        This applies only inside a log entry of an earlier level, as when a handler calls it.
        Logs have entries that succeeded this way, and they must keep their meaning (law 11).
        """
        if self._needs_loop or error.args != ("no running event loop",):
            return False
        if not self._may_get_loop() or loop_or_none() is None:
            return False
        self._needs_loop = True
        return True

    def _may_get_loop(self) -> bool:
        """Whether this thread is applying a log entry whose level lets a method see the loop."""
        transaction = self.transaction
        is_in_entry = transaction.tracker.is_applying and not transaction.in_direct_read()
        return is_in_entry and not transaction.rules.refuses_mistakes

    def _hand_over(self, form: ValueType, holder: list[Any]) -> Any:
        """Give a caller in this process an answer's own objects, or a copy if they are shared.

        The caller may change its answer, so no one else may hold a mutable part of it.
        `is_unshared` finds that out from reference counts. The answer comes as the only item of
        `holder`, so that no variable adds to its count.
        """
        if form.root.fits(holder[0]):  # it has exactly the declared classes
            self.transaction.end()  # this releases the values that the read has fetched
            if form.is_simple:  # an immutable scalar, which is safe to share
                return holder[0]
            if is_unshared(holder, form.classes):
                return Unshared(holder[0])  # tells the node that it need not copy it
        return form.copy(holder[0])
