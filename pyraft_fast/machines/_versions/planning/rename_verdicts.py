"""Asks about data that vanish from a program while a new field or machine appears in it.

If `title` was meant to become `headline`, even in another machine, every headline would seem empty.
Only the author knows. So each machine that takes part is refused until the program says which it
is. If one of them went ahead, the catalog would forget its half of the question.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from pyraft_fast.machines._versions.comparing.verdicts import Fate, Verdict
from pyraft_fast.machines._versions.planning.transition import Transition
from pyraft_fast.machines._versions.schemas.annotation_advice import KEEP_LIMITS
from pyraft_fast.machines._versions.schemas.schema import declared_paths, field_of_path
from pyraft_fast.machines._versions.serving.lineage import INTERNAL_MACHINES

NAMES_SHOWN: Final = 5


class Changes(NamedTuple):
    """The paths that one class removes while they have data, and those that it adds."""

    transition: Transition
    is_new: bool  # the whole machine
    added: dict[str, str]  # with the declaration that each lacks
    removed: list[str]
    deleted: list[str]  # the fields of records in `drops`; a whole field is explicit enough

    @property
    def exist(self) -> bool:
        return bool(self.is_new or self.added or self.removed)

    def named(self, path: str) -> str:
        return f"{self.transition.lineage.name}.{path}"


def changes_in(transition: Transition, verdicts: Sequence[Verdict]) -> Changes:
    """Collect one class's changes from its verdicts."""
    entry = transition.old_entry
    if transition.lineage.name in INTERNAL_MACHINES:
        return Changes(transition, False, {}, [], [])
    stored = declared_paths(entry.schema).union(entry.removed)
    deleted = [
        path
        for path in transition.release.dropped
        if path in stored and not entry.has_deleted(path) and transition.holds(field_of_path(path))
    ]
    return Changes(
        transition,
        is_new=not entry.version and transition.old_version in (0, transition.release.version),
        added={one.path: one.declaration for one in verdicts if one.declaration},
        removed=[one.path for one in verdicts if one.fate is Fate.UNREAD],
        deleted=[path for path in deleted if field_of_path(path) not in transition.migrated],
    )


def question(own: Changes, others: Sequence[Changes]) -> str:
    """Return why the class of `own` is refused, or "".

    A `migrate` settles nothing here, since it cannot read a field that its class has removed.
    """
    program = [own, *others]
    if own.is_new and (lost := own.transition.lineage.program.abandoned()):
        new = [one.transition.lineage.name for one in program if one.is_new]
        return (
            f"this release lacks the machine {_listed(lost)}, and {_listed(new)} starts empty. If "
            f"the class was renamed, {keeping_name(lost[0])}. Otherwise first deploy a release "
            "with neither of them"
        )

    own_added = {own.named(path): line for path, line in own.added.items()}
    added = {one.named(path): line for one in program for path, line in one.added.items()}
    removed = [one.named(path) for one in program for path in one.removed]
    if added and removed and (own_added or own.removed):
        return (
            f"this release removes {_listed(removed)} and adds {_listed([*added])}, and no data "
            f"are carried over. {_if_unrelated(added)}. To keep the data, declare the old field "
            "again where it was. Another machine can use it through `self.other`, and a migration "
            "can carry it over with @converts or `migrate`"
        )
    # The author may count on an earlier release to have filled the new fields.
    if own_added and own.deleted:
        return (
            f"this release deletes {_listed([*map(own.named, own.deleted)])}, but these data have "
            f"never had {_listed([*own_added])}. If an earlier release fills the new fields from "
            f"the old ones, it must run first. {_if_unrelated(own_added)}"
        )
    return ""


def keeping_name(machine: str) -> str:
    """The advice for a program that lacks a stored machine."""
    return f'keep the name, as in class New(Machine, name="{machine}")'


def _if_unrelated(added: dict[str, str]) -> str:
    line = added[min(added)]
    return f"If they are unrelated, say so for each new field, as in `{line}`{KEEP_LIMITS}"


def _listed(paths: list[str]) -> str:
    shown = ", ".join(sorted(paths)[:NAMES_SHOWN])
    return shown if len(paths) <= NAMES_SHOWN else f"{shown} and others"
