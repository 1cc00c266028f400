"""Checks the state that a migration would leave, after `migrate` and before anything is logged.

`plan` cannot make these checks, because `migrate` may put things right: it may clear a dict whose
type has changed, or replace the timers that wait. All of them raise CommandError.

They look at the open write through its views. There, `changes` has the encoded items to store, with
None for a removal. `held` has the mutable values that were fetched or assigned, and `set_names`
tells which of those were assigned.
"""

from __future__ import annotations

from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.timers import commands_in
from pyraft_fast.machines._state.transaction import StoreView
from pyraft_fast.machines._versions.advice import with_remedy
from pyraft_fast.machines._versions.plan import Plan
from pyraft_fast.machines._versions.schema import TABLE


def _is_replaced(view: StoreView, name: str) -> bool:
    """Whether `migrate` has assigned or removed an item.

    Being in `changes` is not enough. An item that was only fetched (it is `held`) gets there too if
    the new type encodes it differently.
    """
    return name in view.set_names or (name in view.changes and name not in view.held)


def check_losses(plan: Plan) -> None:
    """Refuse to leave data behind that the new class cannot read."""
    fields = plan.release.machine._fields
    for name, stored in plan.stored.schema.items():
        if name in plan.release.migrated or not plan.holds(name):
            continue
        for loss in plan.release.losses(name, plan.stored):
            if TABLE in stored:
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
    kept = {name for name, method in shape.methods.items() if method.serves(plan.source)}
    for field in sorted(shape.timers.keys() - {*plan.steps, *plan.drops}):
        table = plan.release.tables[field]
        # Count the timers by their write, without those that `migrate` has set or removed.
        waiting = commands_in(table, {*table.set_names, *table.changes})
        converting = f"change them with @converts({shape.attribute(field)!r})"
        for command in sorted(waiting):
            for loss in plan.release.timer_losses(command, plan.stored):
                raise CommandError(f"{loss}; {converting}")
        for command in sorted(waiting.keys() - kept):
            advice = f"mark it since={plan.source} if its arguments mean the same"
            raise CommandError(
                f"{waiting[command]:,} of the timers in {table.store_name} wait for {command!r} of "
                f"version {plan.source}; {advice if command in shape.methods else 'keep it'}, "
                f"or {converting}"
            )


def check_dropped(plan: Plan) -> None:
    """Refuse to delete what `migrate` has just stored. It may reset a field, as to 0 or []."""
    release = plan.release
    for field in sorted(release.schema.keys() & plan.drops):
        view = release.part_of(field)
        names = view.changes.keys() if field in release.tables else view.changes.keys() & {field}
        for name in names:
            is_new = _is_replaced(view, name) or name not in view.data
            # An empty or zero value is only a reset, so deleting it loses nothing.
            if is_new and view.changes[name] is not None and view.fetch(name):
                attribute = release.shape.attribute(field)
                advice = f", and call self.{attribute}.clear() first" * (field in release.tables)
                raise CommandError(
                    f"`migrate` stores values in {attribute}, which drops=[{field!r}] deletes "
                    f"afterwards. To keep them, take it out of `drops`{advice}"
                )
