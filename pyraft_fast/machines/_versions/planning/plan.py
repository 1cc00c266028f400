"""The one comparison of a class with the stored state, which gives each path one verdict.

Stored bytes do not say what they mean: 100 may be euros or cents, and 2 may be PAID or HELD. The
catalog has their types, and only the chain of classes has their units. A plan compares the class
with both. Everyone who judges a release reads the same verdicts:

    a node                does not use the class if one is a refusal
    a migration           fails on a refusal, before `migrate` runs or after
    `versions --program`  prints them all, and fails where those two would
"""

from itertools import chain
from typing import Final

from pyraft_fast._output.public_figures import SEE_STATUS
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._versions.comparing.verdicts import Conflict, Fate, Verdict, refusals_in
from pyraft_fast.machines._versions.planning import (
    call_verdicts,
    field_verdicts,
    history_verdicts,
    index_verdicts,
    migration_verdicts,
    rename_verdicts,
)
from pyraft_fast.machines._versions.planning.transition import Transition
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.schemas.losses import Loss
from pyraft_fast.machines._versions.serving.lineage import Lineage

REASONS_SHOWN: Final = 3


class ReleasePlan:
    """The verdicts on one class of a machine, as of the last comparison."""

    def __init__(self, lineage: Lineage, release: Release) -> None:
        self.transition = Transition(lineage, release, lineage.entry_for(release))
        self._passed_on: set[str] = set()
        self.verdicts = self._compare(has_migrated=False)

    def _compare(self, has_migrated: bool) -> list[Verdict]:
        """Give each path its first refusal, or else the first verdict that reports a change.

        `migrate` may put things right, as by clearing a dict whose type has changed. So the plan of
        a migration is complete only with `has_migrated`, in the settled write that has run it.
        """
        transition = self.transition
        is_final = has_migrated or not transition.is_migration
        calls = chain(
            call_verdicts.compare_timers(transition, is_final, self._passed_on),
            call_verdicts.compare_commands(transition),
        )
        by_path: dict[str, Verdict] = {}
        for verdict in (
            *migration_verdicts.compare(transition, is_final),
            *history_verdicts.compare(transition, is_final),
            *field_verdicts.compare(transition, is_final),
            *(calls if transition.will_serve else ()),
            *index_verdicts.compare(transition),
            *migration_verdicts.compare_skipped(transition, is_final),
        ):
            known = by_path.get(verdict.path)
            if (
                known is None
                or known.fate is Fate.KEPT
                or (verdict.refusals and not known.refusals)
            ):
                by_path.pop(verdict.path, None)  # refusals stay in the order of their causes
                by_path[verdict.path] = verdict
        return [*by_path.values()]

    def check(self, has_migrated: bool = False) -> None:
        """Compare again, since an empty field may have got data. Raises CommandError."""
        self.verdicts = self._compare(has_migrated)
        for reason in refusals_in(self.verdicts):
            raise CommandError(reason)
        if has_migrated and (question := self.open_question()):
            raise CommandError(question)

    def open_question(self) -> str:
        """Return the refusal if this class takes part in what may be a rename, or "".

        That depends on the program's other machines. We leave out new ones that wait for a
        `migrate`, since it may fill them.
        """
        own = rename_verdicts.changes_in(self.transition, self.verdicts)
        lineage = self.transition.lineage
        if not own.exist or not self.transition.will_serve:
            return ""
        others = [other for other in lineage.program.lineages.values() if other is not lineage]
        # Others matter only if data vanish. Many new machines must not all plan for each other.
        if not (own.removed or any(map(_may_remove, others)) or lineage.program.abandoned()):
            others = []
        plans = [_next_plan(other) for other in others if not other.awaited()]
        changes = [
            rename_verdicts.changes_in(plan.transition, plan.verdicts)
            for plan in plans
            if plan is not None
        ]
        return rename_verdicts.question(own, changes)

    def note_passed_on(self, command: str) -> None:
        """Record that a converter has returned a timer for this write untouched."""
        self._passed_on.add(command)


def _next_plan(lineage: Lineage) -> ReleasePlan | None:
    """The plan of the class that is in charge or about to take over, if the program has one."""
    release = _next_release(lineage)
    return None if release is None else ReleasePlan(lineage, release)


def _next_release(lineage: Lineage) -> Release | None:
    return lineage.next or lineage.releases.get(lineage.active)


def _may_remove(lineage: Lineage) -> bool:
    """Whether the stored data may have a path that the next class lacks."""
    if not lineage.entry.version and len(lineage.releases) == 1:
        return False  # no other class describes them
    release = _next_release(lineage)
    return release is not None and lineage.entry_for(release).schema != release.schema


def conflict_of(lineage: Lineage, release: Release) -> Conflict:
    """Return why a class must not use the state of its own version.

    A developer may change `price: int` to `price: str`, and forget to raise the version. That node
    then refuses the machine's commands, while nodes with the old class go on serving.
    """
    plan = ReleasePlan(lineage, release)
    refusals = [verdict for verdict in plan.verdicts if verdict.refusals]
    if losses := [loss for verdict in refusals for loss in verdict.losses]:
        return Conflict.public(_other_fields_text(lineage, release, losses[:REASONS_SHOWN]))
    if not (lineage.next or lineage.awaited()) and (question := plan.open_question()):
        return Conflict.public(question)
    if not refusals:
        return Conflict.public("")

    reason = refusals[0].refusals[0]
    if not refusals[0].quotes_data:
        return Conflict.public(reason)
    return Conflict(f"{lineage.name} has data that this release cannot use; {SEE_STATUS}", reason)


def _other_fields_text(lineage: Lineage, release: Release, losses: list[Loss]) -> str:
    """Word the refusal of a class whose types do not fit those that its version has stored."""
    advice = "For any other change," if losses[0].advice else "Undo the change, or"
    return (
        f"{lineage.name} was stored with other fields than this program's version "
        f"{release.version} has: {'; '.join(map(str, losses))}. {advice} make it version "
        f"{release.version + 1} with a migration"
    )
