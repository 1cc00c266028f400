"""The verdicts on calls that were made for the old class: by its callers, and by waiting timers."""

from collections.abc import Iterator, Set

from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._classes.timer_reports import commands_in
from pyraft_fast.machines._values.value_type import ValueType
from pyraft_fast.machines._versions.compatibility import call_losses, timer_losses
from pyraft_fast.machines._versions.evolution import Evolution
from pyraft_fast.machines._versions.schema import describe
from pyraft_fast.machines._versions.transition import Transition
from pyraft_fast.machines._versions.verdicts import Fate, Severity, Verdict, refused


def compare_commands(transition: Transition) -> Iterator[Verdict]:
    """Yield a verdict for each command of the new class, and of the stored version's class."""
    release, machine = transition.release, transition.lineage.name
    stored = transition.lineage.releases.get(transition.old_version, release).shape.methods
    for name in stored.keys() - release.shape.methods.keys():
        yield Verdict(f"{name}()", Fate.REMOVED)

    for name, method in release.shape.methods.items():
        path = f"{name}()"
        if name not in stored:
            yield Verdict(path, Fate.NEW)
        elif transition.is_migration and not method.serves(transition.old_version):
            yield Verdict(path, Fate.CHANGED)  # its old callers are refused, and cannot be misread
        elif not transition.is_migration:
            losses = call_losses(release, name, transition.old_entry)
            yield refused(path, *losses) if losses else Verdict(path, Fate.KEPT)
        elif changes := [
            *call_losses(release, name, transition.old_entry),
            *_changes(stored[name], method),
        ]:
            reason = (
                f"{machine}.{changes[0]}, so the other release's callers would be misread. Undo "
                f"that, or mark the command since={release.version}"
            )
            yield Verdict(path, Fate.MISREAD, Severity.UNACCOUNTED, [reason])
        else:
            yield Verdict(path, Fate.KEPT)


def _changes(old: Method, new: Method) -> Iterator[str]:
    """Yield the ways in which a command's parameters and answer differ beyond growing."""
    name = new.function.__name__
    positions = {parameter.name: at for at, parameter in enumerate(new.parameters)}
    if new.least > old.least or (new.more is None and len(new.forms) < len(old.forms)):
        yield f"{name} takes another number of arguments"
    for at, (before, after) in enumerate(zip(old.parameters, new.parameters, strict=False)):
        if positions.get(before.name, at) != at:
            yield f"{name} takes {before.name} at another position"
        if _is_retyped(before.form, after.form):
            yield f"{name} takes another type for {after.name}"
    if old.more and new.more and _is_retyped(old.more.form, new.more.form):
        yield f"{name} takes another type for {new.more.name}"
    if _is_retyped(old.answer, new.answer):
        yield f"{name} returns another type"


def _is_retyped(old: ValueType, new: ValueType) -> bool:
    """Whether a field with this change of its type would need a migration or a declaration."""
    before, after = describe(old.codec), describe(new.codec)
    if "Any" in before or "Any" in after:  # one of them has no annotation
        return False
    evolution = Evolution({}, new.traits.stated, ())
    evolution.compare("", before, after)
    return bool(evolution.losses)


def compare_timers(
    transition: Transition, is_final: bool, passed_on: Set[str]
) -> Iterator[Verdict]:
    """Keep a timer's 50 euros from arriving at a write that takes cents now.

    `passed_on` has the writes whose timers a converter has returned untouched.
    """
    release, entry, version = transition.release, transition.old_entry, transition.old_version
    methods = release.shape.methods
    for command in sorted(passed_on & methods.keys()):
        method = methods[command]
        # A write without any `since` does not serve the old version either, but only by default.
        if method.forms and method.has_own_since and method.since > version:
            reason = (
                f"a timer waits for {command!r} of version {version}, but that write is marked "
                f"since={method.since}; let the converter change its arguments, or return a copy "
                "if they are right"
            )
            yield Verdict(f"timers for {command}()", Fate.KEPT, Severity.UNACCOUNTED, [reason])

    losses = {command: timer_losses(release, command, entry) for command in entry.calls}
    # Counting the timers takes a pass over all of them, which most releases do not need.
    if not (is_final and (transition.is_migration or any(losses.values()))):
        return
    for field in sorted(release.shape.timers.keys() - {*transition.converters, *transition.drops}):
        table = release.tables[field]
        handled = transition.written_names(field) if transition.is_migration else ()
        waiting = commands_in(table, handled)
        converting = f"change them with @converts({release.shape.attribute(field)!r})"
        for command in sorted(filter(losses.get, waiting)):
            advice = f"; {converting}" * transition.is_migration
            yield refused(f"timers for {command}()", *(loss + advice for loss in losses[command]))

        served = {name for name, method in methods.items() if method.serves(version)}
        unserved = sorted(waiting.keys() - served) if transition.is_migration else []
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
