"""The verdicts on calls that were made for the old class: by its callers, and by waiting timers."""

from collections.abc import Iterator, Set
from typing import Final, cast

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.timer_reports import commands_in
from pyraft_fast.machines._classes.timer_table import TimerTable
from pyraft_fast.machines._versions.catalog.history import CommandSchema
from pyraft_fast.machines._versions.comparing.compatibility import (
    call_losses,
    is_former_command,
    shifted_calls,
    timer_losses,
)
from pyraft_fast.machines._versions.comparing.evidence import Check
from pyraft_fast.machines._versions.comparing.verdicts import (
    Fate,
    Verdict,
    refused,
    refused_for_item,
)
from pyraft_fast.machines._versions.planning.transition import Transition
from pyraft_fast.machines._versions.releases.command_schemas import (
    answer_losses,
    argument_losses,
    count_losses,
    is_silent,
)
from pyraft_fast.machines._versions.schemas.losses import Loss

# The types of arguments that name something, and so have no unit that a migration could change.
NAMES: Final = {"str", "UUID", "None"}


def _old_commands(transition: Transition) -> dict[str, CommandSchema]:
    """The commands of the class in charge so far. Below level 12, only the program knows them."""
    if (history := transition.old_entry.history) is not None:
        return history.commands
    stored = transition.lineage.releases.get(transition.old_version, transition.release)
    return stored.current.commands


def compare_commands(transition: Transition) -> Iterator[Verdict]:
    """Yield a verdict for each command of the new class, and of the class in charge so far."""
    stored, methods = _old_commands(transition), transition.release.shape.methods
    for name in sorted(stored.keys() - methods.keys()):
        yield Verdict(f"{name}()", Fate.REMOVED)
    for name in methods:
        if name in stored:
            yield _command(transition, name, stored[name])
        else:
            yield Verdict(f"{name}()", Fate.NEW)


def _command(transition: Transition, name: str, old: CommandSchema) -> Verdict:
    """Refuse a command that would misread old callers, or that refuses them in spite of `since`."""
    release, entry, path = transition.release, transition.old_entry, f"{name}()"
    method, new = release.shape.methods[name], release.current.commands[name]
    if not method.serves(transition.old_version or release.version):
        reason = f"callers of version {transition.old_version} are refused"
        return Verdict(path, Fate.CHANGED, detail=reason)

    losses = [*call_losses(release, name, entry), *shifted_calls(release, name, entry)]
    changes: list[Loss] = []
    # Within a version, only timers can call an internal write with another release's arguments.
    if old != new and (transition.is_migration or not method.is_internal):
        changes += [*argument_losses(name, old, new, method), *count_losses(name, old, new)]
        changes += answer_losses(name, old, new, method)
    if transition.is_migration:
        losses += changes
    elif not (changes and is_former_command(release, name, entry)):
        losses += filter(is_silent, changes)

    if losses:
        loss, machine = losses[0], transition.lineage.name
        problem = f"{machine}.{loss.problem}, so the other release's callers would be misread"
        other = (
            f"mark the command since={release.version}"
            if transition.is_migration
            else "give the command a new name"
        )
        advice = loss.advice or "undo that"
        return refused(path, f"{problem}. {advice[0].upper()}{advice[1:]}, or else {other}")
    if changes:
        return Verdict(path, Fate.CHANGED, detail="old callers may get an error")
    return Verdict(path, Fate.KEPT)


def compare_timers(
    transition: Transition, is_final: bool, passed_on: Set[str]
) -> Iterator[Verdict]:
    """Keep a timer's 50 euros from arriving at a write that takes cents now.

    `passed_on` has the writes whose timers a converter has returned untouched.
    """
    release, entry, version = transition.release, transition.old_entry, transition.old_version
    methods = release.shape.methods
    for command in sorted(passed_on & methods.keys()):
        types = [described for _, described in release.current.commands[command].parameters]
        if not methods[command].serves(version) and any(one.keys() - NAMES for one in types):
            yield refused(
                f"timers for {command}()",
                f"a timer waits for {command!r} of version {version}, but that write has "
                f"since={methods[command].since}; let the converter change its arguments, or "
                "return a copy if they are right",
            )

    stored = entry.history.commands if entry.history else {}
    changed = {name for name, old in stored.items() if release.current.commands.get(name) != old}
    losses = {
        command: timer_losses(release, command, entry) for command in {*entry.calls, *changed}
    }
    if not is_final:
        return
    for field in sorted(release.shape.timers.keys() - {*transition.converters, *transition.drops}):
        handled = transition.written_names(field) if transition.is_migration else set()
        if transition.is_migration:
            yield from _migrated_timers(transition, field, losses, handled)
        # Most releases need no pass over the timers.
        if changed or (any(losses.values()) and not transition.is_migration):
            check = _timer_check(cast(TimerTable, release.tables[field]), changed, losses)
            if problem := transition.lineage.evidence.first_problem(release, field, check, handled):
                yield refused_for_item(field, problem)


def _timer_check(table: TimerTable, changed: Set[str], losses: dict[str, list[Loss]]) -> Check:
    """Return the check for a timer that its write would misread, or refuse if it has `changed`."""
    advice = (
        "Keep the write as it is until its last timer has run, or remove the timers with "
        f"RAFT.TIMER CANCEL ALL {table.store_name}"
    )

    def check(name: str) -> str:
        timer = table.form.fetch(table.committed_value(name))
        command = timer.command
        problem = "; ".join(map(str, losses.get(command, ())))
        if command in changed and not problem:
            try:
                table.calls.parse(command, timer.arguments)
            except CommandError as error:
                problem = "it would fail" if command in table.secret_commands else str(error)
        return (
            problem and f"{table.store_name} has a timer for {command!r}, but {problem}. {advice}"
        )

    return check


def _migrated_timers(
    transition: Transition, field: str, losses: dict[str, list[Loss]], handled: Set[str]
) -> Iterator[Verdict]:
    """Refuse a migration for the timers that `migrate` has not `handled`, and that it misreads."""
    release, version = transition.release, transition.old_version
    methods, table = release.shape.methods, release.tables[field]
    waiting = commands_in(table, handled)
    converting = f"change them with @converts({release.shape.attribute(field)!r})"
    served = {name for name, method in methods.items() if method.serves(version)}
    for command in sorted(filter(losses.get, waiting)):
        yield refused(
            f"timers for {command}()", *(f"{loss}; {converting}" for loss in losses[command])
        )

    # If `Order.price` now means cents in `orders`, it must do so in a timer's `Order` too.
    converted = transition.converted_classes
    for command in sorted(waiting.keys() & served):
        classes = (cls for form in methods[command].forms for cls in form.classes)
        if not losses.get(command) and (shared := [cls for cls in classes if cls in converted]):
            yield refused(
                f"timers for {command}()",
                f"{table.store_name} has no converter, but its timers for {command!r} hold "
                f"{shared[0].__name__} like {transition.lineage.name}.{converted[shared[0]]}; "
                f"{converting}, which may return them as they are",
            )

    unserved = sorted(waiting.keys() - served)
    for command in unserved:
        # We name all of them, since one converter has to deal with the whole field.
        others = [repr(other) for other in unserved if other != command]
        likewise = f". The same goes for {', '.join(others)}" if others else ""
        advice = f"mark it since={version} if its arguments mean the same"
        yield refused(
            f"timers for {command}()",
            f"{waiting[command]:,} of the timers in {table.store_name} wait for {command!r} of "
            f"version {version}; {advice if command in methods else 'keep it'}, "
            f"or {converting}{likewise}",
        )
