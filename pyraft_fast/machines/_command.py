"""Makes one method of a machine, in all of its versions, look like an ordinary command.

The server knows only handlers: functions of a node and a list of words, with properties and hooks
in their declarations. A `MachineCommand` builds those for a method such as `Orders.add`. It has a
`CommandRunner` for each version, and a `VersionSwitch` that picks the one in charge.

A read goes from its handler to the switch. A caller's write uses only the handler's hooks:

1. On the caller's node, the hook `prepare` validates and completes the arguments.
2. The hook `noop` may try the write there, in a *dry run* that stores nothing. If the write would
   change nothing, the server answers it like a read, with the same proof that its data are current.
3. Otherwise it goes to the leader, whose *executor* asks the switch for the runner.

The handler of a write is itself called only by code that takes it from the handler table.
"""

from functools import partial
from typing import Any, Final

from pyraft_fast._commands.declarations import (
    DeclaredVersion,
    HandlerDeclaration,
    MethodDeclaration,
    Source,
    declare,
)
from pyraft_fast._commands.machine_call import with_words
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._store.words import Handler, Words
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes import repairs
from pyraft_fast.machines._execution.executor import MachineExecutor
from pyraft_fast.machines._execution.version_switch import VersionSwitch
from pyraft_fast.machines._preparation import Preparation, refuse_newer_parameters
from pyraft_fast.machines._runners import make_runner
from pyraft_fast.machines._values.arguments import OtherClasses
from pyraft_fast.machines._versions.serving.call_types import write_checksum
from pyraft_fast.machines._versions.serving.lineage import Lineage

# An entry of the handler table is [handler, flags, fewest arguments, most arguments]. Among the
# flags, "r" marks a read, "w" a write, and "e" a command that gets an entry in the log.
LOGGED_WRITE: Final = "we"
READ: Final = "r"
NO_LIMIT: Final = 0


