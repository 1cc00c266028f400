"""Makes one method of a machine, in all of its versions, look like an ordinary command.

The server knows only handlers: functions of a node and a list of words, with some properties that
`mark` attaches. `_machines` creates a `MachineCommand` for a method such as `Orders.add`, and puts
its `spec()` into the handler table. A write then takes these steps:

- On the caller's node, the handler's `prepare` hook validates the arguments, and fills in generated
  defaults. A write may run more than once, and must get the same arguments each time.
- The `idle` hook may try the write there, in a *dry run* that stores nothing. A write that changes
  nothing is answered without the log.
- On the leader, the *executor* (`_execution.executor`) runs it. The `VersionSwitch` picks the
  `CommandRun` of the active version, which parses the arguments and calls the method.
- If the method calls `self.wait()`, `waiting` builds the answer that blocks its caller.

A read goes from its handler straight to the `VersionSwitch`, and may wait too.

Reads and both hooks run the program's code, which may hang or crash the node. A remote client would
then send the same call to the next node, and bring that down too. So remote calls and dry runs go
through `executor.guard`, which sets a time limit, and refuses a call that has brought down another
node. A call whose source is PROGRAM comes from this process, and not from a remote client.

A `Method` describes one version of the command. `least` and `most` bound its number of arguments,
and `more` is its `*args` parameter or None. Each parameter's `read` only turns a word into a value.
If the type has constraints, validators or the like, the parameter also has an *intake*, whose
`accept` applies those too. `lineage.mismatch(name, wanted, active)` builds the error for a call
that needs another version than the active one.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import chain, repeat
from types import SimpleNamespace
from typing import Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.machine_call import PROGRAM, source_of, with_words
from pyraft_fast._commands.running_loop import with_loop
from pyraft_fast._commands.spec import DeclaredVersion, Source, mark
from pyraft_fast._commands.words import Handler, Words
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import NothingYet
from pyraft_fast.machines._classes.shape import Method, Parameter
from pyraft_fast.machines._execution.executor import MachineExecutor
from pyraft_fast.machines._execution.runner import CommandRun, MissingDefaultCheck, VersionSwitch
from pyraft_fast.machines._values.arguments import CallIntake, has_unknown, keeping_unknown
from pyraft_fast.machines._versions.catalog import checksum
from pyraft_fast.machines._versions.lineage import Lineage


class MachineCommand:
    """One command of a machine on one node, with a `CommandRun` for each version that has it."""

    def __init__(self, name: str, lineage: Lineage, executor: MachineExecutor) -> None:
        self._name = name
        self._lineage = lineage
        self._executor = executor
        self._transaction = lineage.transaction
        self._methods = {
            version: release.methods[name]
            for version, release in lineage.releases.items()
            if name in release.methods
        }
        self._newest_version = max(self._methods)
        self.newest = self._methods[self._newest_version]
        self.runs = {version: self._make_run(version) for version in self._methods}
        self._arguments_min = {version: method.least for version, method in self._methods.items()}
        self._switch = VersionSwitch(
            name, lineage, executor, self.runs, self._arguments_min, self._check_count
        )

    def spec(self) -> list[Any]:
        """Register a write with the executor, and return the command's entry for the handler table.

        That has pyraft's layout: the handler, its flags, and the least and most arguments. The
        flags are "we" for a write that goes through the log, and "r" for a read. A maximum of 0
        means no limit.
        """
        name = self._name
        lineage = self._lineage
        methods = self._methods
        is_write = any(method.is_write for method in methods.values())

        if is_write:
            # A batch of calls carries the sum of their checksums, which shows the leader whether
            # the sender has the same types as it has. With `1 +`, every call changes that sum.
            schema_checksum = 1 + checksum(
                [[at, lineage.releases[at].types[name]] for at in methods]
            )
            for spelling in self.usual_spellings():
                self._executor.add_write(spelling, self._switch.find, schema_checksum)
        # The slow log and MONITOR ask this, to hide arguments such as a `SecretStr`.
        if any(form.traits.has_secrets for method in methods.values() for form in method.forms):
            self._executor.secrets[name] = self._is_secret

        # The versions are in ascending order, so `popitem` takes out the newest.
        earlier = {version: self._handler(version) for version in methods}
        version, newest = earlier.popitem()
        if is_write and lineage.newest.machine.machine_version:
            # The handler table holds only the newest handler, so that carries its version number
            # and the earlier handlers, for use while the cluster still runs an earlier version. A
            # class that states no version has a `machine_version` of 0, and declares none here.
            mark(newest, stated=DeclaredVersion(version, earlier))
        is_variadic = any(method.more is not None for method in methods.values())
        most = 0 if is_variadic else max(method.most for method in methods.values())
        return [newest, "we" if is_write else "r", min(self._arguments_min.values()), most]

    def usual_spellings(self) -> list[str]:
        """Return the spellings of the command's name that callers are likely to send.

        Each is registered, so that looking it up needs no `lower()` and no removal of the pin.
        Redis clients send capitals.
        """
        spellings = [self._name, *(method.pinned for method in self._methods.values())]
        if self._name.isascii():  # "straße" in capitals is another name
            spellings.append(self._name.upper())
        return spellings

    def _is_secret(self, position: int) -> bool:
        """Whether the argument at a position, counted from 1, holds a secret in any version."""
        for method in self._methods.values():
            is_named = position <= len(method.parameters)
            parameter = method.parameters[position - 1] if is_named else method.more
            if parameter is not None and parameter.form.traits.has_secrets:
                return True
        return False

    def _check_count(self, version: int, words: Words) -> None:
        """Raise TryAgain for a call with a parameter that only a later version has."""
        method = self._methods[version]
        newest = self.newest
        count = len(words) - 1
        # The call has too many arguments for `version`, but not for the newest one. It will work
        # after the migration, so the error must not say that it is malformed. `most` is 0 for a
        # method with `*args`, so `more` must be tested first.
        if method.more is None and method.most < count and (newest.more or count <= newest.most):
            raise self._lineage.mismatch(self._name, self._newest_version, version)

    def _check_fields(self, version: int, words: Words) -> None:
        """Raise TryAgain if an argument has a field that is too new for the active `version`.

        That matters only for records that a coming migration converts. Its converter reads them
        with the old class, and would lose the field.
        """
        # `shape.steps` are a version's converters, and `step.old` is the type that each one reads.
        later = (release for at, release in self._lineage.releases.items() if at > version)
        steps = [step for release in later for step in release.shape.steps.values()]
        converted = {cls for step in steps for cls in step.old.traits.all_classes}
        method = self._methods[version]
        parameters = chain(method.parameters, repeat(method.more) if method.more else ())
        for word, parameter in zip(words[1:], parameters, strict=False):
            if converted & parameter.form.traits.all_classes and has_unknown(parameter.read, word):
                raise self._lineage.mismatch(self._name, self._newest_version, version)

    def _make_run(self, version: int) -> CommandRun:
        """Build the object that parses a call's arguments and runs one version's method."""

        def is_plain(parameter: Parameter) -> bool:
            """Whether a word that has the declared class, such as `int`, can skip its parser."""
            # `prepare` has checked a write's constraints, but only the parser checks a read's.
            return parameter.form.is_simple and (method.is_write or parameter.intake is None)

        lineage = self._lineage
        method = self._methods[version]
        release = lineage.releases[version]
        is_write = method.is_write
        # `admit` raises unless this version may run the call now: it must be the stored version,
        # mean what the caller's pin asks for, and not be held up by a migration.
        run: CommandRun = CommandRun(
            self._transaction,
            release.machine,
            method.name,
            method.positional,
            [param.form.kind if is_plain(param) else None for param in method.parameters],
            [self._reader(method, parameter) for parameter in method.parameters],
            None if method.more is None else self._reader(method, method.more),
            method.answer,
            lambda words, nothing: waiting(lineage, run, self._executor, words, nothing, is_write),
            method.waits,
            partial(lineage.admit, release, method),
        )

        # A read that is called by `own_name` may answer with objects or their msgpack, which is
        # faster than plain data. The caller needs the same classes for that, and this program's
        # callers use the newest ones.
        if release is lineage.newest:
            run.own_name = method.pinned

        # A migration may add a field with a generated default after a call was prepared. If only
        # the leader runs that call, it can make up the value. If every node runs it, as in an old
        # log, their values would differ, so `screen` refuses it with TryAgain. Version 1 needs no
        # screen, since no migration leads to it.
        if method.is_write and version > 1:
            run.screen = _missing_default_check(method)
        return run

    def _reader(self, method: Method, parameter: Parameter) -> Callable[..., Any]:
        """The parser of an argument. For a write it validates nothing, since `prepare` has."""
        if not method.is_write:
            return parameter.read if parameter.intake is None else parameter.intake.accept
        if not parameter.form.has_records:
            return parameter.read
        # A newer caller's record may have fields that our class lacks. They must be stored too.
        return keeping_unknown(parameter.read, parameter.form, self._transaction.note_unknown)

    def _handler(self, version: int) -> Handler:
        """Build one version's handler. It is a plain function, so that it can carry properties."""
        method = self._methods[version]
        run = self.runs[version]
        methods = self._methods.values()
        release = self._lineage.releases[version]
        transaction = self._transaction
        switch = self._switch

        def write(node: Any, words: Words) -> Any:
            # A plain read handler could fetch this function from the handler table and call it.
            # That would change only one node, so it raises here.
            transaction.tracker.check_write(method.name)
            return run.write(node, words)

        def read(node: Any, words: Words) -> Any:
            return switch.read(words)

        handler = write if method.is_write else read
        handler.__doc__ = method.help

        # `level` is the lowest agreement level that has all the features of this class. `codes`
        # returns the checksums by which old logs identify the method's code. Both must match those
        # of pyraft-fast 0.8, so they use `former`, the class as 0.8 describes it.
        mark(
            handler,
            level=self._lineage.old_logs.level_of(release.former.shape),
            source=Source.MACHINE,
            codes=partial(release.former.shape.codes, method),
            machine=self._lineage.name,
            may_wait=any(other.waits for other in methods),
            is_internal=any(other.is_internal for other in methods),
        )
        if method.is_write:
            # A log entry runs `applied`, which skips the check in `write`. A write that `grows` is
            # refused at the memory limit.
            mark(handler, applied=run.write, prepare=self._preparing(version), grows=method.grows)
            if method.waits or method.is_idle:
                mark(handler, idle=self._dry_run)
        return handler

    def _dry_run(self, node: Any, words: Words) -> Any:
        """Try a write on this node. Returns its answer, or NotImplemented if it needs the log.

        Only writes with `waits=True` or `idle=True` are tried, because a dry run distorts random
        outcomes. Its result is final if it changes nothing, and otherwise the leader runs the write
        again, with new random numbers. So a raffle with a chance of 1 in 50 would have to be won
        twice, which happens once in 2,500 calls.
        """
        run = self._switch.find(words)
        method = self._methods[self._lineage.active]

        # `executor.idle` names the writes whose last call changed nothing. The executor updates it
        # from the results in the log.
        is_worth_trying = method.is_idle and self._name in self._executor.idle
        if not (method.waits or is_worth_trying):
            return NotImplemented

        # The method must see its arguments as they would come out of the log.
        try:
            logged = unpackb(packb(words))  # a tuple in an argument of type Any becomes a list
        except CommandError:
            return NotImplemented

        # `with_words` keeps the call's source and trace. If the guard suspects the call of having
        # brought down a node, it returns NotImplemented without trying it.
        answer = self._executor.guard.dry_run(run.dry_run, with_words(words, logged))

        # This call changes something, so stop trying until one changes nothing again. If we waited
        # for its result, all calls that are queued behind it would run twice too.
        if answer is NotImplemented:
            self._executor.idle.discard(self._name)
        return answer

    def _preparing(self, version: int) -> Callable[[list[Any]], None] | None:
        """Build the `prepare` hook of a version, or return None if no argument needs one.

        The hook replaces arguments in `words` with their completed form, or raises to refuse the
        call. An earlier version always has one, since newer callers may send more than it knows.
        """
        method = self._methods[version]
        is_earlier = version < self._newest_version
        intakes = [parameter.intake for parameter in method.parameters]
        preparation = CallIntake(intakes, method.more.intake if method.more else None)

        def prepare(words: list[Any]) -> None:
            # `wanted` is the pinned version. Only Python callers send one, so it also tells us
            # whether the arguments are their data or a Redis client's text. `check_pin` raises
            # unless the command means the same in that version as in this one.
            wanted = words[0].partition("@")[2]
            if wanted:
                self._lineage.check_pin(method, version, int(wanted))
            if is_earlier:
                self._check_count(version, words)
            # `_check_fields` parses the arguments as a Python caller's data, so it needs a pin.
            if is_earlier and wanted:
                self._check_fields(version, words)
            # Validators must behave alike in every thread, so they do not see its event loop.
            with_loop(None, preparation.run, words, bool(wanted))

        def guarded(words: list[Any]) -> None:
            if source_of(words) is PROGRAM:
                prepare(words)
            else:  # a validator that hangs must not take down one node after another
                self._executor.guard.run_remote_read(check, words)

        def if_needed(words: list[Any]) -> None:
            if preparation.is_needed(words):
                guarded(words)

        # The guard takes any object with `name` and `read`. Validators and the checks of an earlier
        # version run for every call. Otherwise only calls that need completing are prepared.
        check = SimpleNamespace(name=method.name, read=prepare)
        if preparation.has_checks or is_earlier:
            return guarded
        return if_needed if preparation.has_intakes else None


