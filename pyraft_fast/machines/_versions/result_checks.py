"""Checks the state that a migration would leave, after `migrate` and before anything is logged.

`plan` cannot make these checks, because `migrate` may put things right: it may clear a dict whose
type has changed, or replace the timers that wait. All of them raise CommandError.

They look at the open write through its views. There, `changes` has the encoded items to store, with
None for a removal. `held` has the mutable values that were fetched or assigned, and
`assigned_names` tells which of those were assigned.
"""

from __future__ import annotations

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.timer_reports import commands_in
from pyraft_fast.machines._state.containers import DefaultTable
from pyraft_fast.machines._state.store_view import StoreView
from pyraft_fast.machines._state.tables import StoredDict
from pyraft_fast.machines._versions.advice import with_remedy
from pyraft_fast.machines._versions.compatibility import field_losses, timer_losses
from pyraft_fast.machines._versions.plan import Plan
from pyraft_fast.machines._versions.schema import TABLE


def _is_replaced(view: StoreView, name: str) -> bool:
    """Whether `migrate` has assigned or removed an item.

    Being in `changes` is not enough. An item that was only fetched (it is `held`) gets there too if
    the new type encodes it differently.
    """
    return name in view.assigned_names or (name in view.changes and name not in view.held)


def check_losses(plan: Plan) -> None:
    """Refuse to leave data behind that the new class cannot read."""
    fields = plan.release.machine._fields
    for name, stored in plan.old_entry.schema.items():
        if name in plan.release.migrated or not plan.holds(name):
            continue
        for loss in field_losses(plan.release, name, plan.old_entry):
            # The loss is harmless if `migrate` has replaced or removed every unexpired value.
            if TABLE in stored:
                # If the new class has no such table, `migrate` cannot have reached its items.
                table = plan.release.tables.get(name)
                is_replaced = table is not None and all(
                    _is_replaced(table, key) for key in table.store.live_keys()
                )
            else:
                is_replaced = _is_replaced(fields, name)
            if not is_replaced:
                raise CommandError(with_remedy(loss, plan.release, name, stored))


def check_timers(plan: Plan) -> None:
    """Refuse to let a timer's 50 euros arrive at a write that takes cents now.

    A waiting timer is a call of the old version. Its write's `since` must cover that version,
    unless a converter or `migrate` has dealt with the timer.
    """
    shape = plan.release.shape
    kept = {name for name, method in shape.methods.items() if method.serves(plan.old_version)}
    for field in sorted(shape.timers.keys() - {*plan.converters, *plan.drops}):
        table = plan.release.tables[field]
        # Count the stored timers by their write, without those that `migrate` has set, removed or
        # edited in place. `_is_replaced` would miss the edits. So any timer in `changes` counts as
        # dealt with, even if its arguments are the same.
        waiting = commands_in(table, {*table.assigned_names, *table.changes})
        converting = f"change them with @converts({shape.attribute(field)!r})"
        for command in sorted(waiting):
            for loss in timer_losses(plan.release, command, plan.old_entry):
                raise CommandError(f"{loss}; {converting}")
        if unserved := sorted(waiting.keys() - kept):
            # We name all of them, since one converter has to deal with the whole field.
            command, *others = unserved
            likewise = f". The same goes for {', '.join(map(repr, others))}" if others else ""
            advice = f"mark it since={plan.old_version} if its arguments mean the same"
            raise CommandError(
                f"{waiting[command]:,} of the timers in {table.store_name} wait for {command!r} of "
                f"version {plan.old_version}; {advice if command in shape.methods else 'keep it'}, "
                f"or {converting}{likewise}"
            )


def check_dropped(plan: Plan) -> None:
    """Refuse a `migrate` that stores values in a field which `drops` then deletes."""
    release = plan.release
    for field in sorted(release.schema.keys() & plan.drops):
        view = release.view_of(field)
        names = view.changes.keys() if field in release.tables else view.changes.keys() & {field}
        for name in names:
            if _has_new_data(view, name):
                attribute = release.shape.attribute(field)
                advice = f", and call self.{attribute}.clear() first" * (field in release.tables)
                raise CommandError(
                    f"`migrate` stores values in {attribute}, which drops=[{field!r}] deletes "
                    f"afterwards. To keep them, take it out of `drops`{advice}"
                )


def _has_new_data(view: StoreView, name: str) -> bool:
    """Whether a changed item holds something that `migrate` means to keep."""
    if view.changes[name] is None:
        return False
    was_stored = name in view.data
    # A new key is data, whatever its value. But a defaultdict adds keys that were only looked up.
    if not was_stored and isinstance(view, StoredDict) and not isinstance(view, DefaultTable):
        return True
    # A value can be new without an assignment, as after an append to a list that had only its
    # default. Empty and zero values pass, so that `migrate` can reset what it has copied.
    return (not was_stored or _is_replaced(view, name)) and bool(view.fetch(name))
