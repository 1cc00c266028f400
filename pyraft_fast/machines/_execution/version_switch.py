"""Passes each call of a command to the class that matches the machine's stored state.

Each class in a machine's lineage has its own `CommandRunner` for a command, and the machine's entry
in the catalog says which version is active. Each change to that entry stores a new object, so we
can cache our choice for as long as we find the same object.

A Python caller pins a command's name to the first version in which the command has the caller's
meaning, as in "orders.add@2".
"""

from collections.abc import Callable
from typing import Any

from pyraft_fast._commands.machine_call import PROGRAM, source_of
from pyraft_fast._native._keyspace import get_untracked
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast._store.computed import Executor
from pyraft_fast._store.words import Words, arity_error
from pyraft_fast.errors import InvariantError
from pyraft_fast.machines._execution.interfaces import Versions
from pyraft_fast.machines._execution.runner import CommandRunner
from pyraft_fast.machines._state.transaction import MachineTransaction


class VersionSwitch:
    """Chooses among the `runners` of one command, which are given by version.

    `arguments_min` has the number of arguments that each version needs.
    `check_count(version, words)` raises TryAgain if a call has too many arguments for `version` but
    not for the newest one, since it will work after the migration.
    """

    def __init__(
        self,
        name: str,
        lineage: Versions,
        executor: Executor,
        runners: dict[int, CommandRunner],
        arguments_min: dict[int, int],
        check_count: Callable[[int, Words], None],
    ) -> None:
        self._name = name
        self._lineage = lineage
        self._executor = executor
        self._runners = runners
        self._arguments_min_by_version = arguments_min
        self._check_count = check_count
        self._newest_version = max(runners)
        self._transaction: MachineTransaction = lineage.transaction
        self._catalog = self._transaction.databases.enter(MACHINES).data
        self._machine_name = lineage.name
        self._active = 0  # the version in charge
        self._active_entry: object = None  # the catalog entry that states it, if any does
        self._runner: CommandRunner | None = None  # None if that version lacks the command
        self._arguments_min = 0

    def find(self, words: Words) -> CommandRunner:
        """The runner of the version that is in charge. Raises if this node cannot run the call."""
        entry = get_untracked(self._catalog, self._machine_name)
        if entry is None or entry is not self._active_entry:
            self._follow_catalog(entry)
        # `conflict` says why this program cannot use the stored state. `refusal` may still return
        # None, if the conflict concerns another version than the active one.
        if self._runner is None or self._lineage.conflict:
            error = self._lineage.refusal(self._name)
            if error is not None:
                raise error

        # `words` includes the name, hence `<=`. A pinned call may be short because it is meant for
        # another version, which the runner reports with a better error.
        if len(words) <= self._arguments_min and "@" not in words[0]:
            raise arity_error(self._name)
        if self._active < self._newest_version:
            self._check_count(self._active, words)
        if self._runner is None:
            raise InvariantError(f"the lineage admits {self._name}, which its version lacks")
        return self._runner

    def _follow_catalog(self, entry: object) -> None:
        """Look up the active version, and remember it until the catalog entry changes."""
        active = self._active = self._lineage.active
        self._runner = self._runners.get(active)
        self._arguments_min = self._arguments_min_by_version.get(active, 0)
        # If the entry has no version, the lineage infers one from the machine's data. Those can
        # change while the entry stays the same, so we must not cache the choice.
        self._active_entry = entry if self._lineage.entry.version else None

    def read(self, words: Words) -> Any:
        """Run a read under its time limit, and guard a remote caller's against crashes too.

        If a read crashes this node, a remote caller sends it to the next one, which must refuse it.
        A caller in this process dies with the node, and cannot do that.
        """
        runner = self.find(words)

        # A direct read runs in its caller's thread. If a command is open there already, a signal
        # handler must have interrupted it.
        if self._transaction.is_open and self._transaction.in_direct_read():
            return self._read_in_between(runner, words)
        if source_of(words) is PROGRAM:  # the caller is in this process
            return self._executor.guard.run_local_read(runner, words)
        return self._executor.guard.run_remote_read(runner, words)

    def _read_in_between(self, runner: CommandRunner, words: Words) -> Any:
        """Run a signal handler's read, and let the read that it has interrupted go on.

        Both use the node's one transaction, which the inner read renames and closes. So we open it
        again afterwards. No change can be lost, since the outer command is a read too.
        """
        transaction = self._transaction
        command = transaction.command
        is_write = transaction.is_write
        try:
            return runner.read(words)
        finally:
            transaction.command = command
            transaction.is_write = is_write
            transaction.is_open = True
