"""The switch of a migration below level 5, where every node ran it and stored its changes."""

from __future__ import annotations

from decimal import getcontext

from pyraft_fast._legacy.machines.conversion import begin_conversion
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.state_fields import VERSION
from pyraft_fast.machines._state.migrate_signals import TooManyItems
from pyraft_fast.machines._versions.converters import converted, like_a_command
from pyraft_fast.machines._versions.migrate_write import reporting_errors, swap_renamed
from pyraft_fast.machines._versions.plan import Plan
from pyraft_fast.machines._versions.result_checks import check_losses, check_timers


def replay_switch(plan: Plan, items_max: int) -> None:
    """Rename tables, convert single values and call `migrate`, all or nothing.

    Raises CommandError, or TooManyItems beyond `items_max` unless that is 0.
    """
    release, transaction = plan.release, plan.lineage.transaction
    for name, converter in plan.converters.items():
        if converter.source != name and plan.holds(name):
            raise CommandError(f"converting {converter.source} would overwrite the data in {name}")
    swap_renamed(plan)
    for name in plan.converters.keys() & release.tables.keys():
        begin_conversion(release.tables[name], plan.converters[name])

    is_done = False
    transaction.begin(f"{plan.lineage.name}.migrate", True, False)
    transaction.scan_items_max = items_max
    try:
        _change(plan)
        transaction.settle()
        if 0 < 3 * items_max < sum(len(view.changes) for view in transaction.write_sets):
            raise TooManyItems
        check_losses(plan)
        check_timers(plan)
        transaction.commit()
        is_done = True
    finally:
        transaction.end()
        transaction.scan_items_max = 0
        if not is_done:
            swap_renamed(plan)
            plan.lineage.follow_catalog()


def _change(plan: Plan) -> None:
    machine = plan.release.machine
    fields = machine._fields
    fields.assign(VERSION, plan.release.version)
    for name, step in plan.release.written_shape.converters.items():
        stored = fields.data.get(step.source)
        if name in fields.forms and stored is not None:
            fields.remove(step.source)
            form = fields.transaction.current_rules().writer_of(fields.forms[name])
            fields.changes[name] = converted(step, form, stored, fields.store_name, step.source)
    if plan.runs_migrate:
        with reporting_errors():
            like_a_command(getcontext(), machine.migrate)(plan.old_version)
    for name in plan.drops:
        fields.remove(name)