def _missing_default_check(method: Method) -> MissingDefaultCheck | None:
    """Build the check for missing generated defaults, or return None if no argument has any."""
    forms = [parameter.form for parameter in method.parameters]
    more = method.more.form if method.more else None
    is_needed = any(form.has_generated for form in (*forms, more) if form)
    return MissingDefaultCheck(forms, more) if is_needed else None


def waiting(
    lineage: Lineage,
    run: CommandRun,
    executor: MachineExecutor | None,
    words: Words,
    nothing: NothingYet,
    is_write: bool = False,
) -> Wait:
    """Build the `Wait` that blocks a caller until an item that its command looked at changes.

    `nothing` has the arguments of `self.wait()`. A condition of `node.until` has no `executor`.
    Raises CommandError if the command may not wait.
    """
    transaction = run.transaction
    # `looks` lists the items that the command has read. It is None without `waits=True`.
    if transaction.looks is None:
        # `timer_writes` names the hidden writes that run timers. They never have `waits`, so
        # marking the timer's own command would not help.
        if is_write and executor is not None and run.name in executor.timer_writes:
            raise CommandError("a write cannot wait while a timer runs it: set another timer")
        kind = "write" if is_write else "read"
        raise CommandError(f"{run.name} has to wait: mark it @{kind}(waits=True)")

    # The server wakes the caller when one of `keys` is signaled. If there are too many items, we
    # take the key of each machine that the command has used instead (`parts` are their views),
    # which any change signals. A migration signals `version_key`, since the new version may answer
    # differently.
    keys = set(transaction.looks)
    if len(keys) > thresholds.awaited_items_max:
        keys = {view.key for view in transaction.parts}
    if lineage.active < lineage.newest.version:
        keys.add(lineage.version_key)

    # A change wakes all blocked reads that can finish. A write may consume the item that it waited
    # for (`takes`), so writes with the same `share` are woken one at a time. They have the same
    # share if their words are equal, or if they call one command and name the same `line`. `room`
    # says how many to wake: 1 if the command could now finish on this node, or else 0.
    share = str(words) if nothing.line is None else (run.name, repr(nothing.line))
    return Wait(
        keys,
        nothing.seconds,
        run.answer(nothing.otherwise),
        takes=is_write,
        room=lambda key, value: int(_can_finish(run, executor, words, is_write)),
        share=share,
    )


def _can_finish(
    run: CommandRun, executor: MachineExecutor | None, words: Words, is_write: bool
) -> bool:
    """Whether a blocked command could finish now."""
    try:
        # A local read needs no protection against retries: if it crashes the node, its caller dies
        # too, and cannot send it to the next one.
        if executor is None or (source_of(words) is PROGRAM and not is_write):
            answer = run.read(words)
        elif is_write:
            answer = executor.guard.dry_run(run.dry_run, words)
        else:  # a remote read that hangs must not take down one node after another
            answer = executor.guard.run_remote_read(run, words)
    except Exception:  # wake the caller, so that it gets the error
        return True
    return not isinstance(answer, Wait)