class MachineCommand:
    """One command of a machine on one node, with a `CommandRunner` for each version that has it."""

    def __init__(
        self,
        name: str,
        lineage: Lineage,
        executor: MachineExecutor,
        others: OtherClasses,
    ) -> None:
        self._name = name
        self._lineage = lineage
        self._executor = executor
        self._others = others
        self._transaction = lineage.transaction
        self._changing_index = -1  # the applied index at which a dry run has last found changes
        self._methods = {
            version: release.methods[name]
            for version, release in lineage.releases.items()
            if name in release.methods
        }
        self.newest = self._methods[max(self._methods)]
        # All versions share one entry in the handler table. So if any of them is a write, the
        # command is registered as one, even while a version in which it is a read is in charge.
        self._is_write = any(method.is_write for method in self._methods.values())
        self.runners = {
            version: make_runner(lineage, lineage.releases[version], method, executor, others)
            for version, method in self._methods.items()
        }
        self._arguments_min = {version: method.least for version, method in self._methods.items()}
        check_count = partial(refuse_newer_parameters, lineage, self._methods)
        self._is_repair = self.newest.function is repairs.repair_items
        self._switch = VersionSwitch(
            name, lineage, executor, self.runners, self._arguments_min, check_count
        )

    def register(self) -> None:
        """Tell the executor how to run this command if it is a write, and what to keep secret."""
        if self._is_write:
            checksum = write_checksum(self._lineage, self._name)
            for spelling in self.usual_spellings():
                self._executor.add_write(spelling, self._switch.find, checksum)

        # The slow log and MONITOR ask this, to hide arguments such as a `SecretStr`.
        methods = self._methods.values()
        if any(form.traits.has_secrets for method in methods for form in method.forms):
            self._executor.secrets[self._name] = self._is_secret
        elif self._is_repair:  # its keys and values have no types of their own
            self._executor.secrets[self._name] = lambda at: at >= repairs.FIRST_ITEM_AT

    def entry(self) -> list[Any]:
        """Return the command's entry for the handler table, in pyraft's layout."""
        # The table has room for one handler, the newest. A write's earlier handlers are attached to
        # it, so that the server can take the hooks of the version in charge. A read needs only one,
        # since each of its handlers asks the switch. A class that states no version is version 1,
        # and so has no earlier ones.
        newest_version = max(self._methods)
        stated = None
        if self._is_write and self._lineage.newest.machine.machine_version:
            earlier = {old: self._handler(old) for old in self._methods if old != newest_version}
            stated = DeclaredVersion(newest_version, earlier)
        handler = self._handler(newest_version, stated)

        methods = self._methods.values()
        is_variadic = any(method.more is not None for method in methods)
        arguments_max = NO_LIMIT if is_variadic else max(method.most for method in methods)
        flags = LOGGED_WRITE if self._is_write else READ
        return [handler, flags, min(self._arguments_min.values()), arguments_max]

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

    def _handler(self, version: int, stated: DeclaredVersion | None = None) -> Handler:
        """Build one version's handler. It is a plain function, so that it can carry properties."""
        method = self._methods[version]
        runner = self.runners[version]
        transaction = self._transaction
        switch = self._switch
        # A restricted user's handler may call these two functions without passing the gate.
        check_access, machine = transaction.tracker.guard.check_access, self._lineage.name

        def write(node: Any, words: Words) -> Any:
            # A plain read handler could fetch this function from the handler table and call it.
            # That would change only one node, so it raises here.
            transaction.tracker.check_write(method.name)
            check_access(machine, "W")
            return runner.write(node, words)

        def read(node: Any, words: Words) -> Any:
            check_access(machine, "R")
            return switch.read(words)

        handler = write if method.is_write else read
        handler.__doc__ = method.help
        declare(handler, self._declaration(version, stated))
        return handler

    def _declaration(self, version: int, stated: DeclaredVersion | None) -> HandlerDeclaration:
        """The properties and hooks of one version's handler."""
        lineage, method, methods = self._lineage, self._methods[version], self._methods.values()
        grows: bool | Handler = True
        prepare = noop = applied = None
        if method.is_write:
            preparation = Preparation(lineage, self._executor, self._methods, version, self._others)
            prepare = preparation.hook()
            grows = method.grows
            applied = self.runners[version].write  # a log entry needs no `check_write`
            if method.waits or method.is_idle:
                noop = self._dry_run

        # A log in which every node ran each write names the method's code by its `codes`. `legacy`
        # describes the class with the codecs of release 0.8, which serve levels below 9.
        shape = lineage.releases[version].legacy.shape
        return HandlerDeclaration(
            stated=stated,
            grows=repairs.may_grow if self._is_repair else grows,
            noop=noop,
            may_wait=any(other.waits for other in methods),
            source=Source.MACHINE,
            codes=partial(shape.codes, method),
            method=MethodDeclaration(
                machine=lineage.name,
                is_internal=any(other.is_internal for other in methods),
                is_repair=self._is_repair,
                prepare=prepare,
                level=lineage.old_logs.level_of(shape),
                former_codes=partial(lineage.old_logs.former_codes, shape, method),
                applied=applied,
            ),
        )

    def _dry_run(self, node: Any, words: Words) -> Any:
        """Try a write on this node. Returns its answer, or NotImplemented if it needs the log.

        Only writes with `waits=True` or `idle=True` are tried, because a dry run distorts random
        outcomes. Its result is final if it changes nothing, and otherwise the leader runs the write
        again, with new random numbers. So a raffle with a chance of 1 in 50 would have to be won
        twice, which happens once in 2,500 calls.

        With those options, the author says that the write may block, or that most of its calls
        change nothing, so a dry run often saves a log entry. In return, `@write` requires that
        chance does not decide whether such a write changes anything.
        """
        runner = self._switch.find(words)
        method = self._methods[self._lineage.active]

        # `executor.idle` names the writes whose last call changed nothing. The executor updates it
        # from the results in the log.
        is_worth_trying = method.is_idle and self._name in self._executor.idle
        index = self._transaction.store.version
        if not (method.waits or is_worth_trying) or index == self._changing_index:
            return NotImplemented

        # The method must see its arguments as they would come out of the log.
        try:
            logged = unpackb(packb(words))  # a tuple in an argument of type Any becomes a list
        except CommandError:
            return NotImplemented

        # `with_words` carries over where the call has come from, and its tracing context. The
        # executor's `guard` runs it under a time limit. If the guard suspects the call of having
        # brought down a node, it returns NotImplemented without trying it.
        answer = self._executor.guard.dry_run(runner.dry_run, with_words(words, logged))

        # This call changes something, so stop trying until one changes nothing again, or for a
        # write that waits, until the next entry. Otherwise all calls that are queued behind it
        # would run twice too, and each would repeat work that the first one does for all.
        if answer is NotImplemented:
            self._executor.idle.discard(self._name)
            self._changing_index = index
        return answer
