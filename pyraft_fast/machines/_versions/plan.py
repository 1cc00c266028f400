"""The one comparison of a class with the stored state, which gives each path one verdict.

Stored bytes do not say what they mean: 100 may be euros or cents, and 2 may be PAID or HELD. The
catalog has their types, and only the chain of classes has their units. A plan compares the class
with both. Everyone who judges a release reads the same verdicts:

    a node                refuses the REFUSED ones, and logs the other reasons
    a migration           fails on a REFUSED one, before `migrate` runs or after
    `versions --program`  prints them all, and also fails on an UNACCOUNTED one
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._versions import call_verdicts, field_verdicts, migration_verdicts
from pyraft_fast.machines._versions.alignment import CUSTOM
from pyraft_fast.machines._versions.annotation_advice import KEEP_LIMITS
from pyraft_fast.machines._versions.labels import REDECLARE
from pyraft_fast.machines._versions.lineage import Lineage
from pyraft_fast.machines._versions.release import Release
from pyraft_fast.machines._versions.transition import Transition
from pyraft_fast.machines._versions.verdicts import Fate, Severity, Verdict

NAMES_SHOWN: Final = 5


class Plan:
    """The verdicts on one class of a machine, as of the last comparison."""

    def __init__(self, lineage: Lineage, release: Release) -> None:
        is_recorded = lineage.entry.version == release.version
        entry = lineage.entry if is_recorded or not lineage.version else lineage.described
        self.transition = Transition(lineage, release, entry)
        self._passed_on: set[str] = set()
        self.verdicts = self._compare(has_migrated=False)

    def _compare(self, has_migrated: bool) -> list[Verdict]:
        """Give each path its gravest verdict.

        `migrate` may put things right, as by clearing a dict whose type has changed. So the plan of
        a migration is complete only with `has_migrated`, in the settled write that has run it.
        """
        transition = self.transition
        is_final = has_migrated or not transition.is_migration
        by_path: dict[str, Verdict] = {}
        for verdict in (
            *migration_verdicts.compare(transition, is_final),
            *field_verdicts.compare(transition, is_final),
            *call_verdicts.compare_commands(transition),
            *call_verdicts.compare_timers(transition, is_final, self._passed_on),
            *migration_verdicts.compare_skipped(transition, is_final),
        ):
            if verdict.path not in by_path or verdict.severity > by_path[verdict.path].severity:
                by_path.pop(verdict.path, None)  # refusals stay in the order of their causes
                by_path[verdict.path] = verdict
        return [*by_path.values()]

    def check(self, has_migrated: bool = False) -> None:
        """Compare again, since an empty field may have got data. Raises CommandError."""
        self.verdicts = self._compare(has_migrated)
        for reason in reasons_in(self.verdicts, Severity.REFUSED):
            raise CommandError(reason)

    def note_passed_on(self, command: str) -> None:
        """Record that a converter has returned a timer for this write untouched."""
        self._passed_on.add(command)


def reasons_in(verdicts: Sequence[Verdict], *severities: Severity) -> list[str]:
    """The reasons of the verdicts that have one of these severities."""
    return [reason for one in verdicts if one.severity in severities for reason in one.reasons]


def conflict_of(lineage: Lineage, release: Release) -> str:
    """Return why a class must not use the state of its own version, or "".

    A developer may change `price: int` to `price: str`, and forget to raise the version. That node
    then refuses the machine's commands, while nodes with the old class go on serving.
    """
    reasons = reasons_in(Plan(lineage, release).verdicts, Severity.REFUSED)
    if not reasons:
        return ""
    # Some losses already name their remedy: an annotation, or an enum member to declare again.
    is_advised = "Stored(" in reasons[0] or REDECLARE in reasons[0]
    advice = "For any other change," if is_advised else "Undo the change, or"
    text = (
        f"{lineage.name} was stored with other fields than this program's version "
        f"{release.version} has: {'; '.join(reasons[:3])}. {advice} make it version "
        f"{release.version + 1} with a migration"
    )

    # Release 0.8 records a type as CUSTOM if it leaves that type to pydantic, which depends on
    # the version of Python. So a new Python alone can cause this conflict. RAFT.UPGRADE raises
    # the level, after which the catalog gets the current kind of description.
    if f"stored as {CUSTOM}" in text:
        text += (
            ". If only Python has changed, first run this program with release 0.11 on the "
            "earlier Python, and send RAFT.UPGRADE"
        )
    return text


def possible_renames(program: Mapping[str, Sequence[Verdict]]) -> Iterator[Verdict]:
    """Ask about data that vanish while a new field appears, given the verdicts of each machine.

    If `title` was meant to become `headline`, even in another machine, every headline would seem
    empty. `drops` says that the titles are unwanted. But its author may count on an earlier release
    to have copied them, which these data have skipped, so it still gets a warning.
    """
    paths = [
        (f"{machine}.{verdict.path}".rstrip("."), verdict)
        for machine, verdicts in program.items()
        for verdict in verdicts
    ]
    lost = [path for path, one in paths if path in program and one.fate is Fate.UNREAD]
    new = [path for path, one in paths if path in program and one.fate is Fate.NEW]
    if lost and new:
        text = (
            f"this release lacks the machine {_listed(lost)}, and {_listed(new)} starts empty. If "
            f"the class was renamed, {keeping_name(lost[0])}. Otherwise take two releases"
        )
        yield Verdict("", Fate.UNREAD, Severity.UNACCOUNTED, [text])
        return

    added = {path: one.declaration for path, one in paths if one.declaration}
    if not added:
        return
    remedy = (
        f"If they are unrelated, say so for each new field, as in `{added[min(added)]}`"
        f"{KEEP_LIMITS}"
    )

    if removed := [path for path, one in paths if one.fate is Fate.UNREAD]:
        text = (
            f"this release removes {_listed(removed)} and adds {_listed([*added])}, and no data "
            f"are carried over. {remedy}, or delete the old data with `drops`. To keep the data, "
            "declare the old field again where it was. Another machine can use it through "
            "`self.other`, and a migration can convert or copy it"
        )
        yield Verdict("", Fate.UNREAD, Severity.UNACCOUNTED, [text])

    for machine, verdicts in program.items():
        # A migration that deletes a whole field is explicit enough.
        deleted = [one.path for one in verdicts if one.fate is Fate.DELETED and "." in one.path]
        own = [path for path in added if path.startswith(f"{machine}.")]
        if deleted and own:
            text = (
                f"this release deletes {_listed(deleted)} from {machine}, but these data have "
                f"never had {_listed(own)}. If an earlier release fills the new fields from the "
                f"old ones, it must run first. {remedy}"
            )
            yield Verdict("", Fate.DELETED, Severity.WARNING, [text])


def keeping_name(machine: str) -> str:
    """The advice for a program that lacks a stored machine."""
    return f'keep the name, as in class New(Machine, name="{machine}")'


def _listed(paths: list[str]) -> str:
    shown = ", ".join(sorted(paths)[:NAMES_SHOWN])
    return shown if len(paths) <= NAMES_SHOWN else f"{shown} and others"
