"""Runs a function that is no command, such as the condition of `node.until`, like a machine's read.

The function, `look`, is written for the program's newest class. During a rollout, the state may
still belong to an earlier version, which it would misread. It must then be refused, or wait.
"""

from collections.abc import Callable
from typing import Any

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._store.words import Words
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._classes.machine import NothingYet
from pyraft_fast.machines._execution.runner import CommandRunner
from pyraft_fast.machines._versions.serving.lineage import Lineage
from pyraft_fast.machines._waiting import waiting


def settled_read(lineage: Lineage, look: Callable[[Any], Any]) -> Callable[[], Any]:
    """Return a function that runs `look(machine)`, which may go straight to the stored items.

    Without a view, `look` would miss the converted values that a migration has not moved into their
    table yet (`entry.converting`), and would make up missing generated defaults. So the function
    raises TryAgain until the newest class is in charge, and both are stored. The status page,
    RAFT.STATE and `node.changes` use this.
    """

    def check() -> None:
        if lineage.entry.converting or not _is_newest_usable(lineage):
            raise _unusable(lineage)
        if lineage.newest.awaits_defaults():
            raise TryAgain(f"{lineage.name} is still waiting for the default of a new field")

    return _as_read(lineage, look, check)


def waiting_read(
    lineage: Lineage, look: Callable[[Any], Any], seconds: float | None, otherwise: Any
) -> Callable[[], Any]:
    """Return a function that runs `look(machine)`, which uses the machine as a command does.

    Until the newest class is in charge, it blocks its caller like `self.wait(seconds, otherwise)`.
    """

    def check() -> None:
        if lineage.active < lineage.newest.version:
            lineage.newest.machine.wait(seconds, otherwise)  # this raises
        if not _is_newest_usable(lineage):
            raise _unusable(lineage)

    return _as_read(lineage, look, check)


def _is_newest_usable(lineage: Lineage) -> bool:
    return lineage.active == lineage.newest.version and not lineage.is_refused


def _unusable(lineage: Lineage) -> TryAgain:
    return TryAgain(lineage.conflict or f"{lineage.name} is not migrated yet")


def _as_read(
    lineage: Lineage, look: Callable[[Any], Any], check: Callable[[], None]
) -> Callable[[], Any]:
    """Wrap `look` in a command. A passed `check` may be skipped until the catalog changes."""

    def admit(name: str) -> bool:
        check()
        # Like any command, we note the version of a machine that the catalog lacks, and say whether
        # that was a change. A read's changes are never stored.
        return lineage.stamp(lineage.newest)

    def block_caller(words: Words, nothing: NothingYet) -> Wait:
        # We pass no executor, which only supervises writes and the reads of remote callers.
        return waiting(lineage, runner, None, words, nothing)

    runner = CommandRunner(
        lineage.transaction,
        lineage.newest.machine,
        look.__name__,
        look,
        [],  # it has no parameters,
        [],  # no parsers for them,
        None,  # and no `*args`
        None,  # its result is passed on unencoded
        block_caller,
        True,  # it may wait
        admit,
    )
    return lambda: runner.read([look.__name__])
