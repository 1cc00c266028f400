"""Blocks the caller of a command that has called `self.wait()`, as Redis does for BLPOP.

`Queue.take` waits if there is no job. No thread waits with it: the command is undone, and the
server keeps the call until an item that it has read changes. We then try the call on this node,
without storing anything, and have it run again only if it could finish now.
"""

from collections.abc import Iterable
from typing import Any

from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.machine_call import PROGRAM, source_of
from pyraft_fast._store.words import Words
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import NothingYet
from pyraft_fast.machines._execution.executor import MachineExecutor
from pyraft_fast.machines._execution.runner import CommandRunner
from pyraft_fast.machines._versions.serving.lineage import Lineage


def waiting(
    lineage: Lineage,
    runner: CommandRunner,
    executor: MachineExecutor | None,
    words: Words,
    nothing: NothingYet,
    is_write: bool = False,
) -> Wait:
    """Build the `Wait` that blocks a caller until an item that its command looked at changes.

    `nothing` has the arguments of `self.wait()`. A condition of `node.until` has no `executor`.
    Raises CommandError if the command may not wait.
    """
    transaction = runner.transaction
    # `read_set` lists the items that the command has read. It is None without `waits=True`.
    if transaction.read_set is None:
        # `timer_writes` names the hidden writes that run timers. They never have `waits`, so
        # marking the timer's own command would not help.
        if is_write and executor is not None and runner.name in executor.timer_writes:
            raise CommandError("a write cannot wait while a timer runs it: set another timer")
        kind = "write" if is_write else "read"
        raise CommandError(f"{runner.name} has to wait: mark it @{kind}(waits=True)")

    # A change wakes all blocked reads that can finish. A write may consume the item that it waited
    # for (`takes`), so writes with the same `share` are woken one at a time. They have the same
    # share if their words are equal, or if they call one command and name the same `line`. `room`
    # says how many to wake: 1 if the command could now finish on this node, or else 0.
    share = str(words) if nothing.line is None else (runner.name, repr(nothing.line))
    return Wait(
        _keys_to_await(lineage, transaction.read_set),
        nothing.seconds,
        runner.answer(nothing.otherwise),
        takes=is_write,
        room=lambda key, value: int(_can_finish(runner, executor, words, is_write)),
        share=share,
    )


def _keys_to_await(lineage: Lineage, items_read: Iterable[Any]) -> set[Any]:
    """Return the keys under which the server files a blocked call, to try it after a change.

    A key stands for one item, for all of a machine's state, or for a machine's active version.
    """
    keys = set(items_read)
    if len(keys) > thresholds.awaited_items_max:
        # Wait instead for any change to the machines that the command has used. Despite its name,
        # `write_sets` also has the stores that the command has only read.
        keys = {view.machine_key for view in lineage.transaction.write_sets}
    if lineage.active < lineage.newest.version:
        keys.add(lineage.version_key)  # the next version may answer differently
    return keys


def _can_finish(
    runner: CommandRunner, executor: MachineExecutor | None, words: Words, is_write: bool
) -> bool:
    """Whether a blocked command could finish now."""
    try:
        # `executor.guard` limits a call's time, and keeps a call that has crashed one node from
        # crashing the next. We skip it for a read from this process (PROGRAM): if that crashes the
        # node, its caller dies too, and cannot send it elsewhere.
        if executor is None or (source_of(words) is PROGRAM and not is_write):
            answer = runner.read(words)
        elif is_write:
            answer = executor.guard.dry_run(runner.dry_run, words)
        else:  # a remote read that hangs must not take down one node after another
            answer = executor.guard.run_remote_read(runner, words)
    except Exception:  # wake the caller, so that it gets the error
        return True
    # The dry run of a write that would change something gives NotImplemented, so it counts too.
    return not isinstance(answer, Wait)
