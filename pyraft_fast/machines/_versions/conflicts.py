"""Decides whether a class may use the state of its own version, and words the refusal.

A developer may change `price: int` to `price: str`, and forget to raise the version. That node then
has a *conflict*: it refuses the machine's commands, while nodes with the old class go on serving.
"""

from __future__ import annotations

from collections.abc import Callable

from pyraft_fast.machines._classes.timer_reports import commands_in
from pyraft_fast.machines._versions.alignment import CUSTOM
from pyraft_fast.machines._versions.carry_over import is_rollback
from pyraft_fast.machines._versions.catalog import CatalogEntry
from pyraft_fast.machines._versions.compatibility import call_losses, field_losses, timer_losses
from pyraft_fast.machines._versions.labels import REDECLARE
from pyraft_fast.machines._versions.release import Release


def conflict_of(
    release: Release, entry: CatalogEntry, losses_of: Callable[[str], list[str]]
) -> str:
    """Return why the class must not use the state, or "".

    `losses_of(field)` says why it cannot read the data of a recorded field, if that has any.
    """
    problems = _problems(release, entry, losses_of)
    return (
        _conflict_text(release.machine.machine_name, release.version, problems) if problems else ""
    )


def _problems(
    release: Release, entry: CatalogEntry, losses_of: Callable[[str], list[str]]
) -> list[str]:
    """Return why a class would misread the state of its own version, or calls made for it."""
    # A conversion from an old log can go on only if the class still has its converter.
    problems = [
        f"{name} is still being converted"
        for name in entry.converting
        if not (entry.is_computed or name in release.shape.converters)
    ]

    # A rollback must stay possible, even though the newer class has widened a type.
    if not is_rollback(release, entry):
        problems += [loss for name in entry.schema for loss in losses_of(name)]
        # A removed field that is declared again must fit the data that it has left behind.
        # `losses_of` cannot check that, since it knows only the fields in `entry.schema`.
        for name in release.schema.keys() & entry.removed.keys():
            problems += field_losses(release, name, entry)

    # Callers with the recorded class send enum members by number, so the numbers must stay.
    # Other changes to a write's parameters matter only if a stored timer calls that write.
    problems += call_losses(release, entry)
    for name in entry.calls:
        changes = timer_losses(release, name, entry)
        tables = [release.tables[field] for field in release.shape.timers] if changes else []
        if any(name in commands_in(table) for table in tables):
            problems += changes
    return problems


def _conflict_text(machine: str, version: int, problems: list[str]) -> str:
    # Some losses already name their remedy: an annotation, or an enum member to declare again.
    is_advised = "Stored(" in problems[0] or REDECLARE in problems[0]
    advice = "For any other change," if is_advised else "Undo the change, or"
    text = (
        f"{machine} was stored with other fields than this program's version {version} "
        f"has: {'; '.join(problems[:3])}. {advice} make it version {version + 1} with a "
        "migration"
    )

    # Release 0.8 records a type as CUSTOM if it leaves that type to pydantic, which depends on
    # the version of Python. So a new Python alone can cause this conflict. RAFT.UPGRADE raises
    # the level, after which the catalog gets the current kind of description.
    if f"stored as {CUSTOM}" in text:
        text += (
            ". If only Python has changed, first run this program on the earlier Python, "
            "and send RAFT.UPGRADE"
        )
    return text
